//! Classifies how the setup of a call ended, for the metrics per customer.

/// How the setup of an authenticated call ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SetupResult {
    /// The call was answered.
    Answered,
    /// The callee was busy, absent or did not answer, or the caller cancelled. NER counts these as delivered.
    Unanswered,
    /// Any other failure.
    Failed,
}

impl SetupResult {
    /// The result of a call whose caller was sent the failure status `code`.
    pub(crate) const fn of_failure(code: u16) -> Self {
        if matches!(code, 480 | 486 | 487 | 600 | 603 | 607) { Self::Unanswered } else { Self::Failed }
    }
}

/// The `reason` label for a call that the switch itself ended with this status and Q.850 cause; `None` for a ring
/// timeout. `is_routed` means that an attempt had begun, so that a lack of channels is the callee's.
pub(crate) const fn reason_of(code: u16, q850: u16, is_routed: bool) -> Option<&'static str> {
    Some(match (code, q850) {
        (480, 20) => "not_registered",
        (480, 19) => return None,
        (402, _) => "credit",
        (403, _) | (480, 21) => "blocked",
        (404, 3) => "no_route",
        (404 | 484, _) => "invalid_number",
        (482 | 483, _) => "loop",
        (488, _) => "media",
        (400 | 420 | 422, _) => "bad_request",
        (503, 34) | (486, 17) if is_routed => "egress_capacity",
        (503, 34) => "channels",
        (503, 42) => "cps",
        (408, _) | (503, 38) => "unreachable",
        _ => "unavailable",
    })
}
