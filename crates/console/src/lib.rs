//! The web console and the customer portal: HTML pages that every node renders and serves at `/`.
//!
//! Like the REST API, the console is a client of [`control`] and [`tables`], and has the same roles. A page is a function
//! from a request context to a response (`page.rs`), built from the components in `ui.rs`, `list.rs` and `change.rs`.

mod access;
mod app;
mod assets;
mod change;
mod chart;
mod commercial;
mod context;
mod form;
mod icon;
mod layout;
mod links;
mod list;
mod operations;
mod page;
mod portal;
mod serve;
mod session;
mod ui;

pub use app::Options;

use access::Menu;
use context::{Cx, Halt, Reply};
use links::{row_url, segment, url};
use page::Page;

/// The router for all pages and assets. Each request must have an [`http_server::Peer`] as an extension.
pub fn router(options: Options) -> axum::Router {
    let pages = [operations::pages(), commercial::pages(), portal::pages()];
    serve::router(options, pages.into_iter().flatten().collect())
}
