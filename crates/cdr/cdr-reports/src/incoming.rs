//! One account's incoming and missed calls, by DID, SIP user and period.

use crate::calls::fold;
use crate::range::TimeRange;
use crate::report::MAX_ROWS;
use cdr::{Cdr, Column, Error, Filter, Period, Store};
use primitives::clock::Wall;
use std::collections::{BTreeMap, BTreeSet};

/// What the rows are grouped by.
#[derive(Clone, Copy, Debug, Default)]
pub struct IncomingCallsGrouping {
    /// The DID that was called.
    pub did: bool,
    /// The user that answered. A missed call counts for every user that it was offered to.
    pub user: bool,
    /// The period in which the call ended.
    pub period: Option<Period>,
}

/// The calls of one group. A value that is not grouped by is `None`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct IncomingCallsRow {
    /// The name of the period, in local time.
    pub period: Option<String>,
    /// The DID.
    pub did: Option<String>,
    /// The SIP user; empty for calls that reached none of the account's.
    pub user: Option<String>,
    /// The answered calls.
    pub answered: u64,
    /// The [missed](cdr::IncomingCall::is_missed) calls.
    pub missed: u64,
    /// The talk time with the party that answered first.
    pub talk_ms: u64,
}

#[derive(Default)]
struct Call {
    /// The DID and the end of the row that stands for the call.
    concluded: Option<(String, Wall)>,
    /// The talk time, if the call was answered.
    talk_ms: Option<u64>,
    users: BTreeSet<String>,
}

impl Call {
    fn add(&mut self, account: &str, row: &Cdr) {
        if self.talk_ms.is_some() || row.incoming_did(account).is_none() {
            return;
        }
        if let Some(incoming) = row.incoming(account) {
            self.concluded = Some((incoming.did.to_owned(), row.ended()));
            if !incoming.is_missed {
                self.talk_ms = Some(row.integer(Column::DurationMs).unwrap_or(0));
                self.users.clear();
            }
        }
        let user = row.get(Column::EgressUser);
        if !user.is_empty() && row.get(Column::EgressAccount) == account {
            self.users.insert(user.to_owned());
        }
    }
}

impl IncomingCallsRow {
    fn count(&mut self, talk_ms: Option<u64>) {
        self.answered += u64::from(talk_ms.is_some());
        self.missed += u64::from(talk_ms.is_none());
        self.talk_ms += talk_ms.unwrap_or(0);
    }
}

/// The rows by period, DID and user, and the total, in which each call counts once.
///
/// # Errors
/// The store failed, or there are too many calls or rows.
pub fn report(
    store: &dyn Store,
    account: &str,
    range: &TimeRange,
    by: IncomingCallsGrouping,
) -> Result<(Vec<IncomingCallsRow>, IncomingCallsRow), Error> {
    let (since, until) = (Some(range.since), Some(range.until));
    let filter = Filter { since, until, account: Some(account.to_owned()), ..Filter::default() };
    let (mut groups, mut total) = (BTreeMap::<_, IncomingCallsRow>::new(), IncomingCallsRow::default());
    let finish = |Call { concluded, talk_ms, mut users }: Call| {
        let Some((did, ended)) = concluded.filter(|_| groups.len() <= MAX_ROWS) else { return };
        total.count(talk_ms);
        if !by.user || users.is_empty() {
            users = BTreeSet::from([String::new()]);
        }
        for user in users {
            let key = (range.start_of(by.period, ended), by.did.then(|| did.clone()), by.user.then_some(user));
            groups.entry(key).or_default().count(talk_ms);
        }
    };
    fold(store, filter, |call: &mut Call, row| call.add(account, row), finish)?;
    if groups.len() > MAX_ROWS {
        return Err(Error::Invalid(format!("more than {MAX_ROWS} rows; shorten the range or group by less")));
    }
    let label = |start: Option<Wall>| range.label(by.period?, start?);
    let rows =
        groups.into_iter().map(|((start, did, user), row)| IncomingCallsRow { period: label(start), did, user, ..row });
    Ok((rows.collect(), total))
}
