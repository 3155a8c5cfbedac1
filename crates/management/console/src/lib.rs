//! The web console and the customer portal: HTML pages that every node renders and serves at `/`.
//!
//! Like the REST API, the console is a client of [`control`] and [`raft_store`], and has the same roles. A page is a function
//! from a request context to a response (`page.rs`), built from the components in `ui.rs`, `list.rs` and `change.rs`.

mod access;
mod admin;
mod app;
mod assets;
mod change;
mod chart;
mod commercial;
mod config;
mod context;
mod demo;
mod form;
mod history;
mod icon;
mod layout;
mod links;
mod list;
mod oidc;
mod operations;
mod page;
mod portal;
mod row_form;
mod search;
mod serve;
mod session;
mod setup;
mod sign_in;
mod throttle;
mod ui;

pub use app::Options;
pub use demo::kill_file;
pub use oidc::OidcOptions;

use access::Menu;
use context::{Cx, Halt, Reply};
use links::{row_url, segment, url};
use page::Page;

/// The router for all pages and assets. Each request must have an [`http_server::Peer`] as an extension.
pub fn router(options: Options) -> axum::Router {
    let pages = [
        operations::pages(),
        commercial::pages(),
        portal::pages(),
        setup::pages(),
        config::pages(),
        history::pages(),
        admin::pages(),
        search::pages(),
        sign_in::pages(),
        demo::pages(),
    ];
    serve::router(options, pages.into_iter().flatten().collect())
}
