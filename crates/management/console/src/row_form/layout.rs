//! Which columns a form has, and which of them it shows first.

use schema::column::Column;
use schema::{CustomerRight, Kind, SelfService};
use serde_json::Value;

/// The keys that forms leave alone: hashes follow the password, and Tandem or imports write the others.
const KEYS_OMITTED_FROM_FORMS: [&str; 12] = [
    "device",
    "logo",
    "ha1",
    "ha1_sha256",
    "import",
    "audio",
    "file",
    "overrides",
    "set_by_customer",
    "set_by_operator",
    "deleted_by_customer",
    "saved_settings",
];

/// The columns that most rows of a table need. Any other table shows its required and its first few columns.
const PRIMARY_FORM_COLUMNS: &[(Kind, &str)] = &[
    (
        Kind::Account,
        "name product kind currency billing credit_limit daily_spend_limit channels sell_deck plan numbering.country timezone email",
    ),
    (
        Kind::Trunk,
        "name account profile channels ingress.from ingress.username ingress.password ingress.registers ingress.plan \
         egress.buy_deck egress.gateways",
    ),
    (
        Kind::User,
        "name account password extension caller channels webrtc_video forward_to on_busy on_no_answer on_unreachable \
         ring_seconds voicemail",
    ),
    (Kind::Number, "number account label to on_busy on_no_answer on_unreachable ring_seconds"),
    (Kind::Group, "name account ring ring_seconds on_failure hours on_closed holidays members"),
    (Kind::Menu, "name account prompt on_failure hours on_closed holidays options"),
    (
        Kind::Queue,
        "name account extension ring ring_seconds wrap_up_seconds music max_callers max_wait_seconds on_overflow agents",
    ),
    (Kind::Product, "name description currency billing credit_limit sell_deck plan channels line_channels fee"),
    (Kind::Deck, "name currency base"),
    (Kind::Rate, "prefix destination rate connect_fee initial next from"),
    (Kind::Plan, "name order margin health"),
    (Kind::Route, "prefix trunks"),
];
/// The same for an existing trunk, by its role.
const CARRIER_FORM_COLUMNS: &str =
    "account profile channels egress.username egress.password egress.buy_deck ingress.from egress.gateways";
const CUSTOMER_FORM_COLUMNS: &str = "account profile channels ingress.from ingress.username ingress.password ingress.registers ingress.plan egress.gateways";
const TWO_WAY_PARTNER_FORM_COLUMNS: &str =
    "account profile channels ingress.from ingress.plan egress.buy_deck egress.gateways";
const DEFAULT_FORM_COLUMN_COUNT: usize = 8;

/// Whether any form has this column.
pub(crate) fn is_editable(kind: Kind, column: &Column) -> bool {
    !KEYS_OMITTED_FROM_FORMS.contains(&column.key) && kind.child().is_none_or(|child| child.as_str() != column.key)
}

/// Whether each item of a list has its own fields. Other lists are typed with one item per line.
pub(super) fn has_entries(column: &Column) -> bool {
    let is_picked = column.value.refers.is_some() || column.keywords().is_some() || is_country(column);
    column.is_list && (column.nested().is_some() || is_picked)
}

pub(super) fn is_country(column: &Column) -> bool {
    column.value.format == Some("iso-3166-alpha-2")
}

/// The columns that are shown first for a row. A trunk's role follows from the calls that it may place and carry.
fn primary_columns(kind: Kind, row: &Value) -> Option<&'static str> {
    if kind == Kind::Trunk && row["name"].is_string() {
        let (ingress, egress) = (&row["ingress"], &row["egress"]);
        let buys_calls = !ingress["plan"].is_null() || !ingress["username"].is_null();
        let sells_calls = ["buy_deck", "username", "register"].iter().any(|key| !egress[key].is_null());
        return Some(match (buys_calls, sells_calls) {
            (true, true) => TWO_WAY_PARTNER_FORM_COLUMNS,
            (true, false) => CUSTOMER_FORM_COLUMNS,
            (false, false) if !row["account"].is_null() => CUSTOMER_FORM_COLUMNS,
            (false, _) => CARRIER_FORM_COLUMNS,
        });
    }
    PRIMARY_FORM_COLUMNS.iter().find(|(known, _)| *known == kind).map(|(_, paths)| *paths)
}

fn is_within(path: &str, outer: &str) -> bool {
    path.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

#[derive(Clone, Copy)]
pub(super) struct FormLayout<'f> {
    pub(super) kind: Kind,
    pub(super) only: Option<&'f [String]>,
    pub(super) is_new: bool,
    /// Whether the account of the row is given.
    pub(super) has_account: bool,
    /// What the user may do, if it is a customer.
    pub(super) rights: Option<SelfService>,
    /// What it may set instead, if it is the row's reseller.
    pub(super) reseller_columns: Option<super::ColumnFilter>,
}

impl<'f> FormLayout<'f> {
    /// Whether the form has the column at `path`, or a part of it.
    pub(super) fn has(self, column: &Column, path: &str) -> bool {
        let is_key = self.kind.section().columns[0].key == path && matches!(path, "name" | "number");
        if !is_editable(self.kind, column) || (is_key && !self.is_new) || (path == "account" && self.has_account) {
            return false;
        }
        self.only.is_none_or(|only| only.iter().any(|own| is_within(path, own) || is_within(own, path)))
            && self.rights.is_none_or(|rights| self.is_granted(rights, column, path))
    }

    fn is_granted(self, rights: SelfService, column: &Column, path: &str) -> bool {
        // A list is changed as a whole.
        let changed = path.split('[').next().unwrap_or(path);
        let mut inner = column.nested().into_iter().flat_map(|section| &section.columns);
        let may_set = match self.reseller_columns {
            Some(may_set) => may_set(self.kind, changed),
            None => CustomerRight::of_column(self.kind, changed).any(|right| rights.grants(right)),
        };
        may_set
            || inner.any(|inner| self.is_granted(rights, inner, &format!("{path}.{}", inner.key)))
            || (self.is_new && matches!(path, "name" | "password"))
    }

    /// The columns that are shown first, with their paths.
    pub(super) fn usual(self, row: &Value) -> Vec<(&'static Column, &'f str)> {
        let section = self.kind.section();
        let existing = if self.is_new { &Value::Null } else { row };
        let paths: Vec<&'f str> = match (self.only, primary_columns(self.kind, existing)) {
            (Some(only), _) => only.iter().map(String::as_str).collect(),
            (None, Some(paths)) => paths.split(' ').collect(),
            (None, None) => {
                let first = section
                    .columns
                    .iter()
                    .enumerate()
                    .filter(|(at, it)| *at < DEFAULT_FORM_COLUMN_COUNT || it.is_required);
                first.map(|(_, column)| column.key).collect()
            }
        };
        let columns = paths.into_iter().filter_map(|path| Some((section.column(path)?, path)));
        columns.filter(|(column, path)| self.has(column, path)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usual_columns_exist_and_include_the_required_ones() {
        for (kind, paths) in PRIMARY_FORM_COLUMNS {
            let (section, paths) = (kind.section(), Vec::from_iter(paths.split(' ')));
            assert!(paths.iter().all(|path| section.column(path).is_some()), "{kind}");
            assert!(section.columns.iter().all(|it| !it.is_required || paths.contains(&it.key)), "{kind}");
        }
    }

    #[test]
    fn trunk_form_shows_only_the_password_of_its_role_first() {
        let layout = FormLayout {
            kind: Kind::Trunk,
            only: None,
            is_new: false,
            has_account: false,
            rights: None,
            reseller_columns: None,
        };
        let passwords = |row: Value| {
            let usual = layout.usual(&row);
            assert_eq!(usual.len(), primary_columns(Kind::Trunk, &row).unwrap().split(' ').count(), "all exist");
            Vec::from_iter(usual.into_iter().map(|(_, path)| path).filter(|path| path.ends_with(".password")))
        };
        let (calls_out, sells) = (serde_json::json!({ "plan": "p" }), serde_json::json!({ "buy_deck": "d" }));
        assert_eq!(passwords(serde_json::json!({ "name": "t", "ingress": { "from": [] } })), ["egress.password"]);
        assert_eq!(passwords(serde_json::json!({ "name": "t", "account": "a", "egress": sells })), ["egress.password"]);
        assert_eq!(passwords(serde_json::json!({ "name": "t", "ingress": calls_out })), ["ingress.password"]);
        assert!(passwords(serde_json::json!({ "name": "t", "ingress": calls_out, "egress": sells })).is_empty());
    }

    #[test]
    fn customer_gets_only_the_columns_that_it_may_change() {
        let layout = FormLayout {
            kind: Kind::Trunk,
            only: None,
            is_new: false,
            has_account: true,
            rights: Some(SelfService::default()),
            reseller_columns: None,
        };
        let has = |path: &str| layout.has(Kind::Trunk.section().column(path).unwrap(), path);
        assert!(["ingress", "ingress.from", "ingress.password"].into_iter().all(has));
        assert!(!["name", "account", "channels", "ingress.plan", "egress.buy_deck"].into_iter().any(has));
    }
}
