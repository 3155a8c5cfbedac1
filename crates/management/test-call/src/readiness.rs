//! The readiness test of a customer's site: concurrent calls to the echo test, the NAT timeout and the SIP ALG.

use crate::agent::{Agent, Outcome, Script};
use crate::audio::Measurements;
use crate::checks::{self, check};
use crate::message::random;
use crate::nat;
use api::TestCheck;
use api::TestVerdict::{Failed, Passed};
use futures_util::future::try_join_all;
use std::convert::identity;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::time::sleep;

/// The bandwidth of a G.711 call in each direction, with Ethernet headers.
const CHANNEL_KBPS: u32 = 87;

/// The settings of a test.
pub struct ReadinessOptions {
    /// The address of this host.
    pub local: IpAddr,
    /// The node's SIP address.
    pub node: SocketAddr,
    /// The call. Its `talk` is the time for which all calls are up together, and must exceed its `ring`.
    pub script: Script,
    /// The number of concurrent calls; at least 1.
    pub channels: u32,
    /// The time between their starts.
    pub spacing: Duration,
    /// The longest idle time to try on the NAT.
    pub nat_seconds: u32,
}

/// Runs the test. Each check of the audio is that of the worst call.
///
/// # Errors
/// A socket cannot be opened, or has failed.
pub async fn run(options: &ReadinessOptions) -> io::Result<Vec<TestCheck>> {
    let (outcomes, timeout, alg) = tokio::try_join!(
        place_calls(options),
        nat::timeout(options.local, options.node, options.nat_seconds),
        nat::alg(options.local, options.node)
    )?;
    let worse = |(one, other): (TestCheck, TestCheck)| {
        if (other.verdict, other.value) > (one.verdict, one.value) { other } else { one }
    };
    let audio = outcomes.iter().filter_map(|outcome| outcome.audio.as_ref()).map(judge_echo);
    let audio = audio.reduce(|worst, next| worst.into_iter().zip(next).map(worse).collect());
    Ok([vec![channels(&outcomes, options.channels)], audio.unwrap_or_default(), vec![timeout, alg]].concat())
}

/// Unlike others, Tandem's echo test is known to return digits.
fn judge_echo(measured: &Measurements) -> Vec<TestCheck> {
    let is_lost = |one: &TestCheck| one.name == "DTMF" && measured.digits.as_deref() == Some("");
    let judge = |one| if is_lost(&one) { check("DTMF", Failed, "no digit came back") } else { one };
    checks::audio(measured).into_iter().map(judge).collect()
}

async fn place_calls(options: &ReadinessOptions) -> io::Result<Vec<Outcome>> {
    // All sockets are opened first, so that a lack of them leaves no call behind.
    let bind = || Agent::bind(options.local, options.node, identity);
    let (first, others) = (bind().await?, try_join_all((1..options.channels).map(|_| bind())).await?);
    let dial = &async |agent: Agent, index: u32| {
        sleep(options.spacing * index).await;
        let talk = options.script.talk + options.spacing * (options.channels - 1 - index);
        agent.dial(&format!("readiness-{:x}", random()), Script { talk, ..options.script.clone() }).await
    };
    let first = dial(first, 0).await?;
    // A wrong password in every call would get the site banned.
    let others = if first.outcome().answer_ms.is_some() { others } else { Vec::new() };
    let others =
        others.into_iter().zip(1..).map(|(agent, index)| async move { dial(agent, index).await?.finish().await });
    let (first, mut outcomes) = tokio::try_join!(first.finish(), try_join_all(others))?;
    outcomes.push(first);
    Ok(outcomes)
}

fn channels(outcomes: &[Outcome], ordered: u32) -> TestCheck {
    let lasted = |outcome: &&Outcome| outcome.audio.as_ref().is_some_and(|audio| !audio.is_cut_short);
    let count = outcomes.iter().filter(lasted).count() as u32;
    let (verdict, more) = match outcomes.iter().find(|outcome| !lasted(outcome)) {
        None => (Passed, format!("{} kbit/s each way", count * CHANNEL_KBPS)),
        Some(Outcome { answer_ms: Some(_), .. }) => (Failed, "a call was cut off".to_owned()),
        Some(outcome) => {
            let reason = match outcome.sip_code {
                Some(401 | 403 | 407) => {
                    Some("check the user name and password, and that this site's address is allowed and not banned")
                }
                Some(488) => Some("the test needs G.711 without encryption"),
                Some(503) => Some("the provider's limit on channels or calls per second"),
                _ => None,
            };
            (Failed, checks::answer(outcome, reason).detail)
        }
    };
    TestCheck {
        value: Some(count.into()),
        ..check("channels", verdict, format!("{count} of {ordered} at once; {more}"))
    }
}
