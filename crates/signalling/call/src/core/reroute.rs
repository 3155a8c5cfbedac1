//! Flows from this node that take the place of another node's.

use crate::context::{LocalListeners, NodeContextWithTime};
use sip::{Flow, Message};
use std::net::SocketAddr;

/// Returns a flow to the same remote address from a listener of this node. A flow through another node's socket, or
/// between two calls, is returned unchanged.
pub(crate) fn rebind_flow_to_this_node(flow: Flow, locals: &LocalListeners) -> Flow {
    if flow.edge != 0 || flow.is_between_calls() { flow } else { locals.build_replacement_flow(&flow, flow.remote) }
}

/// The flow for responses to an INVITE that another node received. If its connection is gone, a new one is opened to
/// its source address, at the port in its Via (RFC 3261 §18.2.2).
pub(crate) fn response_flow_after_takeover(context: &NodeContextWithTime<'_>, flow: Flow, invite: &Message) -> Flow {
    let mut flow = rebind_flow_to_this_node(flow, context.locals);
    if flow.transport.is_reliable()
        && flow.edge == 0
        && let Some(via) = invite.top_via()
    {
        flow.remote = SocketAddr::new(flow.remote.ip(), via.port.unwrap_or(flow.transport.default_port()));
    }
    flow
}
