//! Reports a command-line error on one line, with a hint.

use super::Cli;
use clap::CommandFactory as _;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use cli::output::remark;
use std::error::Error as _;
use std::net::AddrParseError;
use std::num::{ParseFloatError, ParseIntError};

/// The exit code for invalid input.
const USAGE_EXIT_CODE: u8 = 2;

/// Prints the requested help or the error. Returns the exit code.
pub(crate) fn report(error: &clap::Error) -> u8 {
    let is = |kind| error.kind() == kind;
    if is(ErrorKind::DisplayHelp)
        || is(ErrorKind::DisplayVersion)
        || is(ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand)
    {
        // The output may be closed.
        let _ = error.print();
        return u8::try_from(error.exit_code()).unwrap_or(USAGE_EXIT_CODE);
    }
    remark(&line(error, &std::env::args().collect::<Vec<_>>()));
    USAGE_EXIT_CODE
}

/// The error message for these arguments.
fn line(error: &clap::Error, words: &[String]) -> String {
    let (argument, value) = (text(error, ContextKind::InvalidArg), text(error, ContextKind::InvalidValue));
    let is = |kind| error.kind() == kind;
    let known = text(error, ContextKind::ValidValue);
    let meant = [ContextKind::SuggestedSubcommand, ContextKind::SuggestedArg, ContextKind::SuggestedValue];
    let meant = meant.into_iter().map(|kind| text(error, kind)).find(|text| !text.is_empty());
    let what = match () {
        () if is(ErrorKind::InvalidSubcommand) => {
            format!("there is no command `{}`", text(error, ContextKind::InvalidSubcommand))
        }
        () if is(ErrorKind::UnknownArgument) && argument.starts_with('-') => {
            format!("there is no option `{argument}` here")
        }
        () if is(ErrorKind::UnknownArgument) => format!("unexpected argument `{argument}`"),
        () if is(ErrorKind::MissingRequiredArgument) => format!("`{argument}` is missing"),
        () if is(ErrorKind::MissingSubcommand) => "a subcommand is missing".to_owned(),
        () if value.is_empty() && (is(ErrorKind::InvalidValue) || is(ErrorKind::TooFewValues)) => {
            format!("`{argument}` has no value")
        }
        () if is(ErrorKind::InvalidValue) => format!("`{value}` is not a valid value for `{argument}`"),
        () if is(ErrorKind::ValueValidation) => format!("`{value}` cannot be `{argument}`"),
        () if is(ErrorKind::ArgumentConflict) => {
            format!("`{argument}` cannot be combined with `{}`", text(error, ContextKind::PriorArg))
        }
        () => error.to_string().lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned(),
    };
    let hint = match meant {
        _ if ["console", "portal", "web", "ui"].contains(&&*text(error, ContextKind::InvalidSubcommand)) => {
            super::groups::CONSOLE_HINT.to_owned()
        }
        _ if words.get(1).is_some_and(|word| word == "status") => {
            "did you mean `cluster status`, `doctor` or `top`?".to_owned()
        }
        _ if [text(error, ContextKind::InvalidSubcommand), argument].contains(&"list".to_owned())
            && words.len() > 2 =>
        {
            format!("`{}` alone lists them", command(words))
        }
        Some(meant) => format!("did you mean `{meant}`?"),
        None if !known.is_empty() => format!("write `{known}`"),
        None => wanted(error).unwrap_or_else(|| format!("see `{} --help`", command(words))),
    };
    format!("{what}; {hint}")
}

/// A hint about the expected value.
fn wanted(error: &clap::Error) -> Option<String> {
    let source = error.source()?;
    Some(match () {
        () if source.is::<ParseIntError>() => "write a whole number".to_owned(),
        () if source.is::<ParseFloatError>() => "write a number".to_owned(),
        () if source.is::<AddrParseError>() => "write IP address and port, such as 127.0.0.1:5060".to_owned(),
        () => source.to_string(),
    })
}

/// One context value of a clap error, without angle brackets.
fn text(error: &clap::Error, kind: ContextKind) -> String {
    let text = match error.get(kind) {
        Some(ContextValue::String(text)) => text.clone(),
        Some(ContextValue::Strings(all)) => all.join("`, `"),
        Some(_) | None => String::new(),
    };
    text.replace(['<', '>'], "")
}

/// The subcommand whose help to refer to.
fn command(words: &[String]) -> String {
    let root = Cli::command();
    let (mut at, mut path) = (&root, "tandem".to_owned());
    for word in words.iter().skip(1) {
        let Some(below) = at.find_subcommand(word) else { break };
        path = format!("{path} {word}");
        at = below;
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser as _;

    fn message(words: &str) -> String {
        let words: Vec<String> = words.split(' ').map(str::to_owned).collect();
        line(&Cli::try_parse_from(&words).err().expect("it is wrong"), &words)
    }

    #[test]
    fn usage_error_is_reported_on_one_line() {
        let expected = [
            ("tandem aply -f x", "there is no command `aply`; did you mean `apply`?"),
            ("tandem apply -f x --dry-rum", "there is no option `--dry-rum` here; did you mean `--dry-run`?"),
            ("tandem apply", "`--file PATH...` is missing; see `tandem apply --help`"),
            ("tandem apply -f x --expect two", "`two` cannot be `--expect REVISION`; write a whole number"),
            ("tandem nodes now", "unexpected argument `now`; see `tandem nodes --help`"),
            (
                "tandem import rates --deck d --dates x f",
                "`x` is not a valid value for `--dates ORDER`; write `day-first`, `month-first`",
            ),
            ("tandem route t 44 --at", "`--at TIME` has no value; see `tandem route --help`"),
        ];
        assert!(message("tandem console").ends_with(":8060/"));
        let messages = expected.map(|(words, _)| (words, message(words)));
        assert_eq!(messages.each_ref().map(|(words, message)| (*words, &**message)), expected);
    }
}
