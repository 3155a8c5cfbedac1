//! Who may use the API and the console: the replicated state of tokens and logins. Pure: no I/O, clock or randomness.

pub mod logins;
pub mod tokens;
