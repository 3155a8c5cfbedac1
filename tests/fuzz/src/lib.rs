//! The fuzz targets. `fuzz/` runs them under libFuzzer, and `tests/corpus.rs` replays their seeds in `make test`.
//!
//! A target panics if it finds a fault. It returns whether the input got past the first parser, so that a seed that
//! has stopped being valid is noticed.

mod calls;
mod media;
mod nodes;
mod signalling;

pub use calls::{call, checkpoint};
pub use media::{rtp, stun};
pub use nodes::node;
pub use signalling::{isup, sdp, sip};

/// A function under test.
pub type Target = fn(&[u8]) -> bool;

/// Every target, with its name.
pub const TARGETS: [(&str, Target); 9] = [
    ("call", call),
    ("checkpoint", checkpoint),
    ("isup", isup),
    ("node", node),
    ("rtp", rtp),
    ("sdp", sdp),
    ("sheet", sheet),
    ("sip", sip),
    ("stun", stun),
];

/// An imported file: text in any encoding, a compressed file or a workbook.
pub fn sheet(data: &[u8]) -> bool {
    let mut sink = |_: &str| Ok::<_, sheets::ReadError>(());
    let mut file = sheets::FileDecoder::new(16 << 20);
    let sink: &mut sheets::TextSink<'_, sheets::ReadError> = &mut sink;
    if data.chunks(700).any(|chunk| file.feed(chunk, sink).is_err()) {
        return false;
    }
    match file.finish(sink) {
        Ok(sheets::DetectedFile::Workbook(bytes)) => sheets::Workbook::read(&bytes).is_ok(),
        Ok(sheets::DetectedFile::Text) => true,
        Err(_) => false,
    }
}
