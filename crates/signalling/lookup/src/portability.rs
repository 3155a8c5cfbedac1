//! The number portability parameters of a called number (RFC 4694).

use crate::Failure;
use schema::country::code_of;
use schema::{E164, Ported, RoutingNumber};
use sip::param::Params;
use sip::uri::{Uri, unescape};

/// What a URI's parameters say about the portability of its number.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Portability {
    /// The number has been looked up: the URI has `npdi` or `rn`.
    pub is_dipped: bool,
    /// The routing number, if it differs from the number.
    pub lrn: Option<RoutingNumber>,
}

impl Portability {
    /// Reads the parameters of a URI for the number `called`. Some peers put them after the host.
    ///
    /// # Errors
    /// [`Failure::Invalid`] if `rn` is not a routing number in the country of `called`.
    pub fn of_uri(called: E164, uri: &Uri<'_>) -> Result<Self, Failure> {
        let own = Params::new(uri.user.and_then(|user| user.split_once(';')).map_or("", |(_, params)| params));
        let get = |name| own.get(name).or_else(|| uri.params.get(name)).and_then(unescape);
        let Some(rn) = get("rn") else {
            return Ok(Self { is_dipped: own.has("npdi") || uri.params.has("npdi"), lrn: None });
        };
        let context = get("rn-context").filter(|context| context.starts_with('+') && !rn.starts_with('+'));
        let is_national = code_of(called.digits()).is_some_and(|code| context.as_deref() == Some(&*format!("+{code}")));
        if is_national && let Some(code) = network_code(called, &rn) {
            return Ok(Self { is_dipped: true, lrn: Some(code) });
        }
        Ok(Self { is_dipped: true, lrn: routing_number(called, &(context.unwrap_or_default() + &rn))? })
    }
}

/// Reads the routing number of `called`; `None` if it is that number itself. Numbers are ported only within a country,
/// so a server cannot have a call routed and priced as one to another country.
pub(crate) fn routing_number(called: E164, text: &str) -> Result<Option<RoutingNumber>, Failure> {
    let written = text.trim().replace(['-', '.', '(', ')'], "");
    let code = code_of(called.digits());
    // North American servers return ten digits.
    let is_national =
        code.is_some_and(|code| code.symbols().eq(*b"1")) && written.len() == 10 && !written.starts_with(['+', '1']);
    let lrn = if is_national { E164::dialled(&format!("1{written}")) } else { E164::dialled(&written) };
    match lrn.filter(|lrn| code_of(lrn.digits()) == code) {
        Some(lrn) => Ok((lrn != called).then(|| lrn.into())),
        None => network_code(called, &written).map(Some).ok_or(Failure::Invalid),
    }
}

/// Reads a network code in the country of `called`, alone or as the porting prefix of that number.
fn network_code(called: E164, text: &str) -> Option<RoutingNumber> {
    // North America has only LRNs.
    let country = code_of(called.digits()).filter(|code| !code.symbols().eq(*b"1"))?;
    let digits = called.digits().to_string();
    let (country_code, national) = digits.split_at(country.len());
    let code = match text.strip_suffix(national) {
        Some(prefix) => prefix.trim_start_matches('+').strip_prefix(country_code).unwrap_or(prefix),
        None => text,
    };
    let lrn: RoutingNumber = code.parse().ok()?;
    (lrn.as_lrn().is_none() && country.begins(Ported { number: called, lrn }.route_digits())).then_some(lrn)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn network_codes_are_read_in_the_country_of_the_number() {
        for (called, rn, expected) in [
            ("+4930123456", "+49-d123", Some("+49D123")),
            ("+4930123456", "D123", Some("D123")),
            ("+4930123456", "+49D12330123456", Some("D123")),
            ("+33123456789", "10200;rn-context=+33", Some("10200")),
            ("+33123456789", "+3310200123456789", Some("10200")),
            ("+33123456789", "+49D123", None),
            ("+33123456789", "D123;rn-context=+49", None),
            ("+33123456789", "+882123456789", None),
            ("+12025550122", "D123", None),
        ] {
            let uri = format!("tel:{called};rn={rn}");
            let read = Portability::of_uri(called.parse().unwrap(), &Uri::parse(&uri).unwrap());
            assert_eq!(read.ok().map(|read| read.lrn.unwrap().to_string()).as_deref(), expected, "{uri}");
        }
    }
}
