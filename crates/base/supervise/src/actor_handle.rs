//! A stable handle to an actor that may be restarted.

use arc_swap::ArcSwapOption;
use ractor::{ActorRef, Message};
use std::sync::Arc;

/// A shared handle that always refers to an actor's current instance. The actor registers itself with `open` when it
/// starts.
pub struct ActorHandle<M: Message>(Arc<ArcSwapOption<ActorRef<M>>>);

impl<M: Message> Clone for ActorHandle<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<M: Message> Default for ActorHandle<M> {
    fn default() -> Self {
        Self(Arc::new(ArcSwapOption::empty()))
    }
}

impl<M: Message> ActorHandle<M> {
    /// Registers `actor` as the recipient of all further messages.
    pub fn open(&self, actor: ActorRef<M>) {
        self.0.store(Some(Arc::new(actor)));
    }

    /// Sends a message; returns `false` if the actor is not currently running.
    pub fn cast(&self, message: M) -> bool {
        self.0.load().as_ref().is_some_and(|actor| actor.cast(message).is_ok())
    }

    /// The current actor instance.
    #[must_use]
    pub fn actor(&self) -> Option<ActorRef<M>> {
        self.0.load().as_ref().map(|actor| ActorRef::clone(actor))
    }
}
