//! The seller's logo at the top of an invoice.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use std::io::Cursor;
use zune_jpeg::JpegDecoder;
use zune_jpeg::zune_core::colorspace::ColorSpace;
use zune_jpeg::zune_core::options::DecoderOptions;

/// The greatest width and height of a logo in a PDF file. A small file can describe a huge image.
const MAX_LOGO_SIDE_PIXELS: u16 = 2_000;

/// An image file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Logo {
    /// Such as `image/png`.
    pub media_type: &'static str,
    /// The file's content.
    pub bytes: Vec<u8>,
}

/// A decoded image.
pub(crate) struct RgbImage {
    pub(crate) width: u16,
    pub(crate) height: u16,
    /// Three bytes per pixel, row by row.
    pub(crate) samples: Vec<u8>,
}

impl Logo {
    /// Whether a PDF invoice can show it: it must be an intact PNG or JPEG image of at most 2,000 by 2,000 pixels.
    #[must_use]
    pub fn fits_pdf(&self) -> bool {
        self.decode().is_some()
    }

    /// RFC 2397.
    pub(crate) fn to_data_url(&self) -> String {
        format!("data:{};base64,{}", self.media_type, BASE64_STANDARD.encode(&self.bytes))
    }

    pub(crate) fn decode(&self) -> Option<RgbImage> {
        match self.media_type {
            "image/png" => decode_png(&self.bytes),
            "image/jpeg" => decode_jpeg(&self.bytes),
            _ => None,
        }
    }
}

fn check_side(pixels: u32) -> Option<u16> {
    u16::try_from(pixels).ok().filter(|side| (1..=MAX_LOGO_SIDE_PIXELS).contains(side))
}

fn decode_png(file: &[u8]) -> Option<RgbImage> {
    let mut decoder = png::Decoder::new(Cursor::new(file));
    decoder.set_transformations(png::Transformations::normalize_to_color8());
    let mut reader = decoder.read_info().ok()?;
    let width = check_side(reader.info().width)?;
    let height = check_side(reader.info().height)?;
    let mut pixels = vec![0; reader.output_buffer_size()?];
    let frame = reader.next_frame(&mut pixels).ok()?;
    if (frame.width, frame.height) != (width.into(), height.into()) {
        return None;
    }
    let mut samples = Vec::new();
    for pixel in pixels[..frame.buffer_size()].chunks_exact(frame.color_type.samples()) {
        let (colour, alpha) = match *pixel {
            [grey] => ([grey; 3], u8::MAX),
            [grey, alpha] => ([grey; 3], alpha),
            [red, green, blue] => ([red, green, blue], u8::MAX),
            [red, green, blue, alpha] => ([red, green, blue], alpha),
            _ => return None,
        };
        samples.extend(colour.map(|sample| blend_with_white(sample, alpha)));
    }
    Some(RgbImage { width, height, samples })
}

fn blend_with_white(sample: u8, alpha: u8) -> u8 {
    let ink = u16::from(u8::MAX - sample) * u16::from(alpha) / u16::from(u8::MAX);
    u8::MAX - u8::try_from(ink).unwrap_or(u8::MAX)
}

fn decode_jpeg(file: &[u8]) -> Option<RgbImage> {
    let most = usize::from(MAX_LOGO_SIDE_PIXELS);
    let options = DecoderOptions::default().set_max_width(most).set_max_height(most);
    let mut decoder =
        JpegDecoder::new_with_options(Cursor::new(file), options.jpeg_set_out_colorspace(ColorSpace::RGB));
    let samples = decoder.decode().ok()?;
    let info = decoder.info()?;
    let image = RgbImage { width: check_side(info.width.into())?, height: check_side(info.height.into())?, samples };
    (image.samples.len() == 3 * usize::from(image.width) * usize::from(image.height)).then_some(image)
}
