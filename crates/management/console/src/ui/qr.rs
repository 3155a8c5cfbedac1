//! QR codes.

use maud::{Markup, html};
use qrcodegen::{QrCode, QrCodeEcc};

/// Black on white in both themes, with the quiet zone that scanners need.
pub(crate) fn qr_code(text: &str) -> Markup {
    let Ok(code) = QrCode::encode_text(text, QrCodeEcc::Medium) else { return html! {} };
    let size = code.size();
    let modules = (0..size).flat_map(|y| (0..size).map(move |x| (x, y))).filter(|&(x, y)| code.get_module(x, y));
    let squares: Vec<String> = modules.map(|(x, y)| format!("M{x} {y}h1v1h-1z")).collect();
    html! {
        svg.qr role="img" aria-label="QR code" viewBox=(format!("-4 -4 {0} {0}", size + 8)) { path d=(squares.concat()) {} }
    }
}
