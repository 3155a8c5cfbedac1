//! The reports of an account's calls to the echo test, from their CDRs.

use crate::{ControlPlane, cdr_search};
use api::{EchoTest, EchoTests, Principal, Problem, TestVerdict, show_time};
use cdr::{Cdr, Column, Filter, OutcomeFilter, Search};
use primitives::clock::Wall;
use routing::View;
use schema::Trunk;
use test_call::checks::{self, check};

/// The number of reports, and how far they go back.
const MAX_ECHO_TEST_REPORTS: usize = 20;
const ECHO_TEST_LOOKBACK_MS: u64 = 7 * 86_400_000;
/// A call proves little with fewer packets than this, or with less than one per the longest usual packet time.
const MIN_ECHO_TEST_PACKETS: u64 = 100;
const MAX_ECHO_TEST_PTIME_MS: u64 = 60;

/// The latest reports of `account`. Blocks.
///
/// # Errors
/// 404 if the principal sees no such account, and 503 if the CDR store is unavailable.
pub fn latest(
    control: &dyn ControlPlane,
    view: &View,
    principal: &Principal,
    account: &str,
) -> Result<EchoTests, Problem> {
    if !principal.sees(Some(account)) || view.account(account).is_none() {
        return Err(Problem::new(404, format!("there is no account {account}")));
    }
    let store = control.cdr_store().ok_or_else(cdr_search::switched_off)?;
    let filter = Filter {
        since: Some(Wall(api::now().0.saturating_sub(ECHO_TEST_LOOKBACK_MS))),
        account: Some(account.to_owned()),
        egress_trunk: Some(Trunk::ECHO_NAME.to_owned()),
        outcome: Some(OutcomeFilter::Answered),
        ..Filter::default()
    };
    let (mut search, mut tests) = (Search { filter, limit: MAX_ECHO_TEST_REPORTS, ..Search::default() }, Vec::new());
    loop {
        let page = store.search(&search).map_err(cdr_search::problem)?;
        let own = page.rows.iter().filter(|row| row.get(Column::IngressAccount) == account);
        tests.extend(own.map(|row| report(view, row)));
        (search.after, search.limit) = (page.next, MAX_ECHO_TEST_REPORTS.saturating_sub(tests.len()));
        if search.after.is_none() || search.limit == 0 {
            return Ok(EchoTests { number: Trunk::ECHO_NUMBER.to_owned(), tests });
        }
    }
}

/// Most phones send their user name, which stands for the user's caller ID. The CDR of an internal call lacks that.
fn caller_id(view: &View, row: &Cdr) -> String {
    let (name, received) = (row.get(Column::IngressUser), row.get(Column::CallerIn));
    let user = view.user(name).filter(|user| user.account.as_deref() == Some(row.get(Column::IngressAccount)));
    let number = user.and_then(|user| user.caller).filter(|_| name.split('@').next() == Some(received));
    number.map_or_else(|| received.to_owned(), |number| number.to_string())
}

fn report(view: &View, row: &Cdr) -> EchoTest {
    let leg = row.audio_legs().map(|legs| legs.caller);
    let enough = MIN_ECHO_TEST_PACKETS.max(row.integer(Column::DurationMs).unwrap_or(0) / MAX_ECHO_TEST_PTIME_MS);
    let (verdict, detail) = match &leg {
        None => (TestVerdict::Unconfirmed, "the call has no measurements".to_owned()),
        Some(leg) if leg.packets == 0 => (TestVerdict::Failed, "no RTP arrived; check the firewall".to_owned()),
        Some(leg) if leg.silent_ms > 0 => (TestVerdict::Failed, format!("the audio stopped for {} ms", leg.silent_ms)),
        Some(_) if row.get(Column::AudioFault) == "unconfirmed" => {
            (TestVerdict::Unconfirmed, row.get(Column::AudioDiagnosis).to_owned())
        }
        Some(leg) if leg.packets < enough => {
            (TestVerdict::Unconfirmed, format!("only {} packets arrived; talk for 20 seconds", leg.packets))
        }
        Some(leg) => (TestVerdict::Passed, format!("{} packets arrived", leg.packets)),
    };
    let mut checks = vec![check("audio out", verdict, detail)];
    if let Some(leg) = leg.as_ref().filter(|leg| leg.packets > 0) {
        let loss = [leg.downstream_loss_percent, Some(leg.loss_percent())];
        checks.extend(checks::network(loss, [leg.downstream_jitter_ms, Some(leg.jitter_ms)], leg.round_trip_ms));
    }
    if row.get(Column::AudioFault) == "tandem" {
        checks.iter_mut().for_each(|check| check.verdict = check.verdict.min(TestVerdict::Unconfirmed));
        checks.push(check("provider", TestVerdict::Unconfirmed, "our server disturbed this call; please repeat it"));
    }
    EchoTest {
        call_id: row.get(Column::CallId).to_owned(),
        ended: show_time(row.ended()),
        from: [row.get(Column::IngressTrunk), row.get(Column::IngressUser)].concat(),
        caller: caller_id(view, row),
        codec: row.get(Column::Codec).to_owned(),
        digits: leg.as_ref().map_or(0, |leg| leg.digits),
        dscp: leg.and_then(|leg| leg.dscp),
        verdict: TestVerdict::of(&checks),
        checks,
    }
}
