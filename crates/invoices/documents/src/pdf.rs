//! Lays out an invoice on A4 pages. Lengths are in points.

mod file;
mod font;
mod text;

use crate::Error;
use crate::content::{InvoiceContent, InvoiceTable, Party};
use crate::logo::RgbImage;
use std::ops::Range;
use std::rc::Rc;
use text::{ShapedTextLine, Typesetter};

const PAGE_SIZE: (f32, f32) = (595.28, 841.89);
const PDF_CONTENT_LEFT_PT: f32 = 56.0;
const PDF_CONTENT_RIGHT_PT: f32 = PAGE_SIZE.0 - 50.0;
const PDF_RIGHT_COLUMN_X_PT: f32 = 320.0;
const PDF_CONTENT_TOP_PT: f32 = PAGE_SIZE.1 - 50.0;
const PDF_CONTENT_BOTTOM_PT: f32 = 64.0;
/// The space between columns and between blocks.
const PDF_BLOCK_GAP_PT: f32 = 16.0;
/// The space above and below the text of a table's row.
const PDF_ROW_PADDING_PT: f32 = 3.0;
/// Wider figures wrap, so that the descriptions keep some room.
const MAX_NUMBER_COLUMN_WIDTH_PT: f32 = 84.0;
const MAX_LOGO_WIDTH_PT: f32 = 170.0;
const MAX_LOGO_HEIGHT_PT: f32 = 45.0;
const LOGO_RESOURCE_NAME: pdf_writer::Name<'_> = pdf_writer::Name(b"Logo");

#[derive(Clone, Copy)]
struct PdfTextStyle {
    size: f32,
    is_bold: bool,
    /// From 0 for black to 1 for white.
    grey: f32,
}

const PDF_BODY_TEXT_STYLE: PdfTextStyle = PdfTextStyle { size: 8.5, is_bold: false, grey: 0.0 };
const PDF_BOLD_TEXT_STYLE: PdfTextStyle = PdfTextStyle { is_bold: true, ..PDF_BODY_TEXT_STYLE };
const PDF_LABEL_TEXT_STYLE: PdfTextStyle = PdfTextStyle { grey: 0.35, ..PDF_BODY_TEXT_STYLE };
const PDF_SMALL_TEXT_STYLE: PdfTextStyle = PdfTextStyle { size: 7.0, ..PDF_LABEL_TEXT_STYLE };
const PDF_PARTY_NAME_STYLE: PdfTextStyle = PdfTextStyle { size: 10.0, ..PDF_BOLD_TEXT_STYLE };
const PDF_TITLE_TEXT_STYLE: PdfTextStyle = PdfTextStyle { size: 16.0, ..PDF_BOLD_TEXT_STYLE };

impl PdfTextStyle {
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
    line: Rc<ShapedTextLine>,
    style: PdfTextStyle,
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

struct PdfLayout {
    typesetter: Typesetter,
    full_pages: Vec<pdf_writer::Content>,
    page: pdf_writer::Content,
    /// The top of the free space, from the bottom of the page.
    y: f32,
}

pub(crate) fn render(content: &InvoiceContent, logo: Option<&RgbImage>) -> Result<Vec<u8>, Error> {
    let mut layout = PdfLayout {
        typesetter: Typesetter::new()?,
        full_pages: Vec::new(),
        page: pdf_writer::Content::new(),
        y: PDF_CONTENT_TOP_PT,
    };
    if let Some(logo) = logo {
        layout.draw_logo(logo);
    }
    layout.letterhead(content)?;
    layout.table(&content.charges, PDF_CONTENT_RIGHT_PT)?;
    for note in &content.notes {
        let note = layout.text(note, PDF_BODY_TEXT_STYLE, PDF_CONTENT_LEFT_PT..PDF_CONTENT_RIGHT_PT, Align::Left)?;
        layout.place(note.padded(PDF_ROW_PADDING_PT));
    }
    layout.y -= PDF_BLOCK_GAP_PT;
    for summary in &content.summaries {
        layout.make_room(
            (summary.rows.len() + 2) as f32 * (PDF_BODY_TEXT_STYLE.line_height() + 2.0 * PDF_ROW_PADDING_PT),
        );
        layout.table(summary, 400.0)?;
    }
    layout.break_page();
    let mut pages = std::mem::take(&mut layout.full_pages);
    let count = pages.len();
    for (index, page) in pages.iter_mut().enumerate() {
        let footer = format!("{} · Page {} of {count}", content.title, index + 1);
        for PositionedLine { line, style, x, top } in
            layout.text(&footer, PDF_SMALL_TEXT_STYLE, PDF_CONTENT_LEFT_PT..PDF_CONTENT_RIGHT_PT, Align::Right)?.lines
        {
            line.draw(page, style, (x, 40.0 - top));
        }
    }
    file::write(content, pages, layout.typesetter.fonts(), logo)
}

impl PdfLayout {
    fn text(&mut self, text: &str, style: PdfTextStyle, column: Range<f32>, align: Align) -> Result<TextBlock, Error> {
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
    fn width(&mut self, text: &str, style: PdfTextStyle) -> Result<f32, Error> {
        let lines = self.typesetter.wrap(text, style.is_bold, f32::INFINITY)?;
        Ok(lines.first().map_or(0.0, |line| line.width * style.size + 1.0))
    }

    fn break_page(&mut self) {
        self.full_pages.push(std::mem::replace(&mut self.page, pdf_writer::Content::new()));
        self.y = PDF_CONTENT_TOP_PT;
    }

    /// Starts a new page if that keeps this height together, and returns whether it did.
    fn make_room(&mut self, height: f32) -> bool {
        let breaks = self.y - height < PDF_CONTENT_BOTTOM_PT && height < PDF_CONTENT_TOP_PT - PDF_CONTENT_BOTTOM_PT;
        if breaks {
            self.break_page();
        }
        breaks
    }

    fn place(&mut self, mut block: TextBlock) {
        self.make_room(block.height);
        block.lines.sort_by(|one, other| one.top.total_cmp(&other.top));
        for PositionedLine { line, style, x, top } in block.lines {
            if self.y - top - style.size < PDF_CONTENT_BOTTOM_PT {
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
        let name = self.text(&party.name, PDF_PARTY_NAME_STYLE, column.clone(), align)?;
        party.lines.iter().try_fold(name, |block, line| {
            Ok(block.above(self.text(line, PDF_BODY_TEXT_STYLE, column.clone(), align)?))
        })
    }

    /// Places the logo at the right margin, above the seller's name.
    fn draw_logo(&mut self, logo: &RgbImage) {
        let scale = (MAX_LOGO_WIDTH_PT / f32::from(logo.width)).min(MAX_LOGO_HEIGHT_PT / f32::from(logo.height));
        let width = f32::from(logo.width) * scale;
        let height = f32::from(logo.height) * scale;
        self.y -= height;
        self.page.save_state().transform([width, 0.0, 0.0, height, PDF_CONTENT_RIGHT_PT - width, self.y]);
        self.page.x_object(LOGO_RESOURCE_NAME).restore_state();
        self.y -= PDF_BLOCK_GAP_PT / 2.0;
    }

    fn letterhead(&mut self, content: &InvoiceContent) -> Result<(), Error> {
        let title = self.text(
            &content.title,
            PDF_TITLE_TEXT_STYLE,
            PDF_CONTENT_LEFT_PT..PDF_RIGHT_COLUMN_X_PT - PDF_BLOCK_GAP_PT,
            Align::Left,
        )?;
        let seller = self.party(&content.seller, PDF_RIGHT_COLUMN_X_PT..PDF_CONTENT_RIGHT_PT, Align::Right)?;
        self.place(title.beside(seller));
        let label =
            self.text("Customer", PDF_LABEL_TEXT_STYLE, PDF_CONTENT_LEFT_PT..PDF_RIGHT_COLUMN_X_PT, Align::Left)?;
        let customer = self.party(&content.customer, PDF_CONTENT_LEFT_PT..PDF_RIGHT_COLUMN_X_PT, Align::Left)?;
        let mut facts = TextBlock::default();
        for (name, value) in &content.facts {
            let name =
                self.text(name, PDF_LABEL_TEXT_STYLE, PDF_CONTENT_RIGHT_PT - 195.0..PDF_CONTENT_RIGHT_PT, Align::Left)?;
            facts = facts.above(name.beside(self.text(
                value,
                PDF_BODY_TEXT_STYLE,
                PDF_CONTENT_RIGHT_PT - 125.0..PDF_CONTENT_RIGHT_PT,
                Align::Right,
            )?));
        }
        self.place(label.above(customer).beside(facts).padded(1.5 * PDF_BLOCK_GAP_PT));
        Ok(())
    }

    /// The columns of a table: those of figures are as wide as their content, and the text gets the rest.
    fn columns(&mut self, table: &InvoiceTable, mut right: f32) -> Result<Vec<Range<f32>>, Error> {
        let mut columns = Vec::new();
        for (index, name) in table.header.iter().skip(1).enumerate().rev() {
            let mut width = self.width(name, PDF_BOLD_TEXT_STYLE)?;
            for row in &table.rows {
                width =
                    width.max(self.width(&row.figures[index], PDF_BODY_TEXT_STYLE)?).min(MAX_NUMBER_COLUMN_WIDTH_PT);
            }
            columns.push(right - width..right);
            right -= width + PDF_BLOCK_GAP_PT;
        }
        columns.push(PDF_CONTENT_LEFT_PT..right);
        columns.reverse();
        Ok(columns)
    }

    fn row(
        &mut self,
        text: TextBlock,
        figures: &[String],
        style: PdfTextStyle,
        columns: &[Range<f32>],
    ) -> Result<TextBlock, Error> {
        let mut row = text;
        for (figure, column) in figures.iter().zip(&columns[1..]) {
            row = row.beside(self.text(figure, style, column.clone(), Align::Right)?);
        }
        Ok(row.padded(PDF_ROW_PADDING_PT))
    }

    fn table(&mut self, table: &InvoiceTable, right: f32) -> Result<(), Error> {
        let columns = self.columns(table, right)?;
        let header = self.text(&table.header[0], PDF_BOLD_TEXT_STYLE, columns[0].clone(), Align::Left)?;
        let header = self.row(header, &table.header[1..], PDF_BOLD_TEXT_STYLE, &columns)?;
        for (index, row) in table.rows.iter().enumerate() {
            let text = self.text(&row.text, PDF_BODY_TEXT_STYLE, columns[0].clone(), Align::Left)?;
            let text = text.above(self.text(&row.detail, PDF_SMALL_TEXT_STYLE, columns[0].clone(), Align::Left)?);
            let row = self.row(text, &row.figures, PDF_BODY_TEXT_STYLE, &columns)?;
            if self.make_room(row.height) || index == 0 {
                self.place(header.clone());
                self.rule(PDF_CONTENT_LEFT_PT..right, 0.0);
            }
            self.place(row);
            self.rule(PDF_CONTENT_LEFT_PT..right, 0.8);
        }
        let (mut amounts, mut totals) = (right, TextBlock::default());
        for total in &table.totals {
            amounts = amounts.min(right - self.width(&total.amount, PDF_BOLD_TEXT_STYLE)?);
        }
        for total in &table.totals {
            let style = if total.is_bold { PDF_BOLD_TEXT_STYLE } else { PDF_BODY_TEXT_STYLE };
            let label =
                self.text(&total.label, style, PDF_CONTENT_LEFT_PT..amounts - PDF_BLOCK_GAP_PT, Align::Right)?;
            let amount = self.text(&total.amount, style, amounts..right, Align::Right)?;
            totals = totals.above(label.beside(amount).padded(PDF_ROW_PADDING_PT));
        }
        self.place(totals);
        self.y -= PDF_BLOCK_GAP_PT;
        Ok(())
    }
}
