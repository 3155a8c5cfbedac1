//! The declaration of one field of a row: its column, its default, and how it is read and exported.

use super::fields::FieldReader;
use super::output::TomlRowOutput;
use super::{Column, ColumnExportPolicy, CustomerAccess, CustomerRight, JsonType, ValueType};

/// A type that a field can have.
pub(crate) trait FieldValue: Clone + PartialEq + Send + Sync + 'static {}

impl<T: Clone + PartialEq + Send + Sync + 'static> FieldValue for T {}

/// Returns `None` if there is no value, or after it has reported an error.
type Reader<T> = Box<dyn Fn(&Column, &mut FieldReader<'_, '_>) -> Option<T> + Send + Sync>;
type Writer<T> = Box<dyn Fn(&Column, &T, &mut TomlRowOutput) + Send + Sync>;

/// A field of type `T`.
pub(crate) struct FieldDeclaration<T> {
    pub(super) column: Column,
    /// The columns of a field that has no key of its own. They replace `column` in the table's description.
    group: Option<Vec<Column>>,
    default: Option<T>,
    /// Whether the other keys of a row make this one necessary.
    is_needed: fn(&FieldReader<'_, '_>) -> bool,
    read: Reader<T>,
    write: Writer<T>,
}

impl<T: FieldValue> FieldDeclaration<T> {
    pub(super) fn new(column: Column, read: Reader<T>, write: Writer<T>) -> Self {
        Self { column, group: None, default: None, is_needed: |_| false, read, write }
    }

    /// A field that is written as any number of keys of the enclosing table.
    pub(crate) fn group(columns: Vec<Column>, read: Reader<T>, write: Writer<T>) -> Self {
        let column = Column::new(ValueType::new(JsonType::Text), String::new());
        Self { column, group: Some(columns), default: None, is_needed: |_| false, read, write }
    }

    /// Sets the default.
    pub(crate) fn or(mut self, default: T) -> Self {
        let mut output = TomlRowOutput::default();
        (self.write)(&self.column, &default, &mut output);
        self.column.default = output.into_json();
        self.default = Some(default);
        self
    }

    /// Every row must have the key.
    pub(crate) fn required(mut self) -> Self {
        (self.column.is_required, self.default) = (true, None);
        self.unset("required")
    }

    /// Some rows must have the key. Unlike in a table's check, it is also reported if a required key is invalid.
    pub(crate) fn required_if(self, is_needed: fn(&FieldReader<'_, '_>) -> bool) -> Self {
        Self { is_needed, ..self }
    }

    /// The field is `None` without the key.
    pub(crate) fn optional(self) -> FieldDeclaration<Option<T>> {
        let Self { mut column, group, is_needed, read, write, .. } = self;
        column.default = None;
        FieldDeclaration {
            column,
            group,
            default: Some(None),
            is_needed,
            read: Box::new(move |column, fields| read(column, fields).map(Some)),
            write: Box::new(move |column, value, output| {
                if let Some(value) = value {
                    write(column, value, output);
                }
            }),
        }
    }

    /// Stores the value as another type, without a default. `store` may report errors.
    pub(crate) fn convert<U: FieldValue>(
        self,
        store: fn(T, &FieldReader<'_, '_>) -> Option<U>,
        back: fn(&U) -> T,
    ) -> FieldDeclaration<U> {
        let Self { column, group, is_needed, read, write, .. } = self;
        FieldDeclaration {
            column,
            group,
            default: None,
            is_needed,
            read: Box::new(move |column, fields| store(read(column, fields)?, fields)),
            write: Box::new(move |column, value, output| write(column, &back(value), output)),
        }
    }

    /// Stores a rarely set value on the heap.
    pub(crate) fn boxed(self) -> FieldDeclaration<Box<T>> {
        self.convert::<Box<T>>(|value, _| Some(Box::new(value)), |value| T::clone(value))
    }

    /// Reads the key only if `applies`, so that two fields can share it.
    pub(crate) fn only_if(self, applies: fn(&FieldReader<'_, '_>) -> bool) -> Self {
        let read = self.read;
        Self { read: Box::new(move |column, fields| if applies(fields) { read(column, fields) } else { None }), ..self }
    }

    /// Sets the key, if it is not the field's name.
    pub(crate) fn key(mut self, key: &'static str) -> Self {
        self.column.key = key;
        self
    }

    /// Limits the length of a list. `hint` says how to shorten it.
    pub(crate) fn at_most(mut self, items: usize, hint: &'static str) -> Self {
        self.column.most = Some((items, hint));
        self
    }

    /// Any value but the default is refused until all nodes support this inter-node protocol version.
    pub(crate) fn since(mut self, protocol: u32) -> Self {
        self.column.since = protocol;
        self
    }

    /// Like [`Self::since`], for the values that contain `text`.
    pub(crate) fn value_since(mut self, text: &'static str, protocol: u32) -> Self {
        self.column.later_values.push((text, protocol));
        self
    }

    /// A customer with this right may change the column in its own rows.
    pub(crate) fn customer_may_change(mut self, right: CustomerRight) -> Self {
        self.column.customer = CustomerAccess::Change(right);
        self
    }

    /// Customers do not see this key, in any table.
    pub(crate) fn provider_only(mut self) -> Self {
        self.column.customer = CustomerAccess::Hidden;
        self
    }

    /// Exports have the key even at its default.
    pub(crate) fn always_exported(mut self) -> Self {
        self.column.exported = ColumnExportPolicy::Always;
        self
    }

    /// Exports never have the key.
    pub(crate) fn never_exported(mut self) -> Self {
        self.column.exported = ColumnExportPolicy::Never;
        self
    }

    /// Replaces the name of the type in the manual.
    pub(crate) fn label(mut self, label: &str) -> Self {
        self.column.label = label.to_owned();
        self
    }

    /// Describes the default in words.
    pub(crate) fn unset(mut self, text: &'static str) -> Self {
        (self.column.default, self.column.unset) = (None, text);
        self
    }

    /// Rewords one column of a group for this table.
    pub(crate) fn describe(mut self, key: &str, meaning: &'static str) -> Self {
        self.member(key).meaning = meaning;
        self
    }

    /// Describes one column of a group as required. The table's check must enforce that.
    pub(crate) fn describe_as_required(mut self, key: &str) -> Self {
        let column = self.member(key);
        (column.is_required, column.default, column.unset) = (true, None, "required");
        self
    }

    fn member(&mut self, key: &str) -> &mut Column {
        self.group.iter_mut().flatten().find(|column| column.key == key).expect("the group has this key")
    }

    /// Completes the declaration with the field's name and doc comment.
    pub(crate) fn named(mut self, name: &'static str, doc: &'static str) -> Self {
        self.column.name(name, doc);
        self
    }

    pub(crate) fn columns(&self) -> &[Column] {
        self.group.as_deref().unwrap_or(std::slice::from_ref(&self.column))
    }

    /// Reads the field. An invalid value is reported and replaced by the default, so that the row's checks still run.
    pub(crate) fn read(&self, fields: &mut FieldReader<'_, '_>) -> Option<T> {
        if (self.is_needed)(fields) && !fields.has(self.column.key) {
            fields.lacks(self.column.key);
        }
        if (self.group.is_some() || self.column.is_given(fields))
            && let Some(value) = (self.read)(&self.column, fields)
        {
            return Some(value);
        }
        self.default.clone()
    }

    pub(crate) fn write(&self, value: &T, output: &mut TomlRowOutput) {
        let is_set = self.default.as_ref() != Some(value);
        if is_set {
            output.uses(self.column.key, self.column.since, false);
        }
        if is_set || self.column.exported == ColumnExportPolicy::Always {
            (self.write)(&self.column, value, output);
        }
    }
}

impl Column {
    pub(super) const fn new(value: ValueType, label: String) -> Self {
        Self {
            key: "",
            meaning: "",
            value,
            label,
            is_list: false,
            is_required: false,
            default: None,
            unset: "none",
            since: 1,
            later_values: Vec::new(),
            customer: CustomerAccess::Read,
            exported: ColumnExportPolicy::UnlessDefault,
            most: None,
        }
    }

    fn name(&mut self, name: &'static str, doc: &'static str) {
        if self.key.is_empty() {
            self.key = name;
        }
        self.meaning = doc.trim().trim_end_matches('.');
    }

    /// Whether there is a value to read. Reports a missing required key, and a list that is too long.
    fn is_given(&self, fields: &mut FieldReader<'_, '_>) -> bool {
        let key = self.key;
        let Some(value) = fields.ask(key) else {
            if self.is_required {
                fields.lacks(key);
            }
            return false;
        };
        let items = value.get_ref().as_array().map_or(1, |items| items.len());
        let Some((most, hint)) = self.most.filter(|(most, _)| items > *most) else { return true };
        fields.wrong(key, &format!("`{key}` has {items} entries, but the limit is {most}"), hint);
        false
    }
}
