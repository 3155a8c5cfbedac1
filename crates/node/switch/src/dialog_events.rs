//! Busy lamp field (BLF, RFC 4235): phones subscribe to a SIP user's dialog state and are notified of changes.
//!
//! A subscription lives on the node that received it and is lost with that node; the next node responds 481 and the
//! phone resubscribes (RFC 6665 §4.1.2.2). User state is not stored but polled from the calls of all nodes, so a lamp
//! never outlives its call.

mod blf_state;
mod one_thread;
mod subscription;

use crate::calls::Calls;
use crate::clients::Clients;
use crate::{counters, random};
use blf_state::{BlfStates, Users};
use bytes::Bytes;
use one_thread::OneThread;
use parking_lot::Mutex;
use routing::view::ExtensionOwner;
use routing::{Origin, View};
use rustc_hash::FxHashMap;
use schema::{Destination, User};
use sip::digest::{Algorithm, Verdict};
use sip::uri::Uri;
use sip::{Builder, Flow, Message, Name};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use subscription::{Standing, Subscription, seconds};
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;

/// Maximum busy lamp field (BLF) subscriptions per node.
const MOST: usize = 5_000;
/// The only SIP event package that can be subscribed to.
const PACKAGE: &str = "dialog";
/// The prefix of our subscription tags; no call's tag has it.
const TAG: &str = "lamp-";

/// This node's BLF subscriptions.
pub(crate) struct DialogEvents {
    calls: Arc<Calls>,
    clients: Arc<Clients>,
    /// The active subscriptions, keyed by our tag in their dialogs.
    open: Mutex<FxHashMap<Box<str>, Watching>>,
    /// The call state of the watched users.
    blf_states: watch::Sender<Arc<BlfStates>>,
    /// The users that `blf_states` covers.
    polled: watch::Sender<Users>,
    /// Signalled on a new subscription.
    asked: Notify,
    /// The thread that scans this node's calls, any of which may block it.
    looking: OneThread,
}

/// A subscription and the task that sends its NOTIFYs.
type Watching = (Arc<Subscription>, AbortHandle);

/// A rejected subscription: the response to send, if any.
type Refusal = Option<Bytes>;

impl DialogEvents {
    /// Creates an instance with no subscriptions.
    pub(crate) fn new(calls: Arc<Calls>, clients: Arc<Clients>) -> Self {
        let (open, blf_states) = (Mutex::default(), watch::channel(Arc::default()).0);
        let polled = watch::channel(Users::default()).0;
        Self { calls, clients, open, blf_states, polled, asked: Notify::new(), looking: OneThread::default() }
    }

    /// Whether a request is for a subscription, by the tag in its To.
    pub(crate) fn is_ours(tag: &[u8]) -> bool {
        tag.starts_with(TAG.as_bytes())
    }

    /// Answers a SUBSCRIBE, then notifies the phone of the watched user's state (RFC 6665 §4.2.1).
    pub(crate) fn subscribe(self: &Arc<Self>, request: &Message, flow: Flow) {
        let outlet = &self.calls.effects.outlet;
        let begun = match request.to_tag() {
            Some(tag) => self.refresh(tag, request, flow),
            None => self.begin(request, flow),
        };
        let subscription = match begun {
            Ok(subscription) => subscription,
            Err(refusal) => return refusal.into_iter().for_each(|refusal| outlet.send_back(refusal, request, &flow)),
        };
        let mut answer = Builder::response(request, 200, None, subscription.tag());
        answer.copy_ref(request, &[Name::RecordRoute]);
        answer.add(Name::Contact, subscription.contact(&outlet.locals));
        answer.add(Name::Expires, seconds(subscription.left(supervise::now().mono)));
        outlet.send_back(answer.finish(), request, &flow);
        if request.to_tag().is_some() {
            return subscription.owe();
        }
        // Spawn under the lock, because the task removes its entry when it ends. An existing subscription already has a
        // task.
        let mut open = self.open.lock();
        if open.contains_key(subscription.tag()) {
            return;
        }
        let task = supervise::spawn(Arc::clone(self).notify(Arc::clone(&subscription))).abort_handle();
        open.insert(subscription.tag().into(), (subscription, task));
        drop(open);
        self.asked.notify_one();
    }

    /// At shutdown, asks the subscribed phones to resubscribe, without waiting for their responses.
    pub(crate) fn end(&self) {
        let blf_states = Arc::clone(&*self.blf_states.borrow());
        for (_, (subscription, task)) in self.open.lock().drain() {
            task.abort();
            let (branch, engaged) = (self.clients.branch(random::seed()), blf_states.get(subscription.line()));
            let outlet = &self.clients.outlet;
            let (bytes, flow) = subscription.notify(&outlet.locals, &branch, engaged, Standing::Deactivated);
            outlet.send(bytes, &flow);
        }
    }

    /// Refreshes an existing subscription.
    fn refresh(&self, tag: &str, request: &Message, flow: Flow) -> Result<Arc<Subscription>, Refusal> {
        let known = self.open.lock().get(tag).map(|(subscription, _)| Arc::clone(subscription));
        let refuse = |code, reason| Some(Builder::response(request, code, reason, "").finish());
        let subscription = known.filter(|known| self.may_watch(known)).ok_or_else(|| refuse(481, None))?;
        subscription
            .refresh(request, flow, supervise::now().mono)
            .map_err(|reject| refuse(reject.code, Some(reject.reason)))?;
        Ok(subscription)
    }

    /// Whether the subscriber and the watched SIP user both still exist and belong to the same account.
    fn may_watch(&self, subscription: &Subscription) -> bool {
        let tables = &self.calls.contexts.tables;
        let view = tables.view();
        let account = |name: &str| view.user(name).and_then(|user| user.account.as_ref());
        let of = account(subscription.subscriber());
        !tables.is_whole() || (of.is_some() && of == account(subscription.line()))
    }

    fn begin(&self, request: &Message, flow: Flow) -> Result<Arc<Subscription>, Refusal> {
        let tag = format!("{TAG}{:016x}", random::seed());
        let refuse = |code, reason| Some(Builder::response(request, code, reason, &tag).finish());
        let package = request.get(Name::Event).and_then(|event| event.split(';').next()).unwrap_or_default();
        if !package.trim().eq_ignore_ascii_case(PACKAGE) {
            let refusal = Builder::response(request, 489, None, &tag).header(Name::AllowEvents, PACKAGE);
            return Err(Some(refusal.finish()));
        }
        // A stopping node would lose the subscription, and one without its tables knows no users.
        if self.calls.stopping.load(Ordering::Relaxed) || !self.calls.contexts.tables.is_whole() {
            return Err(refuse(503, None));
        }
        let view = self.calls.contexts.tables.view();
        let user = self.identify(&view, request, &tag, &flow)?;
        let called = Uri::parse(request.uri()).and_then(|uri| uri.number()).unwrap_or_default();
        let line = line_of(&view, &user, &called).ok_or_else(|| refuse(404, None))?;
        if let Some(begun) = self.begun_by(request, &user, &line) {
            return Ok(begun);
        }
        if self.open.lock().len() >= MOST {
            counters::reject("overload");
            return Err(refuse(503, None));
        }
        let subscription = Subscription::new(request, flow, &tag, (user.name.clone(), line), supervise::now().mono);
        subscription.map(Arc::new).ok_or_else(|| refuse(400, Some("No Contact")))
    }

    /// The subscription that this request already created, if it is a retransmission after a lost response. The phone
    /// expects a single dialog.
    fn begun_by(&self, request: &Message, user: &User, line: &str) -> Option<Arc<Subscription>> {
        let open = self.open.lock();
        let mut known = open.values().map(|(subscription, _)| subscription);
        let is_it = |known: &&Arc<Subscription>| {
            known.subscriber() == &*user.name && known.line() == line && known.is_begun_by(request)
        };
        known.find(is_it).cloned()
    }

    /// Authenticates the subscriber by digest. An unknown username is treated like a wrong password.
    fn identify(&self, view: &View, request: &Message, tag: &str, flow: &Flow) -> Result<Arc<User>, Refusal> {
        let uris = [request.from().and_then(|from| from.parsed_uri()), Uri::parse(request.uri())];
        let from = uris[0].as_ref().and_then(Uri::number).unwrap_or_default();
        let domain = view.auth_domain(&from, uris.iter().flatten().map(|uri| uri.host));
        let settings = self.calls.contexts.settings();
        let exchange = settings.authenticate(view, supervise::now(), request, flow.remote.ip(), domain.realm());
        let ask = |algorithm: Algorithm, stale: bool| {
            let challenge = exchange.challenge(algorithm, stale);
            Some(Builder::response(request, 401, None, tag).header(Name::WwwAuthenticate, challenge).finish())
        };
        let refuse = |code| Some(Builder::response(request, code, None, tag).finish());
        let Some(credentials) = exchange.credentials() else {
            return Err(ask(view.digest_of(&domain.qualify(&from)).unwrap_or_default(), false));
        };
        let login = credentials.username();
        let name = domain.qualify(&login);
        let (user, least) = (view.user(&name), view.digest_of(&name).unwrap_or_default());
        match (exchange.verify(&credentials, user.map(|user| (&*name, &user.ha1)), least), user) {
            (Verdict::Valid { .. }, Some(user)) => Ok(Arc::clone(user)),
            (Verdict::Stale, Some(_)) => Err(ask(least, true)),
            (Verdict::Malformed, _) => Err(refuse(400)),
            (Verdict::Valid { .. } | Verdict::Stale | Verdict::Wrong, _) => {
                counters::reject("wrong_digest");
                ::call::record_wrong_credentials(view, &exchange, &name);
                Err(if exchange.monitor.is_throttled(flow.remote.ip()) { None } else { refuse(403) })
            }
        }
    }

    /// Sends the subscribed phone a NOTIFY whenever the watched user's state changes, until the subscription expires or
    /// a NOTIFY fails.
    async fn notify(self: Arc<Self>, subscription: Arc<Subscription>) {
        // A user that has not been polled yet would be reported as idle.
        let _ = self.polled.subscribe().wait_for(|users| users.contains(subscription.line())).await;
        let (mut blf_states, mut reported) = (self.blf_states.subscribe(), None);
        loop {
            let engaged = blf_states.borrow_and_update().get(subscription.line()).cloned();
            let left = subscription.left(supervise::now().mono);
            if subscription.is_owed() || reported.as_ref() != Some(&engaged) || left.is_zero() {
                let branch = self.clients.branch(random::seed());
                let standing = if left.is_zero() { Standing::Timeout } else { Standing::Active(seconds(left)) };
                let (bytes, flow) =
                    subscription.notify(&self.clients.outlet.locals, &branch, engaged.as_ref(), standing);
                let heard = self.clients.request(&branch, bytes, flow).await;
                if left.is_zero() || !heard.is_ok_and(|answer| answer.code().is_some_and(|code| code < 300)) {
                    break;
                }
                reported = Some(engaged);
                continue;
            }
            tokio::select! {
                _ = blf_states.changed() => {}
                () = subscription.woken() => {}
                () = tokio::time::sleep(left) => {}
            }
        }
        self.open.lock().remove(subscription.tag());
    }
}

/// Resolves the watched user by name, extension or DID, within the subscriber's account.
fn line_of(view: &View, of: &User, called: &str) -> Option<Arc<str>> {
    let by_short_number = || {
        let ExtensionOwner::User(name) = view.colleague(Origin::User(of), called)? else { return None };
        view.user(name)
    };
    let by_number = || {
        let Destination::User(name) = &view.number(called.parse().ok()?)?.to else { return None };
        view.user(name)
    };
    let is_colleague = |user: &&Arc<User>| user.account.is_some() && user.account == of.account;
    let meant = [view.user_in(of.account.as_deref(), called), by_short_number(), by_number()];
    meant.into_iter().flatten().find(is_colleague).map(|user| user.name.clone())
}
