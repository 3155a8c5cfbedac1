//! `[[storage]]` and `[[sink]]`: where all nodes keep CDRs and recordings, and for how long.

use super::webhook::{WebhookSecret, secret};
use super::{Name, words};
use crate::column::fields::FieldReader;
use crate::column::syntax::{BOOLEAN_SYNTAX, NAME_SYNTAX, PASSWORD_SYNTAX, TEXT_SYNTAX, ValueSyntax, keyword, number};
use crate::column::table::table;
use crate::column::value::{SpannedTomlValue, ValueResult, problem, split_host_port, text};
use serde::{Deserialize, Serialize};

const RETENTION_DAYS_SYNTAX: ValueSyntax<u32> = number(0..=36_500).called("days").unit("days");
/// The most bytes in a sink's name.
const MAX_SINK_NAME_BYTES: usize = 32;
/// The most bytes in a session token. Those of Amazon are usually below 4,096.
const MAX_S3_SESSION_TOKEN_BYTES: usize = 8192;

table! {
    /// The [retention and storage](../operate/retention.md) of CDRs and recordings on all nodes. There can be only one.
    #[section(heading = "`[[storage]]`", since = 15)]
    #[check(check_storage)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Storage {
        /// The name of this row.
        name: Name = NAME_SYNTAX.required(),
        /// The history deletes CDRs after this many full UTC days. 0 keeps them for ever.
        cdr_keep_days: Option<u32> = RETENTION_DAYS_SYNTAX.optional(),
        /// The history masks the numbers in CDRs after this many full UTC days. 0 never masks them.
        cdr_mask_days: Option<u32> = RETENTION_DAYS_SYNTAX.optional(),
        /// Recordings are deleted after this many days. 0 keeps them for ever.
        recording_keep_days: Option<u32> = RETENTION_DAYS_SYNTAX.optional(),
        /// The S3 bucket for recordings: `https://HOST/BUCKET` or `https://BUCKET.HOST`, optionally followed by a key prefix.
        s3_url: Option<Name> = TEXT_SYNTAX.read_by(bucket_url).optional(),
        /// The bucket's region, if it is not `us-east-1`.
        s3_region: Option<Name> = TEXT_SYNTAX.optional(),
        /// The access key ID.
        s3_access_key: Option<Name> = TEXT_SYNTAX.optional(),
        /// The secret access key.
        s3_secret_key: Option<Name> = PASSWORD_SYNTAX.optional(),
        /// Deletes the recordings of [erased numbers](../operate/cdr-history.md#other-copies-of-a-number), including
        /// those erased earlier. Otherwise they are kept until they expire, but not served.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        delete_erased_recordings: bool = BOOLEAN_SYNTAX.or(false).since(16),
        /// The session token of temporary keys. Change it together with both keys before it expires.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        s3_session_token: Option<Name> = PASSWORD_SYNTAX.read_by(session_token).optional().since(17),
    }
}

impl Storage {
    /// The retention columns and their values.
    pub(crate) const fn periods(&self) -> [(&'static str, Option<u32>); 3] {
        [
            ("cdr_keep_days", self.cdr_keep_days),
            ("cdr_mask_days", self.cdr_mask_days),
            ("recording_keep_days", self.recording_keep_days),
        ]
    }
}

fn check_storage(row: &Storage, fields: &FieldReader<'_, '_>) {
    if row.cdr_keep_days.zip(row.cdr_mask_days).is_some_and(|(keep, mask)| keep > 0 && mask >= keep) {
        fields.wrong(
            "cdr_mask_days",
            "CDRs would be deleted before they are masked",
            "make it less than `cdr_keep_days`",
        );
    }
    let needed = ["s3_url", "s3_access_key", "s3_secret_key"];
    let given = needed.into_iter().chain(["s3_region", "s3_session_token"]).find(|key| fields.has(key));
    if let Some((given, missing)) = given.zip(needed.into_iter().find(|key| !fields.has(key))) {
        fields.wrong(given, &format!("`{given}` needs `{missing}`"), "write the bucket's URL and both of its keys");
    }
}

fn session_token(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let token = text(value)?;
    if (1..=MAX_S3_SESSION_TOKEN_BYTES).contains(&token.len()) && token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(token.into());
    }
    problem(value, "it is not a session token", "write up to 8,192 characters, without spaces or line breaks")
}

fn bucket_url(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let url = text(value)?;
    let is_plain = |name: &str| {
        name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
    };
    let is_valid = |(host, path): (&str, &str)| {
        let is_domain = host.contains('.') && host.contains(|sign: char| sign.is_ascii_alphabetic());
        let has_bucket = if path.is_empty() { is_domain } else { path.trim_end_matches('/').split('/').all(is_plain) };
        !host.contains('@') && split_host_port(host).is_some() && has_bucket
    };
    let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"));
    if url.len() <= 256 && rest.map(|rest| rest.split_once('/').unwrap_or((rest, ""))).is_some_and(is_valid) {
        return Ok(url.into());
    }
    problem(value, "it is not the URL of a bucket", "write https://HOST/BUCKET or https://BUCKET.HOST, and any /PREFIX")
}

words! {
    /// The protocol of a sink.
    SinkKind {
        /// A PostgreSQL database.
        Postgres = "postgres",
        /// A ClickHouse database.
        ClickHouse = "clickhouse",
        /// A Kafka topic.
        Kafka = "kafka",
        /// An HTTP endpoint.
        Http = "http",
    }
}

table! {
    /// A [destination](../integrate/cdr-sinks.md) to which every node delivers its CDRs. There can be up to 16.
    #[section(heading = "`[[sink]]`", since = 15)]
    #[check(check_sink)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct CdrSink {
        /// Unique name. On a node whose node.toml has a sink of this name, that one applies instead.
        name: Name = NAME_SYNTAX.required(),
        /// The protocol.
        kind: SinkKind = keyword().required(),
        /// The destination, with any credentials.
        url: Name = PASSWORD_SYNTAX.required(),
        /// The key that signs the batches of an `http` sink: `whsec_` followed by Base64.
        secret: Option<WebhookSecret> = ValueSyntax::new("text", secret, WebhookSecret::text).secret().optional(),
    }
}

impl CdrSink {
    /// The most sinks in the tables. Each has a thread on every node.
    pub const MAX_ROWS: usize = 16;
}

fn check_sink(row: &CdrSink, fields: &FieldReader<'_, '_>) {
    // The embedded history is the sink `store`.
    if row.name.len() > MAX_SINK_NAME_BYTES || row.name.contains(['.', '+']) || &*row.name == "store" {
        fields.wrong(
            "name",
            "a sink cannot have this name",
            "use up to 32 letters, digits, `-` or `_`, and not `store`",
        );
    }
    let scheme = match row.kind {
        SinkKind::Postgres => "postgres",
        SinkKind::Kafka => "kafka",
        SinkKind::ClickHouse | SinkKind::Http => "http",
    };
    if !row.url.starts_with(scheme) || !row.url.contains("://") {
        fields.wrong("url", "the URL does not fit `kind`", &format!("write one such as {scheme}://HOST/NAME"));
    }
    match (row.kind == SinkKind::Http, fields.has("secret")) {
        (true, false) => fields.wrong(
            "kind",
            "an `http` sink needs a `secret`",
            "generate one with `echo whsec_$(openssl rand -base64 32)`",
        ),
        (false, true) => fields.wrong("secret", "only an `http` sink has a `secret`", "put a password into `url`"),
        (true, true) | (false, false) => {}
    }
}
