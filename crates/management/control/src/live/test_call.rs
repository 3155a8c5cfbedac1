//! Tests a trunk with one call per gateway. A user agent in this process calls the node's own SIP listener, so the call
//! takes the same path as a customer's: number formats, credentials, limits, encryption, media relay and CDR.

mod caller_id;

use super::Control;
use crate::ControlPlane;
use crate::changes::operations::not_international;
use api::{GatewayTest, Problem, TestCall, TestCallReport, TestVerdict};
use call::{CallId, TestCalls};
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use schema::{E164, Trunk};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;
use test_call::{Agent, Measurements, Script, checks};
use tokio::time::Instant;

/// The fewest digits of a number to test. Shorter ones may be emergency numbers.
const MIN_TEST_CALL_NUMBER_DIGITS: usize = 7;
/// How long to wait for the end of the call's trace.
const TEST_CALL_TRACE_TIMEOUT: Duration = Duration::from_secs(3);
const TEST_CALL_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The least time between two calls, which is within any trunk's `cps`.
const TEST_CALL_SPACING: Duration = Duration::from_secs(1);
/// The longest that a call takes beyond its ringing and audio.
const MAX_TEST_CALL_OVERHEAD: Duration = Duration::from_secs(20);

/// A validated request.
struct TestCallPlan {
    trunk: Arc<Trunk>,
    listener: SocketAddr,
    called: E164,
    caller: Option<E164>,
    script: Script,
}

/// The index and the name of each gateway to test. The trunk's registration has no index.
fn gateways(trunk: &Trunk, only: Option<&str>) -> Result<Vec<(Option<usize>, String)>, Problem> {
    let rows = trunk.egress.iter().flat_map(|egress| &egress.gateways).enumerate();
    let rows = rows.map(|(index, row)| (Some(index), format!("{} ({})", row.address, row.transport.as_str())));
    let all = trunk.registers().then(|| (None, "registration".to_owned())).into_iter().chain(rows);
    let (chosen, others): (Vec<_>, Vec<_>) =
        all.partition(|(_, name)| only.is_none() || name.split(' ').next() == only);
    if chosen.is_empty() {
        let known: Vec<_> = others.iter().filter_map(|(_, name)| name.split(' ').next()).collect();
        let problem = Problem::new(422, format!("trunk {} has no such gateway", trunk.name)).field("gateway");
        return Err(problem.hint(format!("choose one of {}", known.join(", "))));
    }
    Ok(chosen)
}

/// Replaces the agent's figures with those that the relay has for the trunk's leg. The media engine conceals loss from
/// the agent, and ends RTCP.
fn use_relay_figures(audio: &mut Measurements, call: Option<&api::Call>) {
    let leg = call.and_then(|call| call.media.iter().find(|leg| leg.side == "callee" && leg.packets > 0));
    let incoming = leg.map(|leg| leg.lost as f64 * 100.0 / (leg.packets + leg.lost) as f64);
    audio.loss_percent = [incoming, leg.and_then(|leg| leg.downstream_loss_percent)];
    (audio.jitter_ms[0], audio.round_trip_ms) = (leg.map(|leg| leg.jitter_ms), leg.and_then(|leg| leg.round_trip_ms));
}

impl Control {
    pub(super) async fn place_test_call(&self, trunk: String, asked: TestCall) -> Result<TestCallReport, Problem> {
        let test = self.read_test(&trunk, &asked)?;
        // A node that takes no calls would pass the INVITE to another, which does not expect it.
        self.ready().map_err(|why| Problem::new(503, why).hint("use another node"))?;
        let (mut next, longest) = (Instant::now(), test.script.ring + test.script.talk + MAX_TEST_CALL_OVERHEAD);
        let deadline = next + Duration::from_secs(TestCall::MAX_TOTAL_SECONDS);
        let (mut results, mut shown) = (Vec::new(), None::<TestCallReport>);
        // One at a time, because the trunk or the called party may have a single channel.
        for (index, gateway) in gateways(&test.trunk, asked.gateway.as_deref())? {
            tokio::time::sleep_until(next).await;
            next = Instant::now() + TEST_CALL_SPACING;
            let (checks, call_id) = if next + longest > deadline {
                let detail = "no time was left; test this gateway alone";
                (vec![checks::check("answer", TestVerdict::Unconfirmed, detail)], None)
            } else {
                let (checks, report) = self.test_gateway(&test, index).await?;
                let id = report.call.as_ref().map(|call| call.id.clone());
                shown = shown.filter(|shown| shown.verdict >= report.verdict).or(Some(report));
                (checks, id)
            };
            results.push(GatewayTest { gateway, verdict: TestVerdict::of(&checks), checks, call_id });
        }
        let verdict = results.iter().map(|result| result.verdict).max().unwrap_or_default();
        Ok(TestCallReport {
            passed: verdict != TestVerdict::Failed,
            verdict,
            gateways: results,
            ..shown.unwrap_or_default()
        })
    }

    async fn test_gateway(
        &self,
        test: &TestCallPlan,
        gateway: Option<usize>,
    ) -> Result<(Vec<api::TestCheck>, TestCallReport), Problem> {
        let failed = |error: std::io::Error| Problem::new(500, format!("the test call's socket failed: {error}"));
        let (relay, own) = (self.parts.relay.clone(), test.listener.ip());
        // Behind a NAT, the advertised address of a relay port is not on this machine.
        let locate = move |advertised| {
            let bound = relay.bound_address(advertised);
            if UdpSocket::bind((bound.ip(), 0)).is_ok() { bound } else { SocketAddr::new(own, bound.port()) }
        };
        let agent = Agent::bind(own, test.listener, locate).await.map_err(failed)?;
        let ticket = self.parts.test_calls.expect_test_call(
            &test.trunk.name,
            gateway,
            agent.address(),
            StdRng::from_os_rng().random(),
        );
        let busy = || Problem::new(429, format!("this node is placing {} test calls", TestCalls::MAX_CONCURRENT));
        let ticket = ticket.ok_or_else(|| busy().hint("wait until one has ended"))?;
        let (script, (dialled, tag)) = (test.script.clone(), tokio::sync::oneshot::channel());
        // In a task of its own, so that the call is hung up even if the client disconnects.
        let task = supervise::spawn(async move {
            let leg = agent.dial(ticket.call_id(), script).await?;
            let _ = dialled.send(leg.outcome().tag.clone());
            leg.finish().await
        });
        let id = tag.await.ok().flatten().and_then(|tag| CallId::in_tag(tag.as_bytes()));
        let view = self.parts.tables.view();
        let caller_id = caller_id::examine(self, &view, id, test.caller, test.called).await;
        let joined = task.await.map_err(|error| Problem::new(500, format!("internal error: {error}")))?;
        let mut outcome = joined.map_err(failed)?;
        let call = if let Some(id) = id { self.ended_call(id).await } else { None };
        let mut checks = vec![checks::answer(&outcome, call.as_ref().and_then(|call| call.reason.as_deref()))];
        if let Some(audio) = &mut outcome.audio {
            if !test.script.trusts_rtcp {
                use_relay_figures(audio, call.as_ref());
            }
            checks.extend(checks::audio(audio).into_iter().chain([caller_id]));
        }
        let report = TestCallReport {
            verdict: TestVerdict::of(&checks),
            sip_code: outcome.sip_code,
            pdd_ms: outcome.pdd_ms,
            answer_ms: outcome.answer_ms,
            audio: outcome.audio.map(|audio| audio.sound),
            call,
            ..TestCallReport::default()
        };
        Ok((checks, report))
    }

    fn read_test(&self, trunk: &str, asked: &TestCall) -> Result<TestCallPlan, Problem> {
        let view = self.parts.tables.view();
        let unknown = || Problem::new(404, format!("there is no trunk {trunk}")).hint("see `tandem trunks`");
        let trunk = view.trunk(trunk).ok_or_else(unknown)?;
        if !trunk.takes_calls() {
            let what = format!("trunk {} has no gateway and does not register", trunk.name);
            return Err(Problem::new(422, what).hint("test a trunk with [trunk.egress]"));
        }
        let number = |text: &str, field| {
            let number = E164::dialled(text)
                .or_else(|| schema::phone::read(text))
                .filter(|number| number.digits().len() >= MIN_TEST_CALL_NUMBER_DIGITS);
            number.ok_or_else(|| not_international(text, field))
        };
        let seconds = |given: Option<u32>, default, field: &str| match given.unwrap_or(default) {
            seconds @ 1..=TestCall::MAX_SECONDS => Ok(Duration::from_secs(seconds.into())),
            seconds => Err(Problem::new(422, format!("{seconds} seconds is out of range"))
                .field(field)
                .hint(format!("give 1 to {}", TestCall::MAX_SECONDS))),
        };
        let called = number(&asked.number, "number")?;
        let caller = asked.caller.as_deref().map(|caller| number(caller, "caller")).transpose()?;
        let listener = self.own_listener()?;
        let uri = |number: E164| format!("sip:{number}@{listener};user=phone");
        let script = Script {
            called: uri(called),
            caller: caller.map(uri),
            login: None,
            ring: seconds(asked.ring_seconds, TestCall::DEFAULT_RING_SECONDS, "ring_seconds")?,
            talk: seconds(asked.seconds, TestCall::DEFAULT_SECONDS, "seconds")?,
            // The media engine terminates RTCP, so the reports would be our own.
            trusts_rtcp: !trunk.has_media_services(),
        };
        Ok(TestCallPlan { trunk: trunk.clone(), listener, called, caller, script })
    }

    /// The address at which this process reaches its own SIP listener for UDP.
    fn own_listener(&self) -> Result<SocketAddr, Problem> {
        let listeners = self.parts.locals.sip.iter().filter(|local| local.transport == sip::Transport::Udp);
        // The relay more often has an IPv4 address.
        let listener = listeners.min_by_key(|local| local.bound.is_ipv6());
        let none = || Problem::new(409, "a test call needs a SIP listener for UDP").hint("use a node that has one");
        let mut address = listener.ok_or_else(none)?.bound;
        if address.ip().is_unspecified() {
            address.set_ip(if address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
        }
        Ok(address)
    }

    /// The call with its trace, once the trunk's leg has ended too.
    async fn ended_call(&self, id: CallId) -> Option<api::Call> {
        let deadline = Instant::now() + TEST_CALL_TRACE_TIMEOUT;
        loop {
            let call = self.call(api::CallQuery { id: id.to_string(), messages: false }).await.ok().flatten();
            if call.as_ref().is_some_and(|call| call.state == "ended") || Instant::now() > deadline {
                return call;
            }
            tokio::time::sleep(TEST_CALL_POLL_INTERVAL).await;
        }
    }
}
