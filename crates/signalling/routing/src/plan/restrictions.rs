//! The part of the gate that depends on who asks for a leg and on its carrier: allowed countries, the maximum rate, and
//! the high-risk calls of an account with a fraud incident.

use super::{BillTo, CallOrigin, Refusal};
use crate::CallerId;
use crate::called::{CalledNumber, NumberKind};
use crate::view::{CallRatingInputs, View};
use fraud::Incident;
use primitives::clock::Wall;
use schema::country::Country;
use schema::{Account, Destination, Number, Ported, Prefix, Trunk, User};

/// The refusal of a destination that a fraud incident blocks.
pub(super) const FRAUD_BLOCK_REFUSAL: Refusal = Refusal::DeniedCalled("fraud control");

/// Emergency numbers that need no price and no active account even if no screen lists them, so that a gap in the tables
/// cannot block them.
const ALWAYS_ALLOWED_EMERGENCY_NUMBERS: [&str; 6] = ["112", "911", "999", "000", "110", "119"];

/// The most symbols of a service code that cannot hold a phone number.
const MAX_SERVICE_CODE_LEN: usize = 7;

/// Whether a normalised number is an emergency number in some country, whether or not a screen lists it.
#[must_use]
pub fn is_well_known_emergency(called: &str) -> bool {
    ALWAYS_ALLOWED_EMERGENCY_NUMBERS.contains(&called)
}

impl View {
    /// Whether `dialled` is an emergency number for this caller even if no screen lists it. Such a call follows the
    /// plan, but no suspension, blocked caller ID, restriction or missing price stops it.
    #[must_use]
    pub fn is_unlisted_emergency(&self, of: CallOrigin<'_>, dialled: &str) -> bool {
        let is_national = || self.notation(of).country.is_some_and(|country| country.is_emergency(dialled));
        dialled.len() <= MAX_SERVICE_CODE_LEN && (is_well_known_emergency(dialled) || is_national())
    }
}

/// Whether a short code has the form of a public service: three digits, or Europe's 116 xxx. Decks seldom price them.
/// Other short codes, such as directory enquiries, can be premium numbers.
fn is_helpline(called: &CalledNumber) -> bool {
    called.kind == NumberKind::Short
        && (called.digits.len() <= 3
            || called.digits.to_string().starts_with("116")
            || called.digits == Prefix::leading("3114"))
}

/// A leg that a payer asks for.
#[derive(Clone, Copy)]
pub(super) struct LegRequest<'r> {
    /// The payer, with the number to check.
    pub(super) payer: &'r BillTo,
    /// The carrier; `None` for one of our DIDs.
    pub(super) trunk: Option<&'r Trunk>,
    pub(super) ported: Option<Ported>,
    pub(super) caller: CallerId,
    pub(super) at: Wall,
}

/// A refusal, and its reason for a route's explanation.
pub(super) type ExplainedRefusal = (Refusal, String);

/// What restricts the legs of one payer.
#[derive(Clone, Copy)]
pub(super) struct PayerRestrictions<'v> {
    view: &'v View,
    origin: CallOrigin<'v>,
    account: Option<&'v Account>,
    user: Option<&'v User>,
    incident: Option<&'v Incident>,
}

impl<'v> PayerRestrictions<'v> {
    /// The restrictions of the paying `account`, and of its SIP user that is the `origin` or to which the `forwarder`
    /// routes. `None` if there are none.
    #[inline]
    pub(super) fn of(
        view: &'v View,
        account: Option<&'v Account>,
        origin: CallOrigin<'v>,
        forwarder: Option<&Number>,
    ) -> Option<Self> {
        let user = match (forwarder.map(|row| &row.to), origin) {
            (Some(Destination::User(name)), _) => view.user(name).map(|user| &**user),
            (None, CallOrigin::User(user)) => Some(user),
            _ => None,
        };
        let user = user.filter(|user| user.is_restricted() && user.account.as_ref() == account.map(|row| &row.name));
        let incident = account.and_then(|account| view.blocks().blocking_high_risk(&account.name));
        let is_restricted = user.is_some()
            || incident.is_some()
            || account.is_some_and(|account| account.is_restricted() || account.parent.is_some());
        is_restricted.then_some(Self { view, origin, account, user, incident })
    }

    /// Rejects a leg that breaks a restriction of the payer or its reseller, unless it is an emergency call.
    pub(super) fn check(&self, request: LegRequest<'_>) -> Result<(), ExplainedRefusal> {
        self.check_own(request)?;
        let Some(payer) = self.view.reseller_party(&request.payer.account, &request.payer.number) else {
            return Ok(());
        };
        let reseller = self.view.account(&payer.account).map(|row| &**row);
        match Self::of(self.view, reseller, self.origin, None) {
            Some(restrictions) => restrictions.check_own(LegRequest { payer: &payer, ..request }),
            None => Ok(()),
        }
    }

    fn check_own(&self, request: LegRequest<'_>) -> Result<(), ExplainedRefusal> {
        let LegRequest { payer, trunk, ported, caller, at } = request;
        let called = CalledNumber::parse(&payer.number).map_err(|_| (Refusal::InvalidNumber, String::new()))?;
        if self.is_emergency(&called) {
            return Ok(());
        }
        self.check_country(&called)?;
        let sale = CallRatingInputs {
            payer: &payer.account,
            taker: trunk.and_then(|trunk| trunk.account.as_deref()).unwrap_or(""),
            trunk,
            called: &payer.number,
            sold_as: &payer.number,
            at,
            is_ours: trunk.is_none(),
            bill_to: Some(payer),
            caller,
            ported,
        };
        match self.incident.filter(|_| self.view.fraud_leg(&sale).is_some_and(|leg| leg.is_high_risk())) {
            Some(incident) => {
                Err((FRAUD_BLOCK_REFUSAL, format!("fraud incident {} blocks high-risk calls", incident.id)))
            }
            None => self.check_rate(&sale, &called),
        }
    }

    /// Whether it is an emergency number that no screen lists, with or without the caller's country code.
    fn is_emergency(&self, called: &CalledNumber) -> bool {
        if called.digits.len() > MAX_SERVICE_CODE_LEN {
            return false;
        }
        let (digits, country) = (called.digits.to_string(), self.view.notation(self.origin).country);
        let national = country.and_then(|country| digits.strip_prefix(country.code()));
        let mut forms =
            national.filter(|_| called.kind == NumberKind::International).into_iter().chain([digits.as_str()]);
        forms.any(|form| self.view.is_unlisted_emergency(self.origin, form))
    }

    fn check_country(&self, called: &CalledNumber) -> Result<(), ExplainedRefusal> {
        let number = called.number.map(schema::E164::digits);
        let is_code =
            called.kind == NumberKind::ServiceCode && number.is_none() && called.digits.len() <= MAX_SERVICE_CODE_LEN;
        // A number in an unknown format is in no country, so every list rejects it.
        let is_in = |country: Country| number.is_some_and(|number| country.has_number(number));
        // International freephone (ITU-T E.169.1) is in no country, and its callee pays.
        let is_freephone = number.is_some_and(|number| Prefix::leading("800").begins(number));
        if called.kind == NumberKind::Short
            || is_code
            || is_freephone
            || self.account.and_then(Account::country).is_some_and(is_in)
        {
            return Ok(());
        }
        for (list, key) in [
            (self.account.map(|account| &account.countries), "the account's `countries`"),
            (self.account.map(|account| &account.customer_countries), "the account's `customer_countries`"),
            (self.user.map(|user| &user.countries), "the SIP user's `countries`"),
        ] {
            if list.is_some_and(|list| !list.is_empty() && !list.iter().copied().any(is_in)) {
                let country = number.and_then(Country::of).map_or("the number", Country::name);
                return Err((Refusal::DeniedCalled("allowed countries"), format!("{country} is not in {key}")));
            }
        }
        Ok(())
    }

    fn check_rate(&self, sale: &CallRatingInputs<'_>, called: &CalledNumber) -> Result<(), ExplainedRefusal> {
        let limits = [self.account.and_then(|account| account.max_rate), self.user.and_then(|user| user.max_rate)];
        let Some(most) = limits.into_iter().flatten().min() else { return Ok(()) };
        let tariff = self.view.deal(sale).and_then(|deal| deal.sold.or(deal.bought));
        let rate = tariff.and_then(|tariff| {
            let currency = self.account.map_or(tariff.currency, |account| account.currency);
            let highest = tariff.rate.max(tariff.first_rate.unwrap_or_default()).max(tariff.connect_fee);
            highest.checked_mul(fraud::approximate_rate(self.view.tables(), tariff.currency, currency, sale.at)?)
        });
        match rate {
            Some(rate) if rate > most => {
                Err((Refusal::DeniedCalled("maximum rate"), format!("the rate is above the `max_rate` of {most}")))
            }
            None if !sale.is_ours && !is_helpline(called) => {
                Err((Refusal::Unpriced, "`max_rate` is set, and the number has no rate".into()))
            }
            Some(_) | None => Ok(()),
        }
    }
}
