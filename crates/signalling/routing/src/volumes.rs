//! The minutes that trunks have carried this month and today, for their commitments and caps.

use primitives::clock::Wall;
use rustc_hash::FxHashMap;
use schema::{Name, Steering};
use std::ops::Range;
use std::sync::{PoisonError, RwLock};

/// A commitment is paced to be met this long before the month ends, which leaves room for a quiet weekend.
const COMMITMENT_LEAD_MS: u64 = 3 * 24 * 3_600_000;
/// A trunk that is this far behind draws every destination.
const COMMITMENT_MAX_LAG_MS: u64 = COMMITMENT_LEAD_MS / 2;
/// The extra cost of a standard call that a trunk may cause while it is not behind, in currency units.
const MIN_COMMITMENT_EXTRA_COST: f64 = 0.0001;
/// By how many powers of ten that grows until the greatest lag.
const COMMITMENT_EXTRA_COST_DECADES: f64 = 5.0;

/// One trunk's traffic in a month.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MonthlyTrunkVolume {
    /// The month, in the vendor's time zone.
    pub month: Range<Wall>,
    /// The talk time of the calls that have ended in it.
    pub minutes: u64,
    /// The current day, in the same time zone.
    pub day: Range<Wall>,
    /// The same for that day.
    pub day_minutes: u64,
}

impl MonthlyTrunkVolume {
    /// The minutes of a `commitment` that should have been sent by `now`.
    pub(crate) fn due(&self, commitment: u32, now: Wall) -> u64 {
        let length = self.month.end.0 - self.month.start.0;
        (u64::from(commitment) * (now.0 - self.month.start.0 + COMMITMENT_LEAD_MS).min(length)).div_ceil(length)
    }

    /// The most by which a standard call may be dearer than on the cheapest trunk, to be drawn by a `commitment`.
    ///
    /// It rises with the trunk's lag, and so settles where the destinations with the least extra cost keep the pace.
    #[allow(clippy::cast_precision_loss, reason = "milliseconds of a month, and minutes")]
    pub(crate) fn allowed_extra_cost(&self, commitment: u32, now: Wall) -> f64 {
        let paced_ms =
            (self.month.end.0 - self.month.start.0).saturating_sub(COMMITMENT_LEAD_MS + COMMITMENT_MAX_LAG_MS);
        let covered_ms = paced_ms as f64 * self.minutes as f64 / f64::from(commitment);
        let lag = ((now.0 - self.month.start.0) as f64 - covered_ms) / COMMITMENT_MAX_LAG_MS as f64;
        if lag >= 1.0 {
            return f64::INFINITY;
        }
        MIN_COMMITMENT_EXTRA_COST * 10_f64.powf(COMMITMENT_EXTRA_COST_DECADES * lag)
    }

    /// The cap of `terms` that the trunk has reached at `now`.
    #[must_use]
    pub fn find_reached_cap(&self, terms: &Steering, now: Wall) -> Option<VolumeCap> {
        if terms.cap_minutes.is_some_and(|cap| self.minutes >= cap.into()) {
            return Some(VolumeCap::Monthly);
        }
        let is_reached = terms.daily_cap_minutes.is_some_and(|cap| self.day_minutes >= cap.into());
        (is_reached && self.day.contains(&now)).then_some(VolumeCap::Daily)
    }
}

/// A limit on a trunk's minutes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VolumeCap {
    /// `cap_minutes`.
    Monthly,
    /// `daily_cap_minutes`.
    Daily,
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
