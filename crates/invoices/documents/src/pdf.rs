//! Lays out an invoice on A4 pages. Lengths are in points.

mod file;
mod font;
mod text;

use crate::Error;
use crate::content::{InvoiceContent, Party, Table};
use std::ops::Range;
use std::rc::Rc;
use text::{Line, Typesetter};

const PAGE_SIZE: (f32, f32) = (595.28, 841.89);
const CONTENT_LEFT: f32 = 56.0;
const CONTENT_RIGHT: f32 = PAGE_SIZE.0 - 50.0;
const RIGHT_COLUMN_X: f32 = 320.0;
const CONTENT_TOP: f32 = PAGE_SIZE.1 - 50.0;
const CONTENT_BOTTOM: f32 = 64.0;
/// The space between columns and between blocks.
const BLOCK_GAP: f32 = 16.0;
/// The space above and below the text of a table's row.
const ROW_PADDING: f32 = 3.0;
/// Wider figures wrap, so that the descriptions keep some room.
const MAX_FIGURE_WIDTH: f32 = 84.0;

#[derive(Clone, Copy)]
struct Style {
    size: f32,
    is_bold: bool,
    /// From 0 for black to 1 for white.
    grey: f32,
}

const BODY_STYLE: Style = Style { size: 8.5, is_bold: false, grey: 0.0 };
const BOLD_STYLE: Style = Style { is_bold: true, ..BODY_STYLE };
const LABEL_STYLE: Style = Style { grey: 0.35, ..BODY_STYLE };
const SMALL_STYLE: Style = Style { size: 7.0, ..LABEL_STYLE };
const NAME_STYLE: Style = Style { size: 10.0, ..BOLD_STYLE };
const TITLE_STYLE: Style = Style { size: 16.0, ..BOLD_STYLE };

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
struct TextBlock {
    lines: Vec<PositionedLine>,
    height: f32,
}

#[derive(Clone)]
struct PositionedLine {
    line: Rc<Line>,
    style: Style,
    x: f32,
    /// The distance from the top of the block.
    top: f32,
}

impl TextBlock {
    fn beside(mut self, other: Self) -> Self {
        self.lines.extend(other.lines);
        Self { height: self.height.max(other.height), ..self }
    }

    fn above(mut self, other: Self) -> Self {
        self.lines.extend(other.lines.into_iter().map(|line| PositionedLine { top: line.top + self.height, ..line }));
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

pub(crate) fn render(content: &InvoiceContent) -> Result<Vec<u8>, Error> {
    let mut layout = Layout {
        typesetter: Typesetter::new()?,
        full_pages: Vec::new(),
        page: pdf_writer::Content::new(),
        y: CONTENT_TOP,
    };
    layout.letterhead(content)?;
    layout.table(&content.charges, CONTENT_RIGHT)?;
    for note in &content.notes {
        let note = layout.text(note, BODY_STYLE, CONTENT_LEFT..CONTENT_RIGHT, Align::Left)?;
        layout.place(note.padded(ROW_PADDING));
    }
    layout.y -= BLOCK_GAP;
    for summary in &content.summaries {
        layout.make_room((summary.rows.len() + 2) as f32 * (BODY_STYLE.line_height() + 2.0 * ROW_PADDING));
        layout.table(summary, 400.0)?;
    }
    layout.break_page();
    let mut pages = std::mem::take(&mut layout.full_pages);
    let count = pages.len();
    for (index, page) in pages.iter_mut().enumerate() {
        let footer = format!("{} · Page {} of {count}", content.title, index + 1);
        for PositionedLine { line, style, x, top } in
            layout.text(&footer, SMALL_STYLE, CONTENT_LEFT..CONTENT_RIGHT, Align::Right)?.lines
        {
            line.draw(page, style, (x, 40.0 - top));
        }
    }
    file::write(content, pages, layout.typesetter.fonts())
}

impl Layout {
    fn text(&mut self, text: &str, style: Style, column: Range<f32>, align: Align) -> Result<TextBlock, Error> {
        let mut block = TextBlock::default();
        for line in self.typesetter.wrap(text, style.is_bold, (column.end - column.start) / style.size)? {
            let x = match align {
                Align::Left => column.start,
                Align::Right => column.end - line.width * style.size,
            };
            block.lines.push(PositionedLine { line, style, x, top: block.height });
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
        self.y = CONTENT_TOP;
    }

    /// Starts a new page if that keeps this height together, and returns whether it did.
    fn make_room(&mut self, height: f32) -> bool {
        let breaks = self.y - height < CONTENT_BOTTOM && height < CONTENT_TOP - CONTENT_BOTTOM;
        if breaks {
            self.break_page();
        }
        breaks
    }

    fn place(&mut self, mut block: TextBlock) {
        self.make_room(block.height);
        block.lines.sort_by(|one, other| one.top.total_cmp(&other.top));
        for PositionedLine { line, style, x, top } in block.lines {
            if self.y - top - style.size < CONTENT_BOTTOM {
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

    fn party(&mut self, party: &Party, column: Range<f32>, align: Align) -> Result<TextBlock, Error> {
        let name = self.text(&party.name, NAME_STYLE, column.clone(), align)?;
        party
            .lines
            .iter()
            .try_fold(name, |block, line| Ok(block.above(self.text(line, BODY_STYLE, column.clone(), align)?)))
    }

    fn letterhead(&mut self, content: &InvoiceContent) -> Result<(), Error> {
        let title = self.text(&content.title, TITLE_STYLE, CONTENT_LEFT..RIGHT_COLUMN_X - BLOCK_GAP, Align::Left)?;
        let seller = self.party(&content.seller, RIGHT_COLUMN_X..CONTENT_RIGHT, Align::Right)?;
        self.place(title.beside(seller));
        let label = self.text("Customer", LABEL_STYLE, CONTENT_LEFT..RIGHT_COLUMN_X, Align::Left)?;
        let customer = self.party(&content.customer, CONTENT_LEFT..RIGHT_COLUMN_X, Align::Left)?;
        let mut facts = TextBlock::default();
        for (name, value) in &content.facts {
            let name = self.text(name, LABEL_STYLE, CONTENT_RIGHT - 195.0..CONTENT_RIGHT, Align::Left)?;
            facts = facts.above(name.beside(self.text(
                value,
                BODY_STYLE,
                CONTENT_RIGHT - 125.0..CONTENT_RIGHT,
                Align::Right,
            )?));
        }
        self.place(label.above(customer).beside(facts).padded(1.5 * BLOCK_GAP));
        Ok(())
    }

    /// The columns of a table: those of figures are as wide as their content, and the text gets the rest.
    fn columns(&mut self, table: &Table, mut right: f32) -> Result<Vec<Range<f32>>, Error> {
        let mut columns = Vec::new();
        for (index, name) in table.header.iter().skip(1).enumerate().rev() {
            let mut width = self.width(name, BOLD_STYLE)?;
            for row in &table.rows {
                width = width.max(self.width(&row.figures[index], BODY_STYLE)?).min(MAX_FIGURE_WIDTH);
            }
            columns.push(right - width..right);
            right -= width + BLOCK_GAP;
        }
        columns.push(CONTENT_LEFT..right);
        columns.reverse();
        Ok(columns)
    }

    fn row(
        &mut self,
        text: TextBlock,
        figures: &[String],
        style: Style,
        columns: &[Range<f32>],
    ) -> Result<TextBlock, Error> {
        let mut row = text;
        for (figure, column) in figures.iter().zip(&columns[1..]) {
            row = row.beside(self.text(figure, style, column.clone(), Align::Right)?);
        }
        Ok(row.padded(ROW_PADDING))
    }

    fn table(&mut self, table: &Table, right: f32) -> Result<(), Error> {
        let columns = self.columns(table, right)?;
        let header = self.text(&table.header[0], BOLD_STYLE, columns[0].clone(), Align::Left)?;
        let header = self.row(header, &table.header[1..], BOLD_STYLE, &columns)?;
        for (index, row) in table.rows.iter().enumerate() {
            let text = self.text(&row.text, BODY_STYLE, columns[0].clone(), Align::Left)?;
            let text = text.above(self.text(&row.detail, SMALL_STYLE, columns[0].clone(), Align::Left)?);
            let row = self.row(text, &row.figures, BODY_STYLE, &columns)?;
            if self.make_room(row.height) || index == 0 {
                self.place(header.clone());
                self.rule(CONTENT_LEFT..right, 0.0);
            }
            self.place(row);
            self.rule(CONTENT_LEFT..right, 0.8);
        }
        let (mut amounts, mut totals) = (right, TextBlock::default());
        for total in &table.totals {
            amounts = amounts.min(right - self.width(&total.amount, BOLD_STYLE)?);
        }
        for total in &table.totals {
            let style = if total.is_bold { BOLD_STYLE } else { BODY_STYLE };
            let label = self.text(&total.label, style, CONTENT_LEFT..amounts - BLOCK_GAP, Align::Right)?;
            let amount = self.text(&total.amount, style, amounts..right, Align::Right)?;
            totals = totals.above(label.beside(amount).padded(ROW_PADDING));
        }
        self.place(totals);
        self.y -= BLOCK_GAP;
        Ok(())
    }
}
