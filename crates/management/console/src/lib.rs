//! The web console and the customer portal: HTML pages that every node renders and serves at `/`.
//!
//! Like the REST API, the console is a client of [`control`] and [`raft_store`], and has the same roles. A page is a
//! function from a request context to a response (`page.rs`), built from the components in `ui.rs`, `list.rs` and
//! `change.rs`.

mod access;
mod admin;
mod app;
mod assets;
mod brand;
mod change;
mod chart;
mod checklist;
mod commercial;
mod config;
mod context;
mod customer;
mod dates;
mod demo;
mod form;
mod history;
mod icon;
mod importing;
mod layout;
mod links;
mod list;
mod network_test;
mod numbers;
mod oidc;
mod operations;
mod page;
mod pbx;
mod portal;
mod reports;
mod row_form;
mod schedules;
mod search;
mod serve;
mod service_state;
mod session;
mod setup;
mod sign_in;
mod test_call;
mod throttle;
mod tokens;
mod ui;

pub use app::NodeDependencies;
pub use demo::kill_file;
pub use oidc::OidcOptions;

use access::MenuGroup;
use context::{Cx, EarlyReturn, Reply};
use links::{row_url, segment, url};
use page::Page;

/// The router for all pages and assets. Each request must have an [`http_server::Peer`] as an extension.
pub fn router(options: NodeDependencies) -> axum::Router {
    let pages = [
        operations::pages(),
        test_call::pages(),
        commercial::pages(),
        reports::pages(),
        customer::pages(),
        pbx::pages(),
        portal::pages(),
        network_test::pages(),
        setup::pages(),
        numbers::pages(),
        config::pages(),
        schedules::pages(),
        history::pages(),
        admin::pages(),
        tokens::pages(),
        brand::pages(),
        search::pages(),
        sign_in::pages(),
        demo::pages(),
    ];
    serve::router(options, pages.into_iter().flatten().collect())
}
