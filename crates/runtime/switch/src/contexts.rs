//! The inputs for call decisions: the tables, the cluster-wide settings and our addresses.

use ::call::{Call, Error, LocalListeners, NodeContext, Settings, TestCalls};
use primitives::clock::Now;
use protection::auth::AuthMonitor;
use routing::View;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

/// Builds the `NodeContext` in which calls run.
pub(crate) struct CallContextFactory {
    pub(crate) tables: raft_store::Handle,
    /// The authentication monitor, which tracks banned sources and the digest responses already used.
    pub(crate) auth: Arc<AuthMonitor>,
    pub(crate) test_calls: Arc<TestCalls>,
    pub(crate) settings: OnceLock<Settings>,
    pub(crate) locals: Arc<LocalListeners>,
}

impl CallContextFactory {
    /// Creates the context builder. This happens before the node joins its cluster, so the settings are set later.
    pub(crate) fn new(tables: raft_store::Handle, locals: Arc<LocalListeners>) -> Self {
        Self {
            tables,
            auth: Arc::new(AuthMonitor::new(supervise::now())),
            test_calls: Arc::default(),
            settings: OnceLock::new(),
            locals,
        }
    }

    /// Stores the call settings once the node has joined its cluster. Later calls, as after a restart of the
    /// supervision tree, have no effect.
    pub(crate) fn store_settings(&self, settings: Settings) {
        let _ = self.settings.set(settings);
    }

    /// The cluster-wide settings.
    ///
    /// # Panics
    /// Panics if called before the node has joined its cluster. No reader is started before that.
    pub(crate) fn settings(&self) -> &Settings {
        self.settings.get().expect("set before anything that reads it is started")
    }

    fn context_for_view<'v>(&'v self, view: &'v View) -> NodeContext<'v> {
        NodeContext { view, settings: self.settings(), locals: &self.locals }
    }

    /// Runs `with` on a call context that has the current configuration tables.
    pub(crate) fn with_context<R>(&self, with: impl FnOnce(&NodeContext<'_>) -> R) -> R {
        with(&self.context_for_view(&self.tables.load()))
    }

    /// Runs `with` on a call context, keeping the call on the configuration tables that it first saw (`pinned`) until
    /// it `is_set_up`. Call setup therefore never mixes two revisions of the tables.
    pub(crate) fn with_pinned_context<R>(
        &self,
        pinned: &mut Option<Weak<View>>,
        is_set_up: bool,
        with: impl FnOnce(&NodeContext<'_>) -> R,
    ) -> R {
        if is_set_up {
            *pinned = None;
            return self.with_context(with);
        }
        let view = self.tables.load();
        let known = pinned.as_ref();
        // Fast path: the pinned tables are current, which avoids a reference count contended by all cores.
        if known.is_some_and(|known| known.as_ptr() == Arc::as_ptr(&view)) {
            return with(&self.context_for_view(&view));
        }
        let known = known.and_then(Weak::upgrade);
        let view = known.unwrap_or_else(|| {
            *pinned = Some(Arc::downgrade(&view));
            Arc::clone(&view)
        });
        with(&self.context_for_view(&view))
    }

    /// Restores a call from a checkpoint of the given age.
    ///
    /// # Errors
    /// Fails if the checkpoint has another version.
    pub(crate) fn restore_call(&self, checkpoint: &[u8], age: Duration, now: Now) -> Result<Call, Error> {
        self.with_context(|context| Call::restore(checkpoint, age, context, now))
    }
}
