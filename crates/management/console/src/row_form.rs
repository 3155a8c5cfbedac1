//! The form of a row, for staff and customers. It follows from the declarations of the table's columns.
//!
//! A field is named by its path, as in the API's errors: `egress.gateways[0].address`.

mod fields;
mod layout;
mod reader;

pub(crate) use layout::is_editable;

use crate::change::Change;
use crate::{Cx, ui};
use api::Problem;
use maud::{Markup, html};
use schema::resource::EditError;
use schema::{Kind, RowKey};
use serde_json::Value;

/// Whether the user may set the column of a table at a dotted path.
pub(crate) type ColumnFilter = fn(Kind, &str) -> bool;

/// A form that adds or edits one row.
pub(crate) struct RowForm {
    kind: Kind,
    /// `None` for a new row.
    key: Option<RowKey>,
    parent: Option<String>,
    /// The row from which the form was made. Only the fields that differ from it are changed, so two people who edit
    /// different fields keep both changes.
    original: Value,
    account: Option<String>,
    only: Option<Vec<String>>,
    reseller_columns: Option<ColumnFilter>,
}

impl RowForm {
    pub(crate) const fn new(kind: Kind) -> Self {
        Self { kind, key: None, parent: None, original: Value::Null, account: None, only: None, reseller_columns: None }
    }

    /// # Errors
    /// 404 unless the user may see the row.
    pub(crate) fn edit(cx: &Cx, key: &RowKey) -> Result<Self, Problem> {
        let (view, audience) = (cx.view(), cx.audience());
        let row = view.tables().get(key).filter(|row| audience.sees(view.tables(), row));
        let row = row.ok_or_else(|| Problem::of_refusals(&[EditError::not_found(key)]))?;
        let posted = cx.posted("original").and_then(|text| serde_json::from_str(text).ok());
        let original = posted.unwrap_or_else(|| view.tables().to_json(&row, &audience));
        Ok(Self { key: Some(key.clone()), original, ..Self::new(key.kind()) })
    }

    /// Names the deck of a new rate, or the plan of a new route.
    pub(crate) fn within(self, parent: Option<&str>) -> Self {
        Self { parent: parent.map(str::to_owned), ..self }
    }

    /// The row belongs to this account, so it has no field for one. That is implied for a customer.
    pub(crate) fn account(self, name: &str) -> Self {
        Self { account: Some(name.to_owned()), ..self }
    }

    /// Limits the form to these columns, in this order.
    pub(crate) fn only(self, paths: &[&str]) -> Self {
        Self { only: Some(paths.iter().map(|path| (*path).to_owned()).collect()), ..self }
    }

    /// The user is a reseller, and may set these columns instead of a customer's.
    pub(crate) fn for_reseller(self, columns: ColumnFilter) -> Self {
        Self { reseller_columns: Some(columns), ..self }
    }

    /// The initial values of a new row. They are stored even if they have no field, and a secret among them is legible.
    pub(crate) fn preset(self, row: Value) -> Self {
        if self.key.is_some() { self } else { Self { original: row, ..self } }
    }

    fn fixed_account<'a>(&'a self, cx: &'a Cx) -> Option<&'a str> {
        if self.reseller_columns.is_some() && self.account.is_some() {
            return self.account.as_deref();
        }
        cx.principal().account.as_deref().or(self.account.as_deref())
    }

    fn layout(&self, cx: &Cx) -> layout::FormLayout<'_> {
        let rights = |name: &str| cx.view().account(name).map(|account| account.rights()).unwrap_or_default();
        layout::FormLayout {
            kind: self.kind,
            only: self.only.as_deref(),
            is_new: self.key.is_none(),
            has_account: self.fixed_account(cx).is_some(),
            rights: cx.principal().account.as_deref().map(rights),
            reseller_columns: self.reseller_columns,
        }
    }

    pub(crate) fn fields(&self, cx: &Cx) -> Markup {
        let owner = self.original[if self.kind == Kind::Account { "name" } else { "account" }].as_str();
        let fields = fields::FieldRenderer { cx, layout: self.layout(cx), account: self.fixed_account(cx).or(owner) };
        html! {
            @if let Some(key) = &self.key { (ui::etag(cx, key)) (ui::hidden("original", self.original.to_string())) }
            (fields.all(&self.original))
        }
    }

    /// The new row, or the JSON Merge Patch (RFC 7396) of the edited one.
    pub(crate) fn value(&self, cx: &Cx) -> Result<Value, Problem> {
        let posted = cx.form.iter().rev().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let country = cx.country().or_else(|| cx.view().account(self.original["account"].as_str()?)?.country());
        let (reader, section) = (reader::FormReader { country, layout: self.layout(cx), posted }, self.kind.section());
        let mut value = Value::Object(reader.changes(section, &self.original, "")?);
        if self.key.is_none() {
            value = reader::merged(&self.original, value);
            if let Some(account) = self.fixed_account(cx).filter(|_| section.column("account").is_some()) {
                value["account"] = account.into();
            }
        }
        section.check(&value, "")?;
        Ok(value)
    }

    /// The change that the posted form means.
    pub(crate) fn change(&self, cx: &Cx, title: impl Into<String>) -> Result<Change, Problem> {
        let (change, value) = (Change::new(title), self.value(cx)?);
        Ok(match &self.key {
            Some(key) => change.patch(key.clone(), value, Some(cx.required("etag")?)),
            None => change.create(self.kind, self.parent.as_deref(), value),
        })
    }
}
