//! The results of side commands, and their form in `leader.proto`.

use crate::{TableStoreError, json_fields};
use proto::Empty;
use proto::leader_reply::Outcome as Wire;
use proto::ledger_outcome::Result as LedgerResult;
use serde::{Deserialize, Serialize};

const NO_OUTCOME: &str = "its outcome is unknown to this release";

/// The result of any side command. Nodes before protocol 16 read the variants' names.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each variant is named after its command")]
pub enum SideOutcome {
    Nothing,
    Money(ledger::ChangeOutcome),
    Tokens(access::tokens::TokenChangeOutcome),
    Fraud(fraud::ChangeOutcome),
    Logins(access::logins::LoginChangeOutcome),
    Mail(mail_queue::ChangeOutcome),
    Messaging(messaging::ChangeOutcome),
}

proto::enumerations! {
    access::tokens::TokenChangeOutcome => TokensOutcome { Done, NameTaken, NoAccount, Full }
    access::logins::LoginChangeOutcome => LoginsOutcome { Done, NameTaken, NoLogin, NoAccount, Stale, Full }
    fraud::ChangeOutcome => FraudOutcome { Done, NotFound, Closed, Full }
    messaging::ChangeOutcome => MessagingOutcome { Done, NotFound, TooLarge, Full, Unpriced, OverLimit, NoCredit }
}

impl SideOutcome {
    /// Reads the leader's reply to a side command.
    #[allow(clippy::wildcard_enum_match_arm, reason = "the others are replies to other requests")]
    pub fn from_wire(wire: Wire) -> Result<Self, String> {
        Ok(match wire {
            Wire::Ledger(outcome) => Self::Money(read_ledger(outcome.result.ok_or(NO_OUTCOME)?)?),
            Wire::Tokens(number) => Self::Tokens(Enumeration::from_number(number)?),
            Wire::Fraud(number) => Self::Fraud(Enumeration::from_number(number)?),
            Wire::Messaging(number) => Self::Messaging(Enumeration::from_number(number)?),
            Wire::Logins(number) => Self::Logins(Enumeration::from_number(number)?),
            Wire::Mail(outcome) if outcome.is_full => Self::Mail(mail_queue::ChangeOutcome::Full),
            Wire::Mail(outcome) => Self::Mail(mail_queue::ChangeOutcome::Done(outcome.ids)),
            _ => return Err(NO_OUTCOME.into()),
        })
    }

    /// The leader's reply.
    pub fn into_wire(self) -> Result<Wire, TableStoreError> {
        Ok(match self {
            Self::Nothing => Wire::Done(Empty {}),
            Self::Money(outcome) => Wire::Ledger(proto::LedgerOutcome { result: Some(write_ledger(outcome)?) }),
            Self::Tokens(outcome) => Wire::Tokens(outcome.number()),
            Self::Fraud(outcome) => Wire::Fraud(outcome.number()),
            Self::Messaging(outcome) => Wire::Messaging(outcome.number()),
            Self::Logins(outcome) => Wire::Logins(outcome.number()),
            Self::Mail(mail_queue::ChangeOutcome::Done(ids)) => Wire::Mail(proto::MailOutcome { ids, is_full: false }),
            Self::Mail(mail_queue::ChangeOutcome::Full) => {
                Wire::Mail(proto::MailOutcome { ids: Vec::new(), is_full: true })
            }
        })
    }
}

fn write_ledger(outcome: ledger::ChangeOutcome) -> Result<LedgerResult, TableStoreError> {
    Ok(match outcome {
        ledger::ChangeOutcome::Done => LedgerResult::Done(Empty {}),
        ledger::ChangeOutcome::Known(payment) => LedgerResult::Duplicate(json_fields::write(&payment)?),
        ledger::ChangeOutcome::NoAccount => LedgerResult::NoAccount(Empty {}),
        ledger::ChangeOutcome::Elsewhere(expected) => LedgerResult::OutOfSequence(proto::LedgerPosition { expected }),
        ledger::ChangeOutcome::Stranger => LedgerResult::NotMember(Empty {}),
    })
}

fn read_ledger(result: LedgerResult) -> Result<ledger::ChangeOutcome, String> {
    Ok(match result {
        LedgerResult::Done(_) => ledger::ChangeOutcome::Done,
        LedgerResult::Duplicate(payment) => ledger::ChangeOutcome::Known(json_fields::read(&payment)?),
        LedgerResult::NoAccount(_) => ledger::ChangeOutcome::NoAccount,
        LedgerResult::OutOfSequence(position) => ledger::ChangeOutcome::Elsewhere(position.expected),
        LedgerResult::NotMember(_) => ledger::ChangeOutcome::Stranger,
    })
}
