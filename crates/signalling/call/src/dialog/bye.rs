//! Ending a dialog: sends BYE with its reason, and ends the requests still pending between the parties.

use crate::context::NodeContextWithTime;
use crate::core::bye::ByeReason;
use crate::core::transactions::{CancelState, RequestPurpose, ServerTransaction};
use crate::core::{CommonState, OutgoingDialogRequest};
use crate::effect::MediaSide;
use crate::message::body;
use crate::message::topology_hiding::TopologyHiding;
use sip::{Message, Method, Name, status};
use smallvec::SmallVec;
use std::borrow::Cow;

impl CommonState {
    /// Sends BYE to the party on `side`, unless that party has already hung up.
    pub(crate) fn send_bye(&mut self, context: &NodeContextWithTime<'_>, side: MediaSide, why: &ByeReason) {
        if self.leg_pairs.first().is_some_and(|path| path.leg(side).has_hung_up) {
            return;
        }
        let (reason, passed) = match why {
            ByeReason::Unspecified => (None, None),
            ByeReason::Ours(reason) => (Some(reason), None),
            ByeReason::Passed(message) => (None, Some((&**message, TopologyHiding::new(self, context, message, side)))),
        };
        let (content_type, body) =
            passed.as_ref().map_or(("", Cow::Borrowed(&b""[..])), |(message, _)| body::body_with_sdp(message, None));
        let request = OutgoingDialogRequest {
            content_type,
            ..OutgoingDialogRequest::new(context, "BYE", RequestPurpose::FireAndForget, &body)
        };
        self.send_dialog_request(context, side, request, |builder| {
            if let Some(reason) = reason {
                builder.add(Name::Reason, reason);
            }
            if let Some((message, hiding)) = &passed {
                hiding.copy_headers(builder, message);
            }
        });
    }

    /// Rejects the requests that are still waiting for the other leg (RFC 3261 §15.1.2).
    pub(crate) fn reject_open_requests(&mut self, context: &NodeContextWithTime<'_>) {
        let setup = self.caller.as_ref().map_or(0, |caller| caller.server);
        // Like the caller's INVITE, one that waits to replace it outlasts a failed attempt.
        let waiting = match &self.change.replacement {
            Some(pending) if self.setup.invite.is_some() => pending.server,
            _ => 0,
        };
        let status = |server: &ServerTransaction| {
            if server.method == Method::Invite { status::REQUEST_TERMINATED } else { status::CALL_DOES_NOT_EXIST }
        };
        self.reject_pending_requests(context, |_, server| {
            (![setup, waiting].contains(&server.id)).then(|| status(server))
        });
    }

    /// Cancels pending re-INVITEs. Their result is no longer needed, and one that has only a provisional response would
    /// never time out.
    pub(crate) fn cancel_reinvites(&mut self, context: &NodeContextWithTime<'_>) {
        let pending = self
            .transactions
            .clients
            .iter()
            .filter(|client| client.is_pending_reinvite() && client.purpose.is_in_answered_dialog());
        let pending: SmallVec<[u32; 2]> = pending.map(|client| client.id).collect();
        for client in pending {
            crate::dialog::abandoned_invite::send_cancel(self, context, client, None);
        }
    }

    /// Handles a response to a re-INVITE that crossed the BYE. A 2xx still needs its ACK; a provisional response allows
    /// the pending CANCEL.
    pub(crate) fn ack_or_cancel_crossed_reinvite(
        &mut self,
        context: &NodeContextWithTime<'_>,
        client: u32,
        message: &Message,
    ) {
        let code = message.code().unwrap_or(0);
        let is_answer = (200..300).contains(&code);
        let Some(entry) = self.transactions.client_by_id(client) else { return };
        if code < 200 && entry.cancelling == CancelState::Wanted {
            return crate::dialog::abandoned_invite::send_cancel(self, context, client, None);
        }
        if is_answer && entry.method == Method::Invite {
            crate::dialog::ack::acknowledge_2xx(self, context, client, 0, b"");
        }
    }
}
