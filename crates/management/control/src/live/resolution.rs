//! `tandem cluster resolve`: continues with one of several diverged histories.

use super::Control;
use super::cluster::no_node;
use api::Problem;
use ledger::credit::Money;
use primitives::clock::Wall;
use raft_store::{Authorship, HistoryDifference, ResolutionError};

impl Control {
    pub(super) async fn resolve_histories(
        &self,
        request: api::ResolveRequest,
        by: Authorship,
    ) -> Result<api::Resolution, Problem> {
        let api::ResolveRequest { keep, dry_run, .. } = request;
        let tables = &self.parts.tables;
        let cluster = tables.cluster();
        if cluster.member_named(&keep).is_none() {
            return Err(no_node(&keep));
        }
        if keep != self.local.name {
            let what =
                format!("you are querying `{}`, but only `{keep}` itself can continue its history", self.local.name);
            return Err(Problem::new(409, what).hint("run it on that host, or give its address with --node"));
        }
        // The members must not be left waiting if the client disconnects.
        let resolving = tables.clone();
        let resolved = tokio::spawn(async move { resolving.resolve_histories(by, dry_run).await }).await;
        let resolution = resolved.map_err(|error| Problem::new(500, error.to_string()))?.map_err(explain_error)?;
        let name = |node| cluster.member(node).map_or_else(String::new, |member| member.name.to_string());
        let others = resolution.differences.into_iter().map(|other| describe_difference(name(other.node), other));
        let missing = resolution.missing.into_iter().map(name).collect();
        Ok(api::Resolution { keep, dry_run, others: others.collect(), missing })
    }
}

fn explain_error(error: ResolutionError) -> Problem {
    let what = error.to_string();
    match error {
        ResolutionError::Needless => Problem::new(409, what),
        ResolutionError::NoMajority(_) => Problem::new(409, what)
            .hint("start them; if they are permanently lost, use `tandem cluster remove` or `tandem cluster rescue`"),
        ResolutionError::NotSaved { .. } => Problem::new(503, what).hint("check its disk and its log, and try again"),
        ResolutionError::Store(error) => error.into(),
    }
}

fn describe_difference(node: String, difference: HistoryDifference) -> api::ReplacedHistory {
    let mut history = api::ReplacedHistory { node, saved_in: difference.saved_in, ..api::ReplacedHistory::default() };
    for revision in difference.revisions {
        let info = revision.info;
        history.revisions.push(api::ReplacedRevision {
            revision: info.revision,
            at: api::show_time(info.at),
            who: info.author(),
            rows: info.rows(),
            comment: info.comment,
            changes: revision.lines,
        });
    }
    for payment in difference.payments {
        history.payments.push(api::ReplacedPayment {
            account: payment.account.to_string(),
            reference: payment.reference,
            amount: show_amount(payment.amount),
            at: api::show_time(Wall(payment.at)),
            correction: payment.correction,
        });
    }
    for (number, account) in difference.invoices {
        history.invoices.push(api::ReplacedInvoice { number, account: account.to_string() });
    }
    let describe_charges = |(account, amount): (schema::Name, Money)| api::ReplacedCallCharges {
        account: account.to_string(),
        amount: show_amount(amount),
    };
    history.call_charges = difference.call_charges.map(|charges| charges.into_iter().map(describe_charges).collect());
    for balance in difference.balances {
        history.balances.push(api::ReplacedBalance {
            account: balance.account.to_string(),
            kept: balance.kept.map(show_amount),
            other: show_amount(balance.other),
        });
    }
    history
}

/// The account may not exist in the kept tables, so its currency is not known.
fn show_amount(amount: Money) -> String {
    ledger::shown(amount, None)
}
