//! Invoices and credit notes as files: HTML and PDF for people, EN 16931 XML and a journal for their programs.
//!
//! Nothing here computes a charge or a tax. `content` words an invoice once, and HTML and PDF only lay it out. The only
//! I/O is reading the system's fonts, for text that the built-in font lacks.

pub mod content;
mod html;
pub mod journal;
mod logo;
mod pdf;
mod ubl;

pub use content::{cover_letter, title};
pub use logo::Logo;

use invoicing::Invoice;
use rust_decimal::Decimal;

/// A file format of an invoice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InvoiceFileFormat {
    /// A printable page without scripts or external resources.
    Html,
    /// A4 pages with embedded fonts.
    Pdf,
    /// An electronic invoice according to EN 16931, in UBL 2.1.
    Xml,
}

impl InvoiceFileFormat {
    /// The extension of a file name.
    #[must_use]
    pub const fn extension(self) -> &'static str {
        match self {
            Self::Html => "html",
            Self::Pdf => "pdf",
            Self::Xml => "xml",
        }
    }

    /// The value of Content-Type.
    #[must_use]
    pub const fn media_type(self) -> &'static str {
        match self {
            Self::Html => "text/html; charset=utf-8",
            Self::Pdf => "application/pdf",
            Self::Xml => "application/xml",
        }
    }

    /// Writes an invoice or credit note of any release. With the same fonts, the bytes are always the same.
    ///
    /// # Errors
    /// The format cannot represent the invoice correctly.
    pub fn render(self, invoice: &Invoice) -> Result<Vec<u8>, Error> {
        self.render_with_logo(invoice, None)
    }

    /// Like [`Self::render`], with the seller's logo in HTML and, if it [fits](Logo::fits_pdf), in PDF.
    ///
    /// # Errors
    /// The format cannot represent the invoice correctly.
    pub fn render_with_logo(self, invoice: &Invoice, logo: Option<&Logo>) -> Result<Vec<u8>, Error> {
        match self {
            Self::Html => Ok(html::render(&content::InvoiceContent::of(invoice), logo).into_bytes()),
            Self::Pdf => pdf::render(&content::InvoiceContent::of(invoice), logo.and_then(Logo::decode).as_ref()),
            Self::Xml => ubl::render(&invoice.clone().upgraded()).map(String::into_bytes),
        }
    }
}

/// Checks that a draft can be written as XML, at a fraction of the cost of writing it.
///
/// # Errors
/// Those of [`InvoiceFileFormat::render`].
pub fn check_xml(draft: &Invoice) -> Result<(), Error> {
    ubl::Ubl::new(draft).map(drop)
}

/// Why a file was not written.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// No font has this character.
    #[error("no font on this node has {0:?}; install one on every node, such as fonts-noto-cjk or fonts-noto-core")]
    NoFont(String),
    /// A font file is damaged or unsupported.
    #[error("the font {0} cannot be embedded ({1}); replace it on this node")]
    BadFont(String, String),
    /// The invoice was issued without a detail that EN 16931 requires.
    #[error("EN 16931 requires {0}; set it in [account.invoice], and reissue any invoice that lacks it")]
    Missing(&'static str),
    /// EN 16931 has no way to express the invoice.
    #[error("EN 16931 does not allow {0}; use the PDF")]
    Unsupported(&'static str),
    /// The stored invoice is damaged.
    #[error("the stored invoice has an unreadable amount `{0}`")]
    Amount(String),
}

fn decimal(text: &str) -> Result<Decimal, Error> {
    text.parse().map_err(|_| Error::Amount(text.to_owned()))
}

fn is_zero(amount: &str) -> bool {
    !amount.contains(|digit| ('1'..='9').contains(&digit))
}

/// The amount with the other sign and the same decimal places.
fn negated(amount: &str) -> String {
    match amount.strip_prefix('-') {
        Some(positive) => positive.to_owned(),
        None if is_zero(amount) => amount.to_owned(),
        None => format!("-{amount}"),
    }
}
