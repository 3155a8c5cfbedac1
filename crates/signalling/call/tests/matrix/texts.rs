//! A text in place of the direct call: it must reach the target exactly if that call does.

use super::features::{DIMENSIONS, TAKEOVERS};
use super::join_methods::DIRECT;
use super::scene::{CALLER, TARGET};
use super::setup::{Check, Table};
use super::{Case, names};
use call::inquiry::{ExternalQuery, ExternalQueryReply};
use messaging::{Change, ChangeOutcome};
use std::time::Duration;

/// A text makes no lookup, and takes no channel of its account.
const ONLY_FOR_CALLS: [&str; 3] = ["blocking lookup", "blocked LRN", "account full"];

/// Whether the target gets the text, whether the sender gets a 200, and whether it stays charged.
fn send(case: &Case) -> [bool; 3] {
    let setup = case.setup().key(Table::Acme, "message_price = '0.05'");
    let tables = setup.tables().replace("egress.buy_deck", "messages = true\negress.buy_deck");
    let mut scene = setup.scene(testkit::tables::view(&tables));
    let world = &mut scene.world;
    let number = scene.number;
    let outcome =
        if setup.policy.credit.is_some_and(|it| it.0 == 0) { ChangeOutcome::NoCredit } else { ChangeOutcome::Done };
    world.node.policy.replies = [Some(ExternalQueryReply::Messaging(Some(outcome)))].into();
    world.act(CALLER, |agent, now| agent.page(now, number, "hello"));
    world.run_for(Duration::from_secs(90));
    assert!(world.node.calls.is_empty() && world.node.books.is_balanced(), "{}", case.name());
    let is_charged = outcome == ChangeOutcome::Done
        && matches!(
            world.node.policy.inquiries.last(),
            Some(ExternalQuery::Messaging(Change::Charge { .. } | Change::Settle { is_sent: true, .. }))
        );
    [
        !world.agents[TARGET].seen.requests.is_empty(),
        matches!(world.agents[CALLER].seen.replies[..], [(_, 200)]),
        is_charged,
    ]
}

#[test]
fn text_is_screened_like_the_direct_call_and_charged_only_if_it_is_sent() {
    let applies = |name: &&str| !ONLY_FOR_CALLS.contains(name) && !names(TAKEOVERS).any(|it| it == *name);
    let features = DIMENSIONS.into_iter().flat_map(names).filter(applies);
    let mut report = Vec::new();
    for case in features.flat_map(|name| [Case::new(DIRECT, &[name]), Case::new(DIRECT, &[name, "emergency"])]) {
        let setup = case.setup();
        let result = send(&case);
        let passes = setup.expected[&Check::Outcome] != "not called";
        if result != [passes, passes, passes && !setup.is_emergency] {
            report.push(format!("{}: {result:?}", case.name()));
        }
    }
    assert!(report.is_empty(), "[received, accepted, charged]:\n{}", report.join("\n"));
}
