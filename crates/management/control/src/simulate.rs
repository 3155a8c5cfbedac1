//! Simulates a configuration change on recent calls, read from their CDRs.

use crate::ControlPlane;
use api::Problem;
use api::{Cdr, CdrFilter};
use api::{now, parse_time, show_time, span_ms};
use cdr::Column;
use primitives::clock::Wall;
use routing::plan::{PastCall, ReplayContext};
use routing::{CallOrigin, CarrierRuntimeState, View};
use std::collections::HashSet;
use std::sync::Arc;
use trunk::caller::{IncomingCallerIdentity, is_anonymous, of_origin};
use trunk::translate;

/// The number of CDRs read per query for a simulation. The next constant limits the number of queries.
const SIMULATION_CDRS_PER_PAGE: usize = 10_000;
const MAX_SIMULATION_CDR_PAGES: usize = 10;

/// Recent calls as they were dialled, for simulating a configuration change before it is applied.
#[derive(Clone, Debug)]
pub struct RecentCallsForSimulation {
    /// The calls, oldest first.
    calls: Vec<PastCall>,
    /// Recent call quality per trunk.
    quality: Arc<CarrierRuntimeState>,
    /// Why the list is incomplete, if it is.
    note: Option<String>,
}

impl RecentCallsForSimulation {
    /// Loads the calls from trunks that ended within a span such as `1h`; `None` if no span is given.
    ///
    /// # Errors
    /// Fails if the span is invalid, the request is not a dry run, or the CDRs cannot be read.
    pub async fn asked(control: &dyn ControlPlane, span: Option<&str>, dry_run: bool) -> Result<Option<Self>, Problem> {
        let Some(text) = span else { return Ok(None) };
        let wrong = |what: String, hint: &str| Problem::new(400, what).field("simulate").hint(hint);
        if !dry_run {
            return Err(wrong("`simulate` can be used only together with `dry_run`".to_owned(), "add `dry_run`"));
        }
        let Some(span) = span_ms(text) else {
            return Err(wrong(format!("`{text}` is not a valid duration"), "write it as 30m or 1h"));
        };
        let since = Wall(now().0.saturating_sub(span));
        let mut filter =
            CdrFilter { since: Some(show_time(since)), limit: Some(SIMULATION_CDRS_PER_PAGE), ..CdrFilter::default() };
        let (mut calls, mut records) = (Vec::new(), 0);
        for _ in 0..MAX_SIMULATION_CDR_PAGES {
            let page = control.cdrs(filter.clone()).await?;
            records += page.cdrs.len();
            // Keep only a few columns: 100,000 full CDRs would fill the memory of a node that carries calls.
            calls.extend(page.cdrs.iter().filter_map(dialled));
            if !page.more || page.next.is_empty() {
                return Ok(Some(Self { calls, quality: control.quality(), note: None }));
            }
            filter =
                CdrFilter { after: Some(page.next), limit: Some(SIMULATION_CDRS_PER_PAGE), ..CdrFilter::default() };
        }
        let note = format!("there were more calls; the first {records} records were simulated");
        Ok(Some(Self { calls, quality: control.quality(), note: Some(note) }))
    }

    /// The calls from trunks that these CDRs are attempts of, each call once.
    #[must_use]
    pub fn of_attempts(control: &dyn ControlPlane, attempts: &[cdr::Cdr]) -> Self {
        let mut seen = HashSet::new();
        let calls = attempts.iter().filter(|row| seen.insert(row.get(Column::CallId)));
        let calls = calls.filter_map(|row| dialled(&row.with(&[(Column::Final, "true")]).to_map())).collect();
        Self { calls, quality: control.quality(), note: None }
    }

    /// Routes the calls with the current tables and with the new ones, which are fully in effect from `begun`, and
    /// describes the differences.
    #[must_use]
    pub fn lines(&self, before: &View, after: &View, begun: Wall) -> Vec<String> {
        self.compare((before, now()), (after, begun))
    }

    fn compare(&self, (before, now): (&View, Wall), (after, begun): (&View, Wall)) -> Vec<String> {
        let then = begun.max(now);
        let later = self.quality.later(then.0 - now.0);
        let tables = [
            ReplayContext { view: before, at: now, quality: &self.quality },
            ReplayContext { view: after, at: then, quality: &later },
        ];
        let mut lines = routing::plan::replay(tables, self.calls.iter().filter_map(|call| made(before, call)));
        if then > now {
            lines.insert(0, format!("simulated for {}, when all changes are in effect", show_time(then)));
        }
        lines.extend(self.note.clone());
        lines
    }
}

/// Extracts a call from its final CDR. Calls from SIP users are skipped.
fn dialled(record: &Cdr) -> Option<PastCall> {
    let column = |name: &str| record.get(name).map_or("", String::as_str);
    let trunk = Some(column("ingress_trunk")).filter(|trunk| !trunk.is_empty() && column("final") == "true")?;
    let talked_ms = column("duration_ms").parse().unwrap_or(0);
    // A withheld caller's number appears only in `caller_out`.
    let caller = column(if is_anonymous(column("caller_in")) { "caller_out" } else { "caller_in" }).to_owned();
    let started = parse_time(column("started"))?;
    Some(PastCall { trunk: trunk.to_owned(), caller, called: column("called_in").to_owned(), started, talked_ms })
}

/// Normalises the numbers; `None` if the call's trunk no longer exists.
pub(crate) fn made(view: &View, call: &PastCall) -> Option<PastCall> {
    let origin = CallOrigin::Trunk(view.trunk(&call.trunk)?);
    let called = translate::called(view, origin, &call.called).ok()?.number;
    let presented =
        IncomingCallerIdentity { from: &call.caller, asserted: None, privacy: false, notation: view.notation(origin) };
    let caller = of_origin(view, origin, &presented).asserted.unwrap_or_default();
    Some(PastCall { called, caller, ..call.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::{ApplyScope, Document, Tables};

    #[test]
    fn call_is_read_from_its_final_cdr() {
        let record = |is_final: &str, trunk: &str| {
            let columns = [
                ("final", is_final),
                ("ingress_trunk", trunk),
                ("called_in", "0044"),
                ("duration_ms", "7"),
                ("started", "1970-01-01T00:00:05.000Z"),
            ];
            columns.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect::<Cdr>()
        };
        let call = PastCall {
            trunk: "pbx".into(),
            caller: String::new(),
            called: "0044".into(),
            started: Wall(5_000),
            talked_ms: 7,
        };
        assert_eq!(dialled(&record("true", "pbx")), Some(call));
        assert_eq!([record("false", "pbx"), record("true", "")].iter().find_map(dialled), None);
    }

    #[test]
    fn calls_are_simulated_at_their_original_hour() {
        let text = "[[trunk]]\nname = \"pbx\"\ningress = { from = [\"192.0.2.1\"], plan = \"p\" }\n\
                    [[trunk]]\nname = \"day\"\negress = { gateways = [{ address = \"192.0.2.2\" }] }\n\
                    [[trunk]]\nname = \"night\"\negress = { gateways = [{ address = \"192.0.2.3\" }] }\n\
                    [[plan]]\nname = \"p\"\n[[plan.route]]\nprefix = \"\"\ntrunks = [\"day\"]\n\
                    hours = \"Mon-Fri 08:00-18:00 UTC\"\n[[plan.route]]\nprefix = \"\"\ntrunks = [\"night\"]\n";
        let view = |hours: &str| {
            let document = Document::parse(&[("t.toml".into(), text.replace("08:00", hours))]).expect("it reads");
            let mut tables = Tables::default();
            let change = tables.plan_change(&document, ApplyScope::Declare).expect("it is valid");
            tables.apply(&change).expect("it applies");
            View::build(&tables, 1)
        };
        let [before, earlier, later] = ["08:00", "09:00", "11:00"].map(view);
        // Calls on a Wednesday at 10:00, and rates that take effect on Sunday, 1 March, at midnight.
        let [wednesday, march] =
            ["2026-02-18T10:00:00Z", "2026-03-01T00:00:00Z"].map(|time| api::parse_time(time).expect("a time"));
        let called = "+442071230000".into();
        let call = PastCall { trunk: "pbx".into(), caller: String::new(), called, started: wednesday, talked_ms: 1000 };
        let past = RecentCallsForSimulation { calls: vec![call], quality: Arc::default(), note: None };
        let lines = past.compare((&before, wednesday), (&earlier, march));
        assert_eq!(
            lines[..2],
            [
                "simulated for 2026-03-01T00:00:00.000Z, when all changes are in effect",
                "of 1 calls 0 would take another route"
            ]
        );
        let lines = past.compare((&before, march), (&later, Wall(0)));
        assert!(lines[0].starts_with("of 1 calls 1 would take another route"), "{lines:?}");
    }

    #[test]
    fn a_span_is_a_number_with_its_unit() {
        assert_eq!(["90s", "30m", "1h", "2d"].map(span_ms), [90_000, 1_800_000, 3_600_000, 172_800_000].map(Some));
        assert!(["", "h", "0h", "1", "1w", "-1h", "ü"].into_iter().all(|text| span_ms(text).is_none()));
    }
}
