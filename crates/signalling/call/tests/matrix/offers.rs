//! Each kind of offer in each state of a call. Afterwards, the caller and the target must hear each other.
//!
//! The states are not listed. A call is first run without an offer, and each moment at which it sent a message then
//! becomes a case. A new way of joining therefore adds its states by itself.

use super::features::{DIMENSIONS, reliable_early_answer};
use super::join_methods::{DIRECT, JOIN_METHODS};
use super::scene::{CALLER, PBX, Scene, TARGET};
use super::setup::{Check, Results, Setup, Table, Takeover};
use super::{Case, Runner, checks};
use sip::Method;
use std::collections::BTreeSet;
use std::time::Duration;
use testkit::agent::{PlannedOffer, SessionChange};

/// A run has all cases of the plain direct call, and one in this many of the others.
const USUAL_SAMPLING: u64 = 200;
/// The same for `MATRIX=all`.
const DENSE_SAMPLING: u64 = 10;

/// The value of `MATRIX` that selects all cases with an [`Interruption`].
const INTERRUPTED: &str = "interrupted";

/// Later messages belong to the end of the call.
const LAST_OFFER: Duration = Duration::from_secs(25);

/// Before and after each message of a forwarded exchange, with either leg slow.
const INTERRUPTIONS_MS: [u64; 4] = [100, 202, 300, 500];
const INTERRUPTED_VARIANTS: [&str; 4] = [PLAIN, "bypass", "SRTP caller", "hold music on offer"];

/// A way of joining that leaves two linked calls, which different nodes may take over.
const LINKING_WAY: &str = "attended transfer";

const HOLD_AND_RESUME: &[SessionChange] = &[SessionChange::Direction("sendonly"), SessionChange::Direction("sendrecv")];
const NEW_CODEC: &str = "new codec";
const NO_SDP: &str = "no SDP";

/// Each kind is sent as re-INVITE and as UPDATE.
const OFFER_KINDS: [(&str, &[SessionChange]); 5] = [
    ("refresh", &[SessionChange::Refresh]),
    ("new address", &[SessionChange::Address]),
    ("hold", HOLD_AND_RESUME),
    (NEW_CODEC, &[SessionChange::Formats("0 101")]),
    (NO_SDP, &[SessionChange::WithoutOffer]),
];

const SENDERS: [(&str, &[usize]); 3] = [("caller", &[CALLER]), ("target", &[TARGET]), ("both", &[CALLER, TARGET])];

/// Features of the matrix, and the further variants of [`with_variant`].
const VARIANTS: [&str; 16] = [
    PLAIN,
    "early answer",
    "early answer, PRACK per leg",
    "early answer, PRACK on one leg",
    "bypass",
    "late offer",
    "offer in 183",
    "preconditions",
    "SRTP end to end",
    "SRTP caller",
    "SRTP target",
    "hold music on offer",
    "ringback",
    RELIABLE_RINGBACK,
    "takeover after last step",
    "takeover when joined",
];
const PLAIN: &str = "plain";
const RELIABLE_RINGBACK: &str = "reliable ringback";

fn with_variant(setup: Setup, variant: &str) -> Setup {
    let caller_has =
        |setup: Setup, header| setup.party(CALLER, |caller| caller.headers.push((header, "100rel".into())));
    match variant {
        PLAIN => setup,
        "early answer" => caller_has(reliable_early_answer(setup), "Supported"),
        "early answer, PRACK per leg" => {
            caller_has(reliable_early_answer(setup), "Require").key(Table::TargetTrunk, "prack = 'local'")
        }
        "early answer, PRACK on one leg" => reliable_early_answer(setup).key(Table::TargetTrunk, "prack = 'local'"),
        RELIABLE_RINGBACK => with_variant(caller_has(setup, "Require"), "ringback"),
        "hold music on offer" => setup.key(Table::BothAccounts, "announcements.hold = 'ringback'"),
        "bypass" => {
            let bypass = "media = 'bypass'";
            // A pickup needs the relay.
            let setup = setup.with(|it| it.is_excluded |= it.scripts[PBX].answers.is_empty() && it.target_calls);
            let setup = setup.key(Table::TargetTrunk, bypass).key(Table::AcmeTrunks, bypass);
            if setup.is_direct { setup } else { setup.key(Table::CallerTrunk, bypass) }
        }
        _ => {
            let feature = DIMENSIONS.into_iter().flatten().find(|(name, _)| *name == variant);
            feature.expect("a feature of the matrix").1(setup)
        }
    }
}

/// A call without offers of the parties.
#[derive(Clone, Copy)]
struct BaseCall {
    way: &'static str,
    delay: &'static str,
    variant: &'static str,
}

impl BaseCall {
    fn setup(&self) -> Setup {
        with_variant(Case::new(self.way, &[self.delay]).setup(), self.variant)
    }

    /// The times since the start of the call at which a message is sent.
    fn moments(&self, runner: &mut Runner) -> BTreeSet<Duration> {
        let setup = self.setup();
        let mut scene = runner.scene(&setup);
        let start = scene.world.now.mono;
        scene.world.net.send_times = Some(Vec::new());
        checks::run(&setup, &mut scene);
        let times = scene.world.net.send_times.into_iter().flatten();
        times.map(|time| time.since(start)).filter(|after| *after < LAST_OFFER).collect()
    }
}

struct OfferCase {
    call: BaseCall,
    name: String,
    kind: &'static str,
    offers: Vec<(usize, Duration, PlannedOffer)>,
    interruption: Option<Interruption>,
}

/// The failure of the node, `after_ms` after the parties of an established call have sent `offers`.
struct Interruption {
    offers: Vec<(usize, PlannedOffer)>,
    after_ms: u64,
    /// The one of two linked calls that is taken over later.
    slow_call: Option<usize>,
}

fn cases_of(call: BaseCall, moments: &BTreeSet<Duration>) -> Vec<OfferCase> {
    let mut cases = Vec::new();
    for moment in moments {
        for (sender, parties) in SENDERS {
            for (kind, changes) in OFFER_KINDS {
                for method in [Method::Invite, Method::Update] {
                    let BaseCall { way, delay, variant } = call;
                    let token = method.token();
                    let ms = moment.as_millis();
                    let name = format!("offer: {way} + {delay} + {variant}: {kind} by {token} of {sender} at {ms} ms");
                    let of_party = |party: &usize| {
                        Vec::from_iter(
                            changes.iter().map(|change| (*party, *moment, PlannedOffer { method, change: *change })),
                        )
                    };
                    let offers = parties.iter().flat_map(of_party).collect();
                    cases.push(OfferCase { call, name, kind, offers, interruption: None });
                }
            }
        }
    }
    cases
}

/// The cases in which the node fails during the last offer of each kind.
fn interrupted_cases_of(call: BaseCall, slow_call: Option<usize>) -> Vec<OfferCase> {
    let mut cases = Vec::new();
    let order = slow_call.map(|index| format!(", call {index} later")).unwrap_or_default();
    for after_ms in INTERRUPTIONS_MS {
        for (sender, parties) in SENDERS {
            for (kind, changes) in OFFER_KINDS {
                for method in [Method::Invite, Method::Update] {
                    let BaseCall { way, delay, variant } = call;
                    let token = method.token();
                    let name = format!(
                        "offer: {way} + {delay} + {variant}: {kind} by {token} of {sender}, takeover after {after_ms} ms{order}"
                    );
                    let (last, earlier) = changes.split_last().expect("a change");
                    let mut offers = Vec::new();
                    let mut interruption = Interruption { offers: Vec::new(), after_ms, slow_call };
                    for party in parties {
                        for change in earlier {
                            offers.push((
                                *party,
                                Duration::ZERO,
                                PlannedOffer { method: Method::Invite, change: *change },
                            ));
                        }
                        interruption.offers.push((*party, PlannedOffer { method, change: *last }));
                    }
                    cases.push(OfferCase { call, name, kind, offers, interruption: Some(interruption) });
                }
            }
        }
    }
    cases
}

impl OfferCase {
    fn is_selected(&self, selection: Option<&str>) -> bool {
        let hash = self.name.bytes().fold(0, |hash: u64, byte| primitives::splitmix::mix(hash ^ u64::from(byte)));
        let sampling = match selection {
            None if self.interruption.is_some() => DENSE_SAMPLING,
            Some("all") if self.interruption.is_some() => 1,
            None => USUAL_SAMPLING,
            Some("all") => DENSE_SAMPLING,
            Some(INTERRUPTED) => return self.interruption.is_some(),
            Some(prefix) => return self.name.starts_with(prefix),
        };
        hash % sampling == 0 || (self.call.way == DIRECT && self.call.variant == PLAIN)
    }

    /// The failed checks, and the scene for its trace.
    fn run(&self, runner: &mut Runner) -> (Results, Scene) {
        let mut setup = self.call.setup().with(|it| it.offers.extend(&self.offers));
        if let Some(Interruption { offers, after_ms, slow_call }) = &self.interruption {
            setup.policy.slow_call = *slow_call;
            setup.interrupted_offers.clone_from(offers);
            setup.takeover = Some(Takeover::Negotiating { after_ms: *after_ms });
        }
        let mut scene = runner.scene(&setup);
        let run = std::panic::AssertUnwindSafe(|| checks::run(&setup, &mut scene));
        let mut faults = std::panic::catch_unwind(run).unwrap_or_else(|_| [(Check::Outcome, "panic".into())].into());
        faults.retain(|check, result| {
            let is_checked = matches!(check, Check::Outcome | Check::Audio | Check::Offers | Check::Cleanup);
            // A party may be unable to change the codec, as while it has no peer. Its audio must continue.
            let is_declined = self.kind == NEW_CODEC && result.starts_with("488");
            // A node that takes over sends its own offer instead, and the party repeats its request.
            let is_superseded = self.kind == NO_SDP && setup.takeover.is_some() && result.starts_with("491");
            // The early dialog of the ringback tone has no session once the tone has stopped.
            let is_too_late = self.call.variant == RELIABLE_RINGBACK && result == "488 to the caller";
            is_checked && setup.expected[check] != result && !is_declined && !is_superseded && !is_too_late
        });
        // No node can respond to a request that was sent only to a failed one, and its sender accepts no other offer.
        let is_lost = |line: &String| line.starts_with("INVITE") || line.starts_with("UPDATE");
        if scene.world.undelivered.iter().any(is_lost) {
            faults.clear();
        }
        (faults, scene)
    }
}

#[test]
fn parties_hear_each_other_after_every_offer_in_every_state() {
    let selection = std::env::var("MATRIX").ok();
    let mut runner = Runner::default();
    let mut report = Vec::new();
    let mut trace = String::new();
    let mut count = 0;
    for (way, _) in JOIN_METHODS {
        for delay in ["slow caller", "slow callees"] {
            for variant in VARIANTS {
                let call = BaseCall { way, delay, variant };
                let prefix = format!("offer: {way} + {delay} + {variant}:");
                let is_wanted = |name: &String| {
                    name == "all" || name == INTERRUPTED || name.starts_with(&prefix) || prefix.starts_with(name)
                };
                if !call.setup().is_possible() || !selection.as_ref().is_none_or(is_wanted) {
                    continue;
                }
                let mut cases = cases_of(call, &call.moments(&mut runner));
                if INTERRUPTED_VARIANTS.contains(&variant) {
                    cases.extend(interrupted_cases_of(call, None));
                    if *way == LINKING_WAY && variant != "bypass" {
                        cases.extend([0, 1].into_iter().flat_map(|index| interrupted_cases_of(call, Some(index))));
                    }
                }
                for case in cases.iter().filter(|case| case.is_selected(selection.as_deref())) {
                    count += 1;
                    let (faults, scene) = case.run(&mut runner);
                    if !faults.is_empty() {
                        report.push(format!("{}: {faults:?}", case.name));
                        if selection.as_ref() == Some(&case.name) {
                            trace = format!("\n{}", scene.trace());
                        }
                    }
                }
            }
        }
    }
    let failed = report.len();
    assert!(report.is_empty(), "{failed} of {count} cases (MATRIX='NAME' traces one):\n{}{trace}", report.join("\n"));
}
