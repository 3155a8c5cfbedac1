//! Whether an emergency service is a party to the call, so that no limit may end it.

use crate::core::CommonState;
use crate::record::{EmergencyRole, Findings};
use sip::header::Replaces;
use sip::{Message, Name, addr::NameAddr, uri::unescape};

/// Marks the Contact that an emergency call shows to the call with which an attended transfer links it. No party can
/// write that header, and the other call's checkpoint has it as the dialog's remote target.
pub(super) const EMERGENCY_CONTACT_PARAMETER: &str = ";emergency";
/// Ends our tag in the dialog with an emergency caller. An attended transfer names that dialog only by its tags, and
/// its call may be on another node. A forged suffix matches no dialog.
pub(super) const EMERGENCY_TAG_SUFFIX: &str = "-sos";

impl CommonState {
    /// Whether an emergency or test number was dialled, or was reached by a transfer or redirect.
    pub(crate) fn is_emergency(&self) -> bool {
        self.caller.as_ref().is_some_and(|caller| caller.is_emergency)
            || self.emergency_transfer().is_some()
            || self.is_linked_to_emergency()
    }

    /// Whether the limits of the call's other legs are suspended. A test number does not suspend them, because it would
    /// keep an expensive leg up without credit.
    pub(crate) fn has_emergency_exemption(&self) -> bool {
        self.has_own_emergency_exemption()
            || self.media.bridge_members().iter().any(|it| it.received.report.is_emergency)
    }

    /// Like [`Self::has_emergency_exemption`], without the other calls of a bridge.
    pub(crate) fn has_own_emergency_exemption(&self) -> bool {
        let ringing =
            self.change.transfer.as_ref().filter(|transfer| transfer.has_rung).and_then(|it| it.refer.as_deref());
        self.calls_emergency_service() || self.is_linked_to_emergency() || ringing.is_some_and(names_emergency_call)
    }

    pub(super) fn calls_emergency_service(&self) -> bool {
        let dialled = self.caller.as_ref().and_then(|caller| caller.findings.as_deref());
        dialled.into_iter().chain(self.emergency_transfer()).any(|findings| findings.emergency() == EmergencyRole::Call)
    }

    /// The details of a transferred or redirected emergency leg that is ringing or connected.
    fn emergency_transfer(&self) -> Option<&Findings> {
        let findings = self.caller.as_ref()?.findings.as_ref()?;
        self.resources.held_egress_channels().iter().find_map(|channel| findings.of_transfer(channel.attempt))
    }

    fn is_linked_to_emergency(&self) -> bool {
        let mut legs = self.leg_pairs.first().into_iter().flat_map(|path| &path.legs);
        legs.any(|leg| leg.flow.is_between_calls() && leg.dialog.remote_target().ends_with(EMERGENCY_CONTACT_PARAMETER))
    }
}

/// Whether a REFER asks to replace the caller of an emergency call.
pub(crate) fn names_emergency_call(refer: &Message) -> bool {
    let target = refer.get(Name::ReferTo).and_then(NameAddr::parse);
    let dialog = target.and_then(|target| unescape(target.parsed_uri()?.header_values("Replaces").next()?));
    dialog.as_deref().and_then(Replaces::parse).is_some_and(|dialog| dialog.to_tag.ends_with(EMERGENCY_TAG_SUFFIX))
}
