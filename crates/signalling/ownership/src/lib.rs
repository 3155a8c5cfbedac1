//! Decides which node owns a call.
//!
//! Each node has one [`State`] per call. [`State::next`] is the only table of transitions, and [`State::permission`]
//! says what the node may send and finalise. `docs/internals/takeover.md` gives the reason for each row, and a test
//! keeps that page equal to the code.
//!
//! The other modules turn what a node observes into an [`Input`]: the age of a checkpoint, the history of a shard, the
//! results of probes and the replies of other nodes. Nothing here reads a clock or sends a message.

mod action;
pub mod claim;
pub mod conversation;
mod input;
pub mod location;
pub mod postponement;
pub mod replica;
mod state;
mod table;

pub use action::Action;
pub use input::{Input, Lease};
pub use state::{Permission, State};
pub use table::Transition;

/// Declares an enum without fields, and the list of its variants.
macro_rules! enumerated {
    ($(#[$outer:meta])* pub enum $name:ident { $($(#[$inner:meta])* $variant:ident,)* }) => {
        $(#[$outer])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum $name {
            $($(#[$inner])* $variant,)*
        }

        impl $name {
            /// All variants, in the order of their discriminants.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];
        }
    };
}
pub(crate) use enumerated;
