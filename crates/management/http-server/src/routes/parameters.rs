//! Checks a request's query against the parameters in the route table. A misspelt filter that was ignored would return
//! the rows of all accounts.

use super::Route;
use crate::openapi::query_parameters;
use api::{Code, Problem};
use axum::extract::Query;
use axum::http::Uri;
use schema::document::nearest;
use serde_json::Value;

/// A route's query parameters, each with its name and JSON type.
pub(super) struct DeclaredParameters(Vec<(String, String)>);

impl DeclaredParameters {
    pub(super) fn of(route: &Route) -> Self {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        Self(query_parameters(route).iter().map(|one| (text(&one["name"]), text(&one["schema"]["type"]))).collect())
    }

    /// Rejects unknown parameters and values of the wrong type. Returns the URI with booleans written `true` or `false`.
    pub(super) fn check(&self, uri: &Uri) -> Result<Uri, Problem> {
        let Some(query) = uri.query() else { return Ok(uri.clone()) };
        let unreadable = |what: String| Problem::new(400, what).at("the parameters");
        let Query(pairs) =
            Query::<Vec<(String, String)>>::try_from_uri(uri).map_err(|error| unreadable(error.body_text()))?;
        let mut checked = Vec::with_capacity(pairs.len());
        for ((name, value), written) in pairs.iter().zip(query.split('&').filter(|pair| !pair.is_empty())) {
            let Some((_, kind)) = self.0.iter().find(|(known, _)| known == name) else {
                return Err(unknown(self, name));
            };
            let wrong = |hint: &str| Problem::parameter(name, format!("`{value}` is not a valid {kind}")).hint(hint);
            checked.push(match kind.as_str() {
                "boolean" => format!("{name}={}", boolean(value).ok_or_else(|| wrong("write `true` or `false`"))?),
                "integer" if value.parse::<u64>().is_err() => return Err(wrong("write a whole number without a sign")),
                _ => written.to_owned(),
            });
        }
        format!("{}?{}", uri.path(), checked.join("&"))
            .parse()
            .map_err(|_| unreadable("the URI is too long".to_owned()))
    }
}

/// Reads a boolean as common HTTP clients write it: Python sends `True`, and PHP sends `1`.
fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "1" => Some(true),
        "false" | "0" => Some(false),
        _ => None,
    }
}

fn unknown(declared: &DeclaredParameters, name: &str) -> Problem {
    let known: Vec<&str> = declared.0.iter().map(|(name, _)| name.as_str()).collect();
    let hint = match nearest(name, &known) {
        Some(near) => format!("did you mean `{near}`?"),
        None if known.is_empty() => "this operation has no parameters".to_owned(),
        None => format!("the parameters are {}", known.join(", ")),
    };
    Problem::parameter(name, format!("there is no parameter `{name}`")).code(Code::UnknownParameter).hint(hint)
}
