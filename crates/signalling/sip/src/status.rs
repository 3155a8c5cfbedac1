//! The status codes that Tandem sends or acts on (RFC 3261 §21), and the reason phrases of all registered ones.

/// 100 Trying.
pub const TRYING: u16 = 100;
/// 180 Ringing.
pub const RINGING: u16 = 180;
/// 183 Session Progress.
pub const SESSION_PROGRESS: u16 = 183;
/// 199 Early Dialog Terminated.
pub const EARLY_DIALOG_TERMINATED: u16 = 199;
/// 200 OK.
pub const OK: u16 = 200;
/// 202 Accepted.
pub const ACCEPTED: u16 = 202;
/// 302 Moved Temporarily.
pub const MOVED_TEMPORARILY: u16 = 302;
/// 400 Bad Request.
pub const BAD_REQUEST: u16 = 400;
/// 401 Unauthorized.
pub const UNAUTHORIZED: u16 = 401;
/// 402 Payment Required.
pub const PAYMENT_REQUIRED: u16 = 402;
/// 403 Forbidden.
pub const FORBIDDEN: u16 = 403;
/// 404 Not Found.
pub const NOT_FOUND: u16 = 404;
/// 405 Method Not Allowed.
pub const METHOD_NOT_ALLOWED: u16 = 405;
/// 407 Proxy Authentication Required.
pub const PROXY_AUTHENTICATION_REQUIRED: u16 = 407;
/// 408 Request Timeout.
pub const REQUEST_TIMEOUT: u16 = 408;
/// 410 Gone.
pub const GONE: u16 = 410;
/// 412 Conditional Request Failed.
pub const CONDITIONAL_REQUEST_FAILED: u16 = 412;
/// 413 Request Entity Too Large.
pub const REQUEST_ENTITY_TOO_LARGE: u16 = 413;
/// 415 Unsupported Media Type.
pub const UNSUPPORTED_MEDIA_TYPE: u16 = 415;
/// 416 Unsupported URI Scheme.
pub const UNSUPPORTED_URI_SCHEME: u16 = 416;
/// 420 Bad Extension.
pub const BAD_EXTENSION: u16 = 420;
/// 422 Session Interval Too Small.
pub const SESSION_INTERVAL_TOO_SMALL: u16 = 422;
/// 423 Interval Too Brief.
pub const INTERVAL_TOO_BRIEF: u16 = 423;
/// 424 Bad Location Information.
pub const BAD_LOCATION_INFORMATION: u16 = 424;
/// 428 Use Identity Header.
pub const USE_IDENTITY_HEADER: u16 = 428;
/// 436 Bad Identity Info.
pub const BAD_IDENTITY_INFO: u16 = 436;
/// 437 Unsupported Credential.
pub const UNSUPPORTED_CREDENTIAL: u16 = 437;
/// 438 Invalid Identity Header.
pub const INVALID_IDENTITY_HEADER: u16 = 438;
/// 480 Temporarily Unavailable.
pub const TEMPORARILY_UNAVAILABLE: u16 = 480;
/// 481 Call/Transaction Does Not Exist.
pub const CALL_DOES_NOT_EXIST: u16 = 481;
/// 482 Loop Detected.
pub const LOOP_DETECTED: u16 = 482;
/// 483 Too Many Hops.
pub const TOO_MANY_HOPS: u16 = 483;
/// 484 Address Incomplete.
pub const ADDRESS_INCOMPLETE: u16 = 484;
/// 485 Ambiguous.
pub const AMBIGUOUS: u16 = 485;
/// 486 Busy Here.
pub const BUSY_HERE: u16 = 486;
/// 487 Request Terminated.
pub const REQUEST_TERMINATED: u16 = 487;
/// 488 Not Acceptable Here.
pub const NOT_ACCEPTABLE_HERE: u16 = 488;
/// 489 Bad Event.
pub const BAD_EVENT: u16 = 489;
/// 491 Request Pending.
pub const REQUEST_PENDING: u16 = 491;
/// 500 Server Internal Error.
pub const SERVER_INTERNAL_ERROR: u16 = 500;
/// 501 Not Implemented.
pub const NOT_IMPLEMENTED: u16 = 501;
/// 502 Bad Gateway.
pub const BAD_GATEWAY: u16 = 502;
/// 503 Service Unavailable.
pub const SERVICE_UNAVAILABLE: u16 = 503;
/// 513 Message Too Large.
pub const MESSAGE_TOO_LARGE: u16 = 513;
/// 555 Push Notification Service Not Supported.
pub const PUSH_SERVICE_NOT_SUPPORTED: u16 = 555;
/// 600 Busy Everywhere.
pub const BUSY_EVERYWHERE: u16 = 600;
/// 603 Decline.
pub const DECLINE: u16 = 603;
/// 604 Does Not Exist Anywhere.
pub const DOES_NOT_EXIST_ANYWHERE: u16 = 604;
/// 606 Not Acceptable.
pub const NOT_ACCEPTABLE_ANYWHERE: u16 = 606;
/// 607 Unwanted.
pub const UNWANTED: u16 = 607;
/// 608 Rejected.
pub const REJECTED: u16 = 608;

/// The usual reason phrase of a status code, spelt as RFC 3261 §21 and the IANA registry do.
#[must_use]
pub fn reason(code: u16) -> &'static str {
    match REASON_PHRASES.binary_search_by_key(&code, |(known, _)| *known) {
        Ok(at) => REASON_PHRASES[at].1,
        Err(_) => class(code),
    }
}

/// What the class of an unregistered code means (RFC 3261 §7.2).
const fn class(code: u16) -> &'static str {
    match code / 100 {
        1 => "Progress",
        2 => "Success",
        3 => "Redirection",
        4 => "Request Failure",
        5 => "Server Failure",
        _ => "Global Failure",
    }
}

/// The reason phrases, in ascending order of status code.
const REASON_PHRASES: [(u16, &str); 75] = [
    (100, "Trying"),
    (180, "Ringing"),
    (181, "Call Is Being Forwarded"),
    (182, "Queued"),
    (183, "Session Progress"),
    (199, "Early Dialog Terminated"),
    (200, "OK"),
    (202, "Accepted"),
    (204, "No Notification"),
    (300, "Multiple Choices"),
    (301, "Moved Permanently"),
    (302, "Moved Temporarily"),
    (305, "Use Proxy"),
    (380, "Alternative Service"),
    (400, "Bad Request"),
    (401, "Unauthorized"),
    (402, "Payment Required"),
    (403, "Forbidden"),
    (404, "Not Found"),
    (405, "Method Not Allowed"),
    (406, "Not Acceptable"),
    (407, "Proxy Authentication Required"),
    (408, "Request Timeout"),
    (410, "Gone"),
    (412, "Conditional Request Failed"),
    (413, "Request Entity Too Large"),
    (414, "Request-URI Too Long"),
    (415, "Unsupported Media Type"),
    (416, "Unsupported URI Scheme"),
    (417, "Unknown Resource-Priority"),
    (420, "Bad Extension"),
    (421, "Extension Required"),
    (422, "Session Interval Too Small"),
    (423, "Interval Too Brief"),
    (424, "Bad Location Information"),
    (425, "Bad Alert Message"),
    (428, "Use Identity Header"),
    (429, "Provide Referrer Identity"),
    (430, "Flow Failed"),
    (433, "Anonymity Disallowed"),
    (436, "Bad Identity Info"),
    (437, "Unsupported Credential"),
    (438, "Invalid Identity Header"),
    (439, "First Hop Lacks Outbound Support"),
    (440, "Max-Breadth Exceeded"),
    (469, "Bad Info Package"),
    (470, "Consent Needed"),
    (480, "Temporarily Unavailable"),
    (481, "Call/Transaction Does Not Exist"),
    (482, "Loop Detected"),
    (483, "Too Many Hops"),
    (484, "Address Incomplete"),
    (485, "Ambiguous"),
    (486, "Busy Here"),
    (487, "Request Terminated"),
    (488, "Not Acceptable Here"),
    (489, "Bad Event"),
    (491, "Request Pending"),
    (493, "Undecipherable"),
    (494, "Security Agreement Required"),
    (500, "Server Internal Error"),
    (501, "Not Implemented"),
    (502, "Bad Gateway"),
    (503, "Service Unavailable"),
    (504, "Server Time-out"),
    (505, "Version Not Supported"),
    (513, "Message Too Large"),
    (555, "Push Notification Service Not Supported"),
    (580, "Precondition Failure"),
    (600, "Busy Everywhere"),
    (603, "Decline"),
    (604, "Does Not Exist Anywhere"),
    (606, "Not Acceptable"),
    (607, "Unwanted"),
    (608, "Rejected"),
];

/// Whether a response with this `code` rejects the SDP offer, so that another offer may succeed (RFC 3261 §21.4.13,
/// §21.4.26 and §21.6.4).
#[must_use]
pub const fn rejects_media(code: u16) -> bool {
    matches!(code, UNSUPPORTED_MEDIA_TYPE | NOT_ACCEPTABLE_HERE | NOT_ACCEPTABLE_ANYWHERE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_in_order() {
        assert!(REASON_PHRASES.is_sorted_by(|a, b| a.0 < b.0));
    }

    #[test]
    fn unregistered_codes_are_named_by_their_class() {
        assert_eq!(
            (reason(481), reason(498), reason(299)),
            ("Call/Transaction Does Not Exist", "Request Failure", "Success")
        );
    }
}
