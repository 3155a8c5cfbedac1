//! STIR/SHAKEN in a call: what the caller's INVITE claims, its verification, and the signing of our INVITEs.

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::Try;
use crate::core::caller::Caller;
use crate::effect::{Direction, Effect, Event as Count};
use crate::identity::asserted::{CallerDetails, Carried, asserted, parameters};
use crate::identity::numbers;
use crate::identity::source::Source;
use crate::note::Note;
use crate::record::StirRecord;
use schema::{Attestation, E164, Identity, Stir, Verification};
use sip::{Builder, Message, Name};
use std::sync::Arc;
use std::time::Duration;
use stir::{Call, Chain, Failure, Passports};

/// How long a call waits for the certificates of its signers.
pub(crate) const CERTIFICATE_WAIT: Duration = Duration::from_secs(2);

/// The values of `verstat` (3GPP TS 24.229 §7.2A.20).
const PASSED: &str = "TN-Validation-Passed";
const FAILED: &str = "TN-Validation-Failed";
const UNVERIFIED: &str = "No-TN-Validation";

fn policy(party: &Source) -> &Stir {
    party.trunk().map_or(Stir::DEFAULT, |trunk| trunk.stir())
}

fn digits(number: &str) -> &str {
    number.strip_prefix('+').unwrap_or(number)
}

/// What an INVITE claims: the SHAKEN PASSporT for its caller and, from a trusted peer whose calls we do not verify, its
/// `verstat`.
pub(crate) fn claims(env: &Env<'_>, source: &Source, invite: &Message) -> Option<Box<StirRecord>> {
    let is_believed = policy(source).verify == Verification::Off && source.trunk().is_some_and(|it| it.is_trusted());
    let verstat = if is_believed { verstat_in(invite).unwrap_or_default() } else { String::new() };
    let mut record = StirRecord { verstat, ..StirRecord::default() };
    let passports = Passports::parse(invite.lines(Name::Identity));
    let from = passports.shaken().and_then(|_| numbers::presented(env, source, invite));
    if let Some(shaken) = from.and_then(|from| passports.shaken_for(digits(&from))) {
        (record.attestation, record.origid, record.x5u) =
            (shaken.attestation().into(), shaken.origid().into(), shaken.x5u().into());
    }
    (record != StirRecord::default()).then(|| Box::new(record))
}

/// The `verstat` of the caller's number. Some carriers append the attestation, as in `TN-Validation-Passed-B`.
fn verstat_in(invite: &Message) -> Option<String> {
    let addresses = asserted(invite).into_iter().chain(invite.from()).filter(|address| address.uri.contains("verstat"));
    addresses.filter_map(|address| address.parsed_uri()).find_map(|uri| {
        let found = parameters(&uri, &["verstat"]);
        let (_, value) = found.split_once('=')?;
        let level = [PASSED, FAILED, UNVERIFIED].iter().find_map(|known| value.strip_prefix(known))?;
        matches!(level, "" | "-A" | "-B" | "-C").then(|| value.to_owned())
    })
}

/// Runs `with` on the PASSporTs that vouch for the call. `None` if the caller's trunk does not verify.
fn with_chain<T>(core: &Core, env: &Env<'_>, with: impl FnOnce(Result<Chain<'_>, Failure>) -> T) -> Option<T> {
    let (caller, invite) = (core.caller.as_deref()?, core.invite.as_deref()?);
    let policy = Some(policy(&caller.source)).filter(|policy| policy.verify != Verification::Off)?;
    let from = numbers::presented(env, &caller.source, invite).unwrap_or_default();
    let to = invite.to().and_then(|to| numbers::called(env, &caller.source, &to.parsed_uri()?.number()?).ok());
    let call = Call {
        caller: digits(&from),
        called: digits(&caller.called),
        to: digits(to.as_deref().unwrap_or_default()),
        at: caller.started,
        max_age: Duration::from_secs(policy.max_age_seconds.into()),
    };
    Some(with(Passports::parse(invite.lines(Name::Identity)).chain(&call)))
}

/// The URLs of the certificates that must be fetched before [`verify`].
pub(crate) fn missing_certificates(core: &Core, env: &Env<'_>) -> Vec<Arc<str>> {
    with_chain(core, env, |chain| Some(env.settings.stir.missing(&chain.ok()?, env.now.wall)))
        .flatten()
        .unwrap_or_default()
}

/// Verifies the call if its trunk asks for that, and records the result.
///
/// # Errors
/// Returns the failure if the trunk's policy rejects the call for it.
pub(crate) fn verify(core: &mut Core, env: &Env<'_>) -> Result<(), Failure> {
    let Some(result) = with_chain(core, env, |chain| env.settings.stir.verify(&chain?, env.now.wall)) else {
        return Ok(());
    };
    let Some(caller) = core.caller.as_deref_mut() else { return Ok(()) };
    let policy = policy(&caller.source).verify;
    let (verstat, label, rejects) = match result {
        Ok(()) => (PASSED, "passed", false),
        Err(failure) if failure.is_unsigned() => (UNVERIFIED, "unsigned", policy == Verification::Require),
        Err(_) => (FAILED, "failed", policy != Verification::Mark),
    };
    caller.stir.get_or_insert_default().verstat = verstat.into();
    report(core, None, label, result.map_or_else(|failure| format!("{verstat}: {failure}"), |()| verstat.into()));
    if rejects { result } else { Ok(()) }
}

/// The `verstat` parameter for the caller's number towards `callee`, with its `;`. Empty if there is no result, or if
/// the caller ID policy has replaced the number that it is about.
pub(crate) fn verstat(env: &Env<'_>, caller: &Caller, invite: &Message, callee: &Source) -> String {
    let known = caller.stir.as_deref().filter(|record| !record.verstat.is_empty() && policy(callee).verstat);
    let known = known.filter(|_| numbers::presented(env, &caller.source, invite) == caller.identity.asserted);
    known.map_or_else(String::new, |record| [";verstat=", &record.verstat].concat())
}

/// Adds our Identity header to an attempt's INVITE, if its trunk asks for one: a SHAKEN PASSporT for an unsigned call,
/// or a `div` PASSporT for a signed one that one of our numbers has forwarded.
pub(crate) fn sign(
    core: &mut Core,
    env: &Env<'_>,
    caller: &Caller,
    details: &CallerDetails<'_>,
    attempt: &mut Try,
    builder: &mut Builder,
) {
    let Some(trunk) = attempt.plan.target.trunk() else { return };
    let Some(name) = trunk.stir().sign.as_deref().filter(|_| details.signature != Carried::Redirected) else { return };
    let called = digits(attempt.plan.called.split(';').next().unwrap_or_default());
    let is_signed =
        details.signature == Carried::Callers && caller.stir.as_ref().is_some_and(|it| !it.origid.is_empty());
    let diverted = if is_signed { forwarder(core, env, caller, called) } else { None };
    if is_signed && diverted.is_none() {
        return;
    }
    // Verifiers compare with P-Asserted-Identity if there is one. A signature would reveal a withheld number.
    let asserts = env.view.notation(attempt.plan.target.as_origin()).reads(Identity::Asserted);
    let shown = if asserts || caller.hidden { &caller.identity.asserted } else { &caller.identity.from };
    let number = shown.as_deref().filter(|_| trunk.is_trusted() || !caller.hidden);
    let number = number.and_then(|number| Some((number.strip_prefix('+')?, number.parse::<E164>().ok()?)));
    let leg = Some(attempt.number);
    let Some((from, number)) = number.filter(|_| called.bytes().all(|byte| byte.is_ascii_digit())) else {
        return report(core, leg, "no_number", "not signed: the caller or callee has no phone number to sign".into());
    };
    let Some(key) = env.settings.stir.key(name) else {
        return report(core, leg, "no_key", format!("not signed: node.toml has no key `{name}` in [stir]"));
    };
    if let Some(diverted) = diverted {
        builder.add(Name::Identity, key.div(from, called, env.now.wall, &diverted));
        return report(core, leg, "div", format!("signed as forwarded by +{diverted}"));
    }
    let attestation = attestation(env, caller, attempt, number).as_str();
    // All attempts have the same one, also after a takeover.
    let origid = stir::origid(&format!("{} {}", core.id, caller.call_id));
    builder.add(Name::Identity, key.shaken(from, called, env.now.wall, attestation, &origid));
    report(core, leg, attestation, format!("signed with attestation {attestation}, origid {origid}"));
    let (attestation, x5u) = (attestation.into(), key.url().into());
    attempt.signed = Some(Box::new(StirRecord { attestation, origid, x5u, verstat: String::new() }));
}

/// The number that a signed call was placed to, if it now goes to `called` instead and we may vouch for that: the
/// number is the DID that was called here, or belongs to the account that sent the call back to us.
fn forwarder(core: &Core, env: &Env<'_>, caller: &Caller, called: &str) -> Option<String> {
    let passports = Passports::parse(core.invite.as_deref()?.lines(Name::Identity));
    let from = passports.diverted_from(called)?;
    let number: E164 = format!("+{from}").parse().ok()?;
    let is_called_here = digits(&caller.called) == from && env.view.number(number).is_some();
    (is_called_here || env.view.owns(&caller.source.account(), number)).then(|| from.to_owned())
}

/// The attestation that the caller's right to `number` supports (RFC 8588 §4).
fn attestation(env: &Env<'_>, caller: &Caller, attempt: &Try, number: E164) -> Attestation {
    let account = caller.source.account();
    let assigned = match &caller.source {
        Source::User(user) => user.caller,
        Source::Trunk(trunk) => trunk.ingress.as_ref().and_then(|ingress| ingress.default_caller),
    };
    // A carrier that delivers a call to a DID has an account too, but is not the call's originator.
    let is_customer = !account.is_empty() && attempt.plan.forwarded_by.is_none();
    if env.view.owns(&account, number) || is_customer && assigned == Some(number) {
        return Attestation::A;
    }
    policy(&caller.source).attestation.unwrap_or(if is_customer { Attestation::B } else { Attestation::C })
}

/// Counts a result and writes it to the trace. `attempt` is `None` for the caller's leg.
fn report(core: &mut Core, attempt: Option<u32>, result: &'static str, text: String) {
    let direction = if attempt.is_some() { Direction::Egress } else { Direction::Ingress };
    core.out.push_back(Effect::Event(Count::Stir { direction, result }));
    core.note(Note::Stir { attempt, text: text.into() });
}
