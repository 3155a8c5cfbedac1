//! Compatibility with members of older releases, which ignore changes of the ledger and of API tokens, and do not
//! support edits of single rows.

use crate::Error;
use access::logins::LoginOperation;
use access::tokens::Tokens;
use placement::{Cluster, Member};

/// The first protocol version that supports the ledger.
const LEDGER_PROTOCOL: u32 = 6;
/// The first protocol version that supports edits and idempotency keys.
const EDITS_PROTOCOL: u32 = 9;
/// The first protocol version that supports run-time API tokens.
const TOKENS_PROTOCOL: u32 = 9;
/// The first protocol version that supports monthly fees, bundles and invoices.
const FEES_PROTOCOL: u32 = 10;
/// The first protocol version that supports fraud control.
const FRAUD_PROTOCOL: u32 = 10;
/// The first protocol version that distinguishes the fraud limits of one destination group.
const FRAUD_THRESHOLDS_PROTOCOL: u32 = 12;
/// The first protocol version that supports the console's logins and audit log.
const LOGINS_PROTOCOL: u32 = 11;
/// The first protocol version that supports single sign-on and a required second factor.
const SIGN_ON_PROTOCOL: u32 = 17;
/// The first protocol version that supports the recovery codes of logins.
const PASSWORD_RESET_PROTOCOL: u32 = 19;
/// The first protocol version that supports the mail queue.
const MAIL_PROTOCOL: u32 = 15;
/// The first protocol version that supports complete restores.
const RECOVERY_PROTOCOL: u32 = 15;
/// The first protocol version that supports the receipts of API requests.
const RECEIPTS_PROTOCOL: u32 = 17;
/// The first protocol version that records outages and time in service.
const AVAILABILITY_PROTOCOL: u32 = 19;

/// Returns an error while any member runs a release that could not decode or apply this change of the ledger.
pub(crate) fn all_can_apply(cluster: &Cluster, change: &ledger::Change) -> Result<(), Error> {
    if matches!(change, ledger::Change::Renew(_) | ledger::Change::RestorePlans { .. }) {
        return all_support(cluster, FEES_PROTOCOL, "monthly fees are not posted");
    }
    if matches!(change, ledger::Change::Bill { .. } | ledger::Change::RestoreBilling(_)) {
        return all_support(cluster, FEES_PROTOCOL, "invoices and re-ratings cannot be posted");
    }
    if matches!(change, ledger::Change::Recover(_)) {
        return all_can_recover(cluster);
    }
    all_keep_the_ledger(cluster)
}

/// Returns an error while any member runs a release that restores only tables and balances.
pub(crate) fn all_can_recover(cluster: &Cluster) -> Result<(), Error> {
    all_support(cluster, RECOVERY_PROTOCOL, "the backup of another cluster cannot be restored")
}

/// Returns an error while any member runs a release without the ledger, and so would permanently miss a change to it.
pub(crate) fn all_keep_the_ledger(cluster: &Cluster) -> Result<(), Error> {
    all_support(cluster, LEDGER_PROTOCOL, "accounts are not charged")
}

/// Returns an error while any member runs a release without support for edits of single rows. Such a member could not
/// execute an edit if it became leader, and would discard idempotency keys too early.
pub(crate) fn all_know_edits(cluster: &Cluster) -> Result<(), Error> {
    all_support(cluster, EDITS_PROTOCOL, "single rows and idempotency keys cannot be written")
}

/// Returns an error while any member runs a release without API tokens, and so would permanently miss a change to them.
pub(crate) fn all_keep_tokens(cluster: &Cluster) -> Result<(), Error> {
    all_support(cluster, TOKENS_PROTOCOL, "API tokens cannot be changed")
}

/// Rejects a joining node whose release ignores API tokens, if any tokens exist, because no token could be revoked
/// while it is a member.
pub(crate) fn may_join_with(tokens: &Tokens, node: &Member) -> Result<(), Error> {
    match tokens.after(None).find(|token| token.revoked.is_none()) {
        Some(token) if node.protocol < TOKENS_PROTOCOL => Err(Error::Membership(format!(
            "node {} runs a release without run-time API tokens, but the token `{}` exists; upgrade the node, or revoke \
             all tokens",
            node.name, token.name
        ))),
        Some(_) | None => Ok(()),
    }
}

/// Returns an error while any member runs a release without fraud control, and so would not enforce an incident.
pub(crate) fn all_keep_incidents(cluster: &Cluster) -> Result<(), Error> {
    all_support(cluster, FRAUD_PROTOCOL, "fraud incidents cannot be recorded")
}

/// Drops a finding's threshold while any member would ignore it, so that all members open the same incidents.
pub(crate) fn drop_unknown_threshold(cluster: &Cluster, change: &mut fraud::Change) {
    if let fraud::Change::Detect { finding, .. } = change
        && cluster.members().values().any(|member| member.protocol < FRAUD_THRESHOLDS_PROTOCOL)
    {
        finding.threshold = None;
    }
}

/// Rejects a joining node whose release would ignore the active fraud blocks.
pub(crate) fn may_join_with_blocks(blocks: &fraud::BlockIndex, node: &Member) -> Result<(), Error> {
    if blocks.is_empty() || node.protocol >= FRAUD_PROTOCOL {
        return Ok(());
    }
    Err(Error::Membership(format!(
        "node {} runs a release without fraud control, but calls are blocked; upgrade the node, or undo the incidents \
         that `tandem fraud` lists",
        node.name
    )))
}

/// Returns an error while any member runs a release that would permanently miss this change of the logins.
pub(crate) fn all_keep_logins(cluster: &Cluster, change: &access::logins::LoginChange) -> Result<(), Error> {
    if change.policy.is_some() {
        return all_support(cluster, SIGN_ON_PROTOCOL, "a second factor cannot be required");
    }
    if matches!(&change.login, Some((_, LoginOperation::SingleSignOn { .. })))
        || matches!(&change.login, Some((_, LoginOperation::Restore(login))) if login.subject.is_some())
    {
        return all_support(cluster, SIGN_ON_PROTOCOL, "single sign-on is unavailable");
    }
    if matches!(&change.login, Some((_, LoginOperation::OfferRecovery { .. }))) {
        return all_support(cluster, PASSWORD_RESET_PROTOCOL, "passwords cannot be reset by mail");
    }
    all_support(cluster, LOGINS_PROTOCOL, "logins and the audit log cannot be changed")
}

/// Rejects a joining node whose release ignores logins, if any exist, because none could be deleted while it is a member.
/// The same applies to a release that would ignore their policy, or give a password to a login of single sign-on.
pub(crate) fn may_join_with_logins(store: &access::logins::LoginStore, node: &Member) -> Result<(), Error> {
    if node.protocol < SIGN_ON_PROTOCOL
        && (!store.policy.second_factor.is_empty() || store.logins.values().any(|login| login.subject.is_some()))
    {
        return Err(Error::Membership(format!(
            "node {} runs a release without single sign-on and required second factors; upgrade the node, or run \
             `tandem logins policy --no-second-factor` and delete the logins of single sign-on",
            node.name
        )));
    }
    if store.logins.is_empty() || node.protocol >= LOGINS_PROTOCOL {
        return Ok(());
    }
    Err(Error::Membership(format!(
        "node {} runs a release without the console, but logins exist; upgrade the node, or delete the logins that \
         `tandem logins` lists",
        node.name
    )))
}

/// Returns an error while any member runs a release that would miss a change of the messaging state.
pub(crate) fn all_keep_texts(cluster: &Cluster) -> Result<(), Error> {
    all_support(cluster, messaging::MIN_PROTOCOL, "text messages cannot be stored")
}

/// Returns an error while any member runs a release without the mail queue, and so would miss a change to it.
pub(crate) fn all_keep_mail(cluster: &Cluster) -> Result<(), Error> {
    all_support(cluster, MAIL_PROTOCOL, "mail cannot be sent")
}

/// Returns an error while any member runs a release without receipts, and so would miss a change to them.
pub(crate) fn all_keep_receipts(cluster: &Cluster) -> Result<(), Error> {
    all_support(cluster, RECEIPTS_PROTOCOL, "the responses to idempotency keys are not kept")
}

/// Returns an error while any member runs a release that would miss a record of availability.
pub(crate) fn all_keep_availability(cluster: &Cluster) -> Result<(), Error> {
    all_support(cluster, AVAILABILITY_PROTOCOL, "outages are not recorded")
}

fn all_support(cluster: &Cluster, protocol: u32, what: &str) -> Result<(), Error> {
    let older = cluster.members().values().filter(|member| member.protocol < protocol);
    let older: Vec<&str> = older.map(|member| &*member.name).collect();
    if older.is_empty() {
        return Ok(());
    }
    let names = older.join(", ");
    Err(Error::Older(format!(
        "{what} while some nodes run an older release: {names}; upgrade them, or remove those that are permanently lost"
    )))
}
