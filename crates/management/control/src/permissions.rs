//! What staff and customers may see, and the credentials that they manage.

pub mod self_service;
pub mod tokens;
pub mod visibility;
