//! Authenticates and answers SUBSCRIBE, PUBLISH, and the NOTIFY of an external voicemail server.

use super::subscription::{EventPackage, Subscription, build_contact};
use super::table::{SubscriptionRecord, SubscriptionRecordContent, SubscriptionTable};
use super::{SUBSCRIPTION_TAG_PREFIX, Subscriptions, may_watch};
use crate::{counters, random};
use bytes::Bytes;
use messaging::{Change, ChangeOutcome, MwiSummary, Presence};
use primitives::clock::Instant;
use routing::view::ExtensionOwner;
use routing::{CallOrigin, View};
use schema::{Destination, Trunk, User};
use sip::digest::{DigestAlgorithm, DigestVerdict};
use sip::header::expires_seconds;
use sip::uri::Uri;
use sip::{Flow, Message, MessageBuilder, Method, Name, status};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The maximum expiry of a subscription or publication, in seconds.
const MAX_SUBSCRIPTION_EXPIRES_SECONDS: u32 = 300;
/// The largest request, in bytes, because parts of it are copied to every node.
const MAX_SUBSCRIPTION_REQUEST_BYTES: usize = 4_096;

/// The response to a request that is not accepted at once, if any.
type SubscriptionRefusal = Option<Bytes>;
/// A voicemail server's report, with the request to answer once it is committed.
pub(super) type RelayedMwi = (Change, Message, Flow);

fn begin_response(request: &Message, code: u16, reason: Option<&str>) -> MessageBuilder {
    MessageBuilder::response(request, code, reason, &format!("s{:x}", random::seed()))
}

fn build_refusal(request: &Message, code: u16, reason: &str) -> SubscriptionRefusal {
    Some(begin_response(request, code, Some(reason)).finish())
}

fn build_overload_refusal(request: &Message) -> SubscriptionRefusal {
    counters::count_rejection("overload");
    Some(begin_response(request, status::SERVICE_UNAVAILABLE, None).header(Name::RetryAfter, 30).finish())
}

fn requested_expiry(request: &Message, now: Instant) -> Instant {
    now + Duration::from_secs(
        request
            .get(Name::Expires)
            .map_or(MAX_SUBSCRIPTION_EXPIRES_SECONDS, expires_seconds)
            .min(MAX_SUBSCRIPTION_EXPIRES_SECONDS)
            .into(),
    )
}

/// Reads a body that must have this content type.
fn parse_body<T>(
    request: &Message,
    content_type: &str,
    parse: fn(&str) -> Option<T>,
) -> Result<T, SubscriptionRefusal> {
    let declared = request.get(Name::ContentType).and_then(|value| value.split(';').next()).unwrap_or_default();
    if !declared.trim().eq_ignore_ascii_case(content_type) {
        return Err(Some(
            begin_response(request, status::UNSUPPORTED_MEDIA_TYPE, None).header(Name::Accept, content_type).finish(),
        ));
    }
    parse(&String::from_utf8_lossy(&request.body()))
        .ok_or_else(|| build_refusal(request, status::BAD_REQUEST, "Malformed Body"))
}

impl Subscriptions {
    /// Whether a NOTIFY outside a dialog reports on a mailbox.
    pub(crate) fn is_mwi_notify(request: &Message) -> bool {
        request.get(Name::Event).and_then(EventPackage::from_event_header) == Some(EventPackage::MessageSummary)
    }

    /// Answers a SUBSCRIBE, a PUBLISH, or a NOTIFY that [`Self::is_mwi_notify`].
    pub(crate) fn handle_request(&self, request: &Message, flow: Flow) {
        let tables = &self.calls.contexts.tables;
        let package = request.get(Name::Event).and_then(EventPackage::from_event_header);
        // A stopping node would not replicate the record, and one without its tables knows no users.
        let is_ready = !self.calls.is_stopping.load(Ordering::Relaxed) && tables.is_whole();
        let view = tables.view();
        let absolute = Flow { edge: self.calls.cluster.own_node_id(), ..flow };
        let outcome = match (request.method(), package) {
            _ if request.bytes().len() > MAX_SUBSCRIPTION_REQUEST_BYTES => {
                Err(build_refusal(request, status::MESSAGE_TOO_LARGE, "Message Too Large"))
            }
            (Method::Subscribe, _) if request.to_tag().is_some() => self.handle_refresh(request, absolute),
            _ if !is_ready => Err(build_refusal(request, status::SERVICE_UNAVAILABLE, "Service Unavailable")),
            (Method::Subscribe, Some(package)) => self.handle_initial_subscribe(&view, request, absolute, package),
            (Method::Publish, Some(EventPackage::Presence)) => self.handle_publish(&view, request, absolute),
            (Method::Notify, Some(EventPackage::MessageSummary)) => self.relay_mwi(&view, request, flow),
            _ => Err(Some(
                begin_response(request, status::BAD_EVENT, None)
                    .header(Name::AllowEvents, EventPackage::ALLOW_EVENTS)
                    .finish(),
            )),
        };
        if let Err(Some(refusal)) = outcome {
            self.clients.sip_sender.send_response(refusal, request, &flow);
        }
    }

    /// RFC 6665 §4.2.1.1.
    fn handle_initial_subscribe(
        &self,
        view: &View,
        request: &Message,
        flow: Flow,
        package: EventPackage,
    ) -> Result<(), SubscriptionRefusal> {
        let subscriber = self.authenticate_phone(view, request, &flow)?;
        let called = called_user(request);
        // Some phones subscribe to the number of their voicemail key.
        let is_own = package == EventPackage::MessageSummary && ["", Trunk::VOICEMAIL_NUMBER].contains(&&*called);
        let watched = users_named(view, CallOrigin::User(&subscriber), &called)
            .find(|user| may_watch(view, &subscriber.name, &user.name))
            .or(is_own.then_some(&subscriber))
            .ok_or_else(|| build_refusal(request, status::NOT_FOUND, "Not Found"))?;
        let mut table = self.table.lock();
        // After a lost response, the phone still expects a single dialog.
        let is_repeated =
            |record: &SubscriptionRecord| record.subscription().is_some_and(|it| it.is_initial_subscribe(request));
        if let Some((_, record)) = table.records_of_user(&subscriber.name).find(|(_, record)| is_repeated(record)) {
            self.send_200(record, request, &flow);
            return Ok(());
        }
        let id = random::seed();
        let subscription =
            Subscription::new(request, flow, &format!("{SUBSCRIPTION_TAG_PREFIX}{id:016x}"), watched.name.clone());
        let subscription = subscription.ok_or_else(|| build_refusal(request, status::BAD_REQUEST, "No Contact"))?;
        self.create_record(
            &mut table,
            id,
            &subscriber,
            request,
            SubscriptionRecordContent::Subscription(Box::new(subscription)),
        )?;
        table.get(id).into_iter().for_each(|record| self.send_200(record, request, &flow));
        Ok(())
    }

    /// RFC 6665 §4.2.1.2. Our random tag authenticates the request.
    fn handle_refresh(&self, request: &Message, flow: Flow) -> Result<(), SubscriptionRefusal> {
        let id =
            request.to_tag().and_then(|tag| u64::from_str_radix(tag.strip_prefix(SUBSCRIPTION_TAG_PREFIX)?, 16).ok());
        let tables = &self.calls.contexts.tables;
        let now = supervise::now().mono;
        let refresh = |record: &mut SubscriptionRecord| {
            let known = record.subscription().filter(|it| now < record.until && it.dialog.matches(request))?;
            if tables.is_whole() && !may_watch(&tables.view(), &record.owner, &known.user) {
                return None;
            }
            if let Err(reject) = record.subscription_mut()?.handle_refresh(request, flow) {
                return Some(Err(build_refusal(request, reject.code, reject.reason)));
            }
            record.holder = flow.edge;
            record.until = requested_expiry(request, now);
            self.send_200(record, request, &flow);
            Some(Ok(()))
        };
        let outcome = id.and_then(|id| self.table.lock().update_record(id, refresh));
        outcome
            .unwrap_or_else(|| Err(build_refusal(request, status::CALL_DOES_NOT_EXIST, "Subscription Does Not Exist")))
    }

    /// Sends the 200 while the table is locked, so that the NOTIFY cannot overtake it.
    fn send_200(&self, record: &SubscriptionRecord, request: &Message, flow: &Flow) {
        let tag = record.subscription().map_or("", |subscription| subscription.dialog.local_tag());
        let answer = MessageBuilder::response(request, status::OK, None, tag)
            .copy(request, &[Name::RecordRoute])
            .header(Name::Contact, build_contact(flow, &self.clients.advertised_address(flow)))
            .header(Name::Expires, record.seconds_left(supervise::now().mono));
        self.clients.sip_sender.send_response(answer.finish(), request, flow);
    }

    fn create_record(
        &self,
        table: &mut SubscriptionTable,
        id: u64,
        owner: &User,
        request: &Message,
        content: SubscriptionRecordContent,
    ) -> Result<(), SubscriptionRefusal> {
        let holder = self.calls.cluster.own_node_id();
        let until = requested_expiry(request, supervise::now().mono);
        if !table
            .create_record(id, SubscriptionRecord { owner: owner.name.clone(), generation: 0, holder, until, content })
        {
            return Err(build_overload_refusal(request));
        }
        self.woken.notify_one();
        Ok(())
    }

    /// RFC 3903 §6. An entity-tag is the record's ID and generation. Only the ID has to match, so that a retransmission
    /// succeeds again.
    fn handle_publish(&self, view: &View, request: &Message, flow: Flow) -> Result<(), SubscriptionRefusal> {
        let user = self.authenticate_phone(view, request, &flow)?;
        let now = supervise::now().mono;
        let called = called_user(request);
        if called != user.login() && !users_named(view, CallOrigin::User(&user), &called).any(|it| it.name == user.name)
        {
            return Err(build_refusal(request, status::FORBIDDEN, "Not Your Address"));
        }
        let presence =
            request.has_body().then(|| parse_body(request, Presence::CONTENT_TYPE, Presence::parse)).transpose()?;
        let mut table = self.table.lock();
        let rank = table.latest_publication(&user.name, now).map_or(0, |(rank, _)| rank + 1);
        let content = presence.map(|presence| SubscriptionRecordContent::Publication { rank, presence });
        let id = if let Some(tag) = request.get_other("SIP-If-Match") {
            let is_own =
                |it: &SubscriptionRecord| it.owner == user.name && it.subscription().is_none() && now < it.until;
            let id = tag.split('.').next().and_then(|id| u64::from_str_radix(id, 16).ok());
            let id = id.filter(|id| table.get(*id).is_some_and(is_own));
            let id = id.ok_or_else(|| {
                build_refusal(request, status::CONDITIONAL_REQUEST_FAILED, "Conditional Request Failed")
            })?;
            table.update_record(id, |record| {
                record.holder = flow.edge;
                record.until = requested_expiry(request, now);
                record.content = content?;
                Some(())
            });
            id
        } else {
            let transaction = (&user.name, request.call_id(), request.from_tag(), request.get(Name::CSeq));
            let id = BuildHasherDefault::<DefaultHasher>::default().hash_one(transaction);
            self.create_record(
                &mut table,
                id,
                &user,
                request,
                content.ok_or_else(|| build_refusal(request, status::BAD_REQUEST, "No Body"))?,
            )?;
            id
        };
        let record = table.get(id).ok_or(None)?;
        let mut answer =
            begin_response(request, status::OK, None).header(Name::Expires, record.seconds_left(supervise::now().mono));
        answer.add_as("SIP-ETag", format_args!("{id:x}.{:x}", record.generation));
        self.clients.sip_sender.send_response(answer.finish(), request, &flow);
        Ok(())
    }

    /// Queues the report of a voicemail server, which is authenticated like its calls.
    fn relay_mwi(&self, view: &View, request: &Message, flow: Flow) -> Result<(), SubscriptionRefusal> {
        let proven = request.clone().proven_by(self.clients.sip_sender.transports.names(&flow));
        let trunk =
            match self.calls.contexts.with_context(|cx| ::call::identify_trunk(cx, supervise::now(), &proven, &flow)) {
                Ok(trunk) if trunk.mwi => trunk,
                Ok(_) => return Err(build_refusal(request, status::FORBIDDEN, "MWI Not Enabled On This Trunk")),
                Err(Some(challenge)) => {
                    return Err(Some(
                        begin_response(request, status::UNAUTHORIZED, None)
                            .header(Name::WwwAuthenticate, challenge)
                            .finish(),
                    ));
                }
                Err(None) => return Err(build_refusal(request, status::FORBIDDEN, "Forbidden")),
            };
        let called = called_user(request);
        let in_domain = Uri::parse(request.uri()).and_then(|uri| view.user(&format!("{called}@{}", uri.host)));
        let user = in_domain
            .into_iter()
            .chain(users_named(view, CallOrigin::Trunk(&trunk), &called))
            .find(|user| trunk.account.is_none() || trunk.account == user.account)
            .ok_or_else(|| build_refusal(request, status::NOT_FOUND, "Not Found"))?;
        let summary = parse_body(request, MwiSummary::CONTENT_TYPE, MwiSummary::parse)?;
        let change = Change::Relay { user: user.name.clone(), summary };
        self.relay.try_send((change, proven, flow)).map_err(|_| build_overload_refusal(request))
    }

    /// Commits the reports of voicemail servers one at a time, so that a mailbox's last report stays.
    pub(super) async fn commit_relayed_mwi(&self) -> String {
        let mut queue = self.relayed.lock().await;
        while let Some((change, request, flow)) = queue.recv().await {
            let is_done = matches!(self.calls.contexts.tables.submit(change).await, Ok(ChangeOutcome::Done));
            let answer = begin_response(&request, if is_done { status::OK } else { status::SERVICE_UNAVAILABLE }, None);
            self.clients.sip_sender.send_response(answer.finish(), &request, &flow);
        }
        "the queue of relayed MWI is closed".to_owned()
    }

    /// Authenticates a phone by digest. An unknown username is treated like a wrong password.
    fn authenticate_phone(
        &self,
        view: &View,
        request: &Message,
        flow: &Flow,
    ) -> Result<Arc<User>, SubscriptionRefusal> {
        let uris = [request.from().and_then(|from| from.parsed_uri()), Uri::parse(request.uri())];
        let from = uris[0].as_ref().and_then(Uri::number).unwrap_or_default();
        let domain = view.auth_domain(&from, uris.iter().flatten().map(|uri| uri.host));
        let settings = self.calls.contexts.settings();
        let exchange =
            settings.begin_digest_exchange(view, supervise::now(), request, flow.remote.ip(), domain.realm());
        let ask = |algorithm: DigestAlgorithm, stale: bool| {
            let challenge = exchange.challenge(algorithm, stale);
            Some(begin_response(request, status::UNAUTHORIZED, None).header(Name::WwwAuthenticate, challenge).finish())
        };
        let refuse = |code| Some(begin_response(request, code, None).finish());
        let Some(credentials) = exchange.credentials() else {
            return Err(ask(view.digest_of(&domain.qualify(&from)).unwrap_or_default(), false));
        };
        let login = credentials.username();
        let name = domain.qualify(&login);
        let user = view.user(&name);
        let least = view.digest_of(&name).unwrap_or_default();
        match (
            exchange.verify(
                &credentials,
                user.map(|user| (&*name, ::call::secret_of(user, &exchange, &credentials))),
                least,
            ),
            user,
        ) {
            (DigestVerdict::Valid { .. }, Some(user)) => Ok(Arc::clone(user)),
            (DigestVerdict::Stale, Some(_)) => Err(ask(least, true)),
            (DigestVerdict::Malformed, _) => Err(refuse(status::BAD_REQUEST)),
            (DigestVerdict::Valid { .. } | DigestVerdict::Stale | DigestVerdict::Wrong, _) => {
                counters::count_rejection("wrong_digest");
                ::call::record_wrong_credentials(view, &exchange, &name);
                Err(if exchange.monitor.is_throttled(flow.remote.ip()) { None } else { refuse(status::FORBIDDEN) })
            }
        }
    }
}

fn called_user(request: &Message) -> String {
    Uri::parse(request.uri()).and_then(|uri| uri.number()).unwrap_or_default()
}

/// The users that `sender` may mean by a name, an extension or a DID. They may belong to any account.
fn users_named<'v>(
    view: &'v View,
    sender: CallOrigin<'_>,
    called: &str,
) -> impl Iterator<Item = &'v Arc<User>> + use<'v> {
    let by_extension = || {
        let ExtensionOwner::User(name) = view.colleague(sender, called)? else { return None };
        view.user(name)
    };
    let by_number = || {
        let Destination::User(name) = &view.number(schema::E164::dialled(called)?)?.to else { return None };
        view.user(name)
    };
    let by_name = view.user_in(sender.account().map(|account| &**account), called);
    [by_name, by_extension(), by_number(), view.user(called)].into_iter().flatten()
}
