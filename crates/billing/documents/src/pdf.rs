//! Lays out an invoice on A4 pages. Lengths are in points.

mod file;
mod font;
mod text;

use crate::Error;
use crate::content::{Content, Party, Table};
use std::ops::Range;
use std::rc::Rc;
use text::{Line, Typesetter};

const PAGE: (f32, f32) = (595.28, 841.89);
const LEFT: f32 = 56.0;
const RIGHT: f32 = PAGE.0 - 50.0;
const MIDDLE: f32 = 320.0;
const TOP: f32 = PAGE.1 - 50.0;
const BOTTOM: f32 = 64.0;
/// The space between columns and between blocks.
const GAP: f32 = 16.0;
/// The space above and below the text of a table's row.
const PADDING: f32 = 3.0;
/// Wider figures wrap, so that the descriptions keep some room.
const WIDEST_FIGURE: f32 = 84.0;

#[derive(Clone, Copy)]
struct Style {
    size: f32,
    is_bold: bool,
    /// From 0 for black to 1 for white.
    grey: f32,
}

const BODY: Style = Style { size: 8.5, is_bold: false, grey: 0.0 };
const BOLD: Style = Style { is_bold: true, ..BODY };
const LABEL: Style = Style { grey: 0.35, ..BODY };
const SMALL: Style = Style { size: 7.0, ..LABEL };
const NAME: Style = Style { size: 10.0, ..BOLD };
const TITLE: Style = Style { size: 16.0, ..BOLD };

impl Style {
    fn line_height(self) -> f32 {
        self.size * 1.45
    }
}

#[derive(Clone, Copy)]
enum Align {
    Left,
    Right,
}

/// Lines of text that stay on one page if they fit on one.
#[derive(Clone, Default)]
struct Block {
    lines: Vec<Placed>,
    height: f32,
}

#[derive(Clone)]
struct Placed {
    line: Rc<Line>,
    style: Style,
    x: f32,
    /// The distance from the top of the block.
    top: f32,
}

impl Block {
    fn beside(mut self, other: Self) -> Self {
        self.lines.extend(other.lines);
        Self { height: self.height.max(other.height), ..self }
    }

    fn above(mut self, other: Self) -> Self {
        self.lines.extend(other.lines.into_iter().map(|line| Placed { top: line.top + self.height, ..line }));
        Self { height: self.height + other.height, ..self }
    }

    fn padded(self, space: f32) -> Self {
        let blank = Self { lines: Vec::new(), height: space };
        blank.clone().above(self).above(blank)
    }
}

struct Layout {
    typesetter: Typesetter,
    full_pages: Vec<pdf_writer::Content>,
    page: pdf_writer::Content,
    /// The top of the free space, from the bottom of the page.
    y: f32,
}

pub(crate) fn render(content: &Content) -> Result<Vec<u8>, Error> {
    let mut layout =
        Layout { typesetter: Typesetter::new()?, full_pages: Vec::new(), page: pdf_writer::Content::new(), y: TOP };
    layout.letterhead(content)?;
    layout.table(&content.charges, RIGHT)?;
    for note in &content.notes {
        let note = layout.text(note, BODY, LEFT..RIGHT, Align::Left)?;
        layout.place(note.padded(PADDING));
    }
    layout.y -= GAP;
    for summary in &content.summaries {
        layout.make_room((summary.rows.len() + 2) as f32 * (BODY.line_height() + 2.0 * PADDING));
        layout.table(summary, 400.0)?;
    }
    layout.break_page();
    let mut pages = std::mem::take(&mut layout.full_pages);
    let count = pages.len();
    for (index, page) in pages.iter_mut().enumerate() {
        let footer = format!("{} · Page {} of {count}", content.title, index + 1);
        for Placed { line, style, x, top } in layout.text(&footer, SMALL, LEFT..RIGHT, Align::Right)?.lines {
            line.draw(page, style, (x, 40.0 - top));
        }
    }
    file::write(content, pages, layout.typesetter.fonts())
}

impl Layout {
    fn text(&mut self, text: &str, style: Style, column: Range<f32>, align: Align) -> Result<Block, Error> {
        let mut block = Block::default();
        for line in self.typesetter.wrap(text, style.is_bold, (column.end - column.start) / style.size)? {
            let x = match align {
                Align::Left => column.start,
                Align::Right => column.end - line.width * style.size,
            };
            block.lines.push(Placed { line, style, x, top: block.height });
            block.height += style.line_height();
        }
        Ok(block)
    }

    /// The width of a column in which the text does not wrap.
    fn width(&mut self, text: &str, style: Style) -> Result<f32, Error> {
        let lines = self.typesetter.wrap(text, style.is_bold, f32::INFINITY)?;
        Ok(lines.first().map_or(0.0, |line| line.width * style.size + 1.0))
    }

    fn break_page(&mut self) {
        self.full_pages.push(std::mem::replace(&mut self.page, pdf_writer::Content::new()));
        self.y = TOP;
    }

    /// Starts a new page if that keeps this height together, and returns whether it did.
    fn make_room(&mut self, height: f32) -> bool {
        let breaks = self.y - height < BOTTOM && height < TOP - BOTTOM;
        if breaks {
            self.break_page();
        }
        breaks
    }

    fn place(&mut self, mut block: Block) {
        self.make_room(block.height);
        block.lines.sort_by(|one, other| one.top.total_cmp(&other.top));
        for Placed { line, style, x, top } in block.lines {
            if self.y - top - style.size < BOTTOM {
                self.break_page();
                self.y += top;
            }
            line.draw(&mut self.page, style, (x, self.y - top - style.size * 1.05));
        }
        self.y -= block.height;
    }

    fn rule(&mut self, span: Range<f32>, grey: f32) {
        self.page
            .set_stroke_gray(grey)
            .set_line_width(0.5)
            .move_to(span.start, self.y)
            .line_to(span.end, self.y)
            .stroke();
    }

    fn party(&mut self, party: &Party, column: Range<f32>, align: Align) -> Result<Block, Error> {
        let name = self.text(&party.name, NAME, column.clone(), align)?;
        party
            .lines
            .iter()
            .try_fold(name, |block, line| Ok(block.above(self.text(line, BODY, column.clone(), align)?)))
    }

    fn letterhead(&mut self, content: &Content) -> Result<(), Error> {
        let title = self.text(&content.title, TITLE, LEFT..MIDDLE - GAP, Align::Left)?;
        let seller = self.party(&content.seller, MIDDLE..RIGHT, Align::Right)?;
        self.place(title.beside(seller));
        let label = self.text("Customer", LABEL, LEFT..MIDDLE, Align::Left)?;
        let customer = self.party(&content.customer, LEFT..MIDDLE, Align::Left)?;
        let mut facts = Block::default();
        for (name, value) in &content.facts {
            let name = self.text(name, LABEL, RIGHT - 195.0..RIGHT, Align::Left)?;
            facts = facts.above(name.beside(self.text(value, BODY, RIGHT - 125.0..RIGHT, Align::Right)?));
        }
        self.place(label.above(customer).beside(facts).padded(1.5 * GAP));
        Ok(())
    }

    /// The columns of a table: those of figures are as wide as their content, and the text gets the rest.
    fn columns(&mut self, table: &Table, mut right: f32) -> Result<Vec<Range<f32>>, Error> {
        let mut columns = Vec::new();
        for (index, name) in table.header.iter().skip(1).enumerate().rev() {
            let mut width = self.width(name, BOLD)?;
            for row in &table.rows {
                width = width.max(self.width(&row.figures[index], BODY)?).min(WIDEST_FIGURE);
            }
            columns.push(right - width..right);
            right -= width + GAP;
        }
        columns.push(LEFT..right);
        columns.reverse();
        Ok(columns)
    }

    fn row(&mut self, text: Block, figures: &[String], style: Style, columns: &[Range<f32>]) -> Result<Block, Error> {
        let mut row = text;
        for (figure, column) in figures.iter().zip(&columns[1..]) {
            row = row.beside(self.text(figure, style, column.clone(), Align::Right)?);
        }
        Ok(row.padded(PADDING))
    }

    fn table(&mut self, table: &Table, right: f32) -> Result<(), Error> {
        let columns = self.columns(table, right)?;
        let header = self.text(&table.header[0], BOLD, columns[0].clone(), Align::Left)?;
        let header = self.row(header, &table.header[1..], BOLD, &columns)?;
        for (index, row) in table.rows.iter().enumerate() {
            let text = self.text(&row.text, BODY, columns[0].clone(), Align::Left)?;
            let text = text.above(self.text(&row.detail, SMALL, columns[0].clone(), Align::Left)?);
            let row = self.row(text, &row.figures, BODY, &columns)?;
            if self.make_room(row.height) || index == 0 {
                self.place(header.clone());
                self.rule(LEFT..right, 0.0);
            }
            self.place(row);
            self.rule(LEFT..right, 0.8);
        }
        let (mut amounts, mut totals) = (right, Block::default());
        for total in &table.totals {
            amounts = amounts.min(right - self.width(&total.amount, BOLD)?);
        }
        for total in &table.totals {
            let style = if total.is_bold { BOLD } else { BODY };
            let label = self.text(&total.label, style, LEFT..amounts - GAP, Align::Right)?;
            let amount = self.text(&total.amount, style, amounts..right, Align::Right)?;
            totals = totals.above(label.beside(amount).padded(PADDING));
        }
        self.place(totals);
        self.y -= GAP;
        Ok(())
    }
}
