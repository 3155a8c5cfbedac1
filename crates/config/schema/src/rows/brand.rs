//! `[[brand]]`: how the provider appears to its customers.

use super::mailer::MAIL_ADDRESS_SYNTAX;
use super::{Name, Transport};
use crate::column::fields::FieldReader;
use crate::column::syntax::{HOST_SYNTAX, NAME_SYNTAX, TEXT_SYNTAX, ValueSyntax, keyword, name_of};
use crate::column::table::table;
use crate::column::value::{SpannedTomlValue, ValueResult, http_url, problem, text};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rustc_hash::FxBuildHasher;
use serde::{Deserialize, Serialize};
use std::hash::BuildHasher as _;

table! {
    /// Your name and logo in the [customer portal](../console/self-service.md#your-brand). You have one brand, and
    /// so does each reseller.
    #[section(heading = "`[[brand]]`", since = 19)]
    #[check(check)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Brand {
        /// The name of this row.
        name: Name = NAME_SYNTAX.required(),
        /// The name that customers see instead of Tandem.
        title: Option<Name> = TEXT_SYNTAX.optional(),
        /// A PNG, JPEG, WebP or SVG file of up to 128 KiB, in Base64.
        logo: Option<Name> = ValueSyntax::text("text", logo).masked_by(summary).optional(),
        /// How customers reach you, such as a phone number or mail address.
        support: Option<Name> = TEXT_SYNTAX.optional(),
        /// The portal's address for links in mail, unless the node has `[http.portal] url`.
        portal_url: Option<Name> = LINK_URL_SYNTAX.read_by(origin).optional(),
        /// Your page for payments. The portal links to it, with the parameter `account`.
        top_up_url: Option<Name> = LINK_URL_SYNTAX.optional(),
        /// The server and backup server of [provisioned phones](../operate/provisioning.md). A name without a port is
        /// looked up by DNS SRV.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        sip_servers: Vec<Name> =
            HOST_SYNTAX.set().at_most(2, "use a DNS name for more").unset("nodes of two sites").since(20),
        /// The transport of provisioned phones.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        sip_transport: Option<Transport> = keyword().optional().unset("TCP if the node has it").since(20),
        /// The [reseller](../billing/resellers.md) whose customers see this brand instead of yours.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<Name> = name_of("account").optional().since(29),
        /// The sender's address in mail to this brand's customers. Your mail server must be allowed to send from it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        mail_from: Option<Name> = MAIL_ADDRESS_SYNTAX.optional().unset("that of the mailer").since(29),
    }
}

impl Brand {
    /// The size limit of a logo, in bytes.
    pub const MAX_LOGO_BYTES: usize = 128 << 10;

    /// The logo's media type and content.
    #[must_use]
    pub fn logo_file(&self) -> Option<(&'static str, Vec<u8>)> {
        image(self.logo.as_ref()?)
    }
}

fn check(row: &Brand, fields: &FieldReader<'_, '_>) {
    if row.sip_transport == Some(Transport::Tls) && row.sip_servers.is_empty() {
        fields.wrong("sip_transport", "TLS needs the name in your SIP certificate", "write it in `sip_servers`");
    }
}

const LINK_URL_SYNTAX: ValueSyntax<Name> = ValueSyntax::text("HTTP or HTTPS URL", http_url).format("uri");

fn origin(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let url = http_url(value)?;
    let bare = url.trim_end_matches('/');
    if bare.split_once("://").is_some_and(|(_, host)| !host.contains(['/', '?', '#', '@'])) {
        return Ok(bare.into());
    }
    problem(value, "the portal's address may have only a host and port", "write it as https://portal.example.com")
}

fn image(encoded: &str) -> Option<(&'static str, Vec<u8>)> {
    let file = BASE64_STANDARD.decode(encoded).ok()?;
    let media_type = match file.as_slice() {
        [0x89, b'P', b'N', b'G', ..] => "image/png",
        [0xff, 0xd8, 0xff, ..] => "image/jpeg",
        [b'R', b'I', b'F', b'F', _, _, _, _, b'W', b'E', b'B', b'P', ..] => "image/webp",
        other if other.trim_ascii_end().ends_with(b"</svg>") => "image/svg+xml",
        _ => return None,
    };
    Some((media_type, file))
}

fn logo(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let encoded = text(value)?;
    match image(encoded) {
        Some((_, file)) if file.len() <= Brand::MAX_LOGO_BYTES => Ok(encoded.into()),
        Some(_) => problem(value, "the logo is larger than 128 KiB", "scale it down to a height of 100 pixels"),
        None => problem(value, "the logo is not a PNG, JPEG, WebP or SVG image", "use a file of one of these types"),
    }
}

/// What diffs show instead of the image.
fn summary(logo: &Name) -> String {
    format!("(image, digest {:08x})", FxBuildHasher.hash_one(logo) as u32)
}
