//! The live view: a panel redrawn in place on a terminal, otherwise two lines periodically.

mod panel;

use super::scene::DemoViewFrame;
use cli::output::print_line;
use ratatui::backend::CrosstermBackend;
use ratatui::layout::Position;
use ratatui::{Terminal, TerminalOptions, Viewport};
use std::io::{IsTerminal as _, Stdout, stdout};
use std::time::Duration;

/// The panel's height. With the output above it, it fits a 30-line screen.
const DEMO_PANEL_HEIGHT_LINES: u16 = 18;
/// Interval between status lines if there is no terminal.
const DEMO_STATUS_LINE_INTERVAL: Duration = Duration::from_secs(2);

/// The demo's live view, which draws one `DemoViewFrame` at a time.
pub(super) enum DemoView {
    /// A panel that is redrawn in place on a terminal.
    Panel(Terminal<CrosstermBackend<Stdout>>),
    /// Plain lines for any other output, with the time they were last printed.
    Lines(Option<Duration>),
}

impl DemoView {
    /// Opens the view on standard output. Falls back to lines if the terminal does not report its cursor position.
    pub(super) fn open() -> Self {
        if !stdout().is_terminal() {
            return Self::Lines(None);
        }
        let options = TerminalOptions { viewport: Viewport::Inline(DEMO_PANEL_HEIGHT_LINES) };
        Terminal::with_options(CrosstermBackend::new(stdout()), options).map_or(Self::Lines(None), Self::Panel)
    }

    /// Draws a scene, ignoring terminal errors.
    pub(super) fn draw(&mut self, scene: &DemoViewFrame) {
        match self {
            Self::Panel(terminal) => {
                let _ = terminal.draw(|frame| frame.render_widget(panel::of(scene, frame.area().width), frame.area()));
            }
            Self::Lines(last) => {
                if last.is_none_or(|last| scene.elapsed >= last + DEMO_STATUS_LINE_INTERVAL) {
                    *last = Some(scene.elapsed);
                    lines(scene).iter().for_each(|line| print_line(line));
                }
            }
        }
    }

    /// Closes the view, so that later output appears below it.
    pub(super) fn close(&mut self) {
        if let Self::Panel(terminal) = self {
            let area = terminal.get_frame().area();
            let _ = terminal.set_cursor_position(Position::new(0, area.bottom().saturating_sub(1)));
            let _ = terminal.show_cursor();
        }
        print_line("");
    }
}

/// Formats a frame of the demo's view as two lines of plain text.
fn lines(scene: &DemoViewFrame) -> Vec<String> {
    let site = |site: &super::scene::DemoSiteStatus| format!("{} {} calls", site.node, site.calls);
    let sites: Vec<String> = scene.sites.iter().map(site).collect();
    let usual = &scene.usual;
    let mut lines = vec![
        format!("{:>5.1} s  {}", scene.elapsed.as_secs_f64(), sites.join(", ")),
        format!(
            "         {} placed, {} up, {} failed; {} legs hear each other, {} lost packets, {} wrong samples",
            usual.offered, usual.in_flight, usual.failed, usual.legs_hearing, usual.packets_lost, usual.bad_samples
        ),
    ];
    if let Some(death) = &scene.death {
        let ago = scene.elapsed.saturating_sub(death.at).as_secs_f64();
        let moved = usual.moved + scene.burst.map_or(0, |burst| burst.moved);
        let (node, calls) = (&death.node, death.calls);
        lines
            .push(format!("         {node} killed {ago:.1} s ago with {calls} calls; {moved} go on from another site"));
    }
    lines
}
