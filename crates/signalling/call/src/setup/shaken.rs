//! STIR/SHAKEN in an incoming call: what the caller's INVITE claims, its verification, and the `verstat` that reports
//! it.

mod signed_numbers;
mod signing;

pub(crate) use signing::sign_invite;

use crate::context::NodeContextWithTime;
use crate::core::attempt::CallAttempt;
use crate::core::caller::Caller;
use crate::core::{CommonState, trunk_rules};
use crate::effect::{Effect, MetricEvent as Count, TrunkDirection};
use crate::identity::asserted::{CopiedInviteDetails, asserted_identities, known_uri_parameters};
use crate::identity::numbers::{self, signed_caller_number};
use crate::identity::source::TrunkOrUser;
use crate::note::TraceNote;
use crate::record::StirRecord;
use jiff::fmt::rfc2822::DateTimeParser;
use primitives::clock::Wall;
use schema::{SignedCaller, Stir, Verification};
use signed_numbers::{ShakenReceivedNumbers, canonical_number, digits};
use sip::{Message, Name};
use std::sync::Arc;
use std::time::Duration;
use stir::{Call, Passport, PassportChain, Passports, VerificationFailure};
use trunk::translate;

/// The most bytes of Identity headers in a CDR.
const MAX_CDR_IDENTITY_BYTES: usize = 4096;
/// How long a call waits for the certificates of its signers.
pub(crate) const SHAKEN_CERTIFICATE_WAIT: Duration = Duration::from_secs(2);

/// The values of `verstat` (3GPP TS 24.229 §7.2A.20).
const VERSTAT_PASSED: &str = "TN-Validation-Passed";
const VERSTAT_FAILED: &str = "TN-Validation-Failed";
const VERSTAT_UNVERIFIED: &str = "No-TN-Validation";

fn stir_policy(party: &TrunkOrUser) -> &Stir {
    party.trunk().map_or(Stir::DEFAULT, |trunk| trunk.stir())
}

/// What an INVITE claims: the SHAKEN PASSporT for its caller and, from a trusted peer whose calls we do not verify, its
/// `verstat`.
pub(crate) fn read_claims(
    context: &NodeContextWithTime<'_>,
    source: &TrunkOrUser,
    invite: &Message,
) -> Option<Box<StirRecord>> {
    let passports = Passports::parse(invite.values(Name::Identity));
    let from = passports.shaken().and_then(|_| signed_caller_number(context, source, invite)).unwrap_or_default();
    let shaken = passports.shaken_for(digits(&from)).next();
    let mut record = shaken.map(|shaken| record_of(shaken, &passports, digits(&from))).unwrap_or_default();
    if stir_policy(source).verify == Verification::Off && source.trunk().is_some_and(|it| it.is_trusted()) {
        record.verstat = verstat_in(context, source, invite).unwrap_or_default();
    }
    (record != StirRecord::default()).then(|| Box::new(record))
}

/// The CDR columns for a SHAKEN PASSporT of the caller `from`, and for its diversions among `passports`.
fn record_of(shaken: &Passport<'_>, passports: &Passports<'_>, from: &str) -> StirRecord {
    let attestation = shaken.attestation().into();
    let origid = shaken.origid().into();
    let x5u = shaken.x5u().into();
    let mut record = StirRecord { attestation, origid, x5u, ..StirRecord::default() };
    record_header(&mut record, shaken.identity());
    passports.diversions_for(from).for_each(|div| record_header(&mut record, div.identity()));
    record
}

/// Appends an Identity header to the CDR's column, if it fits.
fn record_header(record: &mut StirRecord, identity: &str) {
    let separator = if record.identity.is_empty() { "" } else { ", " };
    if record.identity.len() + separator.len() + identity.len() <= MAX_CDR_IDENTITY_BYTES {
        record.identity.extend([separator, identity]);
    }
}

/// The `verstat` of the caller's number. Some carriers append the attestation, as in `TN-Validation-Passed-B`.
fn verstat_in(context: &NodeContextWithTime<'_>, source: &TrunkOrUser, invite: &Message) -> Option<String> {
    let addresses =
        asserted_identities(invite).into_iter().chain(invite.from()).filter(|address| address.uri.contains("verstat"));
    addresses.filter_map(|address| address.parsed_uri()).find_map(|uri| {
        let found = known_uri_parameters(&uri, &["verstat"]);
        let (_, value) = found.split_once('=')?;
        let level =
            [VERSTAT_PASSED, VERSTAT_FAILED, VERSTAT_UNVERIFIED].iter().find_map(|known| value.strip_prefix(known))?;
        let number =
            uri.number().and_then(|number| translate::shown(&number, &numbers::notation_of_party(context, source)));
        let is_callers = number.is_none() || number == signed_caller_number(context, source, invite);
        (is_callers && matches!(level, "" | "-A" | "-B" | "-C")).then(|| value.to_owned())
    })
}

/// Runs `with` on the PASSporTs of the call. `None` if the caller's trunk does not verify.
fn with_passports<T>(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    with: impl FnOnce(&Passports<'_>, &Call<'_>) -> T,
) -> Option<T> {
    let caller = core.caller.as_deref()?;
    let invite = core.setup.invite.as_deref()?;
    let policy = Some(stir_policy(&caller.source)).filter(|policy| policy.verify != Verification::Off)?;
    let from = signed_caller_number(context, &caller.source, invite).unwrap_or_default();
    let received = ShakenReceivedNumbers::from_caller(core, context, caller);
    let call = Call {
        caller: digits(&from),
        called: &received.called_number_forms(),
        to: &received.to_header_number_forms(),
        // An unreadable Date is not a fresh one.
        date: invite.get(Name::Date).map(|date| read_date(date).unwrap_or(Wall(0))),
        at: caller.started,
        max_age: Duration::from_secs(policy.max_age_seconds.into()),
    };
    Some(with(&Passports::parse(invite.values(Name::Identity)), &call))
}

fn read_date(value: &str) -> Option<Wall> {
    let time = DateTimeParser::new().relaxed_weekday(true).parse_timestamp(value).ok()?;
    u64::try_from(time.as_millisecond()).ok().map(Wall)
}

/// The URLs of the certificates that must be fetched before [`verify_call`].
pub(crate) fn missing_certificates(core: &CommonState, context: &NodeContextWithTime<'_>) -> Vec<Arc<str>> {
    let service = &context.settings.stir;
    let now = context.now.wall;
    let missing = with_passports(core, context, |passports, call| {
        let chains = passports.chains(call).unwrap_or_default();
        let mut urls: Vec<_> = chains.iter().flat_map(|chain| service.missing(chain, now)).collect();
        let is_valid =
            |chain: &PassportChain<'_>| service.missing(chain, now).is_empty() && service.verify(chain, now).is_ok();
        // A call with one valid signature does not wait for the repositories of the others.
        if urls.is_empty() || chains.iter().any(is_valid) {
            return Vec::new();
        }
        urls.sort_unstable();
        urls.dedup();
        urls
    });
    missing.unwrap_or_default()
}

/// The claims of the first valid signature.
fn first_valid(
    context: &NodeContextWithTime<'_>,
    passports: &Passports<'_>,
    call: &Call<'_>,
) -> Result<StirRecord, VerificationFailure> {
    let mut failure = VerificationFailure::Unsigned;
    for chain in passports.chains(call)? {
        match context.settings.stir.verify(&chain, context.now.wall) {
            Ok(()) => return Ok(record_of(chain.shaken(), passports, call.caller)),
            Err(own) => failure = failure.or(own),
        }
    }
    Err(failure)
}

/// Verifies the call if its trunk asks for that, and records the result.
///
/// # Errors
/// Returns the failure if the trunk's policy rejects the call for it.
pub(crate) fn verify_call(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
) -> Result<(), VerificationFailure> {
    let Some(valid) = with_passports(core, context, |passports, call| first_valid(context, passports, call)) else {
        return Ok(());
    };
    let Some(caller) = core.caller.as_deref_mut() else { return Ok(()) };
    // A forged header before the valid one must not supply the attestation.
    let result = valid.map(|record| caller.stir = Some(Box::new(record)));
    let policy = stir_policy(&caller.source).verify;
    let (verstat, label, rejects) = match result {
        Ok(()) => (VERSTAT_PASSED, "passed", false),
        Err(failure) if failure.is_unsigned() => (VERSTAT_UNVERIFIED, "unsigned", policy == Verification::Require),
        Err(_) => (VERSTAT_FAILED, "failed", policy != Verification::Mark),
    };
    caller.stir.get_or_insert_default().verstat = verstat.into();
    report_result(
        core,
        None,
        label,
        result.map_or_else(|failure| format!("{verstat}: {failure}"), |()| verstat.into()),
    );
    if rejects { result } else { Ok(()) }
}

/// Sets the `verstat` parameters of an attempt's INVITE. A result goes only with the number that it is about, so not
/// with one that the caller ID policy or a `caller` rule has put in its place.
pub(crate) fn add_verstat(
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    invite: &Message,
    attempt: &CallAttempt,
    to: &mut CopiedInviteDetails<'_>,
) {
    let Some(record) = caller.stir.as_deref().filter(|record| !record.verstat.is_empty()) else { return };
    let callee = attempt.callee();
    let wanted = stir_policy(&callee);
    let notation = numbers::notation_of_party(context, &callee);
    let verified = signed_caller_number(context, &caller.source, invite);
    let is_sent = verified.as_deref().is_none_or(|number| {
        let (sent, _) =
            trunk_rules::sent_number(attempt, rules::NumberField::Caller, translate::caller(number, &notation));
        canonical_number(&sent, number, &notation).as_deref() == Some(number)
    });
    if !wanted.verstat || !is_sent {
        return;
    }
    let mut parameter = [";verstat=", &record.verstat].concat();
    if wanted.verstat_attestation
        && record.verstat == VERSTAT_PASSED
        && stir_policy(&caller.source).verify != Verification::Off
    {
        parameter.extend(["-", record.attestation.as_str()]);
    }
    let is_asserted = verified == caller.identity.asserted;
    let is_from = verified.as_deref() == caller.identity.shown_to(caller.source.to_routing_origin(), &attempt.plan);
    if is_from && (!is_asserted || wanted.orig == Some(SignedCaller::From)) {
        to.from_verstat.clone_from(&parameter);
    }
    if is_asserted {
        to.verstat = parameter;
    }
}

/// Counts a result and writes it to the trace. `attempt` is `None` for the caller's leg.
fn report_result(core: &mut CommonState, attempt: Option<u32>, result: &'static str, text: String) {
    let direction = if attempt.is_some() { TrunkDirection::Egress } else { TrunkDirection::Ingress };
    core.effects.push_back(Effect::Event(Count::Stir { direction, result }));
    core.add_trace_note(TraceNote::Stir { attempt, text: text.into() });
}
