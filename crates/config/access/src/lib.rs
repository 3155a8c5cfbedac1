//! Who may use the API and the console: the replicated state of tokens, logins and idempotency keys. Pure: no I/O,
//! clock or randomness.

pub mod logins;
pub mod receipts;
pub mod tokens;
