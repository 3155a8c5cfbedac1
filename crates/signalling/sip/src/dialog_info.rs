//! Dialog state documents for busy lamp fields (BLF, RFC 4235).

/// The body's content type.
pub const DIALOG_INFO_CONTENT_TYPE: &str = "application/dialog-info+xml";

/// A dialog's state (RFC 4235 §3.7.1).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BlfDialogState {
    /// No dialog; phones turn the lamp off.
    Terminated,
    /// The user is making a call that is not yet answered.
    Proceeding,
    /// The user's phone is ringing.
    Early,
    /// The call is answered.
    Confirmed,
}

/// Builds the full state of `entity`, the URI that the subscriber requested. `version` increases with each
/// notification.
#[must_use]
pub fn dialog_info(entity: &str, version: u32, progress: BlfDialogState) -> String {
    let (state, direction) = match progress {
        BlfDialogState::Terminated => ("terminated", ""),
        BlfDialogState::Proceeding => ("proceeding", " direction=\"initiator\""),
        BlfDialogState::Early => ("early", " direction=\"recipient\""),
        BlfDialogState::Confirmed => ("confirmed", ""),
    };
    let entity = escaped(entity);
    format!(
        "<?xml version=\"1.0\"?>\r\n<dialog-info xmlns=\"urn:ietf:params:xml:ns:dialog-info\" version=\"{version}\" \
         state=\"full\" entity=\"{entity}\">\r\n<dialog id=\"1\"{direction}><state>{state}</state></dialog>\r\n\
         </dialog-info>\r\n"
    )
}

/// Escapes text for an XML attribute.
fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for one in text.chars() {
        match one {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '"' => out.push_str("&quot;"),
            one => out.push(one),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_phone_that_rings_is_reported_as_the_rfc_writes_it() {
        let body = dialog_info("sip:101@h", 3, BlfDialogState::Early);
        assert!(body.contains("version=\"3\" state=\"full\" entity=\"sip:101@h\">"), "{body}");
        assert!(body.contains("<dialog id=\"1\" direction=\"recipient\"><state>early</state></dialog>"), "{body}");
        assert!(dialog_info("sip:a&b\"@h", 0, BlfDialogState::Terminated).contains("entity=\"sip:a&amp;b&quot;@h\""));
    }
}
