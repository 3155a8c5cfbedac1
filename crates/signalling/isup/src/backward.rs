//! The messages that follow the IAM: progress, answer and release.
//!
//! A call has at most one ACM, however many callees are tried. `has_acm` means that the caller has been sent it.

use crate::message::{Message, MessageType, code};
use crate::number;

/// Backward call indicators: charge, interworking encountered, and echo control included (Q.763 §3.5).
const DEFAULT_BACKWARD_INDICATORS: [u8; 2] = [0x02, 0x21];
const CALLED_STATUS_MASK: u8 = 0x0c;
const SUBSCRIBER_FREE: u8 = 0x04;
/// Optional backward call indicators: in-band information is available (Q.763 §3.37).
const IN_BAND_INFO_FLAG: u8 = 0x01;

/// Event indicators (Q.763 §3.21).
const EVENT_ALERTING: u8 = 1;
const EVENT_PROGRESS: u8 = 2;
const EVENT_IN_BAND_INFO: u8 = 3;

/// Cause location: network beyond the interworking point, in ITU-T coding (Q.850 §2.2).
const CAUSE_LOCATION_BEYOND_INTERWORKING: u8 = 0x8a;

/// The ACM or CPG for a provisional response with this `status`, based on the `passed` one if there is any.
#[must_use]
pub fn progress(passed: Option<Message>, status: u16, has_sdp: bool, has_acm: bool) -> Message {
    let passed = passed.filter(|passed| matches!(passed.kind(), MessageType::Acm | MessageType::Cpg));
    let adds_in_band = passed.is_none() && has_sdp;
    let event = if has_sdp { EVENT_IN_BAND_INFO } else { EVENT_PROGRESS };
    let mut message = if has_acm {
        convert(passed, MessageType::Cpg, &[event])
    } else {
        convert(passed, MessageType::Acm, &DEFAULT_BACKWARD_INDICATORS)
    };
    if status == 180 {
        message.fixed[0] =
            if has_acm { EVENT_ALERTING } else { (message.fixed[0] & !CALLED_STATUS_MASK) | SUBSCRIBER_FREE };
    }
    if adds_in_band {
        message.set(code::OPTIONAL_BACKWARD_INDICATORS, Some(vec![IN_BAND_INFO_FLAG]));
    }
    message
}

/// The ANM or CON for a 2xx, based on the `passed` one if there is any. `is_withheld` restricts its connected number.
#[must_use]
pub fn answer(passed: Option<Message>, is_withheld: bool, has_acm: bool) -> Message {
    let passed = passed.filter(|passed| matches!(passed.kind(), MessageType::Anm | MessageType::Con));
    let mut message = if has_acm {
        convert(passed, MessageType::Anm, &[])
    } else {
        convert(passed, MessageType::Con, &DEFAULT_BACKWARD_INDICATORS)
    };
    if is_withheld {
        message.values_mut(code::CONNECTED_NUMBER).for_each(number::restrict);
    }
    message
}

/// The REL with a Q.850 `cause`. That is the `passed` one, with its location and diagnostics, if it has this cause.
#[must_use]
pub fn release(passed: Option<Message>, cause: u8) -> Message {
    passed.filter(|passed| passed.cause() == Some(cause)).unwrap_or_else(|| {
        let mut message = Message::new(MessageType::Rel, &[]);
        message.variable = vec![CAUSE_LOCATION_BEYOND_INTERWORKING, 0x80 | cause];
        message
    })
}

/// A message of this `kind` with the parameters of `passed`. The backward call indicators, which decide charging, are
/// mandatory in ACM and CON and optional in CPG and ANM.
fn convert(passed: Option<Message>, kind: MessageType, fixed: &[u8]) -> Message {
    let mut message = Message::new(kind, fixed);
    let Some(passed) = passed else { return message };
    if passed.kind() == kind {
        return passed;
    }
    message.optional = passed.optional;
    if matches!(kind, MessageType::Cpg | MessageType::Anm) {
        message.set(code::BACKWARD_INDICATORS, Some(passed.fixed));
    } else {
        let indicators = message.get(code::BACKWARD_INDICATORS).filter(|value| value.len() == fixed.len());
        message.fixed = indicators.unwrap_or(fixed).to_vec();
        message.set(code::BACKWARD_INDICATORS, None);
    }
    message
}
