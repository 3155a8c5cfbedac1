//! The tables: apply, history, rollback and route explanation.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The profiles that a trunk can name.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ProfileCatalogue {
    /// The stored and the shipped profiles, by name.
    pub profiles: Vec<ProfileEntry>,
}

/// A profile that a trunk can name.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ProfileEntry {
    /// The value for a trunk's `profile`.
    pub name: String,
    /// The kind of peer; may be empty.
    pub description: String,
    /// `shipped`, `own`, or `differs` if the stored profile is not the one that this node's release ships.
    pub origin: String,
    /// The number of trunks that use it.
    pub trunks: usize,
    /// The profile as a TOML file.
    pub toml: String,
    /// The file that this node's release ships under this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shipped_toml: Option<String>,
}

/// A document to apply.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Apply {
    /// The document's TOML files.
    pub files: Vec<File>,
    /// The person or program on whose behalf the token acts. It is recorded next to the token, but not verified.
    #[serde(default)]
    pub who: String,
    /// The reason for the change.
    #[serde(default)]
    pub comment: String,
}

/// A file of tables.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct File {
    /// Its path, for messages only.
    pub name: String,
    /// The file's TOML content.
    pub text: String,
}

/// What an apply or a rollback did, or would do.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Applied {
    /// The resulting revision; the previous one if nothing changed or this was a dry run.
    pub revision: u64,
    /// Whether this was a dry run.
    pub dry_run: bool,
    /// The diff, one line per row, starting with `+`, `~` or `-`. For an applied change of over 100,000 rows, only its
    /// start and a last line `and N more`.
    pub changes: Vec<String>,
    /// Settings in the files that have no effect yet, and other notes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// Probable mistakes, such as a blocklist that rejects every call.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Destructive effects: removed limits, plans that lose their routes, and emptied tables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<String>,
    /// The digest of the resulting tables. Pass it as `since` when applying edited files again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

/// The revisions that are kept.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct History {
    /// The revisions, oldest first.
    pub revisions: Vec<Revision>,
    /// There are more than these.
    #[serde(default)]
    pub more: bool,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// One revision of the tables.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Revision {
    /// Its number.
    pub revision: u64,
    /// When it was made.
    #[schemars(extend("format" = "date-time"))]
    pub at: String,
    /// Its author.
    #[serde(flatten)]
    pub author: crate::Author,
    /// The reason for the change.
    pub comment: String,
    /// Rows that were new.
    pub added: u64,
    /// Existing rows whose content changed.
    pub changed: u64,
    /// Rows that were deleted.
    pub deleted: u64,
    /// The revision that it rolled back to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback_to: Option<u64>,
    /// The digest of all rows at this revision. Equal content gives an equal digest on any node or cluster of the same
    /// release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

/// One revision and what it changed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RevisionDetail {
    /// The revision.
    pub revision: Revision,
    /// The diff, one line per row.
    pub changes: Vec<String>,
}

/// A rollback to an earlier revision.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Rollback {
    /// The revision to return to; 0 is the initial, empty state.
    pub revision: u64,
    /// Only report what would change.
    #[serde(default)]
    pub dry_run: bool,
    /// The person or program on whose behalf the token acts. It is recorded next to the token, but not verified.
    #[serde(default)]
    pub who: String,
    /// The reason for the rollback.
    #[serde(default)]
    pub comment: String,
}

/// A call to explain.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RouteQuery {
    /// The ingress trunk, or the name of a SIP user.
    pub trunk: String,
    /// The called number as dialled, a tech prefix included.
    pub called: String,
    /// The caller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caller: Option<String>,
    /// The number in P-Asserted-Identity, if it differs from `caller`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asserted: Option<String>,
    /// The time of the call (RFC 3339); now if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// Whether each attempt shows its INVITE.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub invite: bool,
    /// Further headers of the caller's INVITE, one `Name: value` per line. They affect only decisions by lookups, and
    /// the INVITEs shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub headers: Option<String>,
    /// The SDP offer of the caller's INVITE; empty for none. By default it has the common audio codecs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sdp: Option<String>,
}

/// The routing decision for a call.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Route {
    /// The revision of the tables that was used.
    pub revision: u64,
    /// The called number in normalised form; absent if it is not valid in the caller's notation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub called: Option<String>,
    /// How the numbers were interpreted, in words.
    #[serde(default)]
    pub steps: Vec<String>,
    /// The attempts, in order. Empty if the call is rejected.
    pub attempts: Vec<Attempt>,
    /// All candidates that were considered.
    pub candidates: Vec<Candidate>,
    /// The LRN of a ported number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lrn: Option<String>,
    /// Whether it is an emergency call.
    pub emergency: bool,
    /// Why the call is refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    /// The SIP code of the refusal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sip_code: Option<u16>,
}

/// One planned attempt.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Attempt {
    /// `trunk:NAME`, `registered:NAME` (the contact of a trunk) or `user:NAME`.
    pub target: String,
    /// The number to call there.
    pub called: String,
    /// The plan that chose it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// The prefix of the plan that matched.
    pub prefix: String,
    /// The called number as it is sent there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub called_out: Option<String>,
    /// The caller ID as sent, if one is presented.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caller_out: Option<String>,
    /// The account that would be the `payer` in this attempt's CDR.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payer: Option<String>,
    /// Every charge that the attempt would have if it were answered, from the caller's to the vendor's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub charges: Vec<Charge>,
    /// The payer's price minus the carrier's for a three-minute call, with the currency; absent if either is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profit: Option<String>,
    /// That profit in percent of the payer's price, as a decimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub margin: Option<String>,
    /// The lines of the INVITE, including its body, if the query asks for it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub invite: Vec<String>,
    /// What the rules of both trunks did to that INVITE.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<String>,
}

/// What one party would pay, or be paid, for an attempt.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Charge {
    /// `caller`, `forwarder` or `called`, which pay, or `vendor` or `ingress_vendor`, which are paid.
    pub role: String,
    /// The party's account; absent for a vendor's trunk without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The number that is rated.
    pub number: String,
    /// The rate deck.
    pub deck: String,
    /// The prefix that matched in the deck.
    pub prefix: String,
    /// The price per minute, as a decimal.
    pub rate: String,
    /// The price per call, as a decimal.
    pub connect_fee: String,
    /// The currency of all prices.
    pub currency: String,
    /// The first billing increment in seconds.
    pub initial: u32,
    /// Each further billing increment in seconds.
    pub next: u32,
    /// The origin zone or jurisdiction by which the rate was selected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin_class: Option<String>,
    /// Why this rate applies and others do not, in words. Only for a deck with qualifiers or a base.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reasons: Vec<String>,
    /// The price per minute during the first increment, as a decimal; absent if it is `rate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_rate: Option<String>,
    /// The deck's rounding rules in words; absent if they are the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rounding: Option<String>,
    /// The grace period and the short-call fee in words; absent if the rate has neither.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub short_calls: Option<String>,
}

/// A trunk or SIP user that was considered.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Candidate {
    /// The candidate, such as `trunk alpha` or `user alice`.
    pub what: String,
    /// The plan and prefix that led there.
    pub by: String,
    /// Whether it is tried.
    pub kept: bool,
    /// Why it is tried or skipped.
    pub why: String,
    /// The cost of a three-minute call on this route, with the currency.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cost: Option<String>,
    /// The profit on such a call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profit: Option<String>,
}
