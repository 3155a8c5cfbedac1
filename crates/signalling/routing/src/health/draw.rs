//! How often each of a route's trunks goes first, given their verdicts.

use super::verdict::{HealthState, HealthVerdict};
use smallvec::SmallVec;

/// The share of its calls that a demoted trunk keeps, so that a recovery is noticed.
const DEMOTED_SHARE: f32 = 1.0 / 32.0;
/// The least that a suspected trunk keeps. With fewer calls, its trial would take long.
const MIN_COMPARED_SHARE: f32 = 0.08;
/// Two suspected trunks are compared with each other.
const EVEN_SHARE: f32 = 0.5;
/// A lost conversation costs more than a dearer vendor, so the share falls faster than the expected delivery.
const SHARE_EXPONENT: i32 = 3;
/// The most trunks in one draw.
const MAX_DRAWN_TRUNKS: usize = 8;

/// The probability that each trunk goes first. `verdicts` are those of the usable trunks in the plan's order. The result
/// ends with the last trunk that has a chance.
pub(crate) fn compute_shares(verdicts: &[Option<HealthVerdict>]) -> SmallVec<[f32; MAX_DRAWN_TRUNKS]> {
    let mut shares = SmallVec::new();
    let mut rest = 1.0;
    for (index, verdict) in verdicts.iter().enumerate() {
        let kept = match verdict {
            Some(verdict) if index + 1 < MAX_DRAWN_TRUNKS => compute_kept_share(verdict, &verdicts[index + 1..]),
            Some(_) | None => 1.0,
        };
        shares.push(rest * kept);
        if kept >= 1.0 {
            break;
        }
        rest *= 1.0 - kept;
    }
    shares
}

/// The share of the calls that get to a trunk which it keeps from the `later` ones.
fn compute_kept_share(verdict: &HealthVerdict, later: &[Option<HealthVerdict>]) -> f32 {
    let is_proven_faulty = |it: &HealthVerdict| matches!(it.state, HealthState::Demoted(_));
    let best_worth = |is_counted: &dyn Fn(&HealthVerdict) -> bool| {
        let counted = later.iter().filter(|other| other.as_ref().is_none_or(is_counted));
        counted.map(|other| other.map_or(1.0, |it| it.worth())).reduce(f32::max)
    };
    let alternative = best_worth(&|it| !is_proven_faulty(it));
    match (verdict.state, alternative) {
        (HealthState::Compared, Some(alternative)) => {
            let most = verdict.worth().powi(SHARE_EXPONENT).max(EVEN_SHARE);
            (verdict.worth() / alternative).powi(SHARE_EXPONENT).clamp(MIN_COMPARED_SHARE, most)
        }
        (HealthState::Demoted(_), Some(_)) => DEMOTED_SHARE,
        (HealthState::Demoted(_), None) if best_worth(&|_| true) > Some(verdict.worth()) => DEMOTED_SHARE,
        (HealthState::MissesLimit(_), _) if later.contains(&None) => DEMOTED_SHARE,
        // A trunk that fakes answers meets `min_asr`, so a suspected one gets no preference for that.
        (HealthState::MissesLimit(_), _) if best_worth(&|it| !it.is_demoted()).is_some() => EVEN_SHARE,
        (HealthState::Compared | HealthState::Demoted(_) | HealthState::MissesLimit(_), _) => 1.0,
    }
}
