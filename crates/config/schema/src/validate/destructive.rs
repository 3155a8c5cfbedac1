//! Detects destructive effects of a change: blocked calls, emptied tables and removed limits. The operator must confirm
//! these, because they are rarely intended.

use crate::digits::Prefix;
use crate::row::Kind;
use crate::rows::{Account, Billing, Number, Screen, Trunk, User};
use crate::tables::{IndexTerm, IndexedTable, Tables};
use std::fmt::Display;
use std::sync::Arc;

/// Maximum number of lines reported.
const MAX_DESTRUCTIVE_WARNING_LINES: usize = 20;

impl Tables {
    /// Lists the destructive effects of changing to `after`, one per line. A final line counts any that are omitted.
    #[must_use]
    pub fn losses(&self, after: &Self) -> Vec<String> {
        let mut lines = Vec::new();
        self.emptied(after, &mut lines);
        // Setup links add devices, so a file that is applied again easily lacks them.
        let of_devices = |was: &User, now: &User| {
            describe([(was.devices.len() > now.devices.len(), "a device can no longer log in")])
        };
        changed(Kind::User, (self.users(), after.users()), of_devices, &mut lines);
        self.row_losses(
            after,
            lines,
            " (a deck that lists any rate replaces all of its rates; `tandem import rates` changes single ones)",
        )
    }

    /// Appends the destructive changes within rows, such as removed limits, to `lines`. `rates_hint` explains why rates
    /// are deleted.
    pub(crate) fn row_losses(&self, after: &Self, mut lines: Vec<String>, rates_hint: &str) -> Vec<String> {
        self.bodies(after, &mut lines, rates_hint);
        changed(Kind::Account, (self.accounts(), after.accounts()), of_account, &mut lines);
        changed(Kind::Trunk, (self.trunks(), after.trunks()), of_trunk, &mut lines);
        changed(Kind::User, (self.users(), after.users()), of_user, &mut lines);
        lines.extend(self.voicemail_losses(after));
        changed(Kind::Number, (self.numbers(), after.numbers()), of_number, &mut lines);
        self.realms(after, &mut lines);
        self.storage_losses(after, &mut lines);
        for was in self.webhooks().values().filter(|was| was.account.is_some()) {
            if after.webhooks().get(&was.name).is_some_and(|now| now.account.is_none()) {
                lines.push(format!(
                    "webhook {}: it receives the events of all accounts, with costs and carriers",
                    was.name
                ));
            }
        }
        if !std::ptr::eq(self.screens(), after.screens()) {
            screens(self.screens().values().map(|row| &**row), after.screens().values().map(|row| &**row), &mut lines);
        }
        if lines.len() > MAX_DESTRUCTIVE_WARNING_LINES {
            let more = lines.len() - MAX_DESTRUCTIVE_WARNING_LINES;
            lines.truncate(MAX_DESTRUCTIVE_WARNING_LINES);
            lines.push(format!("and {more} more"));
        }
        lines
    }

    /// The part of [`Self::losses`] that deletes voicemail. A customer may see it.
    #[must_use]
    pub fn voicemail_losses(&self, after: &Self) -> Vec<String> {
        let mut lines = Vec::new();
        self.users().differences(after.users(), |name, was, now| {
            let now = now.filter(|now| was.is_some_and(|was| was.account == now.account));
            let [kept, keeps] = [was, now].map(|user| Some(user?.voicemail.as_ref()?.keep_days));
            if keeps < kept {
                let what = if keeps.is_some() { "older voicemail" } else { "voicemail" };
                lines.push(format!("user {name}: its {what} is irreversibly deleted"));
            }
        });
        lines
    }

    /// Reports users that keep their password hash while their realm changes. Validation cannot refuse that for a user
    /// that was given as `ha1`, because the realm of its hash is unknown.
    fn realms(&self, after: &Self, lines: &mut Vec<String>) {
        self.accounts().differences(after.accounts(), |name, was, now| {
            let realms = was.zip(now).map(|(was, now)| (was.digest_realm(), now.digest_realm()));
            let Some((from, to)) = realms.filter(|(from, to)| from != to) else { return };
            let users = after.users().find(IndexTerm::Account(name)).filter(|user| user.domain().is_some());
            let stale = users.filter(|user| self.users().get(&user.name).is_some_and(|old| old.ha1 == user.ha1));
            let count = stale.count();
            if count > 0 {
                lines.push(format!(
                    "account {name}: realm `{to}` locks out the users whose `ha1` is for realm `{from}` ({count})"
                ));
            }
        });
    }

    /// Reports retention that may become shorter, and a bucket or sink that is given up.
    fn storage_losses(&self, after: &Self, lines: &mut Vec<String>) {
        let (was, now) = (self.storages().values().next(), after.storages().values().next());
        for (index, (key, days)) in now.into_iter().flat_map(|row| row.periods()).enumerate() {
            let before = was.and_then(|row| row.periods()[index].1).filter(|days| *days > 0);
            // A cluster without trunks has had no calls.
            let is_shorter = |days: &u32| before.map_or(!self.trunks().is_empty(), |before| *days < before);
            if let Some(days) = days.filter(|days| *days > 0).filter(is_shorter) {
                lines.push(format!("storage: `{key}` irreversibly removes what is older than {days} days"));
            }
        }
        let [deleted, deletes] = [was, now].map(|row| row.is_some_and(|row| row.delete_erased_recordings));
        if deletes && !deleted && !self.trunks().is_empty() {
            lines.push("storage: the recordings of all numbers erased so far are irreversibly deleted".to_owned());
        }
        let [old, new] = [was, now].map(|row| row.and_then(|row| row.s3_url.as_ref()));
        if let Some(url) = old.filter(|_| old != new) {
            lines.push(format!("storage: the recordings in {url} are no longer served"));
        }
        let gone = self.sinks().keys().filter(|name| !after.sinks().contains_key(*name));
        lines.extend(gone.map(|name| format!("sink {name}: its undelivered CDRs are never delivered")));
    }

    /// Reports tables that become empty.
    fn emptied(&self, after: &Self, lines: &mut Vec<String>) {
        for kind in Kind::all().filter(|kind| kind.parent().is_none() && *kind != Kind::Exchange) {
            let was = self.count(kind);
            if was > 0 && after.count(kind) == 0 {
                lines.push(format!("every {kind} is deleted ({was})"));
            }
        }
    }

    /// Reports plans that lose routes, states that lose prefixes, and decks that lose rates or change currency.
    fn bodies(&self, after: &Self, lines: &mut Vec<String>, hint: &str) {
        for (name, was) in self.plans() {
            let Some(now) = after.plans().get(name).filter(|now| !Arc::ptr_eq(was, now)) else { continue };
            let count = was.iter().count();
            if count > 0 && now.iter().next().is_none() {
                lines.push(format!("plan {name}: all routes are deleted ({count}), so all its calls are rejected"));
                continue;
            }
            let gone = was.routes().keys().filter(|prefix| !now.routes().contains_key(prefix)).count();
            if gone * 2 > was.routes().len() {
                lines.push(format!("plan {name}: {gone} of its {} prefixes lose their routes", was.routes().len()));
            }
        }
        for (name, was) in self.states() {
            let left = after.states().get(name).map_or(0, |now| now.prefixes.len());
            if left * 10 < was.prefixes.len() * 9 && !after.states().is_empty() {
                lines.push(format!("state {name}: only {left} of its {} prefixes remain", was.prefixes.len()));
            }
        }
        for (name, was) in self.decks() {
            let is_dropped = after.decks().get(name).is_some_and(|now| now.head.base.is_none());
            if let Some(base) = was.head.base.as_ref().filter(|_| is_dropped) {
                lines.push(format!("deck {name}: the rates of its base {base} no longer apply"));
            }
        }
        for (name, was) in self.decks().iter().filter(|(_, deck)| !deck.is_empty()) {
            let Some(now) = after.decks().get(name).filter(|now| !Arc::ptr_eq(was, now)) else { continue };
            let (from, to) = (was.head.currency, now.head.currency);
            if now.is_empty() {
                lines.push(format!("deck {name}: all rates are deleted ({})", was.len()));
            } else if from != to {
                lines.push(format!("deck {name}: its {} rates are now read as {to} instead of {from}", now.len()));
            }
            let (mut gone, mut last) = (0, None);
            was.body().differences(now.body(), |old, _| {
                let old =
                    old.filter(|old| last.replace((old.prefix, old.qualifier)) != Some((old.prefix, old.qualifier)));
                gone += usize::from(old.is_some_and(|old| now.body().versions(&old).next().is_none()));
            });
            if gone > 0 && !now.is_empty() {
                lines.push(format!("deck {name}: prefixes that lose their rate: {gone}{hint}"));
            }
        }
    }
}

/// Reports the destructive changes, such as removed limits, in each changed row of a table.
fn changed<K: Ord + Clone + Display, R: PartialEq>(
    kind: Kind,
    (before, after): (&IndexedTable<K, R>, &IndexedTable<K, R>),
    losses: fn(&R, &R) -> Vec<&'static str>,
    lines: &mut Vec<String>,
) {
    before.differences(after, |key, was, now| {
        if let Some(what) = was.zip(now).map(|(was, now)| losses(was, now)).filter(|what| !what.is_empty()) {
            lines.push(format!("{kind} {key}: {}", what.join(", ")));
        }
    });
}

/// Whether a limit is removed; 0 means unlimited.
const fn is_free(was: u32, now: u32) -> bool {
    was > 0 && now == 0
}

fn describe<const N: usize>(all: [(bool, &'static str); N]) -> Vec<&'static str> {
    all.into_iter().filter(|(is, _)| *is).map(|(_, what)| what).collect()
}

fn of_account(was: &Account, now: &Account) -> Vec<&'static str> {
    describe([
        (
            was.billing == Billing::Prepaid && now.billing == Billing::Postpaid,
            "becomes postpaid, so its balance no longer limits its calls",
        ),
        (was.credit_limit.is_some() && now.credit_limit.is_none(), "the credit limit is removed"),
        (was.daily_spend_limit.is_some() && now.daily_spend_limit.is_none(), "the daily spend limit is removed"),
        (was.sell_deck.is_some() && now.sell_deck.is_none(), "its calls are no longer priced"),
        (was.inbound_deck.is_some() && now.inbound_deck.is_none(), "calls to its DIDs are no longer priced"),
        (was.vendor_credit_limit.is_some() && now.vendor_credit_limit.is_none(), "the vendor credit limit is removed"),
        (was.plan.is_some() && now.plan.is_none(), "its users no longer have a plan"),
        (is_free(was.channels, now.channels), "the channel limit is removed"),
        (is_free(was.cps, now.cps), "the CPS limit is removed"),
        (is_free(was.limits.inbound_channels, now.limits.inbound_channels), "the inbound limit is removed"),
        (is_free(was.limits.outbound_channels, now.limits.outbound_channels), "the outbound limit is removed"),
        (is_free(was.limits.line_channels, now.limits.line_channels), "the limit per line is removed"),
        (is_free(was.limits.number_channels, now.limits.number_channels), "the limit per DID is removed"),
        (was.product.is_some() && now.product.is_none(), "it loses the fees and limits of its product"),
        (has_fraud_limits(was) && !has_fraud_limits(now), "the fraud limits are removed"),
        (was.suspended && !now.suspended, "it is no longer suspended"),
        (was.divert.is_some() && now.divert.is_none(), "its numbers are no longer diverted"),
        (was.approve_addresses && !now.approve_addresses, "its source addresses no longer need approval"),
        (was.location.is_some() && now.location.is_none(), "its emergency location is removed"),
    ])
}

fn has_fraud_limits(account: &Account) -> bool {
    account.fraud.as_ref().is_some_and(|fraud| !fraud.limits.is_empty())
}

fn of_trunk(was: &Trunk, now: &Trunk) -> Vec<&'static str> {
    let (old, new) = (was.ingress.as_ref(), now.ingress.as_ref());
    let both = || old.zip(new);
    let is_disabled = |trunk: &Trunk| trunk.disabled || trunk.disabled_until.is_some();
    describe([
        (old.is_some() && new.is_none(), "it can no longer send calls"),
        (was.takes_calls() && !now.takes_calls(), "it can no longer receive calls"),
        (both().is_some_and(|(was, now)| was.plan.is_some() && now.plan.is_none()), "its calls no longer have a plan"),
        (
            both().is_some_and(|(was, now)| !was.allow.is_empty() && now.allow.is_empty()),
            "it may call any destination (`allow` is removed)",
        ),
        (both().is_some_and(|(was, now)| !was.deny.is_empty() && now.deny.is_empty()), "its `deny` list is removed"),
        (
            both().is_some_and(|(was, now)| was.sell_deck.is_some() && now.sell_deck.is_none()),
            "its calls are no longer priced by its own `sell_deck`",
        ),
        (was.account.is_some() && now.account.is_none(), "its calls are no longer charged to an account"),
        (is_free(was.channels, now.channels), "the channel limit is removed"),
        (is_free(was.cps, now.cps), "the CPS limit is removed"),
        (is_free(was.max_call_seconds, now.max_call_seconds), "the call duration limit is removed"),
        (is_disabled(was) && !is_disabled(now), "it is no longer disabled"),
        (was.location.is_some() && now.location.is_none(), "its emergency location is removed"),
    ])
}

fn of_user(was: &User, now: &User) -> Vec<&'static str> {
    describe([
        (was.location.is_some() && now.location.is_none(), "its emergency location is removed"),
        (was.plan.is_some() && now.plan.is_none(), "its own plan is removed"),
        (was.account.is_some() && now.account.is_none(), "its calls are no longer charged to an account"),
        (is_free(was.channels, now.channels), "the channel limit is removed"),
    ])
}

fn of_number(was: &Number, now: &Number) -> Vec<&'static str> {
    if was.in_service() && !now.in_service() {
        return vec!["it is taken out of service"];
    }
    describe([
        (was.status == crate::NumberStatus::Quarantined && now.status != was.status, "its quarantine ends"),
        (was.status == crate::NumberStatus::PortedOut && now.status.is_active(), "it is no longer ported out"),
        (was.location.is_some() && now.location.is_none(), "its emergency location is removed"),
        (was.emergency_address.is_some() && now.emergency_address.is_none(), "its emergency address is removed"),
        (was.account.is_some() && now.account.is_none(), "it no longer belongs to an account"),
    ])
}

/// Reports removed call screening rules. All screens are compared together, because they all apply and a rule may move
/// between them.
fn screens<'t>(
    was: impl Iterator<Item = &'t Screen> + Clone,
    now: impl Iterator<Item = &'t Screen> + Clone,
    lines: &mut Vec<String>,
) {
    let list = |prefixes: Vec<Prefix>| {
        let shown = prefixes.iter().take(5).map(ToString::to_string).collect::<Vec<_>>().join(", ");
        if prefixes.len() > 5 { format!("{shown} and {} more", prefixes.len() - 5) } else { shown }
    };
    let served = |number: Prefix| now.clone().flat_map(|screen| &screen.emergency).any(|entry| entry.number == number);
    let lost: Vec<Prefix> = was
        .clone()
        .flat_map(|screen| &screen.emergency)
        .map(|entry| entry.number)
        .filter(|number| !served(*number))
        .collect();
    if !lost.is_empty() {
        lines.push(format!("emergency calls to {} no longer have dedicated trunks", list(lost)));
    }
    let blocked: std::collections::BTreeSet<Prefix> =
        now.clone().flat_map(|screen| &screen.block_called).copied().collect();
    let open: Vec<Prefix> =
        was.clone().flat_map(|screen| &screen.block_called).copied().filter(|one| !blocked.contains(one)).collect();
    if !open.is_empty() {
        lines.push(format!("these are no longer blocked: {}", list(open)));
    }
    if stop_all(now.clone()) && !stop_all(was.clone()) {
        lines
            .push("all calls in the cluster are rejected: a screen blocks \"\", which matches every number".to_owned());
    }
}

fn stop_all<'t>(mut screens: impl Iterator<Item = &'t Screen>) -> bool {
    screens.any(|screen| screen.block_called.iter().chain(&screen.block_caller).any(|prefix| prefix.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ApplyScope, Document};

    fn after(tables: &Tables, text: &str, scope: ApplyScope) -> Tables {
        let document = Document::parse(&[("t.toml".into(), text.to_owned())]).expect("it reads");
        let (mut after, change) = (tables.clone(), tables.plan_change(&document, scope).expect("it is valid"));
        after.apply_unchecked(&change);
        after
    }

    const INITIAL_TABLES: &str = "[[account]]\nname = \"a\"\ncurrency = \"EUR\"\nbilling = \"prepaid\"\nbalance = \"5\"\nplan = \"p\"\n\
                          [[trunk]]\nname = \"t\"\nchannels = 30\n[trunk.ingress]\nfrom = [\"192.0.2.1\"]\nallow = [\"44\"]\n\
                          [trunk.egress]\ngateways = [{ address = \"h\" }]\n\
                          [[plan]]\nname = \"p\"\n[[plan.route]]\nprefix = \"44\"\ntrunks = [\"t\"]\n\
                          [[deck]]\nname = \"d\"\ncurrency = \"EUR\"\n[[deck.rate]]\nprefix = \"44\"\nrate = \"1\"\n\
                          [[screen]]\nname = \"s\"\nblock_called = [\"882\"]\nemergency = [{ number = \"112\", trunks = [\"t\"] }]\n";

    #[test]
    fn lost_voicemail_is_listed_apart_from_lost_limits() {
        let user = "[[user]]\nname = 'u'\naccount = 'a'\npassword = 'secret'\n";
        let with = after(
            &Tables::default(),
            &format!("{INITIAL_TABLES}{user}voicemail = true\nchannels = 2"),
            ApplyScope::Merge,
        );
        let without = after(&with, &format!("{user}channels = 0"), ApplyScope::Merge);
        let lost = "user u: its voicemail is irreversibly deleted";
        assert_eq!(with.losses(&without), ["user u: the channel limit is removed", lost]);
        assert_eq!(with.voicemail_losses(&without), [lost]);
        assert_eq!(with.voicemail_losses(&Tables::default()), [lost]);
        assert_eq!(without.voicemail_losses(&with), [""; 0]);
    }

    #[test]
    fn one_rate_or_route_that_replaces_many_is_a_loss() {
        let rows = |prefixes: &[u32]| {
            let each = |row: &str| {
                prefixes.iter().map(|prefix| format!("{{ prefix = \"{prefix}\", {row} }},")).collect::<String>()
            };
            let (rates, routes) = (each("rate = \"1\""), each("trunks = [\"t\"]"));
            format!(
                "[[deck]]\nname = \"d\"\ncurrency = \"EUR\"\nrate = [{rates}]\n[[plan]]\nname = \"p\"\nroute = [{routes}]\n"
            )
        };
        let tables = after(
            &after(&Tables::default(), INITIAL_TABLES, ApplyScope::Merge),
            &rows(&[31, 32, 33]),
            ApplyScope::Merge,
        );
        let losses = tables.losses(&after(&tables, &rows(&[33, 34]), ApplyScope::Merge));
        assert_eq!(losses[0], "plan p: 2 of its 3 prefixes lose their routes");
        assert!(losses[1].starts_with("deck d: prefixes that lose their rate: 2 ("), "{losses:?}");
        assert_eq!(tables.losses(&after(&tables, &rows(&[31, 32, 33, 34]), ApplyScope::Merge)), [""; 0]);
    }

    #[test]
    fn each_destructive_effect_has_a_specific_message() {
        let tables = after(&Tables::default(), INITIAL_TABLES, ApplyScope::Merge);
        let all = [
            (INITIAL_TABLES, ApplyScope::Declare, &[][..]),
            (
                "[[account]]\nname = \"a\"\ncurrency = \"EUR\"\ndaily_spend_limit = \"9\"\n",
                ApplyScope::Merge,
                &[
                    "account a: becomes postpaid, so its balance no longer limits its calls, its users no longer have a plan",
                ],
            ),
            (
                "[[plan]]\nname = \"p\"\norder = \"weight\"\n",
                ApplyScope::Merge,
                &["plan p: all routes are deleted (1), so all its calls are rejected"],
            ),
            (
                "[[deck]]\nname = \"d\"\ncurrency = \"USD\"\n",
                ApplyScope::Merge,
                &["deck d: its 1 rates are now read as USD instead of EUR"],
            ),
            (
                "[[trunk]]\nname = \"t\"\n[trunk.ingress]\nfrom = [\"192.0.2.1\"]\n[trunk.egress]\ngateways = [{ address = \"h\" }]\n",
                ApplyScope::Merge,
                &["trunk t: it may call any destination (`allow` is removed), the channel limit is removed"],
            ),
            (
                "screen = []\n",
                ApplyScope::Declare,
                &[
                    "every screen is deleted (1)",
                    "emergency calls to 112 no longer have dedicated trunks",
                    "these are no longer blocked: 882",
                ],
            ),
            (
                "[[screen]]\nname = \"x\"\nblock_called = [\"\"]\n",
                ApplyScope::Merge,
                &["all calls in the cluster are rejected: a screen blocks \"\", which matches every number"],
            ),
        ];
        let messages = all.map(|(text, scope, _)| tables.losses(&after(&tables, text, scope)));
        assert_eq!(messages.each_ref().map(Vec::as_slice), all.map(|(_, _, expected)| expected));
    }
}
