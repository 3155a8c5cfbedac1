//! The Q.850 release causes that Tandem sends in Reason headers (RFC 3326) and writes to CDRs.

/// The number is not in use.
pub const UNALLOCATED_NUMBER: u16 = 1;
/// No route leads to the number.
pub const NO_ROUTE_TO_DESTINATION: u16 = 3;
/// A party or the switch has ended the call without a fault.
pub const NORMAL_CLEARING: u16 = 16;
/// The callee cannot take another call.
pub const USER_BUSY: u16 = 17;
/// The callee rang, and did not answer in time.
pub const NO_ANSWER: u16 = 19;
/// The callee is not registered.
pub const SUBSCRIBER_ABSENT: u16 = 20;
/// The callee or a policy does not accept the call.
pub const CALL_REJECTED: u16 = 21;
/// The number is no longer assigned to the callee.
pub const NUMBER_CHANGED: u16 = 22;
/// The call has looped, or has had too many hops.
pub const EXCHANGE_ROUTING_ERROR: u16 = 25;
/// Another destination has answered.
pub const NON_SELECTED_USER_CLEARING: u16 = 26;
/// The number is malformed or incomplete.
pub const INVALID_NUMBER_FORMAT: u16 = 28;
/// No channel is free.
pub const NO_CIRCUIT_AVAILABLE: u16 = 34;
/// The next hop cannot be reached.
pub const NETWORK_OUT_OF_ORDER: u16 = 38;
/// Another attempt may succeed at once.
pub const TEMPORARY_FAILURE: u16 = 41;
/// The call exceeds a CPS limit.
pub const SWITCHING_EQUIPMENT_CONGESTION: u16 = 42;
/// The switch lacks a resource, such as media ports.
pub const RESOURCE_UNAVAILABLE: u16 = 47;
/// The offered media is not supported.
pub const BEARER_CAPABILITY_NOT_IMPLEMENTED: u16 = 65;
/// The parties have no media in common.
pub const INCOMPATIBLE_DESTINATION: u16 = 88;
/// A protocol timer has expired.
pub const RECOVERY_ON_TIMER_EXPIRY: u16 = 102;
/// A peer has broken the protocol.
pub const PROTOCOL_ERROR: u16 = 111;
/// No other cause describes the SIP failure.
pub const INTERWORKING: u16 = 127;
