//! Changes of one login, `anna`.

use super::*;

fn ticket(hash: &str) -> Ticket {
    Ticket { hash: hash.into(), expires: Wall(100) }
}

fn change(id: u64, operation: Option<Operation>) -> Change {
    let entry = Entry { at: Wall(10), by: "anna".into(), address: String::new(), action: id.to_string() };
    Change { id, entry, login: operation.map(|operation| ("anna".into(), operation)), policy: None }
}

fn apply(store: &mut Store, id: u64, operation: Operation) -> Outcome {
    store.apply(&change(id, Some(operation)), |account| account == "acme").0
}

fn create(account: &str) -> Operation {
    Operation::Create { role: "customer".into(), account: Some(account.into()), invitation: ticket("invited") }
}

fn set_password(version: u64) -> Operation {
    Operation::SetPassword { version, password: "hash".into(), session: ticket("first") }
}

fn start(version: u64, step: Option<u64>) -> Operation {
    Operation::StartSession { version, step, session: ticket("later") }
}

/// A store in which `anna` has a password of version 2.
fn store() -> Store {
    let mut store = Store::default();
    assert_eq!(apply(&mut store, 1, create("acme")), Outcome::Done);
    assert_eq!(apply(&mut store, 2, set_password(1)), Outcome::Done);
    store
}

#[test]
fn invitation_works_once_but_its_change_may_be_repeated() {
    let mut store = store();
    assert_eq!(apply(&mut store, 2, set_password(1)), Outcome::Done);
    assert_eq!(apply(&mut store, 3, set_password(1)), Outcome::Stale);
    assert_eq!(apply(&mut store, 4, create("acme")), Outcome::NameTaken);
    assert_eq!((store.audit.len(), &store.logins["anna"].invitation), (2, &None));
}

#[test]
fn reset_ends_sessions_and_refuses_a_login_that_was_verified_before() {
    let mut store = store();
    apply(&mut store, 3, Operation::Reset { invitation: ticket("again") });
    assert_eq!(apply(&mut store, 4, start(2, None)), Outcome::Stale);
    assert!(store.logins["anna"].sessions.is_empty() && store.logins["anna"].password.is_none());
}

#[test]
fn one_time_code_is_required_and_accepted_once() {
    let mut store = store();
    let totp = Some(Totp { secret: "SECRET".into(), last_step: 7 });
    apply(&mut store, 3, Operation::SetTotp { version: 2, totp, session: ticket("first") });
    let outcomes: Vec<Outcome> =
        (4..).zip([None, Some(7), Some(8), Some(8)]).map(|(id, step)| apply(&mut store, id, start(3, step))).collect();
    assert_eq!(outcomes, [Outcome::Stale, Outcome::Stale, Outcome::Done, Outcome::Stale]);
}

#[test]
fn sessions_expire_and_are_bounded() {
    let mut store = store();
    assert!(
        ticket("a").admits("a", Wall(99)) && !ticket("a").admits("a", Wall(100)) && !ticket("a").admits("b", Wall(0))
    );
    (3..3 + SESSIONS_MAX as u64).for_each(|id| assert_eq!(apply(&mut store, id, start(2, None)), Outcome::Done));
    assert_eq!(store.logins["anna"].sessions, vec![ticket("later"); SESSIONS_MAX]);
}

#[test]
fn login_of_an_account_needs_the_account_and_ends_with_it() {
    assert_eq!(apply(&mut Store::default(), 1, create("other")), Outcome::NoAccount);
    let mut store = store();
    assert_eq!(store.delete_orphans(|_| true), []);
    assert_eq!(store.delete_orphans(|_| false), [Key::Login("anna".into())]);
    assert!(store.logins.is_empty());
}

#[test]
fn full_audit_log_drops_its_oldest_entry() {
    let mut store = Store::default();
    store.audit.extend((0..AUDIT_MAX as u64).map(|number| (number, (0, change(0, None).entry))));
    assert_eq!(store.apply(&change(1, None), |_| true).1, [Key::Entry(AUDIT_MAX as u64), Key::Entry(0)]);
    assert_eq!(store.audit.len(), AUDIT_MAX);
}

fn sign_on(subject: &str, role: &str) -> Operation {
    Operation::SingleSignOn { subject: subject.into(), role: role.into(), session: ticket("provider") }
}

#[test]
fn single_sign_on_takes_over_no_other_login() {
    let (mut invited, mut external) = (Store::default(), Store::default());
    apply(&mut invited, 1, create("acme"));
    apply(&mut external, 1, sign_on("other", "viewer"));
    for mut store in [store(), invited, external] {
        let before = store.logins.clone();
        assert_eq!(apply(&mut store, 3, sign_on("anna", "admin")), Outcome::NameTaken);
        assert_eq!(store.logins, before);
    }
}

#[test]
fn single_sign_on_follows_the_providers_role_and_gets_no_password() {
    let mut store = Store::default();
    assert_eq!(apply(&mut store, 1, sign_on("anna", "admin")), Outcome::Done);
    assert_eq!(apply(&mut store, 2, sign_on("anna", "viewer")), Outcome::Done);
    assert_eq!(apply(&mut store, 3, Operation::Reset { invitation: ticket("again") }), Outcome::Stale);
    let login = &store.logins["anna"];
    assert_eq!((login.role.as_str(), login.version, login.sessions.len()), ("viewer", 1, 2));
}

#[test]
fn policy_applies_to_password_logins_of_its_roles() {
    let (mut store, policy) = (store(), Policy { second_factor: ["customer".to_owned()].into() });
    assert!(store.apply(&Change { policy: Some(policy), ..change(3, None) }, |_| true).1.contains(&Key::Policy));
    let anna = || store.logins["anna"].clone();
    let logins = [anna(), Login { role: "viewer".into(), ..anna() }, Login { subject: Some("s".into()), ..anna() }];
    assert_eq!(logins.map(|login| store.policy.requires_second_factor(&login)), [true, false, false]);
}

#[test]
fn recovery_code_is_rationed_changes_nothing_else_and_ends_with_the_credentials() {
    let offer = |at: u64| Operation::OfferRecovery { recovery: Ticket { hash: "code".into(), expires: Wall(at) } };
    let promote = || Operation::SetRole { role: "admin".into(), account: None };
    let reset = || Operation::Reset { invitation: ticket("again") };
    for (ending, next) in [(set_password(2), Outcome::Done), (reset(), Outcome::Stale), (promote(), Outcome::Stale)] {
        let mut store = store();
        let before = store.logins["anna"].clone();
        assert_eq!(apply(&mut store, 3, offer(100)), Outcome::Done);
        assert_eq!(apply(&mut store, 4, offer(99 + RECOVERY_INTERVAL_MS)), Outcome::Stale);
        assert_eq!(apply(&mut store, 5, offer(100 + RECOVERY_INTERVAL_MS)), Outcome::Done);
        assert_eq!(Login { recovery: None, ..store.logins["anna"].clone() }, before);
        assert_eq!(apply(&mut store, 6, ending), Outcome::Done);
        assert_eq!(store.logins["anna"].recovery, None);
        assert_eq!(apply(&mut store, 7, offer(100)), next);
    }
}
