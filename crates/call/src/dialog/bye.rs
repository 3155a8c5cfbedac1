//! Ending a dialog: sends BYE with its reason, and ends the requests still pending between the parties.

use crate::context::Env;
use crate::core::transactions::{Cancelling, Purpose};
use crate::core::{Core, Request};
use crate::effect::MediaSide;
use crate::message::body;
use crate::message::topology_hiding::TopologyHiding;
use sip::{Message, Method, Name};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::sync::Arc;

/// The reason that a BYE carries.
#[derive(Clone, Debug)]
pub(crate) enum Why {
    /// No reason.
    Unsaid,
    /// Our own reason (RFC 3326).
    Ours(Box<str>),
    /// The contents of the other party's BYE: its Reason headers and any encapsulated PSTN signalling, such as ISUP.
    Passed(Arc<Message>),
}

impl Why {
    /// A Q.850 cause.
    pub(crate) fn cause(q850: u16) -> Self {
        Self::Ours(format!("Q.850;cause={q850}").into())
    }
}

impl Core {
    /// Ends a leg.
    pub(crate) fn bye(&mut self, env: &Env<'_>, side: MediaSide, why: &Why) {
        if self.paths.first().is_some_and(|path| path.leg(side).gone) {
            return;
        }
        let (reason, passed) = match why {
            Why::Unsaid => (None, None),
            Why::Ours(reason) => (Some(reason), None),
            Why::Passed(message) => (None, Some((&**message, TopologyHiding::new(self, env, message, side)))),
        };
        let (content_type, body) =
            passed.as_ref().map_or(("", Cow::Borrowed(&b""[..])), |(message, _)| body::dress(message, None));
        let request = Request {
            path: 0,
            method: Method::Bye.token(),
            purpose: Purpose::Farewell,
            max_forwards: env.settings.max_forwards,
            content_type,
            body: &body,
        };
        self.request(env, side, request, |builder| {
            if let Some(reason) = reason {
                builder.add(Name::Reason, reason);
            }
            if let Some((message, hiding)) = &passed {
                hiding.copy(builder, message);
            }
            Core::sign(env, builder, Name::UserAgent);
        });
    }

    /// Rejects the requests that are still waiting for the other leg (RFC 3261 §15.1.2).
    pub(crate) fn refuse_open(&mut self, env: &Env<'_>) {
        let setup = self.caller.as_ref().map_or(0, |caller| caller.server);
        let open = self.tx.servers.iter().filter(|server| server.is_open() && server.id != setup);
        let open: SmallVec<[(u32, Method); 4]> = open.map(|server| (server.id, server.method)).collect();
        for (server, method) in open {
            self.refuse(env, server, if method == Method::Invite { 487 } else { 481 });
        }
    }

    /// Cancels pending re-INVITEs. Their result is no longer needed, and one that has only a provisional response would
    /// never time out.
    pub(crate) fn cancel_reinvites(&mut self, env: &Env<'_>) {
        let pending = self
            .tx
            .clients
            .iter()
            .filter(|client| client.method == Method::Invite && client.purpose.is_within() && client.is_needed());
        let pending: SmallVec<[u32; 2]> = pending.map(|client| client.id).collect();
        for client in pending {
            crate::dialog::abandoned_invite::send_cancel(self, env, client, None);
        }
    }

    /// Handles a response to a re-INVITE that crossed the BYE. A 2xx still needs its ACK; a provisional response allows
    /// the pending CANCEL.
    pub(crate) fn meet_stray(&mut self, env: &Env<'_>, client: u32, message: &Message) {
        let code = message.code().unwrap_or(0);
        let is_answer = (200..300).contains(&code);
        let Some(entry) = self.tx.client(client) else { return };
        if code < 200 && entry.cancelling == Cancelling::Wanted {
            return crate::dialog::abandoned_invite::send_cancel(self, env, client, None);
        }
        if is_answer && entry.method == Method::Invite && entry.won.is_none() {
            entry.won = Some(message.to_tag().unwrap_or("").into());
            crate::dialog::ack::acknowledge(self, env, client, 0, "", b"");
        }
    }
}
