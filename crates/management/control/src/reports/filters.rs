//! Warns of filters that name no row. They stay valid, because CDRs outlive their trunks and accounts.

use schema::document::nearest;
use schema::{Kind, RowKey, Tables};

/// The parameters that name a row of each table.
const FILTER_PARAMETERS_BY_TABLE: [(Kind, &[&str]); 3] = [
    (Kind::Trunk, &["trunk", "carrier", "ingress_trunk", "egress_trunk"]),
    (Kind::Account, &["account", "payer", "vendor"]),
    (Kind::User, &["user"]),
];
/// The most names among which a similar one is looked for.
const MAX_NAME_SUGGESTION_CANDIDATES: usize = 10_000;

/// The warning for a query parameter with an unknown name. It reveals other names, so it is only for staff.
#[must_use]
pub fn unknown_name(tables: &Tables, parameter: &str, name: &str) -> Option<String> {
    let (kind, _) = FILTER_PARAMETERS_BY_TABLE.into_iter().find(|(_, parameters)| parameters.contains(&parameter))?;
    // A route is explained from a trunk or a SIP user.
    if parameter == "trunk" && tables.users().contains_key(name) {
        return None;
    }
    // Names such as `menu:main` stand for parties that are not trunks.
    let key = RowKey::of_id(kind, None, name).filter(|key| schema::is_name(name) && tables.get(key).is_none())?;
    let known = Vec::from_iter(
        tables.list((kind, None), None, (None, None)).take(MAX_NAME_SUGGESTION_CANDIDATES).map(|row| row.key().id()),
    );
    let near = nearest(name, &Vec::from_iter(known.iter().map(String::as_str)));
    Some(format!("there is no {key}{}", near.map(|near| format!("; did you mean {near}?")).unwrap_or_default()))
}
