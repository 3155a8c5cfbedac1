//! The names that a CA may certify (RFC 5280 §4.2.1.10).

use std::mem::discriminant;
use x509_parser::prelude::{AttributeTypeAndValue, GeneralName, GeneralSubtree, X509Certificate, X509Name};

/// The most names, and the most subtrees, of a certificate. Each name is compared with each subtree.
const MAX_NAMES_PER_CERTIFICATE: usize = 100;

/// A certificate's own names, and the subtrees for the certificates below it.
#[derive(Debug)]
pub(crate) struct NameConstraints {
    names: Vec<CanonicalName>,
    permitted: Vec<CanonicalName>,
    excluded: Vec<CanonicalName>,
}

/// A name or the base of a subtree, in lower case.
#[derive(Debug)]
enum CanonicalName {
    Directory(Vec<String>),
    Dns(String),
    Mail(String),
    Uri(String),
    Address(Vec<u8>),
}

impl NameConstraints {
    /// `None` if an extension is damaged or too long.
    pub(crate) fn of(certificate: &X509Certificate<'_>) -> Option<Self> {
        let alternatives = certificate.subject_alternative_name().ok().flatten();
        let alternatives = alternatives.iter().flat_map(|extension| &extension.value.general_names);
        let mut names: Vec<_> = alternatives.filter_map(CanonicalName::new).collect();
        names.push(CanonicalName::Directory(canonical_attributes(certificate.subject())));
        let bases = |subtrees: Option<&[GeneralSubtree<'_>]>| -> Vec<_> {
            subtrees.into_iter().flatten().filter_map(|subtree| CanonicalName::new(&subtree.base)).collect()
        };
        let constraints = certificate.name_constraints().ok()?.map(|extension| extension.value);
        let permitted = bases(constraints.and_then(|constraints| constraints.permitted_subtrees.as_deref()));
        let excluded = bases(constraints.and_then(|constraints| constraints.excluded_subtrees.as_deref()));
        (names.len().max(permitted.len() + excluded.len()) <= MAX_NAMES_PER_CERTIFICATE).then_some(Self {
            names,
            permitted,
            excluded,
        })
    }

    /// Whether this CA may have `subject` below it.
    pub(crate) fn allow(&self, subject: &Self) -> bool {
        subject.names.iter().all(|name| {
            let is_among = |subtrees: &[CanonicalName]| subtrees.iter().any(|base| name.is_within(base));
            let is_restricted = self.permitted.iter().any(|base| discriminant(base) == discriminant(name));
            (!is_restricted || is_among(&self.permitted)) && !is_among(&self.excluded)
        })
    }
}

impl CanonicalName {
    /// `None` for the forms whose constraints RFC 5280 does not define.
    fn new(name: &GeneralName<'_>) -> Option<Self> {
        Some(match name {
            GeneralName::DirectoryName(name) => Self::Directory(canonical_attributes(name)),
            GeneralName::DNSName(host) => Self::Dns(host.to_lowercase()),
            GeneralName::RFC822Name(address) => Self::Mail(address.to_lowercase()),
            GeneralName::URI(uri) => Self::Uri(uri.to_lowercase()),
            GeneralName::IPAddress(bytes) => Self::Address(bytes.to_vec()),
            GeneralName::OtherName(..)
            | GeneralName::X400Address(_)
            | GeneralName::EDIPartyName(_)
            | GeneralName::RegisteredID(_)
            | GeneralName::Invalid(..) => return None,
        })
    }

    fn is_within(&self, base: &Self) -> bool {
        // A leading dot stands for any subdomain.
        let has_host = |authority: &str, base: &str| {
            let host = authority.rsplit('@').next().and_then(|host| host.split(':').next()).unwrap_or_default();
            host == base || base.starts_with('.') && host.ends_with(base)
        };
        match (self, base) {
            (Self::Directory(name), Self::Directory(base)) => name.starts_with(base),
            (Self::Dns(host), Self::Dns(base)) => {
                base.is_empty() || has_host(host, base) || host.ends_with(&format!(".{base}"))
            }
            (Self::Mail(address), Self::Mail(base)) => address == base || has_host(address, base),
            (Self::Uri(uri), Self::Uri(base)) => {
                uri.split(['/', '?', '#']).nth(2).is_some_and(|authority| has_host(authority, base))
            }
            (Self::Address(address), Self::Address(base)) if base.len() == 2 * address.len() => {
                let (network, mask) = base.split_at(address.len());
                address.iter().zip(network).zip(mask).all(|((own, network), mask)| own & mask == network & mask)
            }
            _ => false,
        }
    }
}

/// A name's attributes in order, without string types, case and spacing (RFC 5280 §7.1).
pub(crate) fn canonical_attributes(name: &X509Name<'_>) -> Vec<String> {
    let canonical = |attribute: &AttributeTypeAndValue<'_>| {
        let value = String::from_utf8_lossy(attribute.as_slice()).to_lowercase();
        format!("{}={}\n", attribute.attr_type(), value.split_whitespace().collect::<Vec<_>>().join(" "))
    };
    name.iter_attributes().map(canonical).collect()
}
