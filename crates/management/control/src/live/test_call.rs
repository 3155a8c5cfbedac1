//! Places a test call. A small user agent in this process calls the node's own SIP listener, so the call takes the
//! same path as a customer's: the trunk's number formats, credentials, limits, encryption, media relay and CDR.

mod agent;
mod audio;
mod message;

use super::Control;
use crate::ControlPlane;
use crate::operations::not_international;
use agent::{Agent, Script};
use api::{IncomingAudio, OutgoingAudio, Problem, TestCall, TestCallReport};
use call::{CallId, TestCalls};
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use schema::E164;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::time::Instant;

/// The fewest digits of a number to test. Shorter ones may be emergency numbers.
const FEWEST_DIGITS: usize = 7;
/// How long to wait for the end of the call's trace.
const TRACE: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(50);

impl Control {
    pub(super) async fn place_test_call(&self, trunk: String, asked: TestCall) -> Result<TestCallReport, Problem> {
        let script = self.test_script(&trunk, &asked)?;
        // A node that takes no calls would pass the INVITE to another, which does not expect it.
        self.ready().map_err(|why| Problem::new(503, why).hint("use another node"))?;
        let failed = |error: std::io::Error| Problem::new(500, format!("the test call's socket failed: {error}"));
        let agent = Agent::bind(self.own_listener()?, self.parts.relay.clone()).await.map_err(failed)?;
        let ticket = self.parts.test_calls.expect(&trunk, agent.address(), StdRng::from_os_rng().random());
        let busy = || Problem::new(429, format!("this node is placing {} test calls", TestCalls::MOST));
        let ticket = ticket.ok_or_else(|| busy().hint("wait until one has ended"))?;
        // In a task of its own, so that the call is hung up even if the client disconnects.
        let call = supervise::spawn(async move { agent.call(ticket.call_id(), &script).await });
        let joined = call.await.map_err(|error| Problem::new(500, format!("internal error: {error}")))?;
        let (id, mut report) = joined.map_err(failed)?;
        report.passed = (report.audio.as_ref())
            .is_some_and(|audio| audio.incoming == IncomingAudio::Sound && audio.outgoing != OutgoingAudio::Missing);
        if let Some(id) = id {
            report.call = self.ended_call(id).await;
        }
        Ok(report)
    }

    fn test_script(&self, trunk: &str, asked: &TestCall) -> Result<Script, Problem> {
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
                .filter(|number| number.digits().len() >= FEWEST_DIGITS);
            number.ok_or_else(|| not_international(text, field))
        };
        let seconds = |given: Option<u32>, default, field: &str| match given.unwrap_or(default) {
            seconds @ 1..=TestCall::MAX_SECONDS => Ok(Duration::from_secs(seconds.into())),
            seconds => Err(Problem::new(422, format!("{seconds} seconds is out of range"))
                .field(field)
                .hint(format!("give 1 to {}", TestCall::MAX_SECONDS))),
        };
        Ok(Script {
            called: number(&asked.number, "number")?,
            caller: asked.caller.as_deref().map(|caller| number(caller, "caller")).transpose()?,
            ring: seconds(asked.ring_seconds, TestCall::RING_SECONDS, "ring_seconds")?,
            talk: seconds(asked.seconds, TestCall::SECONDS, "seconds")?,
            // The media engine terminates RTCP, so the reports would be our own.
            trusts_rtcp: !trunk.has_media_services(),
        })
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
        let deadline = Instant::now() + TRACE;
        loop {
            let call = self.call(api::CallQuery { id: id.to_string(), messages: false }).await.ok().flatten();
            if call.as_ref().is_some_and(|call| call.state == "ended") || Instant::now() > deadline {
                return call;
            }
            tokio::time::sleep(POLL).await;
        }
    }
}
