//! A line of coloured spans, independent of the output: `calls show` prints it with or without ANSI escapes, and the
//! live view renders it into cells.

/// The style of a span.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Colour {
    Plain,
    Bold,
    Dim,
    Green,
    Yellow,
    Red,
}

/// One line. Its spans contain no control characters.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct StyledLine(Vec<(Colour, String)>);

impl StyledLine {
    /// Appends a span.
    #[must_use]
    pub(crate) fn and(mut self, colour: Colour, text: impl Into<String>) -> Self {
        let text = text.into();
        if !text.is_empty() {
            self.0.push((colour, text));
        }
        self
    }

    /// The spans, from left to right.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = (Colour, &str)> {
        self.0.iter().map(|(colour, text)| (*colour, text.as_str()))
    }
}

impl From<String> for StyledLine {
    fn from(text: String) -> Self {
        Self::default().and(Colour::Plain, text)
    }
}

/// Whether output is coloured.
#[derive(Clone, Copy)]
pub(super) struct ColourMode(bool);

impl ColourMode {
    pub(super) const fn new(on: bool) -> Self {
        Self(on)
    }

    /// Renders a row as text, with ANSI escapes if colour is enabled.
    pub(super) fn text(self, row: &StyledLine) -> String {
        row.pieces().map(|(colour, text)| self.piece(colour, text)).collect()
    }

    fn piece(self, colour: Colour, text: &str) -> String {
        let code = match colour {
            Colour::Plain => return text.to_owned(),
            Colour::Bold => 1,
            Colour::Dim => 2,
            Colour::Green => 32,
            Colour::Yellow => 33,
            Colour::Red => 31,
        };
        if self.0 { format!("\x1b[{code}m{text}\x1b[0m") } else { text.to_owned() }
    }
}
