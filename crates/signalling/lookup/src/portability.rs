//! The number portability parameters of a called number (RFC 4694).

use crate::Failure;
use schema::E164;
use schema::country::code_of;
use sip::param::Params;
use sip::uri::{Uri, unescape};

/// What a URI's parameters say about the portability of its number.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Portability {
    /// The number has been looked up: the URI has `npdi` or `rn`.
    pub is_dipped: bool,
    /// The routing number, if it differs from the number.
    pub lrn: Option<E164>,
}

impl Portability {
    /// Reads the parameters of a URI for the number `called`. Some peers put them after the host.
    ///
    /// # Errors
    /// [`Failure::Invalid`] if `rn` is not a number in the country of `called`.
    pub fn of_uri(called: E164, uri: &Uri<'_>) -> Result<Self, Failure> {
        let own = Params::new(uri.user.and_then(|user| user.split_once(';')).map_or("", |(_, params)| params));
        let get = |name| own.get(name).or_else(|| uri.params.get(name)).and_then(unescape);
        let Some(rn) = get("rn") else {
            return Ok(Self { is_dipped: own.has("npdi") || uri.params.has("npdi"), lrn: None });
        };
        let context = get("rn-context").filter(|context| context.starts_with('+') && !rn.starts_with('+'));
        Ok(Self { is_dipped: true, lrn: routing_number(called, &(context.unwrap_or_default() + &rn))? })
    }
}

/// Reads the routing number of `called`; `None` if it is that number itself. Numbers are ported only within a country,
/// so a server cannot have a call routed and priced as one to another country.
pub(crate) fn routing_number(called: E164, text: &str) -> Result<Option<E164>, Failure> {
    let written = text.trim().replace(['-', '.', '(', ')'], "");
    let code = code_of(called.digits());
    // North American servers return ten digits.
    let is_national =
        code.is_some_and(|code| code.symbols().eq(*b"1")) && written.len() == 10 && !written.starts_with(['+', '1']);
    let lrn = E164::dialled(&if is_national { format!("1{written}") } else { written });
    let lrn = lrn.filter(|lrn| code_of(lrn.digits()) == code).ok_or(Failure::Invalid)?;
    Ok((lrn != called).then_some(lrn))
}
