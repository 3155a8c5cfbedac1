//! The table columns and values added in later inter-node protocol versions, each listed once with its version.
//!
//! A member on an older release stores a row without the columns that it does not know, and still lacks them after its
//! own upgrade. An unknown value or table stops it. So nothing in this list may be written until every member supports
//! it.

use crate::document::Document;
use crate::error::Error;
use crate::qualifier::Conditions;
use crate::row::Row;
use crate::rows::{ByReason, Destination, Egress, Srtp, User, WithoutLedger};
use crate::rows::{EarlyMedia, Hold, LateOffer, Prack, Trunk};
use crate::tables::Tables;
use crate::validate::{Fault, MAX_FAULTS};
use placement::Cluster;
use primitives::secret::Algorithm;

/// A column or column value that a later protocol version added.
#[derive(Clone, Copy, Debug)]
struct Addition {
    /// The column, as operators write it.
    column: &'static str,
    /// The first inter-node protocol version that stores the column or value. Additions of one release share its
    /// version.
    since: u32,
    /// Whether a row sets the column to a non-default value, which an older member would lose.
    is_used: fn(&Row) -> bool,
}

/// All columns and values added after the first protocol version. Add every new column here, in the commit that
/// introduces it.
const ADDITIONS: &[Addition] = &[
    Addition { column: "digest", since: 4, is_used: wants_digest },
    Addition { column: "progress_seconds", since: 4, is_used: sets_progress },
    Addition { column: "channels", since: 4, is_used: limits_line },
    Addition { column: "numbering", since: 4, is_used: has_numbering },
    Addition {
        column: "extension",
        since: 4,
        is_used: |row| matches!(row, Row::User(user) if user.extension.is_some()),
    },
    Addition {
        column: "extensions",
        since: 4,
        is_used: |row| matches!(row, Row::Trunk(trunk) if !trunk.extensions.is_empty()),
    },
    Addition {
        column: "channels",
        since: 4,
        is_used: |row| matches!(row, Row::Account(account) if account.channels > 0),
    },
    Addition { column: "cps", since: 4, is_used: |row| matches!(row, Row::Account(account) if account.cps > 0) },
    Addition { column: "on_busy", since: 4, is_used: |row| specifies(row, |by_reason| &by_reason.busy) },
    Addition { column: "on_no_answer", since: 4, is_used: |row| specifies(row, |by_reason| &by_reason.no_answer) },
    Addition { column: "on_unreachable", since: 4, is_used: |row| specifies(row, |by_reason| &by_reason.unreachable) },
    Addition { column: "emergency", since: 4, is_used: |row| has_emergency(row, |entry| entry.country.is_some()) },
    Addition { column: "closed", since: 5, is_used: |row| matches!(row, Row::Rate(rate) if rate.closed) },
    Addition {
        column: "destination",
        since: 5,
        is_used: |row| matches!(row, Row::Rate(rate) if !rate.destination.is_empty()),
    },
    Addition { column: "exchange", since: 5, is_used: |row| matches!(row, Row::Exchange(_)) },
    Addition {
        column: "margin",
        since: 5,
        is_used: |row| matches!(row, Row::Plan(plan) if plan.margin_percent.is_some()),
    },
    Addition { column: "certificate", since: 5, is_used: has_certificate },
    Addition {
        column: "credit_limit",
        since: 5,
        is_used: |row| matches!(row, Row::Account(account) if account.credit_limit.is_some()),
    },
    Addition {
        column: "timezone",
        since: 5,
        is_used: |row| matches!(row, Row::Account(account) if account.timezone.is_some()),
    },
    Addition {
        column: "inbound_deck",
        since: 10,
        is_used: |row| matches!(row, Row::Account(account) if account.inbound_deck.is_some()),
    },
    Addition {
        column: "vendor_credit_limit",
        since: 10,
        is_used: |row| matches!(row, Row::Account(account) if account.vendor_credit_limit.is_some()),
    },
    Addition {
        column: "sell_deck",
        since: 10,
        is_used: |row| matches!(row, Row::Trunk(trunk) if trunk.sell_deck().is_some()),
    },
    Addition { column: "buy_deck", since: 10, is_used: buys_inbound_calls },
    Addition { column: "round_seconds", since: 10, is_used: |row| rounds(row, |rounding| rounding.seconds as u8) },
    Addition { column: "round_amount", since: 10, is_used: |row| rounds(row, |rounding| rounding.amount as u8) },
    Addition { column: "decimals", since: 10, is_used: |row| rounds(row, |rounding| rounding.decimals) },
    Addition {
        column: "short_call_seconds",
        since: 10,
        is_used: |row| matches!(row, Row::Plan(plan) if plan.short_call_seconds.is_some()),
    },
    Addition { column: "external_id", since: 9, is_used: |row| row.external_id().is_some() },
    Addition {
        column: "domain",
        since: 9,
        is_used: |row| matches!(row, Row::Account(account) if account.domain.is_some()),
    },
    Addition { column: "fee", since: 10, is_used: |row| matches!(row, Row::Account(row) if !row.fees.is_empty()) },
    Addition {
        column: "bundle",
        since: 10,
        is_used: |row| matches!(row, Row::Account(row) if !row.bundles.is_empty()),
    },
    Addition { column: "invoice", since: 10, is_used: |row| matches!(row, Row::Account(row) if row.invoice.is_some()) },
    Addition { column: "fraud", since: 10, is_used: |row| matches!(row, Row::Account(row) if row.fraud.is_some()) },
    Addition { column: "events", since: 10, is_used: wants_fraud_events },
    Addition { column: "announcement", since: 10, is_used: uses_announcement },
    Addition {
        column: "announcements",
        since: 10,
        is_used: |row| matches!(row, Row::Account(account) if account.announcements.is_some()),
    },
    Addition { column: "transcode", since: 10, is_used: |row| matches!(row, Row::Trunk(trunk) if trunk.transcode) },
    Addition {
        column: "licensed_codecs",
        since: 13,
        is_used: |row| of_trunk(row, |trunk| !trunk.licensed_codecs.is_empty()),
    },
    Addition { column: "dtmf", since: 10, is_used: |row| matches!(row, Row::Trunk(trunk) if trunk.dtmf.is_some()) },
    Addition { column: "srtp", since: 6, is_used: wants_encryption },
    Addition {
        column: "warn_below",
        since: 6,
        is_used: |row| matches!(row, Row::Account(account) if account.warn_below.is_some()),
    },
    Addition {
        column: "without_ledger",
        since: 6,
        is_used: |row| matches!(row, Row::Account(account) if account.without_ledger != WithoutLedger::default()),
    },
    Addition { column: "import", since: 10, is_used: |row| matches!(row, Row::Deck(deck) if deck.import.is_some()) },
    Addition { column: "webhook", since: 9, is_used: |row| matches!(row, Row::Webhook(_)) },
    Addition { column: "zone", since: 10, is_used: |row| matches!(row, Row::Zone(_)) },
    Addition { column: "state", since: 10, is_used: |row| matches!(row, Row::State(_)) },
    Addition { column: "band", since: 10, is_used: |row| matches!(row, Row::Band(_)) },
    Addition { column: "origin", since: 10, is_used: |row| conditions(row).origin.is_some() },
    Addition { column: "origin", since: 10, is_used: |row| matches!(row, Row::Route(route) if route.origin.is_some()) },
    Addition { column: "jurisdiction", since: 10, is_used: |row| conditions(row).jurisdiction.is_some() },
    Addition { column: "band", since: 10, is_used: |row| conditions(row).band.is_some() },
    Addition { column: "surcharge", since: 10, is_used: |row| conditions(row).surcharge },
    Addition {
        column: "first_rate",
        since: 10,
        is_used: |row| matches!(row, Row::Rate(rate) if rate.first_rate.is_some()),
    },
    Addition { column: "base", since: 10, is_used: |row| matches!(row, Row::Deck(deck) if deck.base.is_some()) },
    Addition { column: "suspended", since: 11, is_used: |row| matches!(row, Row::Account(row) if row.suspended) },
    Addition { column: "divert", since: 11, is_used: |row| matches!(row, Row::Account(row) if row.divert.is_some()) },
    Addition { column: "disabled", since: 11, is_used: |row| matches!(row, Row::Trunk(trunk) if trunk.disabled) },
    Addition {
        column: "disabled_until",
        since: 11,
        is_used: |row| matches!(row, Row::Trunk(trunk) if trunk.disabled_until.is_some()),
    },
    Addition { column: "schedule", since: 11, is_used: |row| matches!(row, Row::Schedule(_)) },
    Addition { column: "prack", since: 12, is_used: |row| of_trunk(row, |trunk| trunk.prack != Prack::Pass) },
    Addition { column: "hold", since: 12, is_used: |row| of_trunk(row, |trunk| trunk.hold != Hold::Pass) },
    Addition {
        column: "late_offer",
        since: 12,
        is_used: |row| of_trunk(row, |trunk| trunk.late_offer != LateOffer::Pass),
    },
    Addition { column: "tenant", since: 12, is_used: |row| of_trunk(row, |trunk| trunk.tenant.is_some()) },
    Addition {
        column: "local_address",
        since: 12,
        is_used: |row| of_trunk(row, |trunk| !trunk.local_address.is_empty()),
    },
    Addition { column: "username", since: 12, is_used: |row| of_egress(row, |egress| egress.login.is_some()) },
    Addition { column: "proxy", since: 12, is_used: |row| of_egress(row, |egress| egress.proxy.is_some()) },
    Addition {
        column: "early_media",
        since: 12,
        is_used: |row| of_egress(row, |egress| egress.early_media != EarlyMedia::Pass),
    },
    Addition { column: "rules", since: 12, is_used: has_rules },
    Addition { column: "stir", since: 12, is_used: |row| matches!(row, Row::Trunk(trunk) if trunk.stir.is_some()) },
    Addition { column: "dno", since: 12, is_used: |row| matches!(row, Row::Dno(_)) },
    Addition { column: "redress", since: 12, is_used: |row| matches!(row, Row::Screen(row) if row.redress.is_some()) },
    Addition {
        column: "block_invalid_callers",
        since: 12,
        is_used: |row| matches!(row, Row::Screen(row) if row.block_invalid_callers),
    },
    Addition { column: "lookup", since: 12, is_used: |row| matches!(row, Row::Lookup(_)) },
    Addition { column: "trust_rn", since: 12, is_used: |row| matches!(row, Row::Trunk(row) if row.trust_rn.is_some()) },
    Addition { column: "record", since: 13, is_used: |row| records(row, |recording| recording.record) },
    Addition { column: "siprec", since: 13, is_used: |row| records(row, |recording| recording.siprec.is_some()) },
    Addition { column: "location", since: 12, is_used: has_location },
    Addition { column: "test", since: 12, is_used: |row| has_emergency(row, |entry| entry.test) },
    Addition {
        column: "callback_minutes",
        since: 12,
        is_used: |row| has_emergency(row, |entry| entry.callback_minutes != crate::Emergency::CALLBACK_MINUTES),
    },
    Addition {
        column: "events",
        since: 12,
        is_used: |row| matches!(row, Row::Webhook(row) if row.events.contains(&crate::EventType::CallEmergency)),
    },
    Addition { column: "stream", since: 13, is_used: |row| matches!(row, Row::Stream(_)) },
    Addition { column: "group", since: 13, is_used: |row| matches!(row, Row::Group(_)) },
    Addition { column: "menu", since: 13, is_used: |row| matches!(row, Row::Menu(_)) },
];

/// The conditions of a rate; none for other rows.
fn conditions(row: &Row) -> Conditions<'static> {
    if let Row::Rate(rate) = row { rate.qualifier.conditions() } else { Conditions::default() }
}

fn of_trunk(row: &Row, is_set: fn(&Trunk) -> bool) -> bool {
    matches!(row, Row::Trunk(trunk) if is_set(trunk))
}

fn of_egress(row: &Row, is_set: fn(&Egress) -> bool) -> bool {
    matches!(row, Row::Trunk(trunk) if trunk.egress.as_ref().is_some_and(is_set))
}

fn has_rules(row: &Row) -> bool {
    of_egress(row, |egress| !egress.rules.is_empty())
        || of_trunk(row, |trunk| trunk.ingress.as_ref().is_some_and(|ingress| !ingress.rules.is_empty()))
}

/// Whether a row sets `numbering`. Losing that column would route calls to the wrong country.
fn has_numbering(row: &Row) -> bool {
    match row {
        Row::Account(account) => account.numbering.is_some(),
        Row::Trunk(trunk) => trunk.numbering.is_some(),
        Row::User(user) => user.numbering.is_some(),
        Row::Deck(_) | Row::Rate(_) | Row::Plan(_) | Row::Route(_) => false,
        Row::Number(_)
        | Row::Ported(_)
        | Row::Dno(_)
        | Row::Lookup(_)
        | Row::Stream(_)
        | Row::Group(_)
        | Row::Menu(_)
        | Row::Screen(_)
        | Row::Exchange(_)
        | Row::Webhook(_) => false,
        Row::Zone(_) | Row::State(_) | Row::Band(_) | Row::Announcement(_) | Row::Schedule(_) => false,
    }
}

fn specifies(row: &Row, reason: fn(&ByReason) -> &Option<Destination>) -> bool {
    matches!(row, Row::Number(number) if number.by_reason.as_deref().is_some_and(|by| reason(by).is_some()))
}

/// Whether a trunk sets `buy_deck` for ingress. The egress column of that name is older.
fn buys_inbound_calls(row: &Row) -> bool {
    matches!(row, Row::Trunk(trunk) if trunk.ingress.as_ref().is_some_and(|ingress| ingress.buy_deck.is_some()))
}

/// Whether a deck changes one of the default rounding rules.
fn rounds(row: &Row, rule: fn(crate::Rounding) -> u8) -> bool {
    matches!(row, Row::Deck(deck) if rule(deck.rounding) != rule(crate::Rounding::DEFAULT))
}

fn wants_fraud_events(row: &Row) -> bool {
    matches!(row, Row::Webhook(webhook) if webhook.events.iter().any(|kind| kind.as_str().starts_with("fraud.")))
}

/// Whether a row is an announcement, or a DID that leads to one.
fn uses_announcement(row: &Row) -> bool {
    let is_announcement = |(_, to): (_, &Destination)| matches!(to, Destination::Announcement(_));
    matches!(row, Row::Announcement(_))
        || matches!(row, Row::Number(number) if number.destinations().any(is_announcement))
}

/// Whether a screen has an emergency number that `fits`.
fn has_emergency(row: &Row, fits: fn(&crate::Emergency) -> bool) -> bool {
    matches!(row, Row::Screen(screen) if screen.emergency.iter().any(fits))
}

fn records(row: &Row, fits: fn(&crate::Recording) -> bool) -> bool {
    matches!(row, Row::Trunk(trunk) if trunk.recording.as_deref().is_some_and(fits))
        || matches!(row, Row::User(user) if user.recording.as_deref().is_some_and(fits))
        || matches!(row, Row::Number(number) if number.recording.as_deref().is_some_and(fits))
}

fn has_location(row: &Row) -> bool {
    matches!(row, Row::Number(number) if number.location.is_some())
        || matches!(row, Row::User(user) if user.location.is_some())
}

/// Whether a trunk sets `certificate`. Losing that column would reject the trunk's calls, or admit anyone with its
/// address.
fn has_certificate(row: &Row) -> bool {
    let ingress = if let Row::Trunk(trunk) = row { trunk.ingress.as_ref() } else { None };
    ingress.is_some_and(|ingress| ingress.certificate.is_some())
}

/// Whether a row asks for SRTP. Older releases know the setting for trunks, but send their media unencrypted.
fn wants_encryption(row: &Row) -> bool {
    match row {
        Row::Trunk(trunk) => trunk.srtp == Srtp::Required,
        Row::User(user) => user.srtp != Srtp::Off,
        Row::Account(_) | Row::Deck(_) | Row::Rate(_) | Row::Plan(_) | Row::Route(_) => false,
        Row::Number(_)
        | Row::Ported(_)
        | Row::Dno(_)
        | Row::Lookup(_)
        | Row::Stream(_)
        | Row::Group(_)
        | Row::Menu(_)
        | Row::Screen(_)
        | Row::Exchange(_)
        | Row::Webhook(_) => false,
        Row::Zone(_) | Row::State(_) | Row::Band(_) | Row::Announcement(_) | Row::Schedule(_) => false,
    }
}

/// Whether a row sets the digest algorithm. Losing that column would allow authentication with a weaker one.
fn wants_digest(row: &Row) -> bool {
    let digest = match row {
        Row::User(user) => Some(user.digest),
        Row::Trunk(trunk) => trunk.ingress.as_ref().map(|ingress| ingress.digest),
        Row::Account(_) | Row::Deck(_) | Row::Rate(_) | Row::Plan(_) | Row::Route(_) => None,
        Row::Number(_)
        | Row::Ported(_)
        | Row::Dno(_)
        | Row::Lookup(_)
        | Row::Stream(_)
        | Row::Group(_)
        | Row::Menu(_)
        | Row::Screen(_)
        | Row::Exchange(_)
        | Row::Webhook(_) => None,
        Row::Zone(_) | Row::State(_) | Row::Band(_) | Row::Announcement(_) | Row::Schedule(_) => None,
    };
    digest.is_some_and(|digest| digest != Algorithm::default())
}

fn sets_progress(row: &Row) -> bool {
    let egress = if let Row::Trunk(trunk) = row { trunk.egress.as_ref() } else { None };
    egress.is_some_and(|egress| egress.progress_seconds != Egress::PROGRESS_SECONDS)
}

/// Whether a SIP user sets `channels`. The trunk column of that name is older.
fn limits_line(row: &Row) -> bool {
    matches!(row, Row::User(user) if user.channels != User::CHANNELS)
}

/// The additions that some cluster members do not support yet. Empty if all run the same release.
#[derive(Clone, Debug, Default)]
pub struct Withheld(Vec<(Addition, String)>);

impl Withheld {
    /// The additions that some member of this cluster does not support.
    #[must_use]
    pub fn from(cluster: &Cluster) -> Self {
        let members: Vec<_> = cluster.members().values().map(|member| (&*member.name, member.protocol)).collect();
        Self::of(ADDITIONS, &members)
    }

    /// The additions that a node with this protocol version does not support.
    #[must_use]
    pub fn from_node(name: &str, protocol: u32) -> Self {
        Self::of(ADDITIONS, &[(name, protocol)])
    }

    /// Whether all members support all additions.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether some cluster member does not support a column yet.
    #[must_use]
    pub fn has(&self, column: &str) -> bool {
        self.0.iter().any(|(addition, _)| addition.column == column)
    }

    /// The additions that any of these nodes, given with their protocol versions, does not support.
    fn of(additions: &[Addition], nodes: &[(&str, u32)]) -> Self {
        let older = |addition: &Addition| {
            let older = nodes.iter().filter(|(_, protocol)| *protocol < addition.since);
            (*addition, older.map(|(name, _)| *name).collect::<Vec<_>>().join(", "))
        };
        Self(additions.iter().map(older).filter(|(_, nodes)| !nodes.is_empty()).collect())
    }

    /// Rejects rows that use an addition that some member does not support, with their file and line in the document.
    ///
    /// # Errors
    /// Returns each use, up to a hundred.
    pub fn check<'r>(
        &self,
        rows: impl IntoIterator<Item = &'r Row>,
        document: Option<&Document>,
    ) -> Result<(), Vec<Error>> {
        if self.0.is_empty() {
            return Ok(());
        }
        let faults = rows.into_iter().flat_map(|row| self.faults(row));
        let errors: Vec<Error> = faults.take(MAX_FAULTS).map(|fault| fault.into_error(document)).collect();
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    /// Like [`Withheld::check`], for all rows of the tables.
    ///
    /// # Errors
    /// Returns each use, up to a hundred.
    pub fn check_all(&self, tables: &Tables) -> Result<(), Vec<Error>> {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut errors = Vec::new();
        Tables::default().steps(tables, |step| {
            if let Some(row) = step.row().filter(|_| errors.len() < MAX_FAULTS) {
                errors.extend(self.check([row], None).err().into_iter().flatten());
            }
        });
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    fn faults<'w>(&'w self, row: &'w Row) -> impl Iterator<Item = Fault> + 'w {
        self.0.iter().filter(|(addition, _)| (addition.is_used)(row)).map(|(Addition { column, .. }, nodes)| Fault {
            key: row.key(),
            field: column,
            what: format!("`{column}` is not supported by the older release on {nodes}, where it would be lost"),
            hint: format!(
                "upgrade {nodes} first, or remove permanently lost nodes with `tandem cluster remove`, then apply again"
            ),
            other: None,
            absent: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEW: &[Addition] =
        &[Addition { column: "cps", since: 9, is_used: |row| matches!(row, Row::Trunk(trunk) if trunk.cps > 0) }];

    fn document(text: &str) -> Document {
        Document::parse(&[("tables.toml".into(), text.to_owned())]).expect("it reads")
    }

    fn complaint(nodes: &[(&str, u32)], text: &str) -> String {
        let document = document(text);
        let checked = Withheld::of(NEW, nodes).check(document.rows(), Some(&document));
        checked.err().map_or_else(String::new, |errors| errors[0].to_string())
    }

    #[test]
    fn a_column_waits_for_every_member_and_names_line_and_members() {
        let text = "[[user]]\nname = \"a\"\npassword = \"p\"\n[[trunk]]\nname = \"b\"\ncps = 7\n[trunk.ingress]\nfrom = [\"::1\"]\n";
        assert_eq!(complaint(&[("lon-1", 9), ("fra-1", 10)], text), "");
        let older = complaint(&[("lon-1", 8), ("fra-1", 9), ("ams-1", 3)], text);
        for part in ["tables.toml:6: trunk b", "`cps`", "upgrade lon-1, ams-1 first"] {
            assert!(older.contains(part), "{part}: {older}");
        }
        assert!(!older.contains("fra-1"), "{older}");
    }

    #[test]
    fn rows_that_do_not_use_it_are_taken_from_anybody() {
        assert_eq!(complaint(&[("lon-1", 1)], "[[user]]\nname = \"a\"\npassword = \"p\"\n"), "");
    }

    #[test]
    fn tables_that_use_it_are_not_for_an_older_node() {
        let mut tables = Tables::default();
        let rows =
            document("[[trunk]]\nname = \"a\"\ncps = 7\n[trunk.ingress]\nfrom = [\"::1\"]\n").rows().cloned().collect();
        tables.apply_unchecked(&crate::Change { put: rows, delete: Vec::new() });
        assert_eq!(Withheld::of(NEW, &[("lon-1", 9)]).check_all(&tables), Ok(()));
        let errors = Withheld::of(NEW, &[("lon-1", 8)]).check_all(&tables).expect_err("it would be lost there");
        assert!(errors[0].to_string().starts_with("trunk a: `cps`"), "{errors:?}");
    }

    #[test]
    fn this_version_speaks_what_it_adds() {
        assert_eq!(Withheld::from_node("lon-1", placement::PROTOCOL).0.len(), 0);
        assert!(Withheld::from_node("lon-1", 4).has("destination"));
    }
}
