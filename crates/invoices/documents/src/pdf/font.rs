//! OpenType fonts: finding one for a text, shaping with it, and recording the glyphs that a document uses.

use crate::Error;
use harfrust::{Direction, ShapeOptions, ShaperData, UnicodeBuffer};
use read_fonts::{FontRef, TableProvider as _};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use subsetter::GlyphRemapper;

/// A positioned glyph. Lengths are in em.
pub(super) struct Glyph {
    /// Its number in the embedded subset.
    pub(super) code: u16,
    pub(super) advance: f32,
    /// Whether `advance` differs from the glyph's width.
    pub(super) is_kerned: bool,
    pub(super) offset: (f32, f32),
}

pub(super) struct Font {
    /// The PostScript name.
    pub(super) name: String,
    data: Cow<'static, [u8]>,
    /// The position in a font collection.
    index: u32,
    shaper: ShaperData,
    codes: GlyphRemapper,
    /// The width in em and the text of each used glyph, by code.
    pub(super) used: BTreeMap<u16, (f32, String)>,
}

pub(super) fn bad_font(name: &str, error: impl ToString) -> Error {
    Error::BadFont(name.to_owned(), error.to_string())
}

impl Font {
    pub(super) fn new(name: &str, data: Cow<'static, [u8]>, index: u32) -> Result<Self, Error> {
        let shaper = ShaperData::new(&FontRef::from_index(&data, index).map_err(|error| bad_font(name, error))?);
        Ok(Self { name: name.to_owned(), data, index, shaper, codes: GlyphRemapper::new(), used: BTreeMap::new() })
    }

    pub(super) fn tables(&self) -> Result<FontRef<'_>, Error> {
        FontRef::from_index(&self.data, self.index).map_err(|error| bad_font(&self.name, error))
    }

    pub(super) fn covers(&self, text: &str) -> bool {
        covers(&self.data, self.index, text)
    }

    /// The glyphs of a text in one script, from left to right.
    pub(super) fn shape(&mut self, text: &str, is_rtl: bool) -> Result<Vec<Glyph>, Error> {
        let tables = FontRef::from_index(&self.data, self.index).map_err(|error| bad_font(&self.name, error))?;
        let widths = tables.hmtx().map_err(|error| bad_font(&self.name, error))?;
        let mut buffer = UnicodeBuffer::new();
        buffer.push_str(text);
        buffer.set_direction(if is_rtl { Direction::RightToLeft } else { Direction::LeftToRight });
        buffer.guess_segment_properties();
        let shaper = self.shaper.shaper(&tables).build();
        let shaped = shaper.shape(buffer, ShapeOptions::new());
        let em = |units: i32| units as f32 / shaper.units_per_em() as f32;
        let starts: BTreeSet<usize> = shaped.glyph_infos().iter().map(|info| info.cluster as usize).collect();
        let mut glyphs = Vec::with_capacity(shaped.len());
        for (info, position) in shaped.glyph_infos().iter().zip(shaped.glyph_positions()) {
            let code = self.codes.remap(u16::try_from(info.glyph_id).unwrap_or_default());
            let width = i32::from(widths.advance(info.glyph_id.into()).unwrap_or_default());
            let start = info.cluster as usize;
            let cluster = &text[start..starts.range(start + 1..).next().copied().unwrap_or(text.len())];
            // A letter stands for its cluster with any marks, until it occurs without them.
            let (_, meaning) = self.used.entry(code).or_insert((em(width), String::new()));
            if position.x_advance != 0 && (meaning.is_empty() || cluster.len() < meaning.len()) {
                cluster.clone_into(meaning);
            }
            let offset = (em(position.x_offset), em(position.y_offset));
            glyphs.push(Glyph {
                code,
                advance: em(position.x_advance),
                is_kerned: position.x_advance != width,
                offset,
            });
        }
        Ok(glyphs)
    }

    /// A font file with only the used glyphs.
    pub(super) fn subset(&self) -> Result<Vec<u8>, Error> {
        subsetter::subset(&self.data, self.index, &self.codes).map_err(|error| bad_font(&self.name, error))
    }
}

/// Whether a font has outlines that PDF can embed for every visible character.
fn covers(data: &[u8], index: u32, text: &str) -> bool {
    let Ok(font) = FontRef::from_index(data, index) else { return false };
    let Some((.., map)) = font.cmap().ok().and_then(|cmap| cmap.best_subtable()) else { return false };
    // Joiners, direction marks and variation selectors.
    let is_invisible = |sign| matches!(u32::from(sign), 0x61C | 0x200B..=0x200F | 0x202A..=0x202E | 0x2060..=0x206F | 0xFE00..=0xFE0F | 0xFEFF | 0xE0000..=0xE0FFF);
    let has_glyph = |sign: char| map.map_codepoint(sign).is_some_and(|glyph| glyph.to_u32() != 0);
    let has_outlines = (font.glyf().is_ok() || font.cff().is_ok()) && font.colr().is_err();
    has_outlines && text.chars().all(|sign| has_glyph(sign) || is_invisible(sign))
}

/// The installed fonts. Each document that needs one scans them again, so installing a font needs no restart.
pub(super) struct SystemFonts(fontdb::Database);

impl SystemFonts {
    pub(super) fn scan() -> Self {
        let mut database = fontdb::Database::new();
        database.load_system_fonts();
        Self(database)
    }

    /// The font for this text that is closest to a regular sans serif.
    pub(super) fn covering(&self, text: &str) -> Option<Font> {
        let mut faces: Vec<&fontdb::FaceInfo> = self.0.faces().collect();
        faces.sort_by_key(|&face| {
            let (name, is_slanted) = (&face.post_script_name, face.style != fontdb::Style::Normal);
            (is_slanted, face.weight.0.abs_diff(400), face.monospaced, !name.contains("Sans"), face.index, name)
        });
        faces.into_iter().find_map(|face| {
            let data =
                self.0.with_face_data(face.id, |data, index| covers(data, index, text).then(|| data.to_vec()))??;
            Font::new(&face.post_script_name, data.into(), face.index).ok()
        })
    }
}
