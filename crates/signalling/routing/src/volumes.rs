//! The minutes that trunks have carried this month, for their commitments and caps.

use primitives::clock::Wall;
use rustc_hash::FxHashMap;
use schema::Name;
use std::ops::Range;
use std::sync::{PoisonError, RwLock};

/// A commitment is paced to be met this long before the month ends, which leaves room for a quiet weekend.
const COMMITMENT_LEAD_MS: u64 = 3 * 24 * 3_600_000;

/// One trunk's traffic in a month.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MonthlyTrunkVolume {
    /// The month, in the vendor's time zone.
    pub month: Range<Wall>,
    /// The talk time of the calls that have ended in it.
    pub minutes: u64,
}

impl MonthlyTrunkVolume {
    /// The minutes of a `commitment` that should have been sent by `now`.
    pub(crate) fn due(&self, commitment: u32, now: Wall) -> u64 {
        let length = self.month.end.0 - self.month.start.0;
        (u64::from(commitment) * (now.0 - self.month.start.0 + COMMITMENT_LEAD_MS).min(length)).div_ceil(length)
    }
}

/// The volumes of the trunks that have a commitment or cap.
#[derive(Debug, Default)]
pub struct MonthlyTrunkVolumes(RwLock<FxHashMap<Name, MonthlyTrunkVolume>>);

impl MonthlyTrunkVolumes {
    /// Replaces all volumes.
    pub fn replace(&self, volumes: Vec<(Name, MonthlyTrunkVolume)>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = volumes.into_iter().collect();
    }

    /// A trunk's volume in the month of `now`, if it is known.
    #[must_use]
    pub fn of(&self, trunk: &str, now: Wall) -> Option<MonthlyTrunkVolume> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).get(trunk).filter(|it| it.month.contains(&now)).cloned()
    }
}
