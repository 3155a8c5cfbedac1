//! The bucket and key prefix that a URL names.

use rusty_s3::{Bucket, UrlStyle};
use std::net::Ipv4Addr;
use ureq::http::Uri;

/// One reading of a URL.
pub(super) struct BucketLocation {
    pub(super) bucket: Bucket,
    /// The start of all keys: empty, or ending with a slash.
    pub(super) prefix: String,
    /// The bucket's name is in the path, and not in the host.
    pub(super) is_in_path: bool,
}

impl BucketLocation {
    /// The readings in path style and in virtual-hosted style, or `None` if there is neither. Only the server knows
    /// whether `https://a.example.com/b` is the bucket `b`, or the prefix `b` of the bucket `a`.
    pub(super) fn candidates(url: &str, region: &str) -> Option<Vec<Self>> {
        let uri: Uri = url.parse().ok()?;
        let (scheme, authority) = (uri.scheme_str()?, uri.authority()?);
        let names = Vec::from_iter(uri.path().trim_matches('/').split_terminator('/'));
        let is_plain = |name: &&str| {
            name.starts_with(|first: char| first.is_ascii_alphanumeric())
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
        };
        let host = authority.as_str().to_ascii_lowercase();
        if host.contains('@') || uri.query().is_some() || !names.iter().all(is_plain) {
            return None;
        }
        let reading = |server: &str, style: UrlStyle, name: &str, folders: &[&str]| {
            let endpoint = format!("{scheme}://{server}").parse().ok()?;
            let bucket = Bucket::new(endpoint, style, name.to_owned(), region.to_owned()).ok()?;
            let prefix = folders.iter().flat_map(|folder| [*folder, "/"]).collect();
            Some(Self { bucket, prefix, is_in_path: matches!(style, UrlStyle::Path) })
        };
        let in_path = names.split_first().and_then(|(name, folders)| reading(&host, UrlStyle::Path, name, folders));
        let labels = host.split_once('.').filter(|_| authority.host().parse::<Ipv4Addr>().is_err());
        let in_host = labels.and_then(|(name, server)| reading(server, UrlStyle::VirtualHost, name, &names));
        Some(Vec::from_iter(in_path.into_iter().chain(in_host))).filter(|all| !all.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::BucketLocation;

    #[test]
    fn url_is_read_in_each_style_that_fits() {
        let readings = |url| {
            let all = BucketLocation::candidates(url, "r").unwrap_or_default();
            Vec::from_iter(all.iter().map(|it| format!("{} {}", it.bucket.base_url(), it.prefix)))
        };
        assert_eq!(readings("https://a.example/b/c/"), ["https://a.example/b/ c/", "https://a.example/ b/c/"]);
        assert_eq!(readings("https://A.b.example:9000"), ["https://a.b.example:9000/ "]);
        assert_eq!(readings("http://192.0.2.1/b"), ["http://192.0.2.1/b/ "]);
        assert_eq!(readings("http://[::1]:9000/b"), ["http://[::1]:9000/b/ "]);
        assert!(readings("http://192.0.2.1").is_empty() && readings("ftp://a.example/b").is_empty());
    }
}
