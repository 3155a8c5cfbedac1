//! The CPU budget that all engines of a node share.

use std::sync::atomic::{AtomicI64, Ordering};

/// How much CPU time the engines may use, and how much they use. Both are in microseconds per second.
///
/// The threads that run engines report their use, and new calls check it. Established calls are never cut off.
#[derive(Debug)]
pub struct CpuBudget {
    limit: i64,
    used: AtomicI64,
}

impl CpuBudget {
    /// Creates a budget of this many CPU cores.
    #[must_use]
    pub fn of_cores(cores: f64) -> Self {
        Self { limit: (cores * 1e6) as i64, used: AtomicI64::new(0) }
    }

    /// Replaces one thread's `former` use with its `current` one.
    pub fn report(&self, former: u32, current: u32) {
        self.used.fetch_add(i64::from(current) - i64::from(former), Ordering::Relaxed);
    }

    /// Whether new calls must do without transcoding.
    #[must_use]
    pub fn is_spent(&self) -> bool {
        self.used.load(Ordering::Relaxed) >= self.limit
    }

    /// The use as a fraction of the limit.
    #[must_use]
    pub fn utilisation(&self) -> f64 {
        self.used.load(Ordering::Relaxed) as f64 / self.limit.max(1) as f64
    }
}

/// One core.
impl Default for CpuBudget {
    fn default() -> Self {
        Self::of_cores(1.0)
    }
}
