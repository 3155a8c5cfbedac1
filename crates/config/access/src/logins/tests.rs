//! Changes of one login, `anna`.

use super::*;

fn ticket(hash: &str) -> ExpiringSecret {
    ExpiringSecret { hash: hash.into(), expires: Wall(100) }
}

fn change(id: u64, operation: Option<LoginOperation>) -> LoginChange {
    let entry = AuditEntry { at: Wall(10), by: "anna".into(), address: String::new(), action: id.to_string() };
    LoginChange { id, entry, login: operation.map(|operation| ("anna".into(), operation)), policy: None }
}

fn apply(store: &mut LoginStore, id: u64, operation: LoginOperation) -> LoginChangeOutcome {
    store.apply(&change(id, Some(operation)), |account| account == "acme").0
}

fn create(account: &str) -> LoginOperation {
    LoginOperation::Create { role: "customer".into(), account: Some(account.into()), invitation: ticket("invited") }
}

fn set_password(version: u64) -> LoginOperation {
    LoginOperation::SetPassword { version, password: "hash".into(), session: ticket("first") }
}

fn start(version: u64, step: Option<u64>) -> LoginOperation {
    LoginOperation::StartSession { version, step, session: ticket("later") }
}

/// A store in which `anna` has a password of version 2.
fn store() -> LoginStore {
    let mut store = LoginStore::default();
    assert_eq!(apply(&mut store, 1, create("acme")), LoginChangeOutcome::Done);
    assert_eq!(apply(&mut store, 2, set_password(1)), LoginChangeOutcome::Done);
    store
}

#[test]
fn invitation_works_once_but_its_change_may_be_repeated() {
    let mut store = store();
    assert_eq!(apply(&mut store, 2, set_password(1)), LoginChangeOutcome::Done);
    assert_eq!(apply(&mut store, 3, set_password(1)), LoginChangeOutcome::Stale);
    assert_eq!(apply(&mut store, 4, create("acme")), LoginChangeOutcome::NameTaken);
    assert_eq!((store.audit.len(), &store.logins["anna"].invitation), (2, &None));
}

#[test]
fn reset_ends_sessions_and_refuses_a_login_that_was_verified_before() {
    let mut store = store();
    apply(&mut store, 3, LoginOperation::Reset { invitation: ticket("again") });
    assert_eq!(apply(&mut store, 4, start(2, None)), LoginChangeOutcome::Stale);
    assert!(store.logins["anna"].sessions.is_empty() && store.logins["anna"].password.is_none());
}

#[test]
fn one_time_code_is_required_and_accepted_once() {
    let mut store = store();
    let totp = Some(Totp { secret: "SECRET".into(), last_step: 7 });
    apply(&mut store, 3, LoginOperation::SetTotp { version: 2, totp, session: ticket("first") });
    let outcomes: Vec<LoginChangeOutcome> =
        (4..).zip([None, Some(7), Some(8), Some(8)]).map(|(id, step)| apply(&mut store, id, start(3, step))).collect();
    assert_eq!(
        outcomes,
        [LoginChangeOutcome::Stale, LoginChangeOutcome::Stale, LoginChangeOutcome::Done, LoginChangeOutcome::Stale]
    );
}

#[test]
fn sessions_expire_and_are_bounded() {
    let mut store = store();
    assert!(
        ticket("a").admits("a", Wall(99)) && !ticket("a").admits("a", Wall(100)) && !ticket("a").admits("b", Wall(0))
    );
    (3..3 + MAX_SESSIONS_PER_LOGIN as u64)
        .for_each(|id| assert_eq!(apply(&mut store, id, start(2, None)), LoginChangeOutcome::Done));
    assert_eq!(store.logins["anna"].sessions, vec![ticket("later"); MAX_SESSIONS_PER_LOGIN]);
}

#[test]
fn login_of_an_account_needs_the_account_and_ends_with_it() {
    assert_eq!(apply(&mut LoginStore::default(), 1, create("other")), LoginChangeOutcome::NoAccount);
    let mut store = store();
    assert_eq!(store.delete_orphans(|_| true), []);
    assert_eq!(store.delete_orphans(|_| false), [LoginStoreKey::Login("anna".into())]);
    assert!(store.logins.is_empty());
}

#[test]
fn full_audit_log_drops_its_oldest_entry() {
    let mut store = LoginStore::default();
    store.audit.extend((0..MAX_AUDIT_ENTRIES as u64).map(|number| (number, (0, change(0, None).entry))));
    assert_eq!(
        store.apply(&change(1, None), |_| true).1,
        [LoginStoreKey::Entry(MAX_AUDIT_ENTRIES as u64), LoginStoreKey::Entry(0)]
    );
    assert_eq!(store.audit.len(), MAX_AUDIT_ENTRIES);
}

fn sign_on(subject: &str, role: &str) -> LoginOperation {
    LoginOperation::SingleSignOn { subject: subject.into(), role: role.into(), session: ticket("provider") }
}

#[test]
fn single_sign_on_takes_over_no_other_login() {
    let (mut invited, mut external) = (LoginStore::default(), LoginStore::default());
    apply(&mut invited, 1, create("acme"));
    apply(&mut external, 1, sign_on("other", "viewer"));
    for mut store in [store(), invited, external] {
        let before = store.logins.clone();
        assert_eq!(apply(&mut store, 3, sign_on("anna", "admin")), LoginChangeOutcome::NameTaken);
        assert_eq!(store.logins, before);
    }
}

#[test]
fn single_sign_on_follows_the_providers_role_and_gets_no_password() {
    let mut store = LoginStore::default();
    assert_eq!(apply(&mut store, 1, sign_on("anna", "admin")), LoginChangeOutcome::Done);
    assert_eq!(apply(&mut store, 2, sign_on("anna", "viewer")), LoginChangeOutcome::Done);
    assert_eq!(apply(&mut store, 3, LoginOperation::Reset { invitation: ticket("again") }), LoginChangeOutcome::Stale);
    let login = &store.logins["anna"];
    assert_eq!((login.role.as_str(), login.version, login.sessions.len()), ("viewer", 1, 2));
}

#[test]
fn policy_applies_to_password_logins_of_its_roles() {
    let (mut store, policy) = (store(), SignInPolicy { second_factor: ["customer".to_owned()].into() });
    assert!(
        store
            .apply(&LoginChange { policy: Some(policy), ..change(3, None) }, |_| true)
            .1
            .contains(&LoginStoreKey::Policy)
    );
    let anna = || store.logins["anna"].clone();
    let logins = [anna(), Login { role: "viewer".into(), ..anna() }, Login { subject: Some("s".into()), ..anna() }];
    assert_eq!(logins.map(|login| store.policy.requires_second_factor(&login)), [true, false, false]);
}

#[test]
fn recovery_code_is_rationed_changes_nothing_else_and_ends_with_the_credentials() {
    let offer =
        |at: u64| LoginOperation::OfferRecovery { recovery: ExpiringSecret { hash: "code".into(), expires: Wall(at) } };
    let promote = || LoginOperation::SetRole { role: "admin".into(), account: None };
    let reset = || LoginOperation::Reset { invitation: ticket("again") };
    for (ending, next) in [
        (set_password(2), LoginChangeOutcome::Done),
        (reset(), LoginChangeOutcome::Stale),
        (promote(), LoginChangeOutcome::Stale),
    ] {
        let mut store = store();
        let before = store.logins["anna"].clone();
        assert_eq!(apply(&mut store, 3, offer(100)), LoginChangeOutcome::Done);
        assert_eq!(apply(&mut store, 4, offer(99 + MIN_RECOVERY_CODE_INTERVAL_MS)), LoginChangeOutcome::Stale);
        assert_eq!(apply(&mut store, 5, offer(100 + MIN_RECOVERY_CODE_INTERVAL_MS)), LoginChangeOutcome::Done);
        assert_eq!(Login { recovery: None, ..store.logins["anna"].clone() }, before);
        assert_eq!(apply(&mut store, 6, ending), LoginChangeOutcome::Done);
        assert_eq!(store.logins["anna"].recovery, None);
        assert_eq!(apply(&mut store, 7, offer(100)), next);
    }
}
