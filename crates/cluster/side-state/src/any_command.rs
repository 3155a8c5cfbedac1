//! The list of side commands, with their names in the Raft log and between nodes.

use crate::{SideCommand, SideOutcome, SideTransaction, TableStoreError, json_fields};
use placement::Cluster;
use proto::leader_request::Operation;
use serde::de::MapAccess;
use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize};

/// A command that [`AnySideCommand`] can carry.
pub trait ListedCommand: SideCommand {
    /// Wraps the command.
    fn into_any(self) -> AnySideCommand;

    /// Unwraps its outcome; `None` for that of another command.
    fn own_outcome(outcome: SideOutcome) -> Option<Self::Outcome>;
}

macro_rules! side_commands {
    ($($variant:ident($type:ty), $field:literal, $operation:ident, $outcome:ident $(($value:ident))?;)*) => {
        /// Any side command. Its serde form is the request that nodes before protocol 16 read.
        #[derive(Clone, Debug, Serialize, Deserialize)]
        pub enum AnySideCommand {
            $(#[doc = concat!("The field `", $field, "` of a log entry.")] $variant(Box<$type>),)*
        }

        impl AnySideCommand {
            /// Writes it as a field of a log entry, which releases without the command ignore.
            pub fn write_field<M: SerializeMap>(&self, entry: &mut M) -> Result<(), M::Error> {
                match self { $(Self::$variant(command) => entry.serialize_entry($field, command),)* }
            }

            /// Reads the value of a log entry's field; `None` if this release knows no such command.
            pub fn read_field<'de, M: MapAccess<'de>>(name: &str, entry: &mut M) -> Result<Option<Self>, M::Error> {
                match name {
                    $($field => Ok(entry.next_value::<Option<_>>()?.map(Self::$variant)),)*
                    _ => entry.next_value().map(|serde::de::IgnoredAny| None),
                }
            }

            /// The request in `leader.proto`.
            pub fn to_wire(&self) -> Result<Operation, TableStoreError> {
                match self { $(Self::$variant(command) => json_fields::write(command).map(Operation::$operation),)* }
            }

            /// Reads the result of [`Self::to_wire`].
            pub fn from_wire(operation: &Operation) -> Result<Self, String> {
                $(if let Operation::$operation(json) = operation {
                    return json_fields::read(json).map(Self::$variant);
                })*
                Err("its operation is unknown to this release".into())
            }
        }

        #[allow(unused_parens, reason = "they are the unit outcome if they are empty")]
        impl SideCommand for AnySideCommand {
            type Outcome = SideOutcome;

            fn check_members(&self, cluster: &Cluster) -> Result<(), TableStoreError> {
                match self { $(Self::$variant(command) => command.check_members(cluster),)* }
            }

            fn check_size(&self) -> Result<(), TableStoreError> {
                match self { $(Self::$variant(command) => command.check_size(),)* }
            }

            fn reads_records(&self) -> bool {
                match self { $(Self::$variant(command) => command.reads_records(),)* }
            }

            fn apply(&self, tx: &mut SideTransaction<'_>) -> Result<SideOutcome, TableStoreError> {
                match self {
                    $(Self::$variant(command) => {
                        let ($($value)?) = command.apply(tx)?;
                        Ok(SideOutcome::$outcome $(($value))?)
                    })*
                }
            }
        }

        $(impl ListedCommand for $type {
            fn into_any(self) -> AnySideCommand {
                AnySideCommand::$variant(Box::new(self))
            }

            fn own_outcome(outcome: SideOutcome) -> Option<Self::Outcome> {
                if let SideOutcome::$outcome $(($value))? = outcome { Some({ $($value)? }) } else { None }
            }
        })*
    };
}

// The command, its field in a log entry, its operation in `leader.proto`, and its outcome. All names are released.
side_commands! {
    Money(ledger::Change), "money", Ledger, Money(outcome);
    Tokens(access::tokens::TokenChange), "tokens", Tokens, Tokens(outcome);
    Fraud(fraud::StoreChange), "fraud", Fraud, Fraud(outcome);
    Logins(access::logins::LoginChange), "logins", Logins, Logins(outcome);
    Mail(mail_queue::Change), "mail", Mail, Mail(outcome);
    Voicemail(mailboxes::Change), "voicemail", Voicemail, Nothing;
    Messaging(messaging::Change), "messaging", Messaging, Messaging(outcome);
    Receipts(access::receipts::ReceiptChange), "receipts", Receipts, Nothing;
    Availability(availability::SpanLogChange), "availability", Availability, Nothing;
}
