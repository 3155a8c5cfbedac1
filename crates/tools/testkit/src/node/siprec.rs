//! The node's part in a call's recording session (SIPREC).

use super::Node;
use call::Input;
use call::effect::AttemptFlags;
use call::effect::siprec::SiprecRequest;
use call::input::SiprecReply as Reply;
use routing::AttemptTarget;
use std::net::SocketAddr;

impl Node {
    pub(super) fn serve_recording_session(
        &mut self,
        (recorder, request): (schema::Name, SiprecRequest),
    ) -> Option<Input> {
        let reply = match &request {
            SiprecRequest::Locate { trunk, .. } => {
                let hops = self.acquire_egress(&AttemptTarget::Trunk(trunk.clone()), AttemptFlags::default());
                Some(Reply::Located(hops.unwrap_or_default().into_vec()))
            }
            SiprecRequest::Open { .. } => {
                Some(Reply::Opened(Some([30_000, 30_002].map(|port| SocketAddr::new(self.address.ip(), port)))))
            }
            SiprecRequest::Aim { .. } | SiprecRequest::Close | SiprecRequest::Report { .. } => None,
        };
        self.siprec.push(request);
        reply.map(|reply| Input::Siprec(Box::new((recorder, reply))))
    }
}
