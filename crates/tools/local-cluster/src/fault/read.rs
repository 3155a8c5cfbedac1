//! Parses a plan and validates what its types cannot express.

use super::{FaultPlan, FaultStep, FaultTarget, NetworkLink, PlannedFault};
use crate::Error;
use serde::Deserialize;

/// Maximum run length. A longer run is a soak test and needs no fault plan.
const MAX_FAULT_PLAN_MS: u64 = 3_600_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FaultPlanFile {
    about: String,
    ends_ms: u64,
    #[serde(default)]
    step: Vec<RawFaultStep>,
}

/// A step as written in TOML: `at_ms` and exactly one other key.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawFaultStep {
    at_ms: u64,
    kill: Option<String>,
    stop: Option<String>,
    #[serde(rename = "continue")]
    go_on: Option<String>,
    restart: Option<String>,
    cut: Option<Vec<String>>,
    heal: Option<LinkEnds>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum LinkEnds {
    All(String),
    Two(Vec<String>),
}

/// Parses and validates a fault plan's file.
pub(super) fn plan(name: &str, text: &str) -> Result<FaultPlan, Error> {
    let file: FaultPlanFile = toml::from_str(text).map_err(|error| Error::toml(name, text, &error))?;
    let mut plan = FaultPlan { name: name.to_owned(), about: file.about, steps: Vec::new(), ends_ms: file.ends_ms };
    let mut last_ms = 0;
    for (index, written) in file.step.into_iter().enumerate() {
        let place = FaultStepLocation { name, step: index + 1 };
        if written.at_ms < last_ms {
            return Err(place.wrong(
                "at_ms",
                format!("{} ms is earlier than the previous step", written.at_ms),
                "sort the steps",
            ));
        }
        last_ms = written.at_ms;
        plan.steps.push(FaultStep { at_ms: written.at_ms, action: action(written, &place)? });
    }
    if plan.steps.is_empty() {
        return Err(Error::key(name, "step", "nothing happens", "add a [[step]]"));
    }
    if plan.ends_ms < last_ms || plan.ends_ms > MAX_FAULT_PLAN_MS {
        let what = format!("{} ms is before the last step, or more than an hour", plan.ends_ms);
        return Err(Error::key(name, "ends_ms", what, format!("choose {last_ms} to {MAX_FAULT_PLAN_MS}")));
    }
    brought_back(&plan)?;
    Ok(plan)
}

struct FaultStepLocation<'a> {
    name: &'a str,
    step: usize,
}

impl FaultStepLocation<'_> {
    fn wrong(&self, key: &str, what: impl Into<String>, hint: impl Into<String>) -> Error {
        Error::key(self.name, format!("step {}: {key}", self.step), what, hint)
    }

    fn target(&self, key: &str, text: &str) -> Result<FaultTarget, Error> {
        let target = match (text, text.split_once(':')) {
            ("leader", _) => FaultTarget::Leader,
            ("all", _) => FaultTarget::All,
            ("affected", _) => FaultTarget::Affected,
            (_, Some(("node", name))) if !name.is_empty() => FaultTarget::Node(name.to_owned()),
            (_, Some(("site", name))) if !name.is_empty() => FaultTarget::Site(name.to_owned()),
            _ => {
                let hint = "write node:NAME, site:NAME, leader, all or affected";
                return Err(self.wrong(key, format!("`{text}` is nobody"), hint));
            }
        };
        Ok(target)
    }

    fn link(&self, key: &str, ends: &[String]) -> Result<NetworkLink, Error> {
        let hint = "write two of node:NAME and site:NAME, such as [\"site:fra\", \"site:lon\"]";
        let [one, other] = ends else { return Err(self.wrong(key, format!("{} ends", ends.len()), hint)) };
        let link = NetworkLink { one: self.target(key, one)?, other: self.target(key, other)? };
        let fixed = |target: &FaultTarget| matches!(target, FaultTarget::Node(_) | FaultTarget::Site(_));
        if link.one == link.other || !fixed(&link.one) || !fixed(&link.other) {
            return Err(self.wrong(key, format!("there is no link to cut between `{one}` and `{other}`"), hint));
        }
        Ok(link)
    }
}

fn action(written: RawFaultStep, place: &FaultStepLocation<'_>) -> Result<PlannedFault, Error> {
    let RawFaultStep { at_ms: _, kill, stop, go_on, restart, cut, heal } = written;
    let mut actions = Vec::new();
    let target = |key, text: Option<String>| text.map(|text| place.target(key, &text)).transpose();
    actions.extend(target("kill", kill)?.map(PlannedFault::Kill));
    actions.extend(target("stop", stop)?.map(PlannedFault::Stop));
    actions.extend(target("continue", go_on)?.map(PlannedFault::Continue));
    actions.extend(target("restart", restart)?.map(PlannedFault::Restart));
    if let Some(ends) = cut {
        actions.push(PlannedFault::Cut(place.link("cut", &ends)?));
    }
    match heal {
        Some(LinkEnds::All(word)) if word == "all" => actions.push(PlannedFault::Heal(None)),
        Some(LinkEnds::All(word)) => {
            return Err(place.wrong(
                "heal",
                format!("`{word}` is not a link"),
                "write \"all\", or the two ends of one",
            ));
        }
        Some(LinkEnds::Two(ends)) => actions.push(PlannedFault::Heal(Some(place.link("heal", &ends)?))),
        None => {}
    }
    match (actions.pop(), actions.is_empty()) {
        (Some(action), true) => Ok(action),
        (None, _) => Err(place.wrong("at_ms", "nothing happens", "add kill, stop, continue, restart, cut or heal")),
        (Some(_), false) => Err(place.wrong("at_ms", "it has two actions", "write a [[step]] for each")),
    }
}

/// Checks that the plan undoes every fault, so that it ends with a healthy cluster.
fn brought_back(plan: &FaultPlan) -> Result<(), Error> {
    let (mut dead, mut still, mut cut) = (false, false, Vec::new());
    for step in &plan.steps {
        match &step.action {
            PlannedFault::Kill(_) => dead = true,
            PlannedFault::Restart(_) => dead = false,
            PlannedFault::Stop(_) => still = true,
            PlannedFault::Continue(_) => still = false,
            PlannedFault::Cut(link) => cut.push(link),
            PlannedFault::Heal(None) => cut.clear(),
            PlannedFault::Heal(Some(link)) => {
                cut.retain(|one| *one != link && (&one.one, &one.other) != (&link.other, &link.one));
            }
        }
    }
    let left = [(dead, "restart"), (still, "continue"), (!cut.is_empty(), "heal")];
    match left.into_iter().find(|(left, _)| *left) {
        None => Ok(()),
        Some((_, key)) => {
            Err(Error::key(plan.name.as_str(), key, "is missing at the end", format!("add a step with {key}")))
        }
    }
}
