//! The objects of a PDF file (ISO 32000-1): its pages and embedded fonts.

use super::font::{Font, bad_font};
use super::text::resource_name;
use super::{LOGO_RESOURCE_NAME, PAGE_SIZE};
use crate::Error;
use crate::content::InvoiceContent;
use crate::logo::RgbImage;
use flate2::Compression;
use flate2::write::ZlibEncoder;
use pdf_writer::types::{CidFontType, FontFlags, SystemInfo, UnicodeCmap};
use pdf_writer::{Filter, Finish as _, Name, Pdf, Rect, Ref, Str, TextStr};
use read_fonts::TableProvider as _;
use std::io::Write as _;

const CID_SYSTEM_INFO: SystemInfo<'_> =
    SystemInfo { registry: Str(b"Adobe"), ordering: Str(b"Identity"), supplement: 0 };

pub(super) fn write(
    content: &InvoiceContent,
    pages: Vec<pdf_writer::Content>,
    fonts: &[Font],
    logo: Option<&RgbImage>,
) -> Result<Vec<u8>, Error> {
    let (mut pdf, mut ids) = (Pdf::new(), Ref::new(1));
    let tree = ids.bump();
    pdf.catalog(ids.bump()).pages(tree).lang(TextStr("en"));
    pdf.document_info(ids.bump()).title(TextStr(&content.title)).author(TextStr(&content.seller.name));
    let fonts = fonts.iter().map(|font| embed(&mut pdf, &mut ids, font)).collect::<Result<Vec<Ref>, Error>>()?;
    let names: Vec<String> = (0..fonts.len()).map(resource_name).collect();
    let logo = logo.map(|image| embed_image(&mut pdf, ids.bump(), image));
    let mut kids = Vec::new();
    for operations in pages {
        let (id, stream) = (ids.bump(), ids.bump());
        pdf.stream(stream, &deflate(&operations.finish())).filter(Filter::FlateDecode);
        let mut page = pdf.page(id);
        page.parent(tree).media_box(Rect::new(0.0, 0.0, PAGE_SIZE.0, PAGE_SIZE.1)).contents(stream);
        let mut resources = page.resources();
        resources.fonts().pairs(names.iter().map(|name| Name(name.as_bytes())).zip(fonts.iter().copied()));
        if let Some(logo) = logo {
            resources.x_objects().pair(LOGO_RESOURCE_NAME, logo);
        }
        kids.push(id);
    }
    pdf.pages(tree).count(i32::try_from(kids.len()).unwrap_or(i32::MAX)).kids(kids);
    Ok(pdf.finish())
}

/// Writes an image object (§8.9.5).
fn embed_image(pdf: &mut Pdf, id: Ref, image: &RgbImage) -> Ref {
    let samples = deflate(&image.samples);
    let mut object = pdf.image_xobject(id, &samples);
    object.filter(Filter::FlateDecode);
    object.width(image.width.into()).height(image.height.into()).bits_per_component(8);
    object.color_space().device_rgb();
    id
}

/// Writes the used glyphs as a composite font (§9.7), with the text that each stands for (§9.10.3).
fn embed(pdf: &mut Pdf, ids: &mut Ref, font: &Font) -> Result<Ref, Error> {
    let [id, descendant, descriptor, program, to_unicode] = [(); 5].map(|()| ids.bump());
    let (tables, subset) = (font.tables()?, font.subset()?);
    let is_truetype = tables.glyf().is_ok();
    let name = format!("{}+{}", subset_tag(&subset), font.name);
    let name = Name(name.as_bytes());
    pdf.type0_font(id)
        .base_font(name)
        .encoding_predefined(Name(b"Identity-H"))
        .descendant_font(descendant)
        .to_unicode(to_unicode);

    let mut cid = pdf.cid_font(descendant);
    cid.base_font(name).system_info(CID_SYSTEM_INFO).font_descriptor(descriptor);
    match is_truetype {
        true => cid.subtype(CidFontType::Type2).cid_to_gid_map_predefined(Name(b"Identity")),
        false => cid.subtype(CidFontType::Type0),
    };
    cid.widths().consecutive(1, font.used.range(1..).map(|(_, (width, _))| width * 1000.0));
    cid.finish();

    let head = tables.head().map_err(|error| bad_font(&font.name, error))?;
    let [left, bottom, right, top] = [head.x_min(), head.y_min(), head.x_max(), head.y_max()]
        .map(|units| f32::from(units) * 1000.0 / f32::from(head.units_per_em()));
    let mut metrics = pdf.font_descriptor(descriptor);
    metrics.name(name).flags(FontFlags::SYMBOLIC).bbox(Rect::new(left, bottom, right, top));
    // Required, but with an embedded font they only size the highlight of selected text.
    metrics.italic_angle(0.0).ascent(900.0).descent(-250.0).cap_height(700.0).stem_v(80.0);
    match is_truetype {
        true => metrics.font_file2(program),
        false => metrics.font_file3(program),
    };
    metrics.finish();

    let deflated = deflate(&subset);
    let mut stream = pdf.stream(program, &deflated);
    stream.filter(Filter::FlateDecode);
    match is_truetype {
        true => stream.pair(Name(b"Length1"), i32::try_from(subset.len()).unwrap_or(i32::MAX)),
        false => stream.pair(Name(b"Subtype"), Name(b"OpenType")),
    };
    stream.finish();

    let mut meanings = UnicodeCmap::new(Name(b"Custom"), CID_SYSTEM_INFO);
    for (code, (_, text)) in font.used.iter().filter(|(_, (_, text))| !text.is_empty()) {
        meanings.pair_with_multiple(*code, text.chars());
    }
    pdf.cmap(to_unicode, &deflate(&meanings.finish())).filter(Filter::FlateDecode);
    Ok(id)
}

/// Six capital letters that distinguish the subsets of a font when invoices are merged into one file (§9.6.4).
fn subset_tag(subset: &[u8]) -> String {
    let mut checksum = flate2::Crc::new();
    checksum.update(subset);
    (0..6).map(|place| char::from(b'A' + (checksum.sum() / 26u32.pow(place) % 26) as u8)).collect()
}

fn deflate(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).and_then(|()| encoder.finish()).expect("writing to memory cannot fail")
}
