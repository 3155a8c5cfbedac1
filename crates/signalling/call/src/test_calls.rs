//! The test calls that this node is placing. Their INVITEs come from the node itself, and are identified by a random
//! Call-ID together with the source address.

use schema::Trunk;
use sip::{Flow, Message};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A test call whose INVITE is expected.
#[derive(Debug)]
struct ExpectedTestCall {
    call_id: Box<str>,
    source: SocketAddr,
    origin: Arc<Trunk>,
    gateway: Option<usize>,
}

/// The test calls of a node.
#[derive(Debug, Default)]
pub struct TestCalls(Mutex<Vec<ExpectedTestCall>>);

/// Admits the INVITE of one test call until it is dropped.
#[derive(Debug)]
pub struct TestCallPermit {
    calls: Arc<TestCalls>,
    call_id: Box<str>,
}

impl TestCalls {
    /// The start of the Call-ID of every test call. It spares all other calls the lock.
    pub const CALL_ID_PREFIX: &str = "tandem-test-";
    /// The most test calls that a node places at once.
    pub const MAX_CONCURRENT: usize = 8;

    fn lock(&self) -> MutexGuard<'_, Vec<ExpectedTestCall>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Expects an INVITE from `source` that tests the `gateway` of `trunk` with this index, or else its registration.
    /// `random` must be unguessable. `None` if there are [`Self::MAX_CONCURRENT`] test calls already.
    #[must_use]
    pub fn expect_test_call(
        self: &Arc<Self>,
        trunk: &str,
        gateway: Option<usize>,
        source: SocketAddr,
        random: u128,
    ) -> Option<TestCallPermit> {
        let call_id: Box<str> = format!("{}{random:032x}", Self::CALL_ID_PREFIX).into();
        let mut all = self.lock();
        (all.len() < Self::MAX_CONCURRENT).then(|| {
            all.push(ExpectedTestCall {
                call_id: call_id.clone(),
                source,
                origin: Trunk::of_test(trunk).into(),
                gateway,
            });
            TestCallPermit { calls: Arc::clone(self), call_id }
        })
    }

    /// The index of the gateway that the test call with this Call-ID must use.
    pub(crate) fn required_gateway(&self, call_id: &str) -> Option<usize> {
        let call_id = Some(call_id).filter(|id| id.starts_with(Self::CALL_ID_PREFIX))?;
        self.lock().iter().find(|one| *one.call_id == *call_id)?.gateway
    }

    /// The stand-in trunk of an expected test call; `None` for any other INVITE.
    pub(crate) fn find_origin_trunk(&self, invite: &Message, flow: &Flow) -> Option<Arc<Trunk>> {
        let call_id = Some(invite.call_id()).filter(|id| id.starts_with(Self::CALL_ID_PREFIX))?;
        let is_source = |source: SocketAddr| {
            (source.ip().to_canonical(), source.port()) == (flow.remote.ip().to_canonical(), flow.remote.port())
        };
        self.lock().iter().find(|one| *one.call_id == *call_id && is_source(one.source)).map(|one| one.origin.clone())
    }
}

impl TestCallPermit {
    /// The Call-ID that the INVITE must have.
    #[must_use]
    pub fn call_id(&self) -> &str {
        &self.call_id
    }
}

impl Drop for TestCallPermit {
    fn drop(&mut self) {
        self.calls.lock().retain(|one| one.call_id != self.call_id);
    }
}
