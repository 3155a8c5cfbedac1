//! The node's part in a call's recording session (SIPREC).

use super::Node;
use call::Input;
use call::effect::AttemptFlags;
use call::effect::siprec::Request;
use call::input::SiprecReply as Reply;
use routing::Target;
use std::net::SocketAddr;

impl Node {
    pub(super) fn serve_recording_session(&mut self, (recorder, request): (schema::Name, Request)) -> Option<Input> {
        let reply = match &request {
            Request::Locate { trunk, .. } => {
                let hops = self.acquire_egress(&Target::Trunk(trunk.clone()), AttemptFlags::default());
                Some(Reply::Located(hops.unwrap_or_default().into_vec()))
            }
            Request::Open { .. } => {
                Some(Reply::Opened(Some([30_000, 30_002].map(|port| SocketAddr::new(self.address.ip(), port)))))
            }
            Request::Aim { .. } | Request::Close | Request::Report { .. } => None,
        };
        self.siprec.push(request);
        reply.map(|reply| Input::Siprec(Box::new((recorder, reply))))
    }
}
