//! Route selection: turns a called number into an ordered list of attempts, with the reason for each.

mod advice;
pub mod essential;
mod fallback;
mod forwarders;
mod gate;
mod lcr;
mod order;
mod origin_routes;
mod planner;
mod replay;
mod repricing;
mod restrictions;

pub use advice::{PricingAdviceScope, PricingWarning, SameDeckAndPlanCustomers, advice};
pub use fallback::MissedCallReason;
pub(crate) use fallback::{list_answering_dids, stands_in};
pub use forwarders::ForwardingNumber;
pub(crate) use forwarders::forwarders;
pub use gate::is_domestic_lrn;
pub(crate) use planner::{onward, plan, ported};
pub use replay::{PastCall, PastCallReplayer, ReplayContext, replay};
pub use repricing::{RateDeckChangeImpact, repriced};
pub use restrictions::is_well_known_emergency;

use crate::CallerId;
use crate::quality::CarrierRuntimeState;
use crate::view::CallRatingInputs;
use primitives::clock::Wall;
use rating::ChargeRole;
use schema::digits::{E164, Prefix};
use schema::{Destination, Name, Number, Numbering, Ported, Ring, RoutingNumber, Trunk, User};
use smallvec::SmallVec;
use std::fmt;
use std::sync::Arc;

/// Maximum DIDs examined per call; each may forward to five others.
const MAX_DIDS_EXAMINED_PER_CALL: u32 = 256;

/// The source of a call.
#[derive(Clone, Copy, Debug)]
pub enum CallOrigin<'a> {
    /// A trunk.
    Trunk(&'a Trunk),
    /// A SIP user.
    User(&'a User),
}

impl<'a> CallOrigin<'a> {
    /// The owning account.
    #[must_use]
    pub const fn account(self) -> Option<&'a Name> {
        match self {
            Self::Trunk(trunk) => trunk.account.as_ref(),
            Self::User(user) => user.account.as_ref(),
        }
    }

    /// The originating trunk; `None` if the call is from a SIP user.
    #[must_use]
    pub const fn trunk(self) -> Option<&'a Trunk> {
        match self {
            Self::Trunk(trunk) => Some(trunk),
            Self::User(_) => None,
        }
    }

    /// The customer whose traffic its calls count as.
    #[must_use]
    pub fn customer(self) -> crate::health::CustomerId {
        crate::health::CustomerId::new(
            self.account().map_or("", |name| name),
            self.trunk().map_or("", |trunk| &trunk.name),
        )
    }

    /// The allowed codecs in order of preference; empty if all are.
    #[must_use]
    pub fn codecs(self) -> &'a [String] {
        match self {
            Self::Trunk(trunk) => &trunk.codecs,
            Self::User(user) => user.media.as_ref().map(|media| media.codecs.as_slice()).unwrap_or_default(),
        }
    }

    /// Whether its calls are transcoded if their legs share no codec.
    #[must_use]
    pub fn transcodes(self) -> bool {
        match self {
            Self::Trunk(trunk) => trunk.transcode,
            Self::User(user) => user.media.as_ref().is_some_and(|media| media.transcode),
        }
    }

    /// The configured DTMF method.
    #[must_use]
    pub fn dtmf(self) -> Option<schema::Dtmf> {
        match self {
            Self::Trunk(trunk) => trunk.dtmf,
            Self::User(user) => user.media.as_ref()?.dtmf,
        }
    }

    /// The originating trunk's or SIP user's own numbering settings, without the account's defaults.
    #[must_use]
    pub fn numbering(self) -> Option<&'a Numbering> {
        match self {
            Self::Trunk(trunk) => trunk.numbering.as_deref(),
            Self::User(user) => user.numbering.as_deref(),
        }
    }
}

/// A call to plan.
#[derive(Clone, Copy, Debug)]
pub struct Query<'a> {
    /// The source of the call.
    pub origin: CallOrigin<'a>,
    /// The called party: an international number (its `+` may be missing), an emergency number, `urn:service:sos`, or
    /// the name of a user of the same account. A tech prefix must be stripped first.
    pub called: &'a str,
    /// The caller ID; may be empty.
    pub caller: &'a str,
    /// The time of the call, for opening hours and rates.
    pub at: Wall,
    /// The random seed for choosing between trunks of equal priority.
    pub seed: u64,
    /// Whether [`PlannedAttempts::candidates`] is filled.
    pub explain: bool,
    /// Recent trunk quality statistics, if available.
    pub quality: Option<&'a CarrierRuntimeState>,
}

/// What is known about a call from outside the tables.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExternalCallHints<'a> {
    /// The routing number of the dialled number, from a lookup or a trusted peer. It overrides `[[ported]]`.
    pub ported: Option<Ported>,
    /// The trunks that a lookup chose for the dialled number, in order, instead of those of the plan's route.
    pub route: &'a [String],
    /// Where a lookup has decided to send the call instead. For a DID they replace its destinations, and its owner pays
    /// as for a forwarding. For another number only one number counts, for which the caller pays.
    pub destinations: &'a [Destination],
    /// The call may be a callback from an emergency service, so it reaches the dialled DID whatever blocks it.
    pub is_callback: bool,
    /// The SIP users and trunks whose emergency calls presented the dialled number, the latest first.
    pub emergency_callers: &'a [Destination],
    /// The SIP user on whose behalf the origin dials, as in a transfer; empty for another kind of party. Groups and
    /// queues skip it instead of the origin.
    pub waiting_user: Option<&'a str>,
    /// The forwarding and mailboxes of SIP users do not apply, as for a text message.
    pub is_direct: bool,
    /// The index of the only gateway that a test call may use. Without one, it uses the trunk's registration.
    pub tested_gateway: Option<usize>,
}

/// The attempts for a call, in order. Never empty.
#[derive(Clone, Debug, Default)]
pub struct PlannedAttempts {
    /// The attempts, in the order in which they are tried.
    pub attempts: SmallVec<[Attempt; 4]>,
    /// The routing number of a ported number.
    pub lrn: Option<RoutingNumber>,
    /// The DID that was called.
    pub number: Option<Arc<Number>>,
    /// Whether it is an emergency call, which bypasses all limits.
    pub emergency: bool,
    /// Whether the emergency number is a test number.
    pub is_test: bool,
    /// For how many minutes a callback from the emergency service is expected.
    pub callback_minutes: u32,
    /// Every trunk considered, with the reason why it is tried or skipped. Filled only to explain a route, as for
    /// `tandem route`.
    pub candidates: Vec<Candidate>,
}

impl PlannedAttempts {
    /// The leg from a party of `account` to the bridge of the call with the ID `call`. It stays within the account, so
    /// it is free.
    #[must_use]
    pub fn of_bridge(account: Option<&Name>, call: &str) -> Self {
        let trunk = Trunk { account: account.cloned(), session_expires: 0, ..Trunk::named(Trunk::BRIDGE_NAME) };
        let attempt = Attempt(AttemptDetails {
            target: AttemptTarget::Trunk(Arc::new(trunk)),
            called: call.into(),
            plan: None,
            prefix: Prefix::default(),
            ring_seconds: None,
            forwarded_by: None,
            bill_to: None,
            caller: CallerId::default(),
            ported: None,
            member: None,
            max_attempts: None,
            route_choice: None,
        });
        Self { attempts: [attempt].into_iter().collect(), ..Self::default() }
    }
}

/// Where an attempt goes.
#[derive(Clone, Debug)]
pub enum AttemptTarget {
    /// To the gateways of a trunk.
    Trunk(Arc<Trunk>),
    /// To the contact that a trunk registered with us.
    Registered(Arc<Trunk>),
    /// To the contacts of a SIP user.
    User(Arc<User>),
}

impl AttemptTarget {
    /// The name of the trunk or SIP user.
    #[must_use]
    pub fn name(&self) -> &Name {
        match self {
            Self::Trunk(trunk) | Self::Registered(trunk) => &trunk.name,
            Self::User(user) => &user.name,
        }
    }

    /// Whether both are the same destination.
    #[must_use]
    pub fn same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Trunk(a), Self::Trunk(b)) | (Self::Registered(a), Self::Registered(b)) => a.name == b.name,
            (Self::User(a), Self::User(b)) => a.name == b.name,
            (Self::Trunk(_) | Self::Registered(_) | Self::User(_), _) => false,
        }
    }

    /// The memory address of the target's trunk or user row, which identifies the target.
    fn row(&self) -> usize {
        match self {
            Self::Trunk(trunk) | Self::Registered(trunk) => Arc::as_ptr(trunk).addr(),
            Self::User(user) => Arc::as_ptr(user).addr(),
        }
    }

    /// Like [`AttemptTarget::same`], but compares pointers. Valid for targets from one `View`, which holds each row
    /// once.
    fn is(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Trunk(a), Self::Trunk(b)) | (Self::Registered(a), Self::Registered(b)) => Arc::ptr_eq(a, b),
            (Self::User(a), Self::User(b)) => Arc::ptr_eq(a, b),
            (Self::Trunk(_) | Self::Registered(_) | Self::User(_), _) => false,
        }
    }

    /// The same trunk or user as a call origin.
    #[must_use]
    pub fn as_origin(&self) -> CallOrigin<'_> {
        match self {
            Self::Trunk(trunk) | Self::Registered(trunk) => CallOrigin::Trunk(trunk),
            Self::User(user) => CallOrigin::User(user),
        }
    }

    /// Whether the switch answers the call itself.
    #[must_use]
    pub fn is_local_party(&self) -> bool {
        self.trunk().is_some_and(|trunk| trunk.is_local_party())
    }

    /// The account against whose `channels` a leg to this target counts. Of the local parties rooms count,
    /// and menus and queues, so that they answer no caller for whom no phone could ring.
    #[must_use]
    pub fn counted_account(&self) -> Option<&Name> {
        self.as_origin()
            .account()
            .filter(|_| !self.is_local_party() || self.trunk().is_some_and(|it| Trunk::names_counted_party(&it.name)))
    }

    /// The name of the menu, if the target is one.
    #[must_use]
    pub fn menu(&self) -> Option<&str> {
        self.trunk()?.menu()
    }

    /// The name of the stream, if the target is one.
    #[must_use]
    pub fn stream(&self) -> Option<&str> {
        self.trunk()?.stream()
    }

    /// The name of the user, if the target is its mailbox.
    #[must_use]
    pub fn voicemail(&self) -> Option<&str> {
        self.trunk()?.voicemail()
    }

    /// The name of the announcement, if the target is one.
    #[must_use]
    pub fn announcement(&self) -> Option<&str> {
        self.trunk()?.announcement()
    }

    /// The target's trunk; `None` for a SIP user.
    #[must_use]
    pub const fn trunk(&self) -> Option<&Arc<Trunk>> {
        match self {
            Self::Trunk(trunk) | Self::Registered(trunk) => Some(trunk),
            Self::User(_) => None,
        }
    }
}

/// Formats the target for messages: `trunk alpha`, `registered acme-pbx`, `user alice`.
impl fmt::Display for AttemptTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Trunk(trunk) if let Some(name) = trunk.announcement() => write!(f, "announcement {name}"),
            Self::Trunk(trunk) if let Some(name) = trunk.stream() => write!(f, "stream {name}"),
            Self::Trunk(trunk) if let Some(name) = trunk.menu() => write!(f, "menu {name}"),
            Self::Trunk(trunk) if trunk.is_queue_or_room() => f.write_str(&trunk.name.replacen(':', " ", 1)),
            Self::Trunk(trunk) if trunk.is_echo() => f.write_str("echo test"),
            Self::Trunk(trunk) if let Some(user) = trunk.voicemail() => write!(f, "voicemail of {user}"),
            Self::Trunk(trunk) => write!(f, "trunk {}", trunk.name),
            Self::Registered(trunk) => write!(f, "registered {}", trunk.name),
            Self::User(user) => write!(f, "user {}", user.name),
        }
    }
}

/// One attempt to route the call, which has been screened, authorised and given its payers.
///
/// A call dials nothing else. Other crates can read an attempt, but cannot change its target, number or payers. The two
/// ways around the planner are [`Attempt::restored`] and [`Attempt::emergency_redirect`].
#[derive(Clone, Debug)]
pub struct Attempt(AttemptDetails);

impl Attempt {
    /// Removes [`AttemptDetails::route_choice`], which belongs to the first attempt that is really sent.
    pub const fn take_route_choice(&mut self) -> Option<Arc<crate::health::RouteChoice>> {
        self.0.route_choice.take()
    }
}

impl std::ops::Deref for Attempt {
    type Target = AttemptDetails;

    fn deref(&self) -> &AttemptDetails {
        &self.0
    }
}

/// The contents of an [`Attempt`].
#[derive(Clone, Debug)]
pub struct AttemptDetails {
    /// The destination.
    pub target: AttemptTarget,
    /// The number to call there, with its `+` if it is an international one; without the trunk's tech prefix.
    pub called: Arc<str>,
    /// The routing plan that chose this attempt; `None` if a DID points there directly.
    pub plan: Option<Name>,
    /// The routing plan's prefix that matched the called number.
    pub prefix: Prefix,
    /// How many seconds this attempt may ring before the next one is tried.
    pub ring_seconds: Option<u32>,
    /// The DID that forwarded the call here, or the [stand-in](Number::of_user) of the SIP user that did.
    pub forwarded_by: Option<Arc<Number>>,
    /// The accounts that are charged. Absent if the party that placed the call is the only one, and pays for `called`
    /// by its account's sell deck.
    pub bill_to: Option<Arc<BillTo>>,
    /// The caller ID, which qualified rates depend on. Forwarding and redirection keep it.
    pub caller: CallerId,
    /// [`ExternalCallHints::ported`], by which that number is rated.
    pub ported: Option<Ported>,
    /// The member of a ring group that this attempt calls.
    pub member: Option<Arc<RingGroupMember>>,
    /// The route's limit on attempts. It is not checkpointed.
    pub max_attempts: Option<u32>,
    /// For route health: how the route chose this attempt as its first. It is not checkpointed.
    pub route_choice: Option<Arc<crate::health::RouteChoice>>,
}

/// One member of a ring group. Its attempts are consecutive, and are alternatives to each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RingGroupMember {
    /// The name of the group.
    pub group: Name,
    /// The member's position in the group, from 0.
    pub index: u32,
    /// How the group calls its members.
    pub ring: Ring,
}

impl RingGroupMember {
    /// The group of [`ExternalCallHints::emergency_callers`]. No row can have this name.
    const CALLBACK_GROUP: &str = "emergency:callback";
}

/// The leg to a menu or stream that has answered a call, from which the call can continue to another destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnsweredMenuOrStreamLeg {
    /// The DID that led there. Its owner pays for the onward leg.
    pub number: E164,
    /// The accounts that pay for the answered leg. They keep paying for the onward leg.
    pub payer: BillTo,
}

/// The account that pays for a leg, and the number that it asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BillTo {
    /// The paying account; empty if there is none.
    pub account: Name,
    /// The number that determines the sell price.
    pub number: Arc<str>,
    /// Why the account is charged or paid. The first entry of a chain is a caller or a forwarder.
    pub role: ChargeRole,
    /// The rate deck, if it is not the account's sell deck.
    pub deck: Option<Name>,
    /// The leg's further charges: the inbound charges of its DIDs, and the previous payers in the forwarding chain.
    pub previous: Option<Arc<BillTo>>,
}

impl BillTo {
    /// The accounts in the chain that placed or forwarded the call.
    pub fn requesters(&self) -> impl Iterator<Item = &Name> {
        self.chain().filter(|party| !party.role.is_inbound() && !party.account.is_empty()).map(|party| &party.account)
    }

    /// This payer and all earlier ones, latest first.
    pub fn chain(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |later| later.previous.as_deref())
    }
}

impl Attempt {
    /// An attempt from a checkpoint, which was planned on the call's previous node.
    #[must_use]
    pub const fn restored(details: AttemptDetails) -> Self {
        Self(details)
    }

    /// The attempt that follows a carrier's 3xx in an emergency call, which no check may stop.
    #[must_use]
    pub fn emergency_redirect(&self, number: &str) -> Self {
        Self(AttemptDetails { called: number.into(), ..self.0.clone() })
    }

    /// Replaces the parameters of the called number, such as `;npdi`, with those of the user part `user`.
    #[must_use]
    pub fn with_parameters_of(mut self, user: &str) -> Self {
        let number = self.called.split(';').next().unwrap_or_default();
        self.0.called = [number, user.find(';').map_or("", |at| &user[at..])].concat().into();
        self
    }

    /// Fills in what this attempt inherits from the `redirected` one, and the DID that counts as its `forwarder`.
    #[must_use]
    pub fn in_place_of(self, redirected: &Self, forwarder: Option<&Arc<Number>>) -> Self {
        Self(AttemptDetails {
            forwarded_by: self.0.forwarded_by.or_else(|| forwarder.cloned()),
            ring_seconds: self.0.ring_seconds.or(redirected.ring_seconds),
            member: self.0.member.or_else(|| redirected.member.clone()),
            ..self.0
        })
    }

    /// The name of the ring group, if this attempt rings at the same time as those of the group's other members.
    #[must_use]
    pub fn parallel_group(&self) -> Option<&Name> {
        self.member.as_deref().filter(|member| member.ring == Ring::All).map(|member| &member.group)
    }

    /// Whether a queue makes this attempt to one of its agents.
    #[must_use]
    pub fn calls_agent(&self) -> bool {
        self.parallel_group().is_some_and(|group| group.starts_with(Trunk::QUEUE_PREFIX))
    }

    /// What is needed to continue the call after this attempt has answered it. `originator` is the account that placed
    /// the call, or empty. `None` unless a DID led here.
    #[must_use]
    pub fn answered(&self, originator: &str) -> Option<AnsweredMenuOrStreamLeg> {
        Some(AnsweredMenuOrStreamLeg { number: self.did()?, payer: self.payer(originator) })
    }

    /// The number of the DID that led to this attempt, with its extension if the attempt calls one in a block.
    fn did(&self) -> Option<E164> {
        Some(self.forwarded_by.as_ref()?.reached_as(self.called.parse().ok()))
    }

    /// The account that pays for this leg, with the number that it is billed for. `originator` is the account that
    /// placed the call, or empty.
    #[must_use]
    pub fn payer(&self, originator: &str) -> BillTo {
        let dialled = || BillTo {
            account: originator.into(),
            number: self.called.clone(),
            role: ChargeRole::Caller,
            deck: None,
            previous: None,
        };
        self.bill_to.as_deref().cloned().unwrap_or_else(dialled)
    }

    /// The parties and numbers that price this leg. `originator` is the account that placed the call, or empty.
    #[must_use]
    pub fn sale<'a>(&'a self, originator: &'a str, at: Wall) -> CallRatingInputs<'a> {
        let bill_to = self.bill_to.as_deref();
        let (payer, sold_as) = match bill_to {
            Some(BillTo { account, number, .. }) => (&**account, &**number),
            None => (originator, &*self.called),
        };
        let callee = self.target.as_origin();
        let taker = callee.account().map_or("", |account| account);
        let is_ours = self.plan.is_none();
        CallRatingInputs {
            payer,
            taker,
            trunk: callee.trunk(),
            called: &self.called,
            sold_as,
            at,
            is_ours,
            bill_to,
            caller: self.caller,
            ported: self.ported,
        }
    }
}

/// A trunk or SIP user considered during routing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The candidate's name, such as `trunk alpha`, `user alice` or `plan retail`.
    pub what: String,
    /// The plan and prefix that led here.
    pub by: String,
    /// Whether the candidate is tried.
    pub kept: bool,
    /// Why the candidate is tried or skipped.
    pub why: String,
    /// The cost of a three-minute call, with its currency; only if rates affect routing.
    pub cost: Option<String>,
    /// The profit on a three-minute call.
    pub profit: Option<String>,
}

/// Why a call cannot be planned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// No prefix of the plan matches, or the matching route has no usable trunk.
    #[error("no route to the called number")]
    NoRoute,
    /// A route matches, but its trunks are skipped for this reason.
    #[error("{0}")]
    NoTrunk(&'static str),
    /// The origin has no plan, and the number is not ours.
    #[error("no plan for calls from here")]
    NoPlan,
    /// The called part is neither a number nor a user's name.
    #[error("unknown number or user")]
    UnknownNumber,
    /// The called digits are longer than a short number and are not an E.164 number.
    #[error("invalid number")]
    InvalidNumber,
    /// The payer has a spending limit, and its sell deck has no price for the called number.
    #[error("no price for the called number")]
    Unpriced,
    /// `allow`, `deny`, a blocklist or the payer's rate deck blocks the called number.
    #[error("destination not allowed ({0})")]
    DeniedCalled(&'static str),
    /// The caller ID is on a blocklist or invalid.
    #[error("{why}")]
    DeniedCaller {
        /// The reason for the CDR.
        why: &'static str,
        /// A screen says where to object, so the response is 603 (ATIS-1000099).
        has_redress: bool,
    },
    /// DIDs, groups or menus forward in a loop, or in a chain longer than eight.
    #[error("numbers forward in a circle")]
    Loop,
    /// The caller's account is suspended.
    #[error("account suspended")]
    Suspended,
    /// The account of the called DID, SIP user or extension is suspended.
    #[error("called account suspended")]
    CalleeSuspended,
    /// The trunks that could take the call are disabled, or belong to suspended accounts.
    #[error("trunks disabled")]
    Disabled,
}

impl Refusal {
    /// Whether the tables forbid the call, as opposed to not knowing where to send it.
    #[must_use]
    pub const fn is_forbidden(&self) -> bool {
        matches!(self, Self::DeniedCalled(_) | Self::DeniedCaller { .. } | Self::Unpriced | Self::Suspended)
    }

    /// The final response (RFC 3261 §21).
    #[must_use]
    pub const fn sip_code(&self) -> u16 {
        match self {
            Self::NoRoute | Self::NoTrunk(_) | Self::NoPlan | Self::UnknownNumber => 404,
            Self::DeniedCaller { has_redress: true, .. } => 603,
            Self::DeniedCalled(_) | Self::DeniedCaller { .. } | Self::Unpriced | Self::Suspended => 403,
            Self::InvalidNumber => 484,
            Self::Loop => 482,
            Self::CalleeSuspended => 480,
            Self::Disabled => 503,
        }
    }

    /// The cause (Q.850 §2.2.7).
    #[must_use]
    pub const fn q850(&self) -> u8 {
        match self {
            Self::NoRoute | Self::NoTrunk(_) | Self::NoPlan => 3,
            Self::UnknownNumber => 1,
            Self::DeniedCalled(_) | Self::DeniedCaller { .. } | Self::Unpriced | Self::Suspended => 21,
            Self::InvalidNumber => 28,
            Self::Loop => 25,
            Self::CalleeSuspended => 21,
            Self::Disabled => 38,
        }
    }
}

impl PlannedAttempts {
    /// The `on_failure` of the number that was called.
    #[must_use]
    pub fn on_failure(&self) -> Option<&Destination> {
        self.number.as_ref()?.on_failure.as_ref()
    }
}
