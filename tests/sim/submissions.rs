//! Queues mail and stores recordings at every node that has calls. Those have no audio for the relay to record.

use crate::fleet::RunningNode;
use mail_queue::{Change, ChangeOutcome, Content, Message};
use recordings::{ObjectName, StoredObject};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

const SUBMIT_INTERVAL: Duration = Duration::from_secs(2);

/// What the nodes have acknowledged, and must not lose.
#[derive(Default)]
pub(crate) struct Submissions {
    pub(crate) is_on: Cell<bool>,
    /// The subjects of the mails.
    pub(crate) mails: RefCell<Vec<String>>,
    /// The call IDs of the recordings.
    pub(crate) recordings: RefCell<Vec<String>>,
    count: Cell<u64>,
}

impl Submissions {
    /// Runs until the node's host ends.
    pub(crate) async fn run(self: Rc<Self>, node: RunningNode) {
        loop {
            tokio::time::sleep(SUBMIT_INTERVAL).await;
            if self.is_on.get() && node.parts.calls.active_call_count() > 0 {
                let number = self.count.replace(self.count.get() + 1);
                tokio::join!(self.record(&node, format!("1.1.{number:x}")), self.mail(&node, format!("mail-{number}")));
            }
        }
    }

    async fn record(&self, node: &RunningNode, call: String) {
        let name = ObjectName::Audio(supervise::now().wall, 20);
        let object = StoredObject { call: call.clone(), name, content: vec![0xff; 320].into() };
        assert!(
            node.parts.calls.recording_storage().expect("the store is open").put(object).await,
            "{call} is not stored"
        );
        self.recordings.borrow_mut().push(call);
    }

    async fn mail(&self, node: &RunningNode, subject: String) {
        let content = Content::Text { subject: subject.clone(), body: "Hello\n".to_owned() };
        let message = Message { key: subject.clone(), to: "noc@example.com".to_owned(), account: None, content };
        if let Ok(ChangeOutcome::Done(_)) = node.tables.submit(Change::Enqueue(vec![message])).await {
            self.mails.borrow_mut().push(subject);
        }
    }
}
