//! Turns text into lines of glyphs: line breaks, bidirectional order (UAX #9) and the choice of fonts. Lengths are in
//! em.

use super::PdfTextStyle;
use super::font::{Font, Glyph, SystemFonts};
use crate::Error;
use pdf_writer::{Content, Name, Str, TextStr};
use std::collections::BTreeMap;
use std::rc::Rc;
use unicode_bidi::{Direction, Level, ParagraphBidiInfo};
use unicode_script::{Script, UnicodeScript as _};
use unicode_segmentation::UnicodeSegmentation as _;

/// A line of text, from left to right.
pub(super) struct ShapedTextLine {
    runs: Vec<GlyphRun>,
    pub(super) width: f32,
}

/// Glyphs of one font, script and direction.
struct GlyphRun {
    font: usize,
    glyphs: Vec<Glyph>,
    /// The text for searching and copying, where shaping has merged or reordered characters (ISO 32000-1 §14.9.4).
    actual_text: Option<String>,
}

/// The fonts and shaped lines of one document.
pub(super) struct Typesetter {
    /// The bold font, the regular one, and then those of the system that were needed.
    fonts: Vec<Font>,
    system: Option<SystemFonts>,
    /// Each figure is measured before it is drawn, and many are the same.
    shaped: BTreeMap<(String, bool, Level), Rc<ShapedTextLine>>,
}

impl Typesetter {
    pub(super) fn new() -> Result<Self, Error> {
        let bold = Font::new("DejaVuSans-Bold", dejavu::sans::bold().into(), 0)?;
        let regular = Font::new("DejaVuSans", dejavu::sans::regular().into(), 0)?;
        Ok(Self { fonts: vec![bold, regular], system: None, shaped: BTreeMap::new() })
    }

    pub(super) fn fonts(&self) -> &[Font] {
        &self.fonts
    }

    /// Breaks a paragraph at spaces, and within the words that are wider than a line.
    pub(super) fn wrap(&mut self, text: &str, is_bold: bool, width: f32) -> Result<Vec<Rc<ShapedTextLine>>, Error> {
        let text = text.replace(|sign: char| sign.is_control() || sign.is_whitespace(), " ");
        let text = text.trim();
        if text.is_empty() {
            return Ok(Vec::new());
        }
        let level = if unicode_bidi::get_base_direction(text) == Direction::Rtl { Level::rtl() } else { Level::ltr() };
        let mut shape = |text: &str| self.line(text, is_bold, level);
        let whole = shape(text)?;
        if whole.width <= width {
            return Ok(vec![whole]);
        }
        let (mut lines, mut line, mut used) = (Vec::new(), String::new(), 0.0);
        for word in text.split_inclusive(' ') {
            let pieces = if shape(word)?.width > width { word.graphemes(true).collect() } else { vec![word] };
            for piece in pieces {
                let needed = shape(piece)?.width;
                if used + needed > width && !line.trim().is_empty() {
                    lines.push(shape(std::mem::take(&mut line).trim())?);
                    used = 0.0;
                }
                line.push_str(piece);
                used += needed;
            }
        }
        lines.push(shape(line.trim())?);
        Ok(lines)
    }

    /// Shapes a text that is not empty.
    fn line(&mut self, text: &str, is_bold: bool, level: Level) -> Result<Rc<ShapedTextLine>, Error> {
        let key = (text.to_owned(), is_bold, level);
        if let Some(line) = self.shaped.get(&key) {
            return Ok(Rc::clone(line));
        }
        let (levels, ranges) = ParagraphBidiInfo::new(text, Some(level)).visual_runs(0..text.len());
        let mut runs = Vec::new();
        for range in ranges {
            let is_rtl = levels[range.start].is_rtl();
            let mut pieces = self.split_by_font(&text[range], is_bold)?;
            if is_rtl {
                pieces.reverse();
            }
            for (font, text) in pieces {
                let glyphs = self.fonts[font].shape(&text, is_rtl)?;
                let has_clusters = !text.is_ascii() && text.graphemes(true).count() < text.chars().count();
                runs.push(GlyphRun { font, glyphs, actual_text: (has_clusters && !is_rtl).then_some(text) });
            }
        }
        let width = runs.iter().flat_map(|run| &run.glyphs).map(|glyph| glyph.advance).sum();
        Ok(Rc::clone(self.shaped.entry(key).or_insert(Rc::new(ShapedTextLine { runs, width }))))
    }

    /// Gives each stretch of one script a single font if possible, because letters of different fonts do not join.
    fn split_by_font(&mut self, text: &str, is_bold: bool) -> Result<Vec<(usize, String)>, Error> {
        let script = |text: &str| {
            text.chars().next().filter(|sign| !sign.is_ascii()).map_or(Script::Latin, |sign| sign.script())
        };
        let (graphemes, mut pieces) = (text.graphemes(true).collect::<Vec<_>>(), Vec::new());
        for stretch in graphemes.chunk_by(|one, next| script(one) == script(next)) {
            let whole = stretch.concat();
            if let Some(font) = self.font_for(&whole, is_bold) {
                pieces.push((font, whole));
                continue;
            }
            for &grapheme in stretch {
                let font = self.font_for(grapheme, is_bold).ok_or_else(|| Error::NoFont(grapheme.to_owned()))?;
                pieces.push((font, grapheme.to_owned()));
            }
        }
        Ok(pieces)
    }

    fn font_for(&mut self, text: &str, is_bold: bool) -> Option<usize> {
        (usize::from(!is_bold)..self.fonts.len()).find(|index| self.fonts[*index].covers(text)).or_else(|| {
            self.fonts.push(self.system.get_or_insert_with(SystemFonts::scan).covering(text)?);
            Some(self.fonts.len() - 1)
        })
    }
}

/// The name of a font in the pages' resources.
pub(super) fn resource_name(font: usize) -> String {
    format!("F{font}")
}

impl ShapedTextLine {
    /// Draws the line from the left end of its baseline, which is given in points.
    pub(super) fn draw(&self, page: &mut Content, style: PdfTextStyle, (mut x, y): (f32, f32)) {
        page.set_fill_gray(style.grey).begin_text();
        for run in &self.runs {
            page.set_font(Name(resource_name(run.font).as_bytes()), style.size);
            if let Some(text) = &run.actual_text {
                page.begin_marked_content_with_properties(Name(b"Span")).properties().actual_text(TextStr(text));
            }
            for glyphs in run.glyphs.chunk_by(|one, next| !one.is_kerned && one.offset == next.offset) {
                let (right, up) = glyphs[0].offset;
                let codes: Vec<u8> = glyphs.iter().flat_map(|glyph| glyph.code.to_be_bytes()).collect();
                page.set_text_matrix([1.0, 0.0, 0.0, 1.0, x + right * style.size, y + up * style.size])
                    .show(Str(&codes));
                x += glyphs.iter().map(|glyph| glyph.advance).sum::<f32>() * style.size;
            }
            if run.actual_text.is_some() {
                page.end_marked_content();
            }
        }
        page.end_text();
    }
}
