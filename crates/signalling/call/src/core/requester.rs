//! The party on whose behalf an answered call dials a new leg.

use crate::core::caller::Caller;
use crate::core::program::Origin;
use crate::effect::MediaSide;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A transferor, or the party that had called a menu or stream which now sends it onward.
#[derive(Debug)]
pub(crate) struct NewLegRequester {
    /// The side that the new leg takes.
    pub(crate) side: MediaSide,
    /// The party as the caller of the new leg, which uses its routing plan, identity and account.
    pub(crate) caller: Caller,
    /// The display name of the party that the new leg will meet, as written in From.
    pub(crate) name: String,
    /// The ingress fields of the new leg's CDR rows; `None` for those of the call's own caller.
    pub(crate) payer: Option<Box<CdrPayerFields>>,
    /// Set if a local party sends the call onward.
    pub(crate) origin: Option<Origin>,
    pub(crate) referred_by: Option<Box<str>>,
}

/// The ingress fields of a CDR row, which identify the party that pays.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct CdrPayerFields {
    pub(crate) trunk: Arc<str>,
    pub(crate) account: Arc<str>,
    pub(crate) caller_in: Arc<str>,
    pub(crate) called_in: Arc<str>,
    pub(crate) lrn: Arc<str>,
    pub(crate) call_id: Arc<str>,
}

impl CdrPayerFields {
    pub(crate) fn from_caller(caller: &Caller) -> Self {
        Self {
            trunk: caller.source.trunk_name(),
            account: caller.source.account_name(),
            caller_in: caller.caller_in.clone(),
            called_in: caller.called_in.clone(),
            lrn: caller.lrn.clone(),
            call_id: caller.call_id.clone(),
        }
    }
}
