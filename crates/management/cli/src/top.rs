//! `tandem top`: a live terminal view of the cluster's nodes and trunks, with drill-down to a trunk, its calls and a
//! call's SIP trace.
//!
//! It queries one node, which queries the others. [`view`] derives the state from responses and keys, and [`draw`]
//! renders it. Neither depends on the terminal or HTTP.

mod draw;
mod ladder;
mod poller;
mod rates;
mod screen;
mod trunk_issues;
mod view;

use crate::client::ClientArgs;
use crate::output::print_line;
use anyhow::bail;
use clap::Args;
use poller::TopPoller;
use ratatui::buffer::Buffer;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use ratatui::layout::Rect;
use std::io::{IsTerminal as _, stdout};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use view::{KeyCommand, View};

/// `tandem top`
#[derive(Args)]
pub(crate) struct TopArguments {
    /// Print one screen as text and exit.
    #[arg(long)]
    once: bool,
    /// Width of that screen in columns.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(40..=400), value_name = "N")]
    columns: u16,
    #[command(flatten)]
    reach: ClientArgs,
}

/// Polling interval for keys and responses.
const INPUT_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between the two samples from which `--once` computes rates.
const TOP_ONCE_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until `q` is pressed.
///
/// # Errors
/// Fails if the first query fails, or standard output is not a terminal.
pub(crate) fn run(arguments: &TopArguments) -> anyhow::Result<ExitCode> {
    let client = arguments.reach.quiet_client()?;
    let mut view = View::default();
    view.hear(Instant::now(), Ok(poller::look(&client, &view.wanted())?));
    if arguments.once {
        std::thread::sleep(TOP_ONCE_SAMPLE_INTERVAL);
        view.hear(Instant::now(), Ok(poller::look(&client, &view.wanted())?));
        frame(&view, arguments.columns).iter().for_each(|line| print_line(line));
        return Ok(ExitCode::SUCCESS);
    }
    if !stdout().is_terminal() {
        bail!("standard output is not a terminal; `tandem top --once` prints one frame");
    }
    let mut terminal = ratatui::try_init()?;
    let ended = live(&mut terminal, &mut view, TopPoller::start(client));
    ratatui::restore();
    ended.map(|()| ExitCode::SUCCESS)
}

fn live(terminal: &mut ratatui::DefaultTerminal, view: &mut View, asker: TopPoller) -> anyhow::Result<()> {
    loop {
        terminal.draw(|frame| {
            let (columns, rows) = draw::inner(frame.area());
            view.fit(columns, rows);
            draw::draw(view, Instant::now(), frame.area(), frame.buffer_mut());
        })?;
        if event::poll(INPUT_POLL_INTERVAL)?
            && let Event::Key(pressed) = event::read()?
            && let Some(key) = key(pressed)
            && view.press(key).is_break()
        {
            return Ok(());
        }
        asker.want(view.wanted());
        if let Some(heard) = asker.heard() {
            view.hear(Instant::now(), heard);
        }
    }
}

fn key(pressed: KeyEvent) -> Option<KeyCommand> {
    if pressed.kind == KeyEventKind::Release {
        return None;
    }
    if pressed.modifiers.contains(KeyModifiers::CONTROL) {
        return (pressed.code == KeyCode::Char('c')).then_some(KeyCommand::Quit);
    }
    #[allow(clippy::wildcard_enum_match_arm, reason = "a keyboard has more keys than this view")]
    match pressed.code {
        KeyCode::Char('q') => Some(KeyCommand::Quit),
        KeyCode::Char('?' | 'h') => Some(KeyCommand::Help),
        KeyCode::Char('c') => Some(KeyCommand::Calls),
        KeyCode::Up | KeyCode::Char('k') => Some(KeyCommand::Up),
        KeyCode::Down | KeyCode::Char('j') => Some(KeyCommand::Down),
        KeyCode::PageUp => Some(KeyCommand::PageUp),
        KeyCode::PageDown => Some(KeyCommand::PageDown),
        KeyCode::Home => Some(KeyCommand::Home),
        KeyCode::End => Some(KeyCommand::End),
        KeyCode::Enter | KeyCode::Right => Some(KeyCommand::Enter),
        KeyCode::Esc | KeyCode::Left | KeyCode::Backspace => Some(KeyCommand::Back),
        _ => None,
    }
}

/// Renders one frame as text lines, tall enough to show everything.
fn frame(view: &View, columns: u16) -> Vec<String> {
    let area = Rect::new(0, 0, columns, draw::height(view));
    let mut buffer = Buffer::empty(area);
    draw::draw(view, Instant::now(), area, &mut buffer);
    let mut lines = text(&buffer);
    // Drop the key hints, which do not apply here.
    if view.is_well() {
        lines.pop();
    }
    lines
}

fn text(buffer: &Buffer) -> Vec<String> {
    let width = usize::from(buffer.area.width).max(1);
    let row = |cells: &[ratatui::buffer::Cell]| cells.iter().map(ratatui::buffer::Cell::symbol).collect::<String>();
    buffer.content.chunks(width).map(|cells| row(cells).trim_end().to_owned()).collect()
}

#[cfg(test)]
mod tests;
