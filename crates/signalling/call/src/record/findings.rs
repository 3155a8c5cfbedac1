//! What was found out about a call before it was routed, as stored in the extension blocks of checkpoints and CDRs.

use schema::E164;

/// A call's part in an emergency, as in the CDR column `emergency`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum EmergencyRole {
    /// An ordinary call.
    Ordinary = 0,
    /// A call to an emergency number.
    Call = 1,
    /// A call to an emergency test number.
    Test = 2,
    /// A call that may be the emergency service's callback.
    Callback = 3,
}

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

/// The results of lookups, and the details of an emergency call. Most calls have none.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Findings {
    /// The finished lookups as `NAME=OUTCOME`, separated by spaces.
    #[prost(string, tag = "1")]
    pub lookups: String,
    /// The caller's name from a lookup; empty if there is none.
    #[prost(string, tag = "2")]
    pub caller_name: String,
    /// The call's [`EmergencyRole`].
    #[prost(enumeration = "EmergencyRole", tag = "3")]
    pub emergency: i32,
    /// The address of an emergency caller, in one line.
    #[prost(string, tag = "4")]
    pub address: String,
    /// It is known whether the dialled number is ported (`npdi`, RFC 4694).
    #[prost(bool, tag = "5")]
    pub(crate) is_dipped: bool,
    /// That knowledge came with the caller's INVITE.
    #[prost(bool, tag = "6")]
    pub(crate) is_dipped_by_caller: bool,
    /// The packed digits of the dialled number's LRN; 0 if there is none.
    #[prost(fixed64, tag = "7")]
    packed_lrn: u64,
    /// The trunks that a lookup chose, in order.
    #[prost(string, repeated, tag = "8")]
    pub(crate) route: Vec<String>,
    /// The XML elements of the civic address to send with an emergency call.
    #[prost(string, tag = "9")]
    pub(crate) civic: String,
    /// The caller ID of an emergency call.
    #[prost(string, optional, tag = "10")]
    pub(crate) callback: Option<String>,
    /// The trunks at which the emergency call failed with its location.
    #[prost(string, repeated, tag = "11")]
    pub(crate) without_location: Vec<String>,
    /// The details of the call's last transfer or redirect to an emergency number.
    #[prost(message, optional, boxed, tag = "12")]
    pub(crate) transfer: Option<Box<Findings>>,
    /// The attempts that `transfer` describes.
    #[prost(uint32, repeated, tag = "13")]
    pub(crate) transfer_attempts: Vec<u32>,
    /// The emergency number that `transfer` describes.
    #[prost(string, tag = "14")]
    pub(crate) transfer_number: String,
}

impl Findings {
    /// The LRN of the dialled number.
    pub(crate) fn lrn(&self) -> Option<E164> {
        E164::of_word(self.packed_lrn)
    }

    /// Records that the dialled number is ported to `lrn`, or is not ported.
    pub(crate) fn set_lrn(&mut self, lrn: Option<E164>) {
        (self.is_dipped, self.packed_lrn) = (true, lrn.map_or(0, |lrn| lrn.digits().word()));
    }

    /// The details of an attempt that transfers the call to an emergency number; `None` for any other attempt.
    pub(crate) fn of_transfer(&self, attempt: u32) -> Option<&Self> {
        self.transfer.as_deref().filter(|_| self.transfer_attempts.contains(&attempt))
    }

    /// A copy with only the fields that are CDR columns.
    pub(crate) fn for_cdr(&self) -> Self {
        let (lookups, caller_name, address) = (self.lookups.clone(), self.caller_name.clone(), self.address.clone());
        Self { lookups, caller_name, address, emergency: self.emergency, ..Self::default() }
    }
}
