//! The last stage of an outgoing INVITE: its Identity headers, and the Date and To that verifiers compare with them
//! (RFC 8224 §6.1). It reads the finished message, so no rule can invalidate a signature.

use super::signed_numbers::{ShakenReceivedNumbers, ShakenSentNumbers, digits};
use super::{record_header, record_of, report_result, stir_policy};
use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::caller::Caller;
use crate::identity::asserted::{CopiedInviteDetails, escape_user_part, format_display_name};
use crate::identity::source::TrunkOrUser;
use crate::record::StirRecord;
use crate::setup::lookups;
use bytes::Bytes;
use jiff::fmt::rfc2822::DateTimePrinter;
use primitives::clock::Wall;
use schema::{Attestation, E164, Stir, Verification};
use sip::{Message, MessageBuilder, Name, status};
use std::sync::Arc;
use stir::{Passport, PassportSigningKey, Passports};
use trunk::{AttemptFailure, translate};

/// Completes the signature of an attempt's INVITE. That is the one that it carries for its caller, else one from a
/// lookup, else ours if the trunk asks for it.
///
/// # Errors
/// Fails the attempt if the INVITE is too large to be read. An emergency call is then sent as it is.
pub(crate) fn sign_invite(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    details: &CopiedInviteDetails<'_>,
    attempt: &mut CallAttempt,
    bytes: Bytes,
) -> Result<Bytes, AttemptFailure> {
    let Some(trunk) = attempt.plan.target.trunk() else { return Ok(bytes) };
    let policy = trunk.stir();
    let looked_up = lookups::looked_up_signatures(core, caller, &attempt.plan);
    if policy.sign.is_none() && !details.is_signed && looked_up.is_empty() {
        return Ok(bytes);
    }
    let looked_up = looked_up.to_vec();
    let Ok(invite) = Message::parse(bytes.clone()) else {
        let is_emergency = caller.is_emergency || attempt.flags.is_emergency;
        return if is_emergency {
            Ok(bytes)
        } else {
            Err(AttemptFailure::Response { code: status::MESSAGE_TOO_LARGE, q850: None })
        };
    };
    let mut sent = ShakenSentNumbers::from_invite(context, caller, attempt, &invite);
    if caller.requests_privacy && !trunk.is_trusted() {
        // A signature would reveal the withheld number.
        sent.orig.clear();
    }
    let leg = SigningContext { context, caller, attempt: &*attempt, policy, invite: &invite, sent };
    let carried = Passports::parse(invite.values(Name::Identity));
    let changes = leg
        .keep_received_signature(core, &carried)
        .or_else(|| leg.adopt_looked_up_signature(core, &looked_up))
        .or_else(|| leg.sign_with_own_key(core))
        .unwrap_or_else(|| leg.remove_outdated_signature(&carried));
    let bytes = changes.apply_to_invite(&invite).unwrap_or(bytes);
    attempt.stir_record = changes.record.map(Box::new);
    Ok(bytes)
}

/// New values for the headers of an INVITE; `None` leaves one as it is.
#[derive(Default)]
struct ShakenHeaderChanges {
    identities: Option<Vec<String>>,
    date: Option<Wall>,
    to: Option<String>,
    /// The CDR columns, unless they are those of the caller's signature.
    record: Option<StirRecord>,
}

impl ShakenHeaderChanges {
    /// `None` if nothing changes.
    fn apply_to_invite(&self, invite: &Message) -> Option<Bytes> {
        let date = self.date.and_then(write_date);
        let headers = [
            (Name::To, self.to.as_ref().map(std::slice::from_ref)),
            (Name::Date, date.as_ref().map(std::slice::from_ref)),
            (Name::Identity, self.identities.as_deref()),
        ];
        let replaced: Vec<Name> = headers.iter().filter(|(_, new)| new.is_some()).map(|(name, _)| *name).collect();
        if replaced.is_empty() {
            return None;
        }
        let mut builder = MessageBuilder::reopen(invite, &replaced);
        for (name, values) in headers {
            values.into_iter().flatten().for_each(|value| builder.add(name, value));
        }
        Some(builder.finish_with(invite.get(Name::ContentType).unwrap_or_default(), &invite.body()))
    }
}

fn write_date(time: Wall) -> Option<String> {
    let time = jiff::Timestamp::from_millisecond(i64::try_from(time.0).ok()?).ok()?;
    DateTimePrinter::new().timestamp_to_rfc9110_string(&time).ok()
}

/// An attempt with its finished INVITE.
struct SigningContext<'a> {
    context: &'a NodeContextWithTime<'a>,
    caller: &'a Caller,
    attempt: &'a CallAttempt,
    /// That of the attempt's trunk.
    policy: &'a Stir,
    invite: &'a Message,
    sent: ShakenSentNumbers,
}

impl SigningContext<'_> {
    /// Keeps the signature from the caller or a redirection, if it is for the caller ID that is sent.
    fn keep_received_signature(&self, core: &mut CommonState, carried: &Passports<'_>) -> Option<ShakenHeaderChanges> {
        let ShakenSentNumbers { orig, dest, .. } = &self.sent;
        let shaken = carried.shaken_for(orig).next()?;
        let is_callers =
            core.setup.invite.iter().flat_map(|it| it.values(Name::Identity)).any(|it| it == shaken.identity());
        let newest = carried.diversions_for(orig).chain([shaken]).map(Passport::issued).max();
        let newest = newest.min(Some(self.context.now.wall));
        let mut changes = ShakenHeaderChanges {
            identities: None,
            date: if is_callers && self.invite.has(Name::Date) { None } else { newest },
            to: self.to_header_with_signed_number(core, carried),
            record: (!is_callers).then(|| record_of(shaken, carried, orig)),
        };
        if self.policy.sign.is_some()
            && let Some(from) = self.forwarding_number(core, carried)
            && let Some(key) = self.signing_key(core)
        {
            let div = key.div(orig, dest, self.context.now.wall, from);
            self.report_result(core, "div", format!("signed as forwarded by +{from}"));
            let record = changes.record.get_or_insert_with(|| self.caller.stir.as_deref().cloned().unwrap_or_default());
            record_header(record, &div);
            changes.identities = Some(self.invite.values(Name::Identity).map(str::to_owned).chain([div]).collect());
            changes.date = Some(self.context.now.wall);
        }
        Some(changes)
    }

    /// Uses the Identity headers from a lookup, if they are for the numbers that are sent.
    fn adopt_looked_up_signature(&self, core: &CommonState, identities: &[String]) -> Option<ShakenHeaderChanges> {
        let ShakenSentNumbers { orig, dest, routed, .. } = &self.sent;
        let passports = Passports::parse(identities.iter().map(String::as_str));
        let shaken = passports.shaken_for(orig).find(|it| it.calls(&[dest.as_str(), routed.as_str()]))?;
        Some(ShakenHeaderChanges {
            identities: Some(self.with_other_passport_types(identities.to_vec())),
            date: Some(shaken.issued()),
            to: self.to_header_with_signed_number(core, &passports),
            record: Some(record_of(shaken, &passports, orig)),
        })
    }

    /// Signs with our key.
    fn sign_with_own_key(&self, core: &mut CommonState) -> Option<ShakenHeaderChanges> {
        let key = self.signing_key(core)?;
        let attestation = self.justified_attestation().as_str();
        let now = self.context.now.wall;
        // All attempts have the same one, also after a takeover.
        let origid = stir::origid(&format!("{} {}", core.id, self.caller.call_id));
        let identity = key.shaken(&self.sent.orig, &self.sent.dest, now, attestation, &origid);
        self.report_result(core, attestation, format!("signed with attestation {attestation}, origid {origid}"));
        let identities = Some(self.with_other_passport_types(vec![identity.clone()]));
        let attestation = attestation.into();
        let x5u = key.url().into();
        let record = Some(StirRecord { attestation, origid, x5u, identity, verstat: String::new() });
        Some(ShakenHeaderChanges { identities, date: Some(now), to: None, record })
    }

    /// Removes a signature whose number a rule has replaced, because it would fail verification.
    fn remove_outdated_signature(&self, carried: &Passports<'_>) -> ShakenHeaderChanges {
        let is_signed = |number: &str| carried.shaken_for(digits(number)).next().is_some();
        let identity = &self.caller.identity;
        let is_replaced = identity.asserted.iter().chain(&identity.from).any(|number| is_signed(number))
            && !self.sent.callers.iter().any(|number| is_signed(&number.to_string()));
        ShakenHeaderChanges {
            identities: is_replaced.then(|| self.with_other_passport_types(Vec::new())),
            ..ShakenHeaderChanges::default()
        }
    }

    /// Appends the INVITE's PASSporTs of other types. Its remaining ones are dropped, as a verifier may read only one.
    fn with_other_passport_types(&self, mut identities: Vec<String>) -> Vec<String> {
        identities.extend(self.invite.values(Name::Identity).filter(|it| stir::is_other_type(it)).map(str::to_owned));
        identities
    }

    /// The key to sign with. If the trunk names one and the call cannot be signed, the reason is reported.
    fn signing_key(&self, core: &mut CommonState) -> Option<Arc<PassportSigningKey>> {
        let name = self.policy.sign.as_deref()?;
        if self.sent.orig.is_empty() || self.sent.dest.is_empty() {
            self.report_result(
                core,
                "no_number",
                "not signed: the caller or callee has no phone number to sign".into(),
            );
            return None;
        }
        let key = self.context.settings.stir.key(name);
        if key.is_none() {
            self.report_result(core, "no_key", format!("not signed: node.toml has no key `{name}` in [stir]"));
        }
        key
    }

    /// A To with the number that the call was signed for, if it now has another one.
    fn to_header_with_signed_number(&self, core: &CommonState, passports: &Passports<'_>) -> Option<String> {
        let is_signed = |number: &str| passports.shaken_for(&self.sent.orig).any(|shaken| shaken.calls(&[number]));
        // A PBX may find its DID by To.
        let uses_stir = self.policy.sign.is_some() || self.policy.verify != Verification::Off;
        if is_signed(&self.sent.dest) || self.attempt.plan.plan.is_none() && !uses_stir {
            return None;
        }
        // Only a number of this call qualifies, or a signature copied from another call would appear to be forwarded.
        let received = ShakenReceivedNumbers::from_caller(core, self.context, self.caller);
        let mut known = received
            .to_header_number_forms()
            .into_iter()
            .chain(received.called_number_forms())
            .chain([self.sent.routed.as_str()]);
        let signed = known.find(|number| number.len() >= translate::MIN_INTERNATIONAL_DIGITS && is_signed(number))?;
        let mut signed = format!("+{signed}");
        if signed.parse::<E164>().is_ok() {
            signed = translate::egress(
                &signed,
                "",
                &self.context.view.notation(self.attempt.plan.target.as_origin()),
                false,
            );
        }
        let to = self.invite.to()?;
        let (scheme, rest) = to.uri.split_once(':')?;
        let (user, rest) = rest.split_at(rest.find([';', '@'])?);
        let name = format_display_name(to.display);
        let parameters = to.params.as_str();
        // A number that a rule for To has written stays.
        (*user == *escape_user_part(&self.attempt.called_out))
            .then(|| format!("{name}<{scheme}:{}{rest}>{parameters}", escape_user_part(&signed)))
    }

    /// The number that a signed call was placed to, if it now goes to another one and we may vouch for that: the number
    /// is the DID that was called here, or belongs to the account that sent the call back to us.
    fn forwarding_number<'p>(&self, core: &CommonState, carried: &'p Passports<'_>) -> Option<&'p str> {
        let view = self.context.view;
        let caller = self.caller;
        carried.diverted_from(&self.sent.orig, &[self.sent.dest.as_str()]).into_iter().find(|from| {
            let is_did = caller.called.parse().is_ok_and(|number| view.number(number).is_some());
            is_did
                && ShakenReceivedNumbers::from_caller(core, self.context, caller).called_number_forms().contains(from)
                || format!("+{from}").parse().is_ok_and(|number| view.owns(&caller.source.account_name(), number))
        })
    }

    /// The attestation that the caller's right to its numbers supports (RFC 8588 §4). The callee may be shown either of
    /// them, so A needs both.
    fn justified_attestation(&self) -> Attestation {
        let source = &self.caller.source;
        let account = source.account_name();
        let assigned = match source {
            TrunkOrUser::User(user) => user.caller,
            TrunkOrUser::Trunk(trunk) => trunk.ingress.as_ref().and_then(|ingress| ingress.default_caller),
        };
        // A carrier that delivers a call to a DID has an account too, but is not the call's originator.
        let is_customer = !account.is_empty() && self.attempt.plan.forwarded_by.is_none();
        let is_own =
            |number: &E164| self.context.view.owns(&account, *number) || is_customer && assigned == Some(*number);
        if self.sent.callers.iter().all(is_own) {
            return Attestation::A;
        }
        stir_policy(source).attestation.unwrap_or(if is_customer { Attestation::B } else { Attestation::C })
    }

    fn report_result(&self, core: &mut CommonState, result: &'static str, text: String) {
        report_result(core, Some(self.attempt.number), result, text);
    }
}
