//! Reads lookups.

use super::fields::Fields;
use super::value::{Problem, Read, Value, name, prefix, set, text, whole, word, words};
use crate::row::Row;
use crate::rows::{Lookup, LookupCalls, LookupFallback, LookupResult, LookupServer, Name};

pub(super) fn lookup(fields: &mut Fields<'_, '_>) -> Option<Row> {
    let (row_name, url) = (fields.need("name", name), fields.need("url", url));
    let result = |value: &Value<'_>| word(value, LookupResult::of_word, LookupResult::WORDS);
    let provides = fields.need("provides", |value| set(value, result));
    let names = |value: &Value<'_>| set(value, name);
    let row = Lookup {
        password: fields.get("password", words),
        calls: fields.get("calls", |value| word(value, LookupCalls::of_word, LookupCalls::WORDS)).unwrap_or_default(),
        prefixes: fields.get("prefixes", |value| set(value, prefix)).unwrap_or_default(),
        trunks: fields.get("trunks", names).unwrap_or_default(),
        accounts: fields.get("accounts", names).unwrap_or_default(),
        routes: fields.get("routes", names).unwrap_or_default(),
        timeout_ms: fields.get("timeout_ms", |value| whole(value, 10..=5000)).unwrap_or(Lookup::TIMEOUT_MS),
        cache_seconds: fields.get("cache_seconds", |value| whole(value, 0..=604_800)).unwrap_or_default(),
        on_failure: fields
            .get("on_failure", |value| word(value, LookupFallback::of_word, LookupFallback::WORDS))
            .unwrap_or_default(),
        fields: LookupResult::ALL
            .into_iter()
            .filter_map(|result| Some((result, fields.get(result.field_key(), pointer)?)))
            .collect(),
        provides: provides?,
        name: row_name?,
        url: url?,
    };
    check(fields, &row);
    Some(Row::Lookup(row.into()))
}

fn check(fields: &Fields<'_, '_>, row: &Lookup) {
    let server = LookupServer::of_url(&row.url);
    if row.provides.is_empty() {
        fields.wrong("provides", "`provides` is empty", &format!("list some of {}", LookupResult::WORDS.join(", ")));
    }
    if row.provides(LookupResult::Route) && row.routes.is_empty() {
        fields.wrong("routes", "a lookup that provides the route needs `routes`", "list the trunks that it may choose");
    }
    if !row.provides(LookupResult::Route) && !row.routes.is_empty() {
        fields.wrong("routes", "`routes` has no effect", "add \"route\" to `provides`, or remove `routes`");
    }
    let chooses_carrier = row.provides(LookupResult::Lrn) || row.provides(LookupResult::Route);
    if chooses_carrier && row.calls == LookupCalls::Inbound {
        let hint = "remove \"lrn\" and \"route\", or change `calls`";
        fields.wrong("provides", "calls to DIDs are not routed by an LRN or by a lookup", hint);
    }
    if matches!(server, Some(LookupServer::Enum { .. }))
        && (row.provides(LookupResult::Name) || row.provides(LookupResult::Block))
    {
        fields.wrong("provides", "ENUM provides only \"lrn\" and \"route\"", "remove the others");
    }
    if server != Some(LookupServer::Http) {
        let keys = LookupResult::ALL.map(LookupResult::field_key);
        for key in keys.into_iter().chain(["password"]).filter(|key| fields.has(key)) {
            fields.wrong(key, &format!("`{key}` is for HTTP lookups"), "remove it");
        }
    } else if row.url.contains("{password}") && !fields.has("password") {
        fields.wrong("url", "`url` contains {password}, but the lookup has no `password`", "write `password`");
    }
}

fn url(value: &Value<'_>) -> Read<Name> {
    let problem = |what: &str, hint: &str| Err(Problem { span: value.span(), what: what.into(), hint: hint.into() });
    let url = text(value)?;
    match LookupServer::of_url(url) {
        Some(LookupServer::Sip(_) | LookupServer::Enum { .. }) => Ok(url.into()),
        Some(LookupServer::Http) => {
            super::accounts::url(value)?;
            let filled = LookupServer::PLACEHOLDERS.iter().fold(url.to_owned(), |url, name| url.replace(name, ""));
            // A caller must not be able to choose the server.
            let authority = url.split(['/', '?']).nth(2).unwrap_or_default();
            if filled.contains(['{', '}']) || authority.contains('{') {
                let hint = "write {called}, {caller} or {password}, in the path or the query";
                return problem("the URL has an unknown or misplaced placeholder", hint);
            }
            if !url.contains("{called}") && !url.contains("{caller}") {
                return problem("the URL contains no number", "put {called} or {caller} in its path or query");
            }
            Ok(url.into())
        }
        None => problem(
            "the value is not the URL of a lookup server",
            "write for example \"sip:lrn.example:5060\", \"https://lrn.example/{called}\" or \"dns://192.0.2.53/e164.arpa\"",
        ),
    }
}

fn pointer(value: &Value<'_>) -> Read<Name> {
    let text = words(value)?;
    if text.starts_with('/') {
        return Ok(text);
    }
    let hint = format!("write \"/{}\"", text.replace('.', "/"));
    Err(Problem { span: value.span(), what: format!("{text:?} is not a JSON Pointer"), hint })
}
