//! The details that only some calls have, as stored in the extension blocks of checkpoints and CDRs.

pub use crate::stored::{EmergencyRole, Findings};
use schema::RoutingNumber;

impl EmergencyRole {
    /// The value in CDRs. Released values never change.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ordinary => "",
            Self::Call => "call",
            Self::Test => "test",
            Self::Callback => "callback",
        }
    }
}

impl Findings {
    /// The LRN of the dialled number.
    pub fn lrn(&self) -> Option<RoutingNumber> {
        RoutingNumber::of_word(self.packed_lrn)
    }

    /// Records that the dialled number is ported to `lrn`, or is not ported.
    pub fn set_lrn(&mut self, lrn: Option<RoutingNumber>) {
        (self.is_dipped, self.packed_lrn) = (true, lrn.map_or(0, RoutingNumber::word));
    }

    /// The details of an attempt that transfers the call to an emergency number; `None` for any other attempt.
    pub fn of_transfer(&self, attempt: u32) -> Option<&Self> {
        self.transfer.as_deref().filter(|_| self.transfer_attempts.contains(&attempt))
    }

    /// A copy with only the fields that are CDR columns.
    pub fn for_cdr(&self) -> Self {
        let (lookups, caller_name, address) = (self.lookups.clone(), self.caller_name.clone(), self.address.clone());
        Self {
            lookups,
            caller_name,
            address,
            emergency: self.emergency,
            linked_calls: self.linked_calls.clone(),
            ..Self::default()
        }
    }
}
