//! What a change takes away: what it closes, empties or sets free. An operator is asked before that, for it is seldom what the change was
//! made for.

use crate::digits::Prefix;
use crate::row::Kind;
use crate::rows::{Account, Billing, Number, Screen, Trunk, User};
use crate::tables::Tables;
use std::fmt::Display;

/// Lines that are told.
const MOST: usize = 20;

impl Tables {
    /// What is taken away on the way to the tables `after`, a line each; the last one counts what is not told.
    #[must_use]
    pub fn losses(&self, after: &Self) -> Vec<String> {
        let mut lines = Vec::new();
        self.emptied(after, &mut lines);
        self.bodies(after, &mut lines);
        let (accounts, trunks, users) = (after.accounts(), after.trunks(), after.users());
        let changed = |lines: &mut Vec<String>, of: &dyn Display, what: Vec<&str>| {
            if !what.is_empty() {
                lines.push(format!("{of}: {}", what.join(", ")));
            }
        };
        for was in self.accounts().values() {
            let Some(now) = accounts.get(&was.name).filter(|now| *now != was) else { continue };
            changed(&mut lines, &format_args!("account {}", was.name), of_account(was, now));
        }
        for was in self.trunks().values() {
            let Some(now) = trunks.get(&was.name).filter(|now| *now != was) else { continue };
            changed(&mut lines, &format_args!("trunk {}", was.name), of_trunk(was, now));
        }
        for was in self.users().values() {
            let Some(now) = users.get(&was.name).filter(|now| *now != was) else { continue };
            changed(&mut lines, &format_args!("user {}", was.name), of_user(was, now));
        }
        for was in self.numbers().values() {
            let Some(now) = after.numbers().get(&was.number).filter(|now| *now != was) else { continue };
            changed(&mut lines, &format_args!("number {}", was.number), of_number(was, now));
        }
        screens(self.screens().values().map(|row| &**row), after.screens().values().map(|row| &**row), &mut lines);
        if lines.len() > MOST {
            let more = lines.len() - MOST;
            lines.truncate(MOST);
            lines.push(format!("and {more} more"));
        }
        lines
    }

    /// Tables of which nothing is left.
    fn emptied(&self, after: &Self, lines: &mut Vec<String>) {
        let counts = |tables: &Self| {
            [
                (Kind::Account, tables.accounts().len()),
                (Kind::Deck, tables.decks().len()),
                (Kind::Plan, tables.plans().len()),
                (Kind::Trunk, tables.trunks().len()),
                (Kind::Number, tables.numbers().len()),
                (Kind::User, tables.users().len()),
                (Kind::Ported, tables.ported().len()),
                (Kind::Screen, tables.screens().len()),
            ]
        };
        for ((kind, was), (_, now)) in counts(self).into_iter().zip(counts(after)) {
            if was > 0 && now == 0 {
                lines.push(format!("no {kind} is left: {was} go"));
            }
        }
    }

    /// Plans without their routes, decks without their prices or with those of another currency.
    fn bodies(&self, after: &Self, lines: &mut Vec<String>) {
        for (name, was) in self.plans() {
            let Some(now) = after.plans().get(name) else { continue };
            let count = was.iter().count();
            if count > 0 && now.iter().next().is_none() {
                lines.push(format!("plan {name}: all routes go ({count}), and every call by it is refused"));
                continue;
            }
            let gone = was.routes().keys().filter(|prefix| !now.routes().contains_key(prefix)).count();
            if gone * 2 > was.routes().len() {
                lines.push(format!("plan {name}: {gone} of its {} prefixes lose their routes", was.routes().len()));
            }
        }
        for (name, was) in self.decks().iter().filter(|(_, deck)| !deck.is_empty()) {
            let Some(now) = after.decks().get(name) else { continue };
            let (from, to) = (was.head.currency, now.head.currency);
            if now.is_empty() {
                lines.push(format!("deck {name}: all prices go ({})", was.len()));
            } else if from != to {
                lines.push(format!("deck {name}: its {} prices are in {to} from now on, and not in {from}", now.len()));
            }
            let (mut gone, mut last) = (0, None);
            was.body().differences(now.body(), |old, _| {
                let old = old.map(|price| price.prefix).filter(|prefix| last.replace(*prefix) != Some(*prefix));
                gone += usize::from(old.is_some_and(|prefix| now.body().of_prefix(prefix).next().is_none()));
            });
            if gone > 0 && !now.is_empty() {
                let why =
                    "a deck that lists any rate replaces all of its rates; `tandem import rates` changes single ones";
                lines.push(format!("deck {name}: prefixes that lose their rate: {gone} ({why})"));
            }
        }
    }
}

/// A limit of which 0 is none.
const fn is_free(was: u32, now: u32) -> bool {
    was > 0 && now == 0
}

fn told<const N: usize>(all: [(bool, &'static str); N]) -> Vec<&'static str> {
    all.into_iter().filter(|(is, _)| *is).map(|(_, what)| what).collect()
}

fn of_account(was: &Account, now: &Account) -> Vec<&'static str> {
    told([
        (
            was.billing == Billing::Prepaid && now.billing == Billing::Postpaid,
            "pays afterwards from now on, with no balance to end its calls",
        ),
        (was.credit_limit.is_some() && now.credit_limit.is_none(), "no credit limit is left"),
        (was.daily_spend_limit.is_some() && now.daily_spend_limit.is_none(), "no daily limit is left"),
        (was.sell_deck.is_some() && now.sell_deck.is_none(), "its calls have no price any more"),
        (was.plan.is_some() && now.plan.is_none(), "its lines have no plan any more"),
        (is_free(was.channels, now.channels), "no limit of channels is left"),
        (is_free(was.cps, now.cps), "no limit of calls a second is left"),
    ])
}

fn of_trunk(was: &Trunk, now: &Trunk) -> Vec<&'static str> {
    let (old, new) = (was.ingress.as_ref(), now.ingress.as_ref());
    let both = || old.zip(new);
    told([
        (old.is_some() && new.is_none(), "no call comes from it any more"),
        (was.takes_calls() && !now.takes_calls(), "no call can go to it any more"),
        (both().is_some_and(|(was, now)| was.plan.is_some() && now.plan.is_none()), "its calls have no plan any more"),
        (
            both().is_some_and(|(was, now)| !was.allow.is_empty() && now.allow.is_empty()),
            "it may call everywhere (`allow` is gone)",
        ),
        (
            both().is_some_and(|(was, now)| !was.deny.is_empty() && now.deny.is_empty()),
            "nothing is denied to it any more",
        ),
        (was.account.is_some() && now.account.is_none(), "its calls are charged to nobody"),
        (is_free(was.channels, now.channels), "no limit of channels is left"),
        (is_free(was.cps, now.cps), "no limit of calls a second is left"),
        (is_free(was.max_call_seconds, now.max_call_seconds), "no longest call is left"),
    ])
}

fn of_user(was: &User, now: &User) -> Vec<&'static str> {
    told([
        (was.plan.is_some() && now.plan.is_none(), "no plan of its own is left"),
        (was.account.is_some() && now.account.is_none(), "its calls are charged to nobody"),
        (is_free(was.channels, now.channels), "no limit of channels is left"),
    ])
}

fn of_number(was: &Number, now: &Number) -> Vec<&'static str> {
    told([
        (was.emergency_address.is_some() && now.emergency_address.is_none(), "no emergency address is left"),
        (was.account.is_some() && now.account.is_none(), "it belongs to no account any more"),
    ])
}

/// All screens hold together, so that a rule may move from one to another.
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
        lines.push(format!("emergency calls to {} have no trunks of their own any more", list(lost)));
    }
    let blocked: std::collections::BTreeSet<Prefix> =
        now.clone().flat_map(|screen| &screen.block_called).copied().collect();
    let open: Vec<Prefix> =
        was.clone().flat_map(|screen| &screen.block_called).copied().filter(|one| !blocked.contains(one)).collect();
    if !open.is_empty() {
        lines.push(format!("these may be called again: {}", list(open)));
    }
    if stop_all(now.clone()) && !stop_all(was.clone()) {
        lines.push(
            "no call of the whole cluster passes any more: a screen blocks \"\", which is every number".to_owned(),
        );
    }
}

fn stop_all<'t>(mut screens: impl Iterator<Item = &'t Screen>) -> bool {
    screens.any(|screen| screen.block_called.iter().chain(&screen.block_caller).any(|prefix| prefix.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Document, Scope};

    fn after(tables: &Tables, text: &str, scope: Scope) -> Tables {
        let document = Document::parse(&[("t.toml".into(), text.to_owned())]).expect("it reads");
        let (mut after, change) = (tables.clone(), tables.plan_change(&document, scope).expect("it is valid"));
        after.apply_unchecked(&change);
        after
    }

    const BEFORE: &str = "[[account]]\nname = \"a\"\ncurrency = \"EUR\"\nbilling = \"prepaid\"\nbalance = \"5\"\nplan = \"p\"\n\
                          [[trunk]]\nname = \"t\"\nchannels = 30\n[trunk.ingress]\nfrom = [\"192.0.2.1\"]\nallow = [\"44\"]\n\
                          [trunk.egress]\ngateways = [{ address = \"h\" }]\n\
                          [[plan]]\nname = \"p\"\n[[plan.route]]\nprefix = \"44\"\ntrunks = [\"t\"]\n\
                          [[deck]]\nname = \"d\"\ncurrency = \"EUR\"\n[[deck.rate]]\nprefix = \"44\"\nrate = \"1\"\n\
                          [[screen]]\nname = \"s\"\nblock_called = [\"882\"]\nemergency = [{ number = \"112\", trunks = [\"t\"] }]\n";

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
        let tables = after(&after(&Tables::default(), BEFORE, Scope::Merge), &rows(&[31, 32, 33]), Scope::Merge);
        let losses = tables.losses(&after(&tables, &rows(&[33, 34]), Scope::Merge));
        assert_eq!(losses[0], "plan p: 2 of its 3 prefixes lose their routes");
        assert!(losses[1].starts_with("deck d: prefixes that lose their rate: 2 ("), "{losses:?}");
        assert_eq!(tables.losses(&after(&tables, &rows(&[31, 32, 33, 34]), Scope::Merge)), [""; 0]);
    }

    #[test]
    fn what_a_change_takes_away_is_told_in_its_own_words() {
        let tables = after(&Tables::default(), BEFORE, Scope::Merge);
        let all = [
            (BEFORE, Scope::Declare, &[][..]),
            (
                "[[account]]\nname = \"a\"\ncurrency = \"EUR\"\ndaily_spend_limit = \"9\"\n",
                Scope::Merge,
                &[
                    "account a: pays afterwards from now on, with no balance to end its calls, its lines have no plan any more",
                ],
            ),
            (
                "[[plan]]\nname = \"p\"\norder = \"weight\"\n",
                Scope::Merge,
                &["plan p: all routes go (1), and every call by it is refused"],
            ),
            (
                "[[deck]]\nname = \"d\"\ncurrency = \"USD\"\n",
                Scope::Merge,
                &["deck d: its 1 prices are in USD from now on, and not in EUR"],
            ),
            (
                "[[trunk]]\nname = \"t\"\n[trunk.ingress]\nfrom = [\"192.0.2.1\"]\n[trunk.egress]\ngateways = [{ address = \"h\" }]\n",
                Scope::Merge,
                &["trunk t: it may call everywhere (`allow` is gone), no limit of channels is left"],
            ),
            (
                "screen = []\n",
                Scope::Declare,
                &[
                    "no screen is left: 1 go",
                    "emergency calls to 112 have no trunks of their own any more",
                    "these may be called again: 882",
                ],
            ),
            (
                "[[screen]]\nname = \"x\"\nblock_called = [\"\"]\n",
                Scope::Merge,
                &["no call of the whole cluster passes any more: a screen blocks \"\", which is every number"],
            ),
        ];
        let told = all.map(|(text, scope, _)| tables.losses(&after(&tables, text, scope)));
        assert_eq!(told.each_ref().map(Vec::as_slice), all.map(|(_, _, expected)| expected));
    }
}
