//! REGISTER request and response types. Values are passed in already extracted from their headers.

use sip::Flow;
use smallvec::SmallVec;

/// A REGISTER whose sender is authenticated.
#[derive(Clone, Copy, Debug)]
pub struct Register<'a> {
    /// The authenticated username.
    pub user: &'a str,
    /// A short hash of the credential used; 0 if unknown. Bindings made with a different credential are removed.
    pub grant: u32,
    /// The request's Contact headers.
    pub contacts: Contacts<'a>,
    /// The request's Expires header, in seconds.
    pub expires: Option<u32>,
    /// The request's Call-ID.
    pub call_id: &'a str,
    /// The request's CSeq number.
    pub cseq: u32,
    /// The flow on which the REGISTER arrived, which calls to the contact will use.
    pub flow: Flow,
    /// The request's Path header (RFC 3327), as written.
    pub path: Option<&'a str>,
    /// The request's User-Agent header.
    pub user_agent: Option<&'a str>,
}

/// The Contact headers of a REGISTER.
#[derive(Clone, Copy, Debug)]
pub enum Contacts<'a> {
    /// No Contact: a query for the current bindings.
    None,
    /// A lone `*`: remove all bindings.
    Wildcard,
    /// Contacts to bind or remove. The parser rejects a `*` among other contacts as malformed.
    List(&'a [Contact<'a>]),
}

/// One contact of a REGISTER.
#[derive(Clone, Copy, Debug, Default)]
pub struct Contact<'a> {
    /// The URI without `<>`.
    pub uri: &'a str,
    /// `q` in thousandths; `None` counts as 1000.
    pub q: Option<u16>,
    /// `expires` in seconds.
    pub expires: Option<u32>,
    /// `+sip.instance` (RFC 5626), as written.
    pub instance: Option<&'a str>,
    /// `reg-id` (RFC 5626).
    pub reg_id: Option<u32>,
}

/// A 200 to a REGISTER, listing all current bindings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RegisterResponse {
    /// One per Contact header.
    pub bindings: SmallVec<[ListedBinding; 2]>,
}

/// A binding as a 200 lists it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListedBinding {
    /// The URI without `<>`.
    pub uri: Box<str>,
    /// `q` in thousandths.
    pub q: u16,
    /// Seconds until expiry, at least 1.
    pub expires: u32,
    /// `+sip.instance`, as received.
    pub instance: Option<Box<str>>,
    /// `reg-id`, as received.
    pub reg_id: Option<u32>,
}

/// A rejection; no binding has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Reject {
    /// Status code.
    pub code: u16,
    /// A short reason, which never contains an address.
    pub reason: &'static str,
    /// For a 423: its Min-Expires, in seconds.
    pub min_expires: Option<u32>,
}

impl Reject {
    pub(crate) const fn new(code: u16, reason: &'static str) -> Self {
        Self { code, reason, min_expires: None }
    }
}
