//! The calls that must work for a customer: its country's emergency numbers and helplines, its DIDs, and every
//! destination that it has stored. Each is planned by the router, and then placed by an [`EssentialCallPlacer`].

mod scope;
mod wire;

pub use scope::EssentialCallChangedRows;
pub use wire::{EssentialCall, EssentialCallPlacer, RoutingOnly};

use super::{CallOrigin, PlannedAttempts, Query, Refusal, gate, planner};
use crate::view::View;
use primitives::clock::Wall;
use schema::phone::normalised;
use schema::tables::IndexTerm;
use schema::{
    AccountKind, Country, Destination, E164, Name, Number, NumberStatus, Prefix, Row, RowKey, Srtp, Trunk, UserMedia,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use wire::WireChecker;

/// Why a call is essential.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum EssentialCallKind {
    /// A trunk or SIP user dials an emergency number.
    Emergency,
    /// It dials a helpline.
    Helpline,
    /// A carrier delivers a call to a DID.
    Did,
    /// A row forwards a call.
    Destination,
}

/// What is wrong with an essential call.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum EssentialCallDefect {
    /// It fails, for this reason.
    Fails(String),
    /// A call to a DID fails from this carrier, for this reason, but not from every carrier.
    FailsFrom(Name, String),
    /// A call to a DID fails if this carrier writes the number in E.164 with `+`, but not in another format.
    FormatRefused(Name, String),
    /// It fails while this trunk is down, although the plan has another carrier.
    NoFailover(Name),
    /// An emergency call has only trunks that are out of service. It is sent to them.
    OutOfService,
    /// No `[[screen.emergency]]` serves the caller's country with this number.
    Unlisted(Country),
    /// It works, but the stored number has a trunk prefix after its country code.
    Misspelt,
}

/// An essential call with a defect.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DefectiveEssentialCall {
    /// Why it is essential.
    pub kind: EssentialCallKind,
    /// What is wrong.
    pub defect: EssentialCallDefect,
    /// The row that places, receives or forwards it.
    pub row: RowKey,
    /// The number or destination that is called.
    pub to: String,
    /// The row's account.
    pub account: Option<Name>,
}

impl EssentialCallDefect {
    /// Whether the call fails even with all carriers up.
    #[must_use]
    pub const fn is_failure(&self) -> bool {
        matches!(self, Self::Fails(_))
    }

    /// Whether a call that had this defect is no worse off with `other`, whatever the reasons.
    fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Fails(_), Self::Fails(_) | Self::FailsFrom(..) | Self::FormatRefused(..)) => true,
            (Self::FailsFrom(known, _), Self::FailsFrom(carrier, _) | Self::FormatRefused(carrier, _))
            | (Self::FormatRefused(known, _), Self::FormatRefused(carrier, _)) => known == carrier,
            _ => self == other,
        }
    }
}

/// The defects of all essential calls. It plans a call to every DID.
#[must_use]
pub fn defective_calls(view: &View, placer: &dyn EssentialCallPlacer, at: Wall) -> Vec<DefectiveEssentialCall> {
    let carriers = wire::select_carriers(&[view], at, |_| false);
    let mut prober = EssentialCallChecker::new(WireChecker::new(view, placer, carriers, at));
    scope::all_rows(view.tables()).flat_map(|row| prober.defects(&row)).collect()
}

/// The defects that a change adds. It plans only the calls that the `changed` rows can affect.
#[must_use]
pub fn new_defects(
    [before, after]: [&View; 2],
    changed: &EssentialCallChangedRows,
    placer: &dyn EssentialCallPlacer,
    at: Wall,
) -> Vec<DefectiveEssentialCall> {
    // A carrier that the change deletes or disables still counts, so that the loss of its calls is named.
    let is_changed = |name: &Name| changed.has_trunk(name);
    let carriers_before = wire::select_carriers(&[before], at, is_changed);
    let carriers_after = wire::select_carriers(&[before, after], at, is_changed);
    let mut old = EssentialCallChecker::new(WireChecker::new(before, placer, carriers_before, at));
    let mut new = EssentialCallChecker::new(WireChecker::new(after, placer, carriers_after, at));
    let mut found = Vec::new();
    for key in changed.affected([before, after]) {
        let defects = after.tables().get(&key).map(|row| new.defects(&row)).unwrap_or_default();
        let was = (!defects.is_empty()).then(|| before.tables().get(&key)).flatten();
        let known = was.map(|row| old.defects(&row)).unwrap_or_default();
        let is_known = |call: &DefectiveEssentialCall| {
            let mut same = known.iter().filter(|it| (it.kind, &it.to) == (call.kind, &call.to));
            same.any(|it| it.defect.covers(&call.defect))
        };
        found.extend(defects.into_iter().filter(|call| !is_known(call)));
    }
    found
}

/// The kind, the called number and the defect of some calls.
type EssentialCallDefects = Vec<(EssentialCallKind, String, EssentialCallDefect)>;

/// What the outgoing calls of a SIP user without restrictions of its own depend on.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct UserClass {
    account: Option<Name>,
    plan: Option<Name>,
    country: Option<Country>,
    requires_srtp: bool,
    has_caller_id: bool,
    /// Its codecs, and whether they are transcoded.
    media: Option<(Vec<String>, bool)>,
}

struct EssentialCallChecker<'v> {
    view: &'v View,
    at: Wall,
    /// Stands for any carrier while a DID's own destinations are planned.
    carrier: Trunk,
    users: BTreeMap<UserClass, EssentialCallDefects>,
    wire: WireChecker<'v>,
}

impl<'v> EssentialCallChecker<'v> {
    fn new(wire: WireChecker<'v>) -> Self {
        Self { view: wire.view, at: wire.at, carrier: Trunk::named(""), users: BTreeMap::new(), wire }
    }

    const fn query<'q>(&self, origin: CallOrigin<'q>, called: &'q str) -> Query<'q> {
        Query { origin, called, caller: "", at: self.at, seed: 0, explain: false, quality: None }
    }

    fn defects(&mut self, row: &Row) -> Vec<DefectiveEssentialCall> {
        let account = if let Row::Number(did) = row { gate::owner(self.view, did) } else { row.account() };
        let mut defects = self.outgoing(row);
        if self.view.is_suspended(account) {
            defects.retain(|(kind, ..)| *kind == EssentialCallKind::Emergency);
        } else {
            defects.extend(self.incoming(row));
        }
        let call =
            |(kind, to, defect)| DefectiveEssentialCall { kind, defect, row: row.key(), to, account: account.cloned() };
        defects.into_iter().map(call).collect()
    }

    fn outgoing(&mut self, row: &Row) -> EssentialCallDefects {
        let account = row.account().and_then(|name| self.view.account(name));
        // A carrier serves its own subscribers' emergency calls.
        let Some(account) = account.filter(|it| it.kind != Some(AccountKind::Carrier)) else { return Vec::new() };
        if let Row::Trunk(trunk) = row {
            let of_customer = trunk.ingress.as_ref().filter(|it| it.plan.is_some() || account.sell_deck.is_some());
            return of_customer.map(|it| self.dialled(CallOrigin::Trunk(trunk), it.plan.as_ref())).unwrap_or_default();
        }
        let Row::User(user) = row else { return Vec::new() };
        let (origin, plan) = (CallOrigin::User(user), user.plan.as_ref().or(account.plan.as_ref()));
        if user.is_restricted() {
            return self.dialled(origin, plan);
        }
        let class = UserClass {
            account: user.account.clone(),
            plan: plan.cloned(),
            country: self.view.notation(origin).country,
            requires_srtp: user.srtp == Srtp::Required,
            has_caller_id: user.caller.is_some(),
            media: user.media.as_deref().map(|media: &UserMedia| (media.codecs.clone(), media.transcode)),
        };
        let defects = self.users.get(&class).cloned().unwrap_or_else(|| self.dialled(origin, plan));
        self.users.entry(class).or_insert(defects).clone()
    }

    fn dialled(&self, origin: CallOrigin<'_>, plan: Option<&Name>) -> EssentialCallDefects {
        let Some(country) = self.view.notation(origin).country else { return Vec::new() };
        let emergency = country.emergency_numbers().map(|number| (EssentialCallKind::Emergency, number));
        let all = emergency.chain(country.helplines().map(|number| (EssentialCallKind::Helpline, number)));
        let probe = |(kind, number): (EssentialCallKind, &str)| {
            let mut listed = self.view.tables().screens().values().flat_map(|screen| &screen.emergency);
            let is_unlisted = kind == EssentialCallKind::Emergency
                && self.view.emergency(origin, number).is_none_or(|used| !listed.any(|entry| entry == used));
            let planned = self.view.plan(&self.query(origin, number));
            let judged = self.judge(&planned, plan, Prefix::leading(country.code()), |planned| {
                self.wire.place_dialled(origin, number, planned)
            });
            let defect = match judged {
                Some(failure @ EssentialCallDefect::Fails(_)) => failure,
                _ if is_unlisted => EssentialCallDefect::Unlisted(country),
                other => other?,
            };
            Some((kind, number.to_owned(), defect))
        };
        all.filter_map(probe).collect()
    }

    fn incoming(&self, row: &Row) -> EssentialCallDefects {
        let (mut defects, mut stored) = (Vec::new(), scope::destinations(row));
        let Some(did) = (!stored.is_empty()).then(|| self.forwarding_did(row)).flatten() else { return defects };
        let called = did.number.to_string();
        let query = self.query(CallOrigin::Trunk(&self.carrier), &called);
        if let Row::Number(_) = row {
            let of_did = match self.view.plan(&query) {
                _ if normalised(did.number) != did.number => {
                    vec![EssentialCallDefect::Fails("the DID has a trunk prefix after its country code".to_owned())]
                }
                Ok(planned) => self.wire.place_inbound(did.number, &planned),
                Err(refusal) => vec![EssentialCallDefect::Fails(refusal.to_string())],
            };
            // A trunk or user that is the only destination fails together with the DID.
            if matches!(stored[..], [Destination::Trunk(_) | Destination::User(_)]) {
                stored.clear();
            }
            defects.extend(of_did.into_iter().map(|defect| (EssentialCallKind::Did, called.clone(), defect)));
        }
        for to in stored {
            let number = if let Destination::Number(number) = to { Some(*number) } else { None };
            let planned = planner::forwarded(self.view, &query, &did, to);
            let offer = |planned: &PlannedAttempts| self.wire.offer_forwarded(&self.carrier, &called, planned);
            let defect = match self.judge(&planned, None, Prefix::EMPTY, offer) {
                Some(failure @ EssentialCallDefect::Fails(_)) => Some(failure),
                _ if number.is_some_and(|number| normalised(number) != number) => Some(EssentialCallDefect::Misspelt),
                other => other.filter(|_| number.is_some()),
            };
            let name = || number.map_or_else(|| to.to_string().replacen(':', " ", 1), |number| number.to_string());
            defects.extend(defect.map(|defect| (EssentialCallKind::Destination, name(), defect)));
        }
        defects
    }

    /// The DID on whose terms a row forwards calls.
    fn forwarding_did(&self, row: &Row) -> Option<Arc<Number>> {
        if let Row::Number(did) = row {
            return did.in_service().then(|| Arc::clone(did));
        }
        let (to, account) = (scope::as_destination(&row.key())?, row.account().cloned());
        let first = |term| self.view.tables().numbers().find(term).find(|did| did.in_service()).cloned();
        let direct = first(IndexTerm::LeadsTo(&to));
        if !matches!(row, Row::User(_)) && (direct.is_some() || account.is_none()) {
            return direct;
        }
        let own = direct.or_else(|| first(IndexTerm::Account(row.account()?)));
        let number = own.map_or_else(E164::unassigned, |did| did.number);
        Some(Arc::new(Number { account, to: to.clone(), ..Number::bare(number, NumberStatus::Reserved) }))
    }

    /// The router plans all attempts in advance, so a call survives each carrier's outage if they have two targets.
    /// That is expected if the plan has a second carrier for `ordinary` numbers. `place` takes the call from its plan
    /// to the wire.
    fn judge(
        &self,
        planned: &Result<PlannedAttempts, Refusal>,
        plan: Option<&Name>,
        ordinary: Prefix,
        place: impl FnOnce(&PlannedAttempts) -> Result<(), String>,
    ) -> Option<EssentialCallDefect> {
        let planned = match planned {
            Ok(planned) => planned,
            Err(refusal) => return Some(EssentialCallDefect::Fails(refusal.to_string())),
        };
        let is_usable =
            |trunk: &Arc<Trunk>| !trunk.is_disabled(self.at) && !self.view.is_suspended(trunk.account.as_ref());
        let mut usable = planned.attempts.iter().filter(|it| it.target.trunk().is_none_or(is_usable));
        let Some(first) = usable.next() else {
            // An emergency call is sent to such trunks all the same.
            if planned.emergency && !planned.attempts.is_empty() {
                return Some(
                    place(planned).map_or_else(EssentialCallDefect::Fails, |()| EssentialCallDefect::OutOfService),
                );
            }
            return Some(EssentialCallDefect::Fails("their trunks are out of service".to_owned()));
        };
        if let Err(why) = place(planned) {
            return Some(EssentialCallDefect::Fails(why));
        }
        let only = first
            .target
            .trunk()
            .filter(|only| usable.all(|it| it.target.trunk().is_some_and(|other| other.name == only.name)))?;
        let plan = self.view.plan_index(first.plan.as_ref().or(plan.filter(|_| planned.emergency))?)?;
        let (_, routes) = plan.matches(ordinary).next()?;
        let mut others = routes.iter().flat_map(|route| route.trunks.iter()).filter(|item| item.trunk != only.name);
        others
            .any(|item| self.view.trunk(&item.trunk).is_some_and(is_usable))
            .then(|| EssentialCallDefect::NoFailover(only.name.clone()))
    }
}
