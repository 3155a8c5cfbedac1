//! Polls the node every two seconds on a separate thread, so that a slow node does not delay key handling.

use crate::client::{Client, escape, ladder};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

/// The polling interval.
const TOP_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum calls listed per trunk.
const MAX_LISTED_CALLS: usize = 500;

/// The detail to fetch besides nodes and trunks.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) enum TopPollTarget {
    /// No extra detail.
    #[default]
    Overview,
    /// A trunk's calls; all calls, including those of phones, if the name is empty.
    Trunk(String),
    /// One call with its SIP trace.
    Call(String),
}

/// The result of one poll.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct TopPollResult {
    pub(super) cluster: api::Cluster,
    pub(super) trunks: api::Trunks,
    /// The requested trunk's calls.
    pub(super) calls: Option<(String, api::Calls)>,
    /// The requested call, live or ended, or the error.
    pub(super) call: Option<(String, Result<api::Call, String>)>,
}

/// Polls once.
pub(super) fn look(client: &Client, wanted: &TopPollTarget) -> anyhow::Result<TopPollResult> {
    let cluster = serde_json::from_value(client.get("cluster")?)?;
    let trunks = serde_json::from_value(client.get("trunks")?)?;
    let mut answer = TopPollResult { cluster, trunks, ..TopPollResult::default() };
    match wanted {
        TopPollTarget::Overview => {}
        TopPollTarget::Trunk(name) => {
            let of = if name.is_empty() { String::new() } else { format!("trunk={}&", escape(name)) };
            let calls = client.get(&format!("calls?{of}limit={MAX_LISTED_CALLS}"))?;
            answer.calls = Some((name.clone(), serde_json::from_value(calls)?));
        }
        TopPollTarget::Call(id) => {
            // A missing or forbidden trace is reported in its place; the rest of the poll stays valid.
            answer.call = Some((id.clone(), ladder::fetch(client, id).map_err(|error| format!("{error:#}"))));
        }
    }
    Ok(answer)
}

/// The polling thread. It ends with the process or when its receiver is dropped.
pub(super) struct TopPoller {
    wanted: Arc<(Mutex<TopPollTarget>, Condvar)>,
    answers: Receiver<Result<TopPollResult, String>>,
}

impl TopPoller {
    pub(super) fn start(client: Client) -> Self {
        let (to, answers) = sync_channel(1);
        let wanted = Arc::new((Mutex::new(TopPollTarget::default()), Condvar::new()));
        let mine = Arc::clone(&wanted);
        std::thread::spawn(move || ask(&client, &mine, &to));
        Self { wanted, answers }
    }

    /// Sets the detail to fetch. A change triggers an immediate poll.
    pub(super) fn want(&self, wanted: TopPollTarget) {
        let (mutex, changed) = &*self.wanted;
        let mut now = mutex.lock().unwrap_or_else(PoisonError::into_inner);
        if *now != wanted {
            *now = wanted;
            changed.notify_one();
        }
    }

    /// A new poll result, if any.
    pub(super) fn heard(&self) -> Option<Result<TopPollResult, String>> {
        self.answers.try_recv().ok()
    }
}

fn ask(client: &Client, wanted: &(Mutex<TopPollTarget>, Condvar), to: &SyncSender<Result<TopPollResult, String>>) {
    loop {
        let asked = wanted.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if to.send(look(client, &asked).map_err(|error| format!("{error:#}"))).is_err() {
            return;
        }
        let now = wanted.0.lock().unwrap_or_else(PoisonError::into_inner);
        let _ = wanted.1.wait_timeout_while(now, TOP_POLL_INTERVAL, |now| *now == asked);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::mock::node;

    const CLUSTER: (&str, u16, &str) =
        ("/api/v1/cluster", 200, r#"{"id":"x","me":"fra-1","term":1,"revision":1,"quorum":true,"nodes":[]}"#);
    const TRUNKS: (&str, u16, &str) = ("/api/v1/trunks", 200, r#"{"trunks":[]}"#);

    #[test]
    fn trace_is_polled_only_while_selected_with_the_request_of_calls_show() {
        const CALL: (&str, u16, &str) = (
            "/api/v1/calls/1.2.3",
            200,
            r#"{"id":"1.2.3","state":"connected","ingress_trunk":"","egress_trunk":"","caller":"","called":"","seconds":1,
                "codec":"","attempts":1,"node":"fra-1","ladder":[{"at":"","leg":"a","way":"in","what":"INVITE"}]}"#,
        );
        let (client, asked) = node(&[CLUSTER, TRUNKS, CALL], 5);
        let answer = look(&client, &TopPollTarget::Overview).expect("it answers");
        assert_eq!(answer.call, None);
        let answer = look(&client, &TopPollTarget::Call("1.2.3".into())).expect("it answers");
        let (id, call) = answer.call.expect("a call");
        assert_eq!((id.as_str(), call.expect("told").ladder.len()), ("1.2.3", 1));
        let asked: Vec<String> = asked.iter().collect();
        assert_eq!(asked, [CLUSTER.0, TRUNKS.0, CLUSTER.0, TRUNKS.0, CALL.0]);
    }

    #[test]
    fn refused_trace_is_reported_and_other_data_is_still_shown() {
        const GONE: (&str, u16, &str) =
            ("/api/v1/calls/1", 404, r#"{"error":"there is no call `1`","mend":"see cdr"}"#);
        const FORBIDDEN: (&str, u16, &str) = ("/api/v1/calls/2", 403, r#"{"error":"the token lacks the scope"}"#);
        const UNAVAILABLE: (&str, u16, &str) = ("/api/v1/calls/3", 503, r#"{"error":"lon-1 does not answer"}"#);
        let (client, _asked) = node(&[CLUSTER, TRUNKS, GONE, FORBIDDEN, UNAVAILABLE], 9);
        let why = |id: &str| {
            let answer =
                look(&client, &TopPollTarget::Call(id.to_owned())).expect("the cluster and trunks are returned");
            answer.call.expect("of the call").1.expect_err("nothing is told of it")
        };
        assert_eq!(why("1"), "there is no call `1`; see cdr");
        assert_eq!(why("2"), "the token lacks the scope");
        assert_eq!(why("3"), "lon-1 does not answer");
    }
}
