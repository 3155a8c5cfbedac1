//! A voice menu as steps: collect, wait for further digits, then dial the option or the fallback.
//!
//! The menu's row is read from the tables at each step, so the call keeps only its position. The position within a
//! prompt is the player's.

use super::{IvrStep, IvrStepOutcome};
use crate::context::NodeContextWithTime;
use crate::core::program::{MenuOrStreamProgram, Position};
use crate::stored::MenuPhase as Phase;
use schema::{Destination, Menu};
use std::time::Duration;

/// The most menus that one call may enter. Options, and fallbacks through DIDs, can form a loop.
const MAX_MENUS_ENTERED: u32 = 32;

/// The CDR reason of a call that ends in a menu.
const CDR_REASON_NO_MENU_CHOICE: &str = "no menu option chosen";

/// Moves to the start of the menu with this name. Fails with the reason for ending the call.
pub(super) fn enter_menu(program: &mut MenuOrStreamProgram, name: &str) -> Result<(), &'static str> {
    program.menu = Some(Position { menu: name.to_owned(), ..Position::default() });
    count_entry(program)
}

/// Counts a menu or queue that the call enters. Fails with the reason for ending the call.
pub(super) fn count_entry(program: &mut MenuOrStreamProgram) -> Result<(), &'static str> {
    program.origin.menus += 1;
    if program.origin.menus > MAX_MENUS_ENTERED { Err("too many menus") } else { Ok(()) }
}

/// The step at a position. What has been deleted from the tables is over at once.
pub(super) fn step_at(context: &NodeContextWithTime<'_>, at: &Position) -> Option<IvrStep> {
    let Some(menu) = context.view.tables().menus().get(&*at.menu) else { return Some(IvrStep::Wait(Duration::ZERO)) };
    let play = if at.errors > menu.retries || menu.options.is_empty() { IvrStep::Play } else { IvrStep::Collect };
    match at.phase() {
        Phase::Prompt => Some(play(menu.prompt.clone())),
        Phase::InvalidPrompt => Some(menu.invalid_prompt.clone().map_or(IvrStep::Wait(Duration::ZERO), play)),
        Phase::Waiting => Some(IvrStep::Wait(Duration::from_secs(menu.timeout_seconds.into()))),
        Phase::Chosen | Phase::Failed => None,
    }
}

/// Moves to the position that follows a step's `outcome`. Fails with the reason for ending the call.
pub(super) fn advance_past_outcome(
    context: &NodeContextWithTime<'_>,
    program: &mut MenuOrStreamProgram,
    outcome: IvrStepOutcome,
) -> Result<(), &'static str> {
    let reason = if let IvrStepOutcome::Failed(reason) = outcome { reason } else { CDR_REASON_NO_MENU_CHOICE };
    let menus = context.view.tables().menus();
    let at = program.menu.as_mut().ok_or(reason)?;
    let menu = menus.get(&*at.menu).ok_or(reason)?;
    let (phase, chosen) = match (outcome, at.phase()) {
        (IvrStepOutcome::Digit(key), _) => {
            at.digits.push(key);
            let is_longer = |digits: &str| digits.len() > at.digits.len() && digits.starts_with(&at.digits);
            if menu.options.iter().any(|it| is_longer(&it.digits)) { (Phase::Waiting, None) } else { end_try(at, menu) }
        }
        (_, Phase::Prompt) if !menu.options.is_empty() => (Phase::Waiting, None),
        (_, Phase::Waiting) => end_try(at, menu),
        (_, Phase::InvalidPrompt) => (phase_after_error(at, menu), None),
        (_, Phase::Prompt | Phase::Chosen) => (Phase::Failed, None),
        (_, Phase::Failed) => return Err(reason),
    };
    at.set_phase(phase);
    let is_open =
        |menu: &Menu| menu.opening.as_ref().is_none_or(|opening| opening.closed_at(context.now.wall).is_none());
    match if phase == Phase::Failed { Some(menu.on_failure.as_ref().ok_or(reason)?) } else { chosen } {
        // A submenu needs no new leg.
        Some(Destination::Menu(name)) if menus.get(name).is_some_and(|menu| is_open(menu)) => {
            enter_menu(program, name)?
        }
        to => program.next = to.cloned(),
    }
    Ok(())
}

/// Acts on the digits collected, of which there may be none.
fn end_try<'m>(at: &mut Position, menu: &'m Menu) -> (Phase, Option<&'m Destination>) {
    let digits = std::mem::take(&mut at.digits);
    if let Some(option) = menu.options.iter().find(|option| *option.digits == *digits) {
        return (Phase::Chosen, Some(&option.to));
    }
    at.errors += 1;
    (
        if menu.invalid_prompt.is_some() && !digits.is_empty() {
            Phase::InvalidPrompt
        } else {
            phase_after_error(at, menu)
        },
        None,
    )
}

const fn phase_after_error(at: &Position, menu: &Menu) -> Phase {
    if at.errors > menu.retries { Phase::Failed } else { Phase::Prompt }
}
