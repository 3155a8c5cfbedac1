//! The last step of every error response: makes it JSON, and words its advice for the client.
//!
//! Lower crates word their advice for the command line, whose options have the names of the API's parameters. Any other
//! client gets that advice with parameters and routes instead.

use api::Problem;
use axum::extract::Request;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, USER_AGENT};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

/// The most bytes that are read of a plain-text error of the framework.
const MAX_PLAIN_TEXT_ERROR_BYTES: usize = 64 << 10;

/// The command-line options that take a value, which hints in API errors reword as query parameters.
const CLI_OPTIONS_REWORDED_IN_ERRORS: [&str; 16] = [
    "account",
    "column",
    "correction",
    "country",
    "dates",
    "decimal",
    "deck",
    "deleted",
    "from",
    "ignore-column",
    "ignore-note",
    "increment",
    "remark",
    "sheet",
    "timezone",
    "to",
];

/// Flags and commands with their equivalents in the API.
const CLI_TO_API_PHRASES: [(&str, &str); 16] = [
    ("with `--overwrite`", "by omitting `since`"),
    ("loss with --force", "loss with force=true"),
    ("--replace", "replace=true"),
    ("`tandem accounts`", "`GET /api/v1/accounts`"),
    ("`tandem apply`", "`PUT /api/v1/tables`"),
    ("`tandem calls`", "`GET /api/v1/calls`"),
    ("`tandem cdr`", "`GET /api/v1/cdrs`"),
    ("`tandem cluster remove`", "`DELETE /api/v1/cluster/nodes/{name}`"),
    ("`tandem cluster rescue`", "`POST /api/v1/cluster/rescue`"),
    ("`tandem cluster resolve`", "`POST /api/v1/cluster/resolve`"),
    ("`tandem cluster status`", "`GET /api/v1/cluster`"),
    ("`tandem history`", "`GET /api/v1/history`"),
    ("`tandem import`", "`POST /api/v1/import/…`"),
    ("`tandem nodes`", "`GET /api/v1/nodes`"),
    ("`tandem rollback`", "`POST /api/v1/rollback`"),
    ("`tandem trunks`", "`GET /api/v1/trunks`"),
];

pub(crate) async fn apply(request: Request, next: Next) -> Response {
    let is_cli = request.headers().get(USER_AGENT).is_some_and(|agent| agent == api::CLI_USER_AGENT);
    let response = next.run(request).await;
    if response.status().as_u16() < 400 {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let mut problem = match parts.extensions.remove::<Problem>() {
        Some(problem) => problem,
        None => {
            let text = axum::body::to_bytes(body, MAX_PLAIN_TEXT_ERROR_BYTES).await.unwrap_or_default();
            Problem::new(parts.status.as_u16(), String::from_utf8_lossy(&text))
        }
    };
    if !is_cli {
        reword(&mut problem);
    }
    let (json, body) = problem.into_response().into_parts();
    parts.headers.remove(CONTENT_LENGTH);
    parts.headers.extend(json.headers.get(CONTENT_TYPE).map(|kind| (CONTENT_TYPE, kind.clone())));
    Response::from_parts(parts, body)
}

fn reword(problem: &mut Problem) {
    problem.error = in_api_terms(&problem.error);
    problem.hint = problem.hint.as_deref().map(|hint| in_api_terms(hint).into());
    problem.more.iter_mut().for_each(reword);
}

fn in_api_terms(text: &str) -> String {
    let text = CLI_TO_API_PHRASES.iter().fold(text.to_owned(), |text, (cli, api)| text.replace(cli, api));
    let mut parts = text.split("--");
    let mut reworded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (name, rest) =
            part.split_at(part.find(|sign: char| !sign.is_alphanumeric() && sign != '-').unwrap_or(part.len()));
        let is_option = CLI_OPTIONS_REWORDED_IN_ERRORS.contains(&name)
            && (reworded.is_empty() || reworded.ends_with([' ', '`', '(']));
        let parameter = name.replace('-', "_");
        reworded.push_str(&match rest.strip_prefix(' ') {
            _ if !is_option => format!("--{part}"),
            Some(value) if !["or ", "and ", "for ", "to "].iter().any(|word| value.starts_with(word)) => {
                format!("{parameter}={value}")
            }
            _ if reworded.ends_with('`') => format!("{parameter}{rest}"),
            _ => format!("`{parameter}`{rest}"),
        });
    }
    reworded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_become_parameters_and_other_text_stays() {
        for (cli, api) in [
            (
                "choose with --dates day-first or --dates month-first",
                "choose with dates=day-first or dates=month-first",
            ),
            ("skip it with --ignore-column, or give --country", "skip it with `ignore_column`, or give `country`"),
            ("or give --to for all rows", "or give `to` for all rows"),
            ("give `--to`; `tandem trunks` lists them", "give `to`; `GET /api/v1/trunks` lists them"),
            ("`--5` and `a--to` are not valid --", "`--5` and `a--to` are not valid --"),
        ] {
            assert_eq!(in_api_terms(cli), api);
        }
    }
}
