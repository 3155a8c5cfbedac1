//! The features that the matrix combines, one per line.

use super::media::RtpNumbering;
use super::scene::{
    CALLER, FIRST_CARRIER, PBX, RECORDER, SECOND_LINE, TARGET, barge_in, change_codec, hold_and_resume,
    pause_recording, resume_without_offer,
};
use super::setup::Check::{
    Audio, Colleague, Digits, Encryption, FraudCount, Location, Outcome, Price, Recording, Ringback, Siprec,
};
use super::setup::Table::{Acme, AcmeIngress, AcmeTrunks, BothAccounts, CallerTrunk, Did, Root, Screen, TargetTrunk};
use super::setup::{Setup, Table, Takeover};
use call::inquiry::ExternalQueryReply;
use ledger::credit::Money;
use lookup::Answer;
use sip::Method;
use testkit::AgentScript;
use testkit::agent::{PlannedOffer, ScriptedProvisionalResponse, SessionChange};

/// A name, and what it changes in a plain call and its expected result.
pub(super) type Feature = (&'static str, fn(Setup) -> Setup);

/// Features are applied in this order, so an emergency call overrides the outcome that a limit expects.
pub(super) const DIMENSIONS: [&[Feature]; 6] = [SERVICES, PEERS, DELAYS, LIMITS, TAKEOVERS, EMERGENCY];

const SERVICES: &[Feature] = &[
    ("recording", |it| it.key(TargetTrunk, "record = true\nrecord_required = true").expect(Recording, "running")),
    ("paused recording", |it| recorded_by_acme(it).then(pause_recording).expect(Recording, "paused")),
    ("SIPREC", siprec),
    ("two recorders", |it| siprec(it).key(CallerTrunk, "siprec = 'other-recorder'").expect(Siprec, "2")),
    ("transcoding", |it| it.key(TargetTrunk, "transcode = true").party(CALLER, pcma_only).party(TARGET, pcmu_only)),
    ("DTMF in INFO", |it| it.key(TargetTrunk, "dtmf = 'info'").expect(Digits, "INFO 112")),
    ("ringback", |it| it.key(BothAccounts, "announcements.ringback = 'ringback'").expect(Ringback, "audible")),
    ("collect by API", |it| it.then(super::actions::collect)),
    ("third party", |it| it.then(barge_in).expect(Colleague, "joined")),
    ("hold music", |it| on_hold(it).key(BothAccounts, "announcements.hold = 'ringback'")),
];

const PEERS: &[Feature] = &[
    ("100rel", |it| it.key(TargetTrunk, "prack = 'local'").party(TARGET, requires_100rel)),
    ("caller requires 100rel", |it| it.party(CALLER, |caller| caller.headers.push(("Require", "100rel".into())))),
    ("late offer", late_offer),
    ("late to early offer", |it| needs_offer(late_offer(it))),
    ("offer in 183", offer_in_183),
    ("resume without offer", resumed_without_offer),
    ("preconditions", |it| it.key(TargetTrunk, "preconditions = 'local'").party(CALLER, requires_preconditions)),
    ("SDP only in 183", |it| it.party(TARGET, answers_in_183)),
    ("SRTP end to end", |it| (0..RECORDER).fold(it, |it, at| it.party(at, sdes)).expect(Encryption, "SRTP, SRTP")),
    ("SRTP caller", |it| srtp_required(it, CallerTrunk, CALLER).expect(Encryption, "SRTP, RTP")),
    ("SRTP target", |it| srtp_required(it, TargetTrunk, TARGET).expect(Encryption, "RTP, SRTP")),
    ("hold", |it| it.then(hold_and_resume)),
    ("second codec", |it| it.party(TARGET, pcmu_only)),
    ("codec change", |it| it.then(change_codec)),
    ("RTP sequence restart", |it| it.with(|it| it.rtp = RtpNumbering::SequenceRestart)),
    ("DTMF with own SSRC", |it| it.with(|it| it.rtp = RtpNumbering::SeparateEvents)),
    ("carrier failover", |it| first_carrier(it, 503)),
    ("target re-INVITEs at once", |it| moves_at_once(it, TARGET, Method::Invite)),
    ("target UPDATEs at once", |it| moves_at_once(it, TARGET, Method::Update)),
    ("caller re-INVITEs at once", |it| moves_at_once(it, CALLER, Method::Invite)),
    ("PBX re-INVITEs at once", |it| moves_at_once(moves_at_once(it, PBX, Method::Invite), SECOND_LINE, Method::Invite)),
    ("early UPDATE", early_update),
    ("offer in PRACK", offer_in_prack),
];

const DELAYS: &[Feature] = &[
    ("slow caller", |it| it.with(|it| it.slow_parties = vec![CALLER])),
    ("slow callees", |it| it.with(|it| it.slow_parties = vec![TARGET, PBX, SECOND_LINE])),
];

const LIMITS: &[Feature] = &[
    ("blocked number", |it| refused(it).key(Screen, "block_called = ['4477', '11']")),
    ("blocking lookup", |it| looked_up(refused(it), Answer { is_blocked: true, ..Answer::default() })),
    ("blocked LRN", |it| ported(refused(it), "+447900000000").key(Screen, "block_called = ['4479']")),
    ("trunk deny", |it| refused(on_trunk(it)).key(AcmeIngress, "deny = ['4477', '11']")),
    ("no rate", |it| prepaid(refused(it), 9_000_000).with(|it| it.rates = "")),
    ("maximum rate", |it| refused(it).key(Acme, "max_rate = '0.1'")),
    ("no credit", |it| prepaid(refused(it), 0)),
    ("no credit, deck on trunk", |it| prepaid(refused(on_trunk(it)), 0).with(|it| it.has_deck_on_trunk = true)),
    ("credit runs out", |it| prepaid(it, 300_000).expect(Outcome, "cut")),
    ("customer's time limit", |it| on_trunk(it).key(AcmeTrunks, "max_call_seconds = 35").expect(Outcome, "cut")),
    ("carrier's time limit", |it| it.key(TargetTrunk, "max_call_seconds = 35").expect(Outcome, "cut")),
    ("carrier full", |it| refused(it).with(|it| it.policy.full.push("target"))),
    ("account full", account_full),
    ("carrier forbids", |it| first_carrier(refused(it), 403)),
    ("transfers refused", transfers_refused),
    ("fraud limit", |it| it.key(Acme, "fraud.limits = [{ group = 'all', calls = 9 }]").expect(FraudCount, "acme")),
];

pub(super) const TAKEOVERS: &[Feature] = &[
    ("takeover two steps early", |it| takeover(it, Takeover::StepsLeft(2))),
    ("takeover before last step", |it| takeover(it, Takeover::StepsLeft(1))),
    ("takeover after the request to join", |it| takeover(it, Takeover::Joining { after_ms: 1 })),
    ("takeover before the ACK of the join", |it| takeover(it, Takeover::Joining { after_ms: 3 })),
    ("takeover after last step", |it| takeover(it, Takeover::StepsLeft(0))),
    ("takeover when joined", |it| takeover(it, Takeover::Joined)),
    ("takeover when talking", |it| takeover(it, Takeover::Talking)),
];

pub(super) const EMERGENCY: &[Feature] = &[("emergency", emergency)];

fn emergency(setup: Setup) -> Setup {
    let setup = setup.with(|it| it.is_emergency = true).expect(Outcome, "connected").expect(Location, "sent");
    // Nothing is played into an emergency call.
    let setup = if setup.expected[&Audio].contains("playback") { setup.ignore(Audio) } else { setup };
    setup.ignore(Ringback).expect(Price, "free").expect(FraudCount, "")
}

fn moves_at_once(setup: Setup, party: usize, method: Method) -> Setup {
    setup.party(party, |script| script.first_offer = Some(PlannedOffer { method, change: SessionChange::Address }))
}

/// The target answers reliably in a 183, and its 200 has no SDP.
pub(super) fn reliable_early_answer(setup: Setup) -> Setup {
    setup.party(TARGET, |target| {
        answers_in_183(target);
        target.rings[0].reliable = true;
    })
}

/// A mobile network moves the audio from its ringback server to the callee, while only its own leg has PRACK.
fn early_update(setup: Setup) -> Setup {
    let mut setup = reliable_early_answer(setup).key(TargetTrunk, "prack = 'local'");
    setup.offers.push((
        TARGET,
        std::time::Duration::ZERO,
        PlannedOffer { method: Method::Update, change: SessionChange::Address },
    ));
    setup
}

fn offer_in_prack(setup: Setup) -> Setup {
    reliable_early_answer(setup).key(TargetTrunk, "prack = 'local'").party(CALLER, |caller| {
        caller.headers.push(("Require", "100rel".into()));
        caller.moves_in_prack = true;
    })
}

/// For a limit of acme's trunks.
fn on_trunk(setup: Setup) -> Setup {
    setup.with(|it| it.is_excluded |= it.is_by_user)
}

fn takeover(setup: Setup, when: Takeover) -> Setup {
    setup.with(|it| {
        it.takeover = Some(when);
        // The party would send its offer to the failed node, and accept no other until that times out.
        it.is_excluded |=
            matches!(when, Takeover::Joining { .. }) && it.target_calls && it.scripts[TARGET].first_offer.is_some();
    })
}

fn recorded_by_acme(setup: Setup) -> Setup {
    setup.key(AcmeTrunks, "record = true").key(Did, "record = true")
}

fn siprec(setup: Setup) -> Setup {
    setup.key(TargetTrunk, "siprec = 'recorder'\nrecord_required = true").expect(Siprec, "1")
}

fn on_hold(setup: Setup) -> Setup {
    setup.then(|scene| scene.reinvite(CALLER, "inactive")).expect(Audio, "playback, on hold").ignore(Digits)
}

/// A caller without an offer cannot receive early media.
fn late_offer(setup: Setup) -> Setup {
    setup.party(CALLER, |caller| caller.sdp = false).ignore(Ringback)
}

fn needs_offer(setup: Setup) -> Setup {
    setup.key(TargetTrunk, "late_offer = 'never'")
}

fn offer_in_183(setup: Setup) -> Setup {
    let setup = needs_offer(late_offer(setup)).key(CallerTrunk, "prack = 'local'").party(TARGET, answers_in_183);
    setup.party(CALLER, |caller| caller.headers.push(("Supported", "100rel".into())))
}

/// It comes before the steps of other features, such as a hold that must last.
fn resumed_without_offer(setup: Setup) -> Setup {
    needs_offer(setup).with(|it| it.talking.insert(0, resume_without_offer))
}

fn srtp_required(setup: Setup, trunk: Table, party: usize) -> Setup {
    setup.key(trunk, "srtp = 'required'").party(party, sdes)
}

fn first_carrier(setup: Setup, code: u16) -> Setup {
    setup.with(|it| it.has_first_carrier = true).party(FIRST_CARRIER, |carrier| *carrier = AgentScript::refuses(code))
}

fn refused(setup: Setup) -> Setup {
    setup.expect(Outcome, "not called")
}

fn transfers_refused(setup: Setup) -> Setup {
    setup.with(|it| it.refuses_refer = true)
}

fn account_full(setup: Setup) -> Setup {
    refused(setup).with(|it| {
        it.policy.full.push("account:acme");
        it.policy.admit = it.is_direct.then_some(call::input::ChannelRefusal::Channels);
        // A call that the account transfers already holds its channel.
        it.is_excluded |= it.is_dialled && !it.is_direct;
    })
}

fn prepaid(setup: Setup, credit_millionths: i64) -> Setup {
    let credit = (Some(Money(credit_millionths)), Some("acme"));
    setup
        .key(Acme, "billing = 'prepaid'\nbalance = '9'")
        .with(|it| (it.policy.credit, it.policy.credit_account) = credit)
}

fn looked_up(setup: Setup, answer: Answer) -> Setup {
    let row = "lookup = [{ name = 'dip', url = 'sip:192.0.2.99', provides = ['lrn', 'block'], prefixes = ['4477'] }]";
    let reply = Some(ExternalQueryReply::Lookup(lookup::Outcome::Answered(answer)));
    setup.key(Root, row).with(|it| it.policy.replies = vec![reply; 3].into())
}

fn ported(setup: Setup, lrn: &str) -> Setup {
    looked_up(setup, Answer { lrn: lrn.parse().ok(), ..Answer::default() })
}

fn pcma_only(script: &mut AgentScript) {
    script.formats = "8 101";
}

fn pcmu_only(script: &mut AgentScript) {
    script.formats = "0 101";
}

fn sdes(script: &mut AgentScript) {
    script.requires_sdes = true;
}

fn requires_100rel(script: &mut AgentScript) {
    script.requires_100rel = true;
    script.rings[0].reliable = true;
}

fn requires_preconditions(script: &mut AgentScript) {
    script.headers.extend([("Supported", "100rel".to_owned()), ("Require", "precondition".to_owned())]);
    script.more_sdp = "a=curr:qos local sendrecv\r\na=des:qos mandatory local sendrecv\r\n";
}

fn answers_in_183(script: &mut AgentScript) {
    script.rings[0] = ScriptedProvisionalResponse { sdp: true, ..ScriptedProvisionalResponse::plain(100, 183) };
    script.quiet_answer = true;
}
