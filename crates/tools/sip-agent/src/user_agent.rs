//! Runs an endpoint and its script on a thread.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::dialog::DialogId;
use crate::endpoint::{Endpoint, Script};
use crate::message::Message;

const AGENT_FAILED_MESSAGE: &str = "the SIP agent has failed; see the earlier panic";

/// A running party. When it is dropped, it closes its sockets without sending BYE.
///
/// After it has received a malformed message, every method panics, and so does dropping it.
pub struct UserAgent<S> {
    shared: Arc<SharedAgent<S>>,
    thread: Option<JoinHandle<()>>,
}

struct SharedAgent<S> {
    party: Mutex<(Endpoint, S)>,
    polled: Condvar,
    stop: AtomicBool,
}

impl<S: Script + Send + 'static> UserAgent<S> {
    /// Starts the thread, which inherits the network namespace and the priority of the calling thread.
    pub fn start(endpoint: Endpoint, script: S) -> Self {
        let (udp, tick) =
            (Arc::clone(&endpoint.sockets.udp), Timespec::try_from(S::TICK_INTERVAL).expect("a tick is short"));
        let shared = Arc::new(SharedAgent {
            party: Mutex::new((endpoint, script)),
            polled: Condvar::new(),
            stop: AtomicBool::new(false),
        });
        let own = Arc::clone(&shared);
        let thread = thread::spawn(move || {
            while !own.stop.load(Ordering::Relaxed) {
                // An interruption only shortens the tick.
                let _ = poll(&mut [PollFd::new(&udp, PollFlags::IN)], Some(&tick));
                let Ok(mut party) = own.party.lock() else { return };
                let (endpoint, script) = &mut *party;
                let result = endpoint.poll(script);
                own.polled.notify_all();
                result.unwrap_or_else(|error| panic!("{error}"));
            }
        });
        Self { shared, thread: Some(thread) }
    }

    /// Runs `work` while no messages are handled.
    pub fn with<R>(&self, work: impl FnOnce(&mut Endpoint, &mut S) -> R) -> R {
        let (endpoint, script) = &mut *self.shared.party.lock().expect(AGENT_FAILED_MESSAGE);
        work(endpoint, script)
    }

    /// Waits at most `limit` for a condition, and returns whether it holds.
    pub fn wait(&self, limit: Duration, holds: impl Fn(&Endpoint, &S) -> bool) -> bool {
        let party = self.shared.party.lock().expect(AGENT_FAILED_MESSAGE);
        let waited = self.shared.polled.wait_timeout_while(party, limit, |(endpoint, script)| !holds(endpoint, script));
        !waited.expect(AGENT_FAILED_MESSAGE).1.timed_out()
    }

    /// Waits for the final response to the latest request of a dialog. After `limit` it stops retransmitting.
    pub fn final_response(&self, id: DialogId, limit: Duration) -> Option<Message> {
        if !self.wait(limit, |endpoint, _| endpoint[id].final_response().is_some()) {
            self.with(|endpoint, _| endpoint.stop_retransmitting(id));
        }
        self.with(|endpoint, _| endpoint[id].final_response().cloned())
    }
}

impl<S> Drop for UserAgent<S> {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        let has_failed = self.thread.take().is_some_and(|thread| thread.join().is_err());
        assert!(!has_failed || thread::panicking(), "{AGENT_FAILED_MESSAGE}");
    }
}
