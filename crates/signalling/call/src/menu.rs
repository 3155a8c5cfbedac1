//! Voice menus: plays the prompts, collects the caller's digits and chooses the destination.
//!
//! The menu's row is read from the tables at each step, so the call keeps only its position. The position within a prompt
//! is the player's.

use crate::context::Env;
use crate::core::Core;
use crate::core::event::Event;
use crate::core::onward::{Onward, Phase, Position};
use crate::effect::{Effect, MediaSide, Point};
use primitives::clock::Instant;
use schema::{Destination, Menu, Name};
use std::time::Duration;
use transcoder::Digit;

/// The most menus that one call may enter. Options, and fallbacks through DIDs, can form a loop.
const MAX_MENUS: u32 = 32;

/// The CDR reason of a call that ends in a menu.
const NO_CHOICE: &str = "no menu option chosen";

impl Position {
    /// When [`advance`] is due.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        (self.phase == Phase::Waiting).then(|| self.until.unwrap_or(Instant::ORIGIN))
    }
}

/// What a menu does next.
#[derive(Debug)]
enum MenuAction<'m> {
    /// Enters a phase, with its prompt if it has one.
    Enter(Phase, Option<&'m Name>),
    /// Sends the call to the destination of an option.
    Choose(&'m Destination),
    /// Gives up on the caller's choice.
    FallBack,
}

impl Position {
    fn on_digit<'m>(&mut self, menu: &'m Menu, key: char) -> Option<MenuAction<'m>> {
        if matches!(self.phase, Phase::Chosen | Phase::Failed) || self.errors > menu.retries || menu.options.is_empty()
        {
            return None;
        }
        self.digits.push(key);
        let is_longer = |digits: &str| digits.len() > self.digits.len() && digits.starts_with(&self.digits);
        let may_go_on = menu.options.iter().any(|option| is_longer(&option.digits));
        Some(if may_go_on { MenuAction::Enter(Phase::Waiting, None) } else { self.end_try(menu) })
    }

    /// The step that follows the end of a prompt or of the wait for a digit, if that has come.
    fn on_time<'m>(&mut self, menu: &'m Menu, now: Instant, has_prompt: bool) -> Option<MenuAction<'m>> {
        match self.phase {
            Phase::Prompt | Phase::InvalidPrompt if has_prompt => None,
            Phase::Prompt if menu.options.is_empty() => Some(MenuAction::FallBack),
            Phase::Prompt => Some(MenuAction::Enter(Phase::Waiting, None)),
            Phase::InvalidPrompt => Some(self.retry(menu)),
            Phase::Waiting => {
                let until = *self.until.get_or_insert(now + Duration::from_secs(menu.timeout_seconds.into()));
                (now >= until).then(|| self.end_try(menu))
            }
            Phase::Chosen | Phase::Failed => None,
        }
    }

    /// Acts on the digits collected, of which there may be none.
    fn end_try<'m>(&mut self, menu: &'m Menu) -> MenuAction<'m> {
        let digits = std::mem::take(&mut self.digits);
        if let Some(option) = menu.options.iter().find(|option| *option.digits == *digits) {
            return MenuAction::Choose(&option.to);
        }
        self.errors += 1;
        match menu.invalid_prompt.as_ref().filter(|_| !digits.is_empty()) {
            Some(prompt) => MenuAction::Enter(Phase::InvalidPrompt, Some(prompt)),
            None => self.retry(menu),
        }
    }

    const fn retry<'m>(&self, menu: &'m Menu) -> MenuAction<'m> {
        if self.errors > menu.retries {
            MenuAction::FallBack
        } else {
            MenuAction::Enter(Phase::Prompt, Some(&menu.prompt))
        }
    }
}

/// Starts the menu with this name, in place of any other.
pub(crate) fn enter(core: &mut Core, env: &Env<'_>, onward: &mut Onward, name: &str) {
    onward.origin.menus += 1;
    if onward.origin.menus > MAX_MENUS {
        return hang_up(core, onward, "too many menus");
    }
    let Some(menu) = env.view.tables().menus().get(name) else { return hang_up(core, onward, NO_CHOICE) };
    let (phase, digits) = (Phase::Prompt, String::new());
    onward.menu = Some(Position { menu: menu.name.clone(), phase, digits, errors: 0, until: None });
    core.media.set_prompt(&mut core.out, onward.side, Some(menu.prompt.clone()), false);
}

/// Handles a digit for the party on side `to`. Returns `false` if that is not a menu.
pub(crate) fn on_digit(core: &mut Core, env: &Env<'_>, to: MediaSide, digit: Digit) -> bool {
    let is_menu = core.onward.as_ref().is_some_and(|onward| onward.side == to && onward.menu.is_some());
    if let Some(key) = digit.key().filter(|_| is_menu) {
        take_step(core, env, |position, menu| position.on_digit(menu, key));
    }
    is_menu
}

/// Goes on after a prompt or a timeout. Returns whether anything has changed.
pub(crate) fn advance(core: &mut Core, env: &Env<'_>) -> bool {
    let has_prompt = core.onward.as_ref().is_some_and(|onward| core.media.has_prompt(onward.side));
    take_step(core, env, |position, menu| position.on_time(menu, env.now.mono, has_prompt))
}

/// Takes the step that `decide` returns for the call's menu, and returns whether there was one.
fn take_step(
    core: &mut Core,
    env: &Env<'_>,
    decide: impl for<'m> FnOnce(&mut Position, &'m Menu) -> Option<MenuAction<'m>>,
) -> bool {
    let Some(mut onward) = core.onward.take() else { return false };
    let step = onward.menu.as_mut().and_then(|position| match env.view.tables().menus().get(&position.menu) {
        Some(menu) => decide(position, menu),
        None => (position.phase != Phase::Failed && position.phase != Phase::Chosen).then_some(MenuAction::FallBack),
    });
    let has_step = step.is_some();
    match step {
        None => {}
        Some(MenuAction::Enter(phase, prompt)) => {
            set_phase(&mut onward, phase);
            core.media.set_prompt(&mut core.out, onward.side, prompt.cloned(), false);
            core.out.push_back(Effect::Checkpoint(Point::C4));
        }
        Some(MenuAction::Choose(to)) => go_to(core, env, &mut onward, to, Phase::Chosen),
        Some(MenuAction::FallBack) => fall_back(core, env, &mut onward, NO_CHOICE),
    }
    core.onward = Some(onward);
    has_step
}

/// Sends the call to the menu's `on_failure`. If there is none or it has failed too, ends the call for `reason`.
pub(crate) fn fall_back(core: &mut Core, env: &Env<'_>, onward: &mut Onward, reason: &'static str) {
    let position = onward.menu.as_ref().filter(|position| position.phase != Phase::Failed);
    match position.and_then(|position| env.view.tables().menus().get(&position.menu)?.on_failure.as_ref()) {
        Some(to) => go_to(core, env, onward, to, Phase::Failed),
        None => hang_up(core, onward, reason),
    }
}

fn go_to(core: &mut Core, env: &Env<'_>, onward: &mut Onward, to: &Destination, phase: Phase) {
    let is_open = |menu: &Menu| menu.opening.as_ref().is_none_or(|opening| opening.closed_at(env.now.wall).is_none());
    // A submenu needs no new leg.
    if let Destination::Menu(name) = to
        && env.view.tables().menus().get(name).is_some_and(|menu| is_open(menu))
    {
        return enter(core, env, onward, name);
    }
    set_phase(onward, phase);
    onward.send(core, env, to.clone());
}

fn hang_up(core: &mut Core, onward: &mut Onward, reason: &'static str) {
    set_phase(onward, Phase::Failed);
    core.events.push_back(Event::Hangup { reason });
}

fn set_phase(onward: &mut Onward, phase: Phase) {
    if let Some(position) = &mut onward.menu {
        (position.phase, position.until) = (phase, None);
    }
}
