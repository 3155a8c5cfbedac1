//! Who is on a leg of an answered call. A transfer or pickup changes that, so it is derived from the leg on each use.
//!
//! After an attended transfer the party is in a linked call, which describes it in the parameters of its Contact. Every
//! re-INVITE refreshes that Contact, and checkpoints store it.

use super::CommonState;
use super::leg::Leg;
use crate::context::NodeContextWithTime;
use crate::effect::MediaSide;
use crate::identity::asserted::{
    assert_identity, escape_user_part, format_display_name, host_of, user_phone_parameter,
};
use crate::identity::numbers;
use crate::identity::source::TrunkOrUser;
use schema::PeerNumberNotation;
use sip::MessageBuilder;
use sip::addr::NameAddr;
use sip::uri::{Uri, unescape};
use std::fmt::Write as _;
use trunk::caller::{IncomingCallerIdentity, OutgoingCallerIdentity, is_anonymous, is_user_name, of_origin};

/// A longer display name is left out.
const MAX_DISPLAY_NAME_BYTES: usize = 128;

/// A party's identity. What is unknown or withheld is empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartyIdentity {
    account: String,
    /// The name of its SIP user.
    pub(crate) user: String,
    number: String,
    /// What replaces `number` within its account.
    extension: String,
    /// The display name, as written in From.
    pub(crate) name: String,
    pub(crate) is_withheld: bool,
    /// The account that dialled it. It has presented no caller ID then, and may be a private forwarding number.
    dialled_by: Option<String>,
    /// It is one of our customers, and is not reached through a carrier.
    is_customer: bool,
}

impl PartyIdentity {
    /// The party on `side` of the call.
    pub(crate) fn of_side(core: &CommonState, context: &NodeContextWithTime<'_>, side: MediaSide) -> Self {
        core.leg(side).and_then(|leg| Self::of_leg(core, context, leg)).unwrap_or_default()
    }

    /// A party of which nothing may be shown.
    pub(crate) fn withheld() -> Self {
        Self { is_withheld: true, ..Self::default() }
    }

    fn of_leg(core: &CommonState, context: &NodeContextWithTime<'_>, leg: &Leg) -> Option<Self> {
        if leg.flow.is_between_calls() && !leg.is_internal_media_endpoint() {
            return Self::of_linked_call(leg);
        }
        let caller = core.caller.as_deref()?;
        let source = core.party_of_leg(leg)?;
        let is_caller = leg.attempt == 0;
        let is_withheld = is_caller && caller.requests_privacy;
        let payer = core.resources.leg_payers().iter().find(|it| it.attempt == leg.attempt);
        let dialled_by = match payer {
            _ if leg.joined_party.is_some() => source.account_name(),
            Some(payer) => payer.bill_to.account.clone(),
            None => caller.source.account_name(),
        };
        let mut party = Self {
            account: source.account_name().to_string(),
            user: source.user_name().unwrap_or_default().to_string(),
            is_withheld,
            is_customer: source.trunk().is_some_and(|trunk| trunk.is_local_party()) || source.is_customer(),
            dialled_by: (!is_caller).then(|| dialled_by.to_string()),
            ..Self::default()
        };
        let address = NameAddr::parse(leg.dialog.remote())?;
        let from = match &source {
            _ if is_withheld => return Some(party),
            _ if is_caller => caller.caller_in.to_string(),
            TrunkOrUser::User(user) => user.login().to_owned(),
            TrunkOrUser::Trunk(_) if leg.joined_party.is_some() => address.parsed_uri()?.number()?,
            TrunkOrUser::Trunk(trunk) if *trunk.name == *schema::Trunk::BRIDGE_NAME => return None,
            TrunkOrUser::Trunk(_) => return Some(Self { number: called_number(core, context, leg)?, ..party }),
        };
        let presented = IncomingCallerIdentity {
            from: &from,
            notation: numbers::notation_of_party(context, &source),
            ..IncomingCallerIdentity::default()
        };
        let identity = of_origin(context.view, source.to_routing_origin(), &presented);
        if address.display.len() <= MAX_DISPLAY_NAME_BYTES && identity.shows(&address.display_text()) {
            address.display.clone_into(&mut party.name);
        }
        party.extension = identity.extension.map(String::from).or_else(|| identity.from.clone()).unwrap_or_default();
        party.number = identity.from.filter(|from| !is_user_name(source.to_routing_origin(), from)).unwrap_or_default();
        Some(party)
    }

    /// Whether the linked call on `leg` describes its party. One on an earlier release does not.
    pub(crate) fn is_described_by_linked_call(leg: &Leg) -> bool {
        Uri::parse(leg.dialog.remote_target()).is_some_and(|contact| contact.params.has("account"))
    }

    /// The party that the linked call on `leg` has described.
    pub(crate) fn of_linked_call(leg: &Leg) -> Option<Self> {
        let contact = Uri::parse(leg.dialog.remote_target())?;
        if !Self::is_described_by_linked_call(leg) {
            let number = NameAddr::parse(leg.dialog.remote())?.parsed_uri()?.number()?;
            return (!is_anonymous(&number)).then(|| Self { number, ..Self::default() });
        }
        let text = |key| contact.params.get(key).and_then(unescape).unwrap_or_default();
        let [account, user, number, extension, name] = ["account", "sip-user", "number", "extension", "name"].map(text);
        let dialled_by = contact.params.has("dialled-by").then(|| text("dialled-by"));
        Some(Self {
            account,
            user,
            number,
            extension,
            name,
            is_withheld: contact.params.has("withheld"),
            dialled_by,
            is_customer: contact.params.has("customer"),
        })
    }

    /// The URI parameters that describe the party to a linked call.
    pub(super) fn link_parameters(&self) -> String {
        let Self { account, user, number, extension, name, is_withheld, dialled_by, is_customer } = self;
        let mut text = String::from(if *is_withheld { ";withheld" } else { "" });
        text.extend(is_customer.then_some(";customer"));
        let fields =
            [("account", account), ("sip-user", user), ("number", number), ("extension", extension), ("name", name)];
        for (key, value) in fields.into_iter().chain(dialled_by.iter().map(|account| ("dialled-by", account))) {
            text.extend([";", key, if value.is_empty() { "" } else { "=" }]);
            for byte in value.bytes() {
                if byte.is_ascii_alphanumeric() {
                    text.push(byte.into());
                } else {
                    // A write to a string cannot fail.
                    let _ = write!(text, "%{byte:02X}");
                }
            }
        }
        text
    }

    /// Its public number, if `account` may know it.
    pub(crate) fn public_number_for_account(&self, account: &str) -> Option<&str> {
        let is_known =
            self.belongs_to_account(account) || self.dialled_by.as_ref().is_none_or(|dialler| dialler == account);
        (is_known && !self.number.is_empty()).then_some(&self.number)
    }

    /// What the phones of `account` show for it.
    pub(crate) fn number_shown_to_account(&self, account: &str) -> Option<&str> {
        (self.belongs_to_account(account) && !self.extension.is_empty())
            .then_some(&*self.extension)
            .or_else(|| self.public_number_for_account(account))
    }

    pub(crate) fn belongs_to_account(&self, account: &str) -> bool {
        !account.is_empty() && self.account == account
    }

    /// Whether it is an outside phone that `account` has dialled, such as an employee's mobile.
    pub(crate) fn is_external_phone_dialled_by(&self, account: &str) -> bool {
        !self.is_customer && self.dialled_by.as_deref() == Some(account)
    }

    /// The caller ID of a leg that `payer` dials for this party, which it knows as `number`. The payer's colleagues see
    /// the party itself, whatever the payer may present outside.
    pub(crate) fn caller_id(
        &self,
        context: &NodeContextWithTime<'_>,
        payer: &TrunkOrUser,
        number: &str,
        notation: PeerNumberNotation,
    ) -> OutgoingCallerIdentity {
        let presented = IncomingCallerIdentity { from: number, asserted: None, privacy: self.is_withheld, notation };
        OutgoingCallerIdentity {
            extension: self.number_shown_to_account(&payer.account_name()).map(Box::from),
            ..of_origin(context.view, payer.to_routing_origin(), &presented)
        }
    }
}

/// A called party's number, converted back from the notation in its dialog's remote address.
pub(crate) fn called_number(core: &CommonState, context: &NodeContextWithTime<'_>, leg: &Leg) -> Option<String> {
    let number = NameAddr::parse(leg.dialog.remote())?.parsed_uri()?.number()?;
    let target = core.resources.egress_target_of_attempt(leg.attempt);
    let prefix = target.and_then(|target| Some(&*target.trunk()?.egress.as_ref()?.tech_prefix)).unwrap_or("");
    let notation = target.map(|target| context.view.notation(target.as_origin())).unwrap_or_default();
    Some(trunk::translate::sent(&number, prefix, &notation))
}

/// The headers that tell a phone who its other party is now (RFC 4916, RFC 5876 §3.2).
pub(crate) struct ConnectedIdentity {
    address: String,
    notation: PeerNumberNotation,
}

impl ConnectedIdentity {
    /// The identity of the party on `leg`; `None` unless the party on `to` is a SIP user that may know it.
    pub(crate) fn new(core: &CommonState, context: &NodeContextWithTime<'_>, leg: &Leg, to: MediaSide) -> Option<Self> {
        let reader =
            core.party_on_side(to).filter(|reader| reader.trunk().is_none() && !leg.is_internal_media_endpoint())?;
        let party = PartyIdentity::of_leg(core, context, leg)?;
        let notation = numbers::notation_of_party(context, &reader);
        if party.is_withheld {
            return Some(Self { address: "\"Anonymous\" <sip:anonymous@anonymous.invalid>".to_owned(), notation });
        }
        let number = trunk::translate::caller(party.number_shown_to_account(&reader.account_name())?, &notation);
        let name = format_display_name(if notation.is_nameless { "" } else { &party.name });
        let own_address = context.locals.advertised_address(&core.leg(to)?.flow);
        let address = format!(
            "{name}<sip:{}@{}{}>",
            escape_user_part(&number),
            host_of(&own_address),
            user_phone_parameter(&number)
        );
        Some(Self { address, notation })
    }

    /// `role` is `calling` in a request and `called` in a response.
    pub(crate) fn write_headers(&self, builder: &mut MessageBuilder, role: &str) {
        assert_identity(builder, &self.notation, &self.address, role, false);
    }
}
