//! The command-line client of the HTTP API, and the live view `tandem top`.

mod client;
mod command;
mod os_errors;
pub mod output;
pub mod toml_input;
mod top;

pub use client::bundle::write_bundle;
pub use client::{Client, ClientArgs, ClientConfig, error_as_json, is_fault_of_node, is_unreachable, refusal, rows};
pub use command::Command;
