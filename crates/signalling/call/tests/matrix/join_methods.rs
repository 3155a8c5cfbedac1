//! The ways in which the target joins the caller.

use super::actions;
use super::features::Feature;
use super::scene::{
    CALLER, DID, MOBILE, OTHER_MEMBER, PBX, consult, dial_did, dial_target, join_lines, join_lines_and_leave,
    lose_stream, pick_up, press, refer, replace, replace_and_leave,
};
use super::setup::{Check, Setup, Table};
use testkit::AgentScript;

pub(super) const DIRECT: &str = "direct";
const TO_PBX: &str = "to = 'trunk:pbx'";
const TO_MENU: &str = "to = 'menu:main'";

pub(super) const JOIN_METHODS: &[Feature] = &[
    (DIRECT, |it| dialled(direct(it)).step(dial_target)),
    ("forward", |it| did(it, "to = 'number:+447700900123'")),
    ("forward on busy", |it| did(it, TO_PBX).key(Table::Did, "on_busy = 'number:+447700900123'").party(PBX, busy)),
    ("forward by user", |it| did(it, "to = 'user:away'").with(|it| it.is_by_user = true)),
    ("redirect", |it| did(it, TO_PBX).party(PBX, redirects)),
    ("hunt group", |it| did(it, "to = 'group:hunt'").party(PBX, busy)),
    ("ring-all group", |it| did(it, "to = 'group:outside'").party(OTHER_MEMBER, answers_too_late)),
    ("menu", |it| did(it, TO_MENU).step(press::<1>)),
    ("menu to group", |it| did(it, TO_MENU).step(press::<2>).party(PBX, rings)),
    ("queue overflow", |it| did(it, "to = 'queue:empty'").step(|_| {})),
    ("stream fallback", |it| did(it, "to = 'stream:agent'").step(lose_stream)),
    ("blind transfer", |it| dialled(did(it, TO_PBX)).step(refer)),
    ("transfer after menu", |it| dialled(did(it, TO_MENU)).step(press::<3>).step(refer)),
    ("API transfer", |it| dialled(did(it, TO_PBX)).step(actions::transfer).ignore(Check::Ringback)),
    ("API transfer, phone leaves", |it| dialled(did(it, TO_PBX)).step(actions::transfer_and_leave)),
    ("API transfer from menu", |it| did(it, TO_MENU).step(actions::transfer)),
    ("API transfer from mailbox", |it| did(it, "to = 'voicemail:absent'").step(actions::transfer)),
    ("agent transfer", |it| did(it, "to = 'stream:agent'").step(actions::hand_over)),
    ("attended transfer", |it| dialled(did(it, TO_PBX)).step(consult::<5>).step(join_lines).ignore(Check::Ringback)),
    ("transfer while ringing", |it| dialled(did(it, TO_PBX)).step(consult::<0>).step(join_lines_and_leave)),
    ("Replaces", |it| target_calls(did(it, TO_PBX)).step(replace)),
    ("Replaces, old phone leaves", |it| target_calls(did(it, TO_PBX)).step(replace_and_leave)),
    ("pickup", |it| target_calls(did(it, TO_PBX)).step(pick_up).party(PBX, rings)),
    ("pickup in queue", |it| target_calls(queue(it)).step(pick_up).party(PBX, rings)),
    ("Replaces after queue", |it| target_calls(queue(it)).step(replace)),
    ("API transfer from room", |it| did(it, "to = 'room:board'").step(actions::transfer)),
    ("pickup after menu", |it| target_calls(did(it, TO_MENU)).step(press::<3>).step(pick_up).party(PBX, rings)),
];

fn direct(setup: Setup) -> Setup {
    let setup = setup.with(|it| it.is_direct = true).party(CALLER, |caller| caller.user = DID);
    setup.key(Table::Did, TO_PBX).ignore(Check::CallerCharge)
}

fn did(setup: Setup, to: &'static str) -> Setup {
    setup.key(Table::Did, to).step(dial_did)
}

/// The PBX is the phone of the queue's agent.
fn queue(setup: Setup) -> Setup {
    setup.key(Table::Did, "to = 'queue:staffed'").step(|scene| {
        scene.world.node.policy.contacts = vec![scene.world.agents[PBX].address];
        dial_did(scene);
        scene.wait(1);
    })
}

fn dialled(setup: Setup) -> Setup {
    setup.with(|it| it.is_dialled = true)
}

fn target_calls(setup: Setup) -> Setup {
    let setup = setup.key(Table::TargetTrunk, "account = 'acme'\ningress = { from = ['192.0.2.2'], plan = 'all' }");
    setup.with(|it| it.target_calls = true).ignore(Check::Price).ignore(Check::FraudCount).ignore(Check::Ringback)
}

fn rings(script: &mut AgentScript) {
    script.answers.clear();
}

fn answers_too_late(script: &mut AgentScript) {
    rings(script);
    script.answer_crosses_cancel = true;
}

fn busy(script: &mut AgentScript) {
    *script = AgentScript::refuses(486);
}

fn redirects(script: &mut AgentScript) {
    *script =
        AgentScript { headers: vec![("Contact", format!("<sip:{MOBILE}@192.0.2.100>"))], ..AgentScript::refuses(302) };
}
