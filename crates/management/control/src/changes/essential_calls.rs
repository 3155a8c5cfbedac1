//! Puts the defects of essential calls into words, for previews and `tandem doctor`, and publishes their number.

mod trunks;

pub(crate) use trunks::{check_gateways, find_new_demands, find_rewritten_emergency_numbers};

use api::{Finding, Severity};
use call::dry_run::{DryRun, NodeSetup};
use placement::MemberListeners;
use primitives::clock::Wall;
use raft_store::{Handle, LowThreadPriorityGuard};
use routing::View;
use routing::plan::essential::{DefectiveEssentialCall, EssentialCallDefect, EssentialCallKind, defective_calls};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The most numbers or rows that one sentence names.
const MAX_NAMES_PER_DEFECT_MESSAGE: usize = 10;
/// The interval at which the tables are checked if they have changed.
const ESSENTIAL_CALLS_CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// The age at which unchanged tables are checked again, because routes and rates depend on the time, in milliseconds.
const ESSENTIAL_CALLS_CACHE_TTL_MS: u64 = 300_000;
/// The pause after a check, which keeps its share of a core small: a millisecond for so many DIDs and SIP users.
const CHECKED_ROWS_PER_PAUSE_MS: usize = 5;
const ESSENTIAL_CALL_KINDS: [(EssentialCallKind, &str); 4] = [
    (EssentialCallKind::Emergency, "emergency"),
    (EssentialCallKind::Helpline, "helpline"),
    (EssentialCallKind::Did, "did"),
    (EssentialCallKind::Destination, "destination"),
];

/// The nodes on which the essential calls of `view` are tried.
pub(crate) fn to_dry_run(members: &[MemberListeners], view: &View) -> DryRun {
    let parse_listener = |text: &String| {
        let (transport, bound) = text.split_once(' ')?;
        Some((sip::Transport::of(transport)?, bound.parse().ok()?))
    };
    let to_setup = |member: &MemberListeners| NodeSetup {
        name: member.node.clone(),
        listeners: member.listeners.iter().filter_map(parse_listener).collect(),
        clear_keys: member.clear_keys,
    };
    DryRun::new(&Vec::from_iter(members.iter().map(to_setup)), view.trunks().map(|trunk| &**trunk))
}

fn listed(names: impl Iterator<Item = String>) -> String {
    let names = BTreeSet::from_iter(names);
    let more = names
        .len()
        .checked_sub(MAX_NAMES_PER_DEFECT_MESSAGE)
        .filter(|more| *more > 0)
        .map(|more| format!(" and {more} more"));
    Vec::from_iter(names.into_iter().take(MAX_NAMES_PER_DEFECT_MESSAGE)).join(", ") + &more.unwrap_or_default()
}

/// One finding for each kind of call and defect.
pub(crate) fn findings(calls: &[DefectiveEssentialCall]) -> Vec<Finding> {
    let mut groups = BTreeMap::<_, Vec<&DefectiveEssentialCall>>::new();
    calls.iter().for_each(|call| groups.entry((call.kind, &call.defect)).or_default().push(call));
    let finding = |((kind, defect), calls): (
        (EssentialCallKind, &EssentialCallDefect),
        Vec<&DefectiveEssentialCall>,
    )| {
        let (to, rows) =
            (|| listed(calls.iter().map(|it| it.to.clone())), || listed(calls.iter().map(|it| it.row.to_string())));
        let subject = match kind {
            EssentialCallKind::Emergency => format!("emergency calls to {} from {}", to(), rows()),
            EssentialCallKind::Helpline => format!("helpline calls to {} from {}", to(), rows()),
            EssentialCallKind::Did => format!("calls to {}", to()),
            EssentialCallKind::Destination => {
                format!("calls forwarded by {}", listed(calls.iter().map(|it| format!("{} to {}", it.row, it.to))))
            }
        };
        let (predicate, fix) = match defect {
            EssentialCallDefect::Fails(why) if kind == EssentialCallKind::Emergency => (
                format!("will fail: {why}"),
                "list the numbers in a screen, with a carrier of the caller's country; `tandem route` shows the details",
            ),
            EssentialCallDefect::Fails(why) => (format!("will fail: {why}"), "`tandem route` shows the details"),
            EssentialCallDefect::FailsFrom(carrier, why) => {
                (format!("will fail from trunk {carrier}: {why}"), "correct that trunk if it delivers these numbers")
            }
            EssentialCallDefect::FormatRefused(carrier, why) => (
                format!("will fail if trunk {carrier} sends them in E.164 with `+`: {why}"),
                "check the trunk's ingress rules against the format that the carrier sends",
            ),
            EssentialCallDefect::NoFailover(trunk) => {
                (format!("will fail while trunk {trunk} is down"), "give them a second trunk")
            }
            EssentialCallDefect::OutOfService => {
                ("go to trunks that are out of service".to_owned(), "give them a trunk that is in service")
            }
            EssentialCallDefect::Unlisted(country) => (
                format!("have no emergency route in {country}"),
                "list the numbers in a screen, with a carrier of that country",
            ),
            EssentialCallDefect::Misspelt => {
                ("have a trunk prefix after the country code".to_owned(), "save the numbers again")
            }
        };
        let severity = match (kind == EssentialCallKind::Emergency, defect.is_failure()) {
            (true, true) => Severity::Critical,
            (false, false) => Severity::Notice,
            (true, false) | (false, true) => Severity::Warning,
        };
        let label = ESSENTIAL_CALL_KINDS.iter().find(|(known, _)| *known == kind).map_or("", |(_, label)| label);
        severity.finding("essential calls", format!("{subject} {predicate}"), fix).about("calls", label)
    };
    groups.into_iter().map(finding).collect()
}

/// The defects of the current tables.
#[derive(Default)]
pub(crate) struct EssentialCallDefects(tokio::sync::Mutex<Option<CachedEssentialCallCheck>>);

struct CachedEssentialCallCheck {
    revision: u64,
    members: Arc<Vec<MemberListeners>>,
    at: Wall,
    findings: Vec<Finding>,
}

impl EssentialCallDefects {
    /// Checks the tables, unless the last check still holds.
    pub(crate) async fn findings(&self, tables: &Handle) -> Vec<Finding> {
        let mut last = self.0.lock().await;
        let (view, at) = (tables.view(), supervise::now().wall);
        let pause_ms =
            ((view.tables().numbers().len() + view.tables().users().len()) / CHECKED_ROWS_PER_PAUSE_MS) as u64;
        let members = tables.member_listeners();
        let holds = |check: &&CachedEssentialCallCheck| {
            let is_unchanged = check.revision == view.revision && check.members == members;
            at.0.abs_diff(check.at.0) < pause_ms + if is_unchanged { ESSENTIAL_CALLS_CACHE_TTL_MS } else { 0 }
        };
        if let Some(check) = last.as_ref().filter(holds) {
            return check.findings.clone();
        }
        let job = move || {
            let _low = LowThreadPriorityGuard::begin();
            let dry_run = to_dry_run(&members, &view);
            let calls = defective_calls(&view, &dry_run, at);
            for (kind, label) in ESSENTIAL_CALL_KINDS {
                let broken = calls.iter().filter(|call| call.kind == kind && call.defect.is_failure()).count();
                metrics::gauge!("tandem_essential_calls_broken", "kind" => label).set(broken as f64);
            }
            let findings =
                [findings(&calls), check_gateways(&view, &dry_run, at), trunks::check_emergency_pings(&view, at)];
            CachedEssentialCallCheck { revision: view.revision, members, at, findings: findings.concat() }
        };
        last.insert(supervise::blocking(job).await).findings.clone()
    }

    /// Keeps the gauges up to date until the node stops.
    pub(crate) async fn watch(&self, tables: &Handle) {
        loop {
            self.findings(tables).await;
            tokio::time::sleep(ESSENTIAL_CALLS_CHECK_INTERVAL).await;
        }
    }
}
