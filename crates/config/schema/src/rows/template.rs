//! `[[template]]`: the configuration file that a kind of phone downloads.

use super::{Name, words};
use crate::column::syntax::{ANY_STRING_SYNTAX, NAME_SYNTAX};
use crate::column::table::table;
use crate::column::value::{SpannedTomlValue, ValueResult, name, problem, text};
use serde::{Deserialize, Serialize};

words! {
    /// A value that a template inserts with `{{name}}`.
    Placeholder {
        /// The digest user name.
        User = "user",
        /// The digest password.
        Password = "password",
        /// The user's SIP domain, or else the server's host.
        Domain = "domain",
        /// The user's extension, or else its user name.
        Label = "label",
        /// The first server, with its port if it has one.
        Server = "server",
        /// The first server's host.
        Host = "host",
        /// The first server's port; 0 if DNS SRV gives it.
        Port = "port",
        /// The second server's host, if there is one.
        BackupHost = "backup_host",
        /// The second server's port.
        BackupPort = "backup_port",
        /// `udp`, `tcp` or `tls`.
        Transport = "transport",
        /// `off`, `optional` or `required`.
        Srtp = "srtp",
        /// The number of the user's mailbox, if it has one.
        Voicemail = "voicemail",
    }
}

table! {
    /// A configuration file for [phones that set themselves up](../operate/provisioning.md#templates).
    #[section(heading = "`[[template]]`", since = 20)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Template {
        /// The file's name, such as `snom.xml`. It replaces a built-in template of that name.
        name: Name = NAME_SYNTAX.read_by(file_name).required(),
        /// The file's text of up to 64 KiB, with placeholders such as `{{user}}`. Every customer can download it.
        content: String = ANY_STRING_SYNTAX.read_by(content).required(),
    }
}

impl Template {
    /// The size limit of a template, in bytes.
    pub const MAX_CONTENT_BYTES: usize = 64 << 10;

    /// Replaces each `{{name}}` in `content` with its value. `{{name a=x b=y}}` inserts `x` for the value `a`.
    ///
    /// # Errors
    /// Returns the line number of the first invalid placeholder.
    pub fn fill(content: &str, value_of: impl Fn(Placeholder) -> String) -> Result<String, usize> {
        let (mut filled, mut rest) = (String::with_capacity(content.len()), content);
        while let Some((before, open)) = rest.split_once("{{") {
            let line = || content[..content.len() - open.len()].lines().count();
            let (inner, after) = open.split_once("}}").ok_or_else(line)?;
            let mut parts = inner.split_whitespace();
            let value = value_of(parts.next().and_then(Placeholder::of_word).ok_or_else(line)?);
            let cases = parts.map(|case| case.split_once('=')).collect::<Option<Vec<_>>>().ok_or_else(line)?;
            filled.push_str(before);
            filled.push_str(cases.iter().find(|case| case.0 == value).map_or(value.as_str(), |case| case.1));
            rest = after;
        }
        Ok(filled + rest)
    }
}

fn file_name(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let name = name(value)?;
    if name.rsplit_once('.').is_some_and(|(_, extension)| !extension.is_empty()) {
        return Ok(name);
    }
    problem(value, format!("{name:?} has no file extension"), "end it as the phone expects, such as in .xml or .cfg")
}

fn content(value: &SpannedTomlValue<'_>) -> ValueResult<String> {
    // Browsers and Windows editors add these, which must not make it another file.
    let content = text(value)?.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    if content.is_empty() || content.len() > Template::MAX_CONTENT_BYTES {
        let hint = "write the settings that differ from the phone's defaults";
        return problem(value, "the template is empty, or larger than 64 KiB", hint);
    }
    let Err(line) = Template::fill(&content, |_| String::new()) else { return Ok(content) };
    let hint = format!("write {{{{NAME}}}} with one of {}", Placeholder::WORDS.join(", "));
    problem(value, format!("line {line} of the template has an invalid placeholder"), hint)
}
