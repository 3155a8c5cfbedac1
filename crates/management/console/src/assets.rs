//! The stylesheet, script and icon, embedded in the executable.

use axum::Router;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::routing::get;
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::LazyLock;

const STYLESHEET: &str = concat!(
    include_str!("../assets/console.css"),
    include_str!("../assets/charts.css"),
    include_str!("../assets/operations.css"),
    include_str!("../assets/commercial.css"),
    include_str!("../assets/portal.css"),
);

/// Name, media type and content.
const ASSETS: [(&str, &str, &str); 3] = [
    ("console.css", "text/css; charset=utf-8", STYLESHEET),
    ("console.js", "text/javascript; charset=utf-8", include_str!("../assets/console.js")),
    ("icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
];

/// The URL of an asset. It changes with the content, so browsers may cache it.
pub(crate) fn url(name: &str) -> String {
    static ASSET_VERSION: LazyLock<String> =
        LazyLock::new(|| access::tokens::hash(ASSETS.map(|(_, _, content)| content).concat().as_bytes()));
    format!("/assets/{name}?v={}", &ASSET_VERSION[..12])
}

/// The URL of the provider's logo, which also changes with its content.
pub(crate) fn logo_url(logo: &str) -> String {
    let mut hasher = DefaultHasher::new();
    hasher.write(logo.as_bytes());
    format!("/logo?v={:x}", hasher.finish())
}

pub(crate) fn router() -> Router {
    ASSETS.into_iter().fold(Router::new(), |router, (name, media_type, content)| {
        // Only an hour: during an upgrade, a load balancer may fetch a new URL from a node of the old release.
        let headers =
            [(CONTENT_TYPE, media_type), (CACHE_CONTROL, "max-age=3600"), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
        router.route(&format!("/assets/{name}"), get(move || async move { (headers, content) }))
    })
}
