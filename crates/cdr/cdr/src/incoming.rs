//! A customer's incoming and missed calls, as reports and call logs count them.

use crate::{Cdr, Column};

/// The reasons of rows that only carry a charge, and connected nobody.
const CHARGE_ONLY_REASONS: [&str; 3] = ["answered too late", "answer not used", "waiting for transfer"];

/// A call to one of an account's DIDs from outside the account.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IncomingCall<'r> {
    /// The DID, as +E.164.
    pub did: &'r str,
    /// No phone, trunk, forwarding target, stream or room answered. A menu, queue, mailbox or announcement may have.
    pub is_missed: bool,
}

impl Cdr {
    /// The DID of `account` that an outside party called, if this row is any attempt of such a call.
    #[must_use]
    pub fn incoming_did(&self, account: &str) -> Option<&str> {
        if account.is_empty() || self.get(Column::IngressAccount) == account {
            None
        } else if self.get(Column::DidAccount) == account {
            Some(self.get(Column::Did))
        } else {
            // Another account has forwarded or transferred the call, or the row is from before data format 14.
            let is_called = self.get(Column::EgressAccount) == account && self.get(Column::Direction) == "inbound";
            is_called.then(|| self.called_number())
        }
    }

    /// The incoming call of `account` that this row stands for. Of a call's rows, that is the one in which a party
    /// answered, or else the final one.
    #[must_use]
    pub fn incoming(&self, account: &str) -> Option<IncomingCall<'_>> {
        let did = self.incoming_did(account).filter(|_| !self.is_charge_only())?;
        let is_taken = self.is_answered()
            && self.service().is_none_or(|kind| matches!(kind, "stream" | "room") && self.is_final());
        (is_taken || self.is_final()).then_some(IncomingCall { did, is_missed: !is_taken })
    }

    /// The kind of destination, such as `menu`, if Tandem itself was the called party.
    #[must_use]
    pub fn service(&self) -> Option<&str> {
        let (kind, _) = self.get(Column::EgressTrunk).split_once(':')?;
        ["menu", "queue", "room", "voicemail", "announcement", "stream", "bridge", "echo"]
            .contains(&kind)
            .then_some(kind)
    }

    /// Whether the row only carries a charge, and is no leg of its call.
    #[must_use]
    pub fn is_charge_only(&self) -> bool {
        CHARGE_ONLY_REASONS.contains(&self.get(Column::Reason))
    }
}
