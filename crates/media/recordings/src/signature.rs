//! AWS Signature Version 4, for requests to S3.

use crate::S3Config;
use primitives::secret::hex;
use ring::{digest, hmac};

/// The parts of a request that are signed.
pub(crate) struct Request<'a> {
    pub(crate) method: &'a str,
    pub(crate) host: &'a str,
    /// The path and the query, both percent-encoded. The parameters are sorted, and each has a `=`.
    pub(crate) path: &'a str,
    pub(crate) query: &'a str,
    pub(crate) body: &'a [u8],
}

impl Request<'_> {
    /// The headers that authenticate the request.
    pub(crate) fn sign(&self, config: &S3Config, now: jiff::Timestamp) -> [(&'static str, String); 3] {
        const SIGNED: &str = "host;x-amz-content-sha256;x-amz-date";
        let Self { method, host, path, query, body } = self;
        let sha256 = |bytes: &[u8]| hex(digest::digest(&digest::SHA256, bytes).as_ref());
        let (time, content) = (now.strftime("%Y%m%dT%H%M%SZ").to_string(), sha256(body));
        let headers = format!("host:{host}\nx-amz-content-sha256:{content}\nx-amz-date:{time}\n");
        let canonical = sha256(format!("{method}\n{path}\n{query}\n{headers}\n{SIGNED}\n{content}").as_bytes());
        let steps = [&time[..8], &config.region, "s3", "aws4_request"];
        let scope = steps.join("/");
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{canonical}");
        let mac = |key: Vec<u8>, text: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
        };
        let signature = hex(&mac(steps.into_iter().fold(format!("AWS4{}", config.secret_key).into(), mac), &text));
        let key = &config.access_key;
        let authorization =
            format!("AWS4-HMAC-SHA256 Credential={key}/{scope},SignedHeaders={SIGNED},Signature={signature}");
        [("authorization", authorization), ("x-amz-content-sha256", content), ("x-amz-date", time)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example "Get Bucket (List Objects)" of the S3 API reference.
    #[test]
    fn signature_matches_the_published_example() {
        let config = S3Config {
            url: String::new(),
            region: "us-east-1".into(),
            access_key: "AKIAIOSFODNN7EXAMPLE".into(),
            secret_key: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".into(),
            ca: None,
        };
        let host = "examplebucket.s3.amazonaws.com";
        let request = Request { method: "GET", host, path: "/", query: "max-keys=2&prefix=J", body: b"" };
        let [(_, authorization), ..] = request.sign(&config, "2013-05-24T00:00:00Z".parse().expect("a time"));
        let signature = "Signature=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7";
        assert!(authorization.ends_with(signature), "{authorization}");
    }
}
