//! Calls to an app that must be woken first (RFC 8599).

use crate::browsers::{SECOND, end};
use call::input::NextHop;
use call::inquiry::{ExternalQuery, ExternalQueryReply, PushRequest};
use call::{Effect, Input};
use sip::Method;
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{AgentScript, NetworkFaults, World};

const CALLER: usize = 0;
const APP: usize = 1;
/// The user's desk phone, or the trunk `second`.
const OTHER: usize = 2;
const GATEWAY: &str = "[[webhook]]\nname = 'push'\nurl = 'https://push.test'\npush = ['apns']\n\
                       secret = 'whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw'\n";

/// One second into a call to a user with an app, and perhaps a `desk` phone.
fn call(gateway: &str, caller: AgentScript, desk: Option<AgentScript>) -> World {
    let user = "[[user]]\nname = 'ann'\naccount = 'acme'\npassword = 'x'\nextension = '101'\n\
                on_unreachable = 'trunk:second'\n";
    let phones = 1 + usize::from(desk.is_some());
    let mut world =
        World::new(3, NetworkFaults::default(), caller, vec![AgentScript::default(), desk.unwrap_or_default()]);
    world.node.view = view(&[PARTNER_TABLES, user, gateway].concat());
    world.node.policy.contacts = world.agents[APP..].iter().take(phones).map(|phone| phone.address).collect();
    world.node.policy.app = Some(world.agents[APP].address);
    world.node.effects = Some(Vec::new());
    world.call("101");
    world.run_for(SECOND);
    world
}

fn pushes(world: &World) -> Vec<(u32, PushRequest)> {
    let push = |(_, effect): &(call::CallId, Effect)| {
        let Effect::Inquire { id, inquiry } = effect else { return None };
        if let ExternalQuery::Push(push) = &**inquiry { Some((*id, PushRequest::clone(push))) } else { None }
    };
    world.node.effects.iter().flatten().filter_map(push).collect()
}

/// The app registers after the latest push.
fn wake(world: &mut World) {
    let (id, push) = pushes(world).pop().expect("a push");
    let hop = NextHop { uri: Some("sip:awake@192.0.2.2".into()), ..push.hop };
    world.node.input(
        world.now,
        &mut world.net,
        0,
        Input::Replied { id, reply: ExternalQueryReply::Woken(hop.into()).into() },
    );
    world.run_for(SECOND * 2);
}

#[test]
fn woken_app_gets_one_invite_while_the_desk_phone_rings_or_after_it_has_failed() {
    let rings = AgentScript { answers: Vec::new(), ..AgentScript::default() };
    for desk in [None, Some(rings), Some(AgentScript::refuses(480))] {
        let mut world = call(GATEWAY, AgentScript::default(), desk.clone());
        world.run_for(SECOND * 10);
        assert!(world.agents[APP].seen.requests.is_empty(), "{}", world.trace());
        assert_eq!(world.agents[OTHER].seen.invite.is_some(), desk.is_some());
        assert!(world.agents[CALLER].seen.provisionals.contains(&180));
        wake(&mut world);
        wake(&mut world);
        assert_eq!(world.agents[APP].seen.requests, [Method::Invite], "{}", world.trace());
        let invite = world.agents[APP].seen.invite.as_ref().expect("called");
        assert_eq!((invite.uri(), invite.call_id()), ("sip:awake@192.0.2.2", &*pushes(&world)[0].1.call_id));
        assert_eq!(world.agents[CALLER].seen.finals, [200]);
        end(world);
    }
}

#[test]
fn app_that_stays_asleep_is_unreachable() {
    let mut world = call(GATEWAY, AgentScript::default(), None);
    world.run_for(PushRequest::WAKE_TIMEOUT + SECOND);
    wake(&mut world);
    assert!(world.agents[OTHER].is_talking() && world.agents[APP].seen.requests.is_empty(), "{}", world.trace());
    assert_eq!(world.node.books.acquired, 1);
    end(world);
}

#[test]
fn cancelled_call_releases_the_channel_of_a_sleeping_app() {
    let mut world = call(GATEWAY, AgentScript { cancel: Some(SECOND * 2), ..AgentScript::default() }, None);
    world.run_for(SECOND * 60);
    assert_eq!(world.agents[CALLER].seen.finals, [487], "{}", world.trace());
    world.assert_settled();
}

#[test]
fn takeover_repeats_the_push() {
    let mut world = call(GATEWAY, AgentScript::default(), None);
    world.fail_over(SECOND);
    world.run_for(SECOND);
    assert_eq!(pushes(&world).len(), 2, "{}", world.trace());
    wake(&mut world);
    assert!(world.agents[APP].is_talking(), "{}", world.trace());
    end(world);
}

#[test]
fn push_omits_a_withheld_number() {
    for (headers, shown) in [(vec![], Some("+442071239999")), (vec![("Privacy", "id".to_owned())], None)] {
        let world = call(GATEWAY, AgentScript { user: "+442071239999", headers, ..AgentScript::default() }, None);
        assert_eq!(pushes(&world)[0].1.caller.as_deref(), shown);
    }
}

#[test]
fn app_is_called_directly_without_a_gateway_for_its_service_and_account() {
    let foreign = format!("{GATEWAY}account = 'rival'\n[[account]]\nname = 'rival'\ncurrency = 'EUR'\n");
    for gateway in [String::new(), GATEWAY.replace("apns", "fcm"), foreign] {
        let world = call(&gateway, AgentScript::default(), None);
        assert!(pushes(&world).is_empty() && world.agents[APP].seen.invite.is_some(), "{gateway}");
    }
}
