//! Mails to the customers whose next fees will take their last credit.

use super::{addressed, mailer};
use crate::billing::accounts::standing;
use crate::billing::credit_forecast::day_to_warn_of;
use mail_queue::{Change, ChangeOutcome, Content};
use raft_store::Handle;
use schema::{Account, Name};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The interval between two forecasts for all accounts.
const FEE_REMINDER_INTERVAL: Duration = Duration::from_secs(60);

/// Reminds each account once per day of fees. The mail queue drops the repetitions of another leader.
#[derive(Default)]
pub(crate) struct FeeReminders {
    checked_at: Option<Instant>,
    /// The day of the fees of which each account was last reminded.
    reminded: BTreeMap<Name, String>,
}

impl FeeReminders {
    /// Queues the reminders that are due. Those that cannot be queued are due again in the next round.
    pub(crate) async fn send(&mut self, tables: &Handle) {
        if self.checked_at.is_some_and(|at| at.elapsed() < FEE_REMINDER_INTERVAL) || mailer(tables).is_err() {
            return;
        }
        self.checked_at = Some(Instant::now());
        let view = tables.view();
        self.reminded.retain(|name, _| view.account(name).is_some());
        for account in view.tables().accounts().values() {
            if account.email.is_empty() || account.fees.is_empty() {
                continue;
            }
            let figures = standing(account, &tables.ledger(), api::now());
            let Some(day) = day_to_warn_of(&figures) else { continue };
            if self.reminded.get(&account.name).is_some_and(|reminded| reminded == day) {
                continue;
            }
            let key = format!("fees {} {day}", account.name);
            let messages = addressed(account, &key, &compose_reminder(account, &figures, day));
            if !matches!(tables.submit(Change::Enqueue(messages)).await, Ok(ChangeOutcome::Done(_))) {
                tracing::warn!(account = &*account.name, "mail: failed to queue a fee reminder; retrying");
                return;
            }
            self.reminded.insert(account.name.clone(), day.to_owned());
        }
    }
}

fn compose_reminder(account: &Account, figures: &api::Account, day: &str) -> Content {
    let (name, currency) = (&account.name, account.currency);
    let fees = figures.stopping_fees.as_deref().unwrap_or_default();
    let body = format!(
        "On {day}, fees of {fees} {currency} will be due on your account {name}. Its balance is {} \
         {currency}, so it will have no credit left for calls.\n\n\
         Please make a payment before that day, so that your calls are not interrupted.\n",
        figures.balance
    );
    Content::Text { subject: format!("Payment needed on account {name} before {day}"), body }
}
