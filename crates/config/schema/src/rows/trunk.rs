//! `[[trunk]]`: a SIP trunk to a peer, with its ingress and egress rules.

use super::cidr::CIDR_LIST_SYNTAX;
use super::{
    CallerPolicy, Cidr, Egress, Extension, ForwardingHeader, Hold, Ingress, Isup, LateOffer, Location, Name, Numbering,
    Prack, Preconditions, Recording, Stir, TrunkProfileInheritance, words,
};
use crate::column::field::FieldDeclaration;
use crate::column::fields::FieldReader;
use crate::column::syntax::{
    BOOLEAN_SYNTAX, COUNT_SYNTAX, CPS_SYNTAX, NAME_SYNTAX, SECONDS_SYNTAX, TEXT_SYNTAX, TIMESTAMP_SYNTAX, ValueSyntax,
    keyword, name_of, seconds,
};
use crate::column::table::{defaults, flattened, nested, table};
use crate::column::value::{SpannedTomlValue, ValueError, ValueResult, parsed, problem, text, whole};
use primitives::clock::Wall;
use primitives::codec::{NO_TELEPHONE_EVENT, SDP_ENCODING_NAMES, TRANSCODABLE_CODECS, codec_name};
use rustc_hash::FxHashSet;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

words! {
    /// Whether media is relayed.
    Media {
        /// Through our relay.
        Relay = "relay",
        /// Directly between the endpoints.
        Bypass = "bypass",
    }
}

words! {
    /// Whether media between us and a peer is encrypted (RFC 3711).
    Srtp {
        /// We do not encrypt, but keys that both endpoints share are passed through.
        Off = "off",
        /// Encrypt if the peer supports it.
        Optional = "optional",
        /// Always encrypt; reject peers that cannot.
        Required = "required",
    }
}

words! {
    /// How DTMF digits are exchanged with a peer.
    Dtmf {
        /// As RTP events (RFC 4733).
        Rfc4733 = "rfc4733",
        /// In SIP INFO requests.
        Info = "info",
        /// As tones in the audio.
        Inband = "inband",
    }
}

words! {
    /// How a 3xx response is handled (RFC 3261 §8.1.3.4).
    Redirect {
        /// Call the contacts in the response.
        Follow = "follow",
        /// Forward the response to the caller.
        Pass = "pass",
    }
}

words! {
    /// How an in-dialog REFER is handled (RFC 3515).
    Referral {
        /// Forward it to the other leg.
        Pass = "pass",
        /// Place the requested call ourselves.
        Follow = "follow",
        /// Reject it.
        Refuse = "refuse",
    }
}

words! {
    /// How a node treats new calls while the node that coordinates the trunk's cluster-wide limits is unreachable.
    WithoutLeader {
        /// Use the quota already granted, then reject calls.
        Spend = "spend",
        /// Reject all calls.
        Refuse = "refuse",
    }
}

table! {
    /// A SIP trunk to a carrier or customer. `[trunk.ingress]` configures calls received from the peer, and
    /// `[trunk.egress]` configures calls sent to it. At least one of the two is required.
    #[section(heading = "`[[trunk]]`", export_order = &["name", "profile", "unset"])]
    #[check(check)]
    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    pub struct Trunk {
        /// Unique trunk name.
        name: Name = NAME_SYNTAX.required(),
        /// Your own identifier for this row, such as its key in your billing system. It need not be unique. The API can
        /// filter by it.
        #[serde(default)]
        external_id: Option<Name> = TEXT_SYNTAX.optional().since(9).provider_only(),
        /// The account that is billed for the trunk's calls, and whose DIDs the trunk may use as caller ID.
        account: Option<Name> = name_of("account").optional(),
        /// [Takes the trunk out of all routing](../operate/interventions.md#disable-a-trunk). Calls from the trunk are
        /// still accepted.
        #[serde(default)]
        disabled: bool = BOOLEAN_SYNTAX.or(false).since(11),
        /// Like `disabled`, until this time. Tandem then removes the key.
        #[serde(default)]
        disabled_until: Option<Wall> = TIMESTAMP_SYNTAX.optional().since(11),
        /// Maximum concurrent calls, inbound and outbound combined, cluster-wide. 0 means unlimited.
        channels: u32 = COUNT_SYNTAX.or(0),
        /// Maximum calls per second (CPS), cluster-wide. 0 means unlimited.
        cps: u32 = CPS_SYNTAX.or(0),
        /// What a node does when it cannot reach the node that coordinates this trunk's limits. `spend` uses the quota
        /// it already holds; `refuse` rejects all calls. With `spend`, a node
        /// [without quorum](failures.md#running-without-quorum) may use at least an equal share of the
        /// limits.
        #[serde(default)]
        without_leader: WithoutLeader = keyword().or(WithoutLeader::Spend).always_exported(),
        /// Maximum call duration, also of calls
        /// [forwarded on this trunk's terms](#forwarded-redirected-and-transferred-calls). 0 means the built-in maximum
        /// of four hours. Emergency calls are exempt.
        max_call_seconds: u32 = SECONDS_SYNTAX.or(0),
        /// `relay` sends media through the node. Media flows directly between the endpoints only if both trunks of a
        /// call have `bypass`.
        media: Media = keyword().or(Media::Relay).always_exported(),
        /// [SRTP policy](../partners/encryption.md): Tandem does not encrypt, encrypts when the peer supports it, or
        /// always encrypts. `required` forces media through the node regardless of `media`.
        srtp: Srtp = keyword().or(Srtp::Off).always_exported().value_since("required", 6),
        /// Allowed codecs in order of preference, such as `["PCMA", "PCMU"]`. An empty list allows all. See
        /// [Codec filtering](#codec-filtering).
        codecs: Vec<String> = codec_list(),
        /// [Transcodes](../media/media-services.md#transcoding) the trunk's calls between PCMA, PCMU, G722 and opus
        /// if their legs share no codec. Each leg is offered its own codecs, whatever the other leg offers.
        #[serde(default)]
        transcode: bool = BOOLEAN_SYNTAX.or(false).since(10),
        /// Which of `G729`, `AMR` and `AMR-WB` Tandem may decode and encode on this trunk. They need
        /// [system libraries and possibly a licence](../media/media-services.md#g729-and-amr). Any other is only
        /// relayed.
        #[serde(default)]
        licensed_codecs: Vec<String> = ValueSyntax::text("codecs", licensed_codec).list().since(13),
        /// The peer's DTMF method. Digits are [converted](../media/media-services.md#dtmf-conversion) to and from
        /// the other leg's method. Without it on either trunk, digits pass unchanged.
        #[serde(default)]
        dtmf: Option<Dtmf> = keyword().optional().since(10),
        /// How the trunk's calls are recorded.
        #[serde(default)]
        recording: Option<Box<Recording>> = flattened().if_any_set(),
        /// Session timer interval to request (RFC 4028). 0 requests no session timer.
        session_expires: u32 =
            seconds(0..=86_400).read_by(session_expires).or(1800).label("seconds, 90 to 86400, or 0"),
        /// Handling of 3xx responses from this trunk. `follow`
        /// [calls the returned numbers](#forwarded-redirected-and-transferred-calls); `pass` forwards the response to
        /// the caller.
        redirect: Redirect = keyword().or(Redirect::Follow).always_exported(),
        /// Handling of REFER from this trunk. `pass` forwards it to the other leg if its
        /// [target is allowed](#forwarded-redirected-and-transferred-calls), `follow` makes Tandem perform the blind
        /// transfer, and `refuse` answers 603. Tandem always performs attended transfers itself, unless this is
        /// `"refuse"`.
        refer: Referral = keyword().or(Referral::Pass).always_exported(),
        /// [Reliable provisional responses](../partners/trunk-options.md#prack-on-one-leg) (RFC 3262): end to end,
        /// between Tandem and this peer only, or never with this peer.
        #[serde(default)]
        prack: Prack = keyword().or(Prack::Pass).since(12),
        /// `inactive` puts this peer on hold with `a=inactive` instead of `a=sendonly`, so it hears no music.
        #[serde(default)]
        hold: Hold = keyword().or(Hold::Pass).since(12),
        /// `never` sends this peer
        /// [no INVITE without SDP](../partners/trunk-options.md#peers-that-need-sdp-in-every-invite).
        #[serde(default)]
        late_offer: LateOffer = keyword().or(LateOffer::Pass).since(12),
        /// Put before the node's TLS host name in Contact. It also selects the trunk among those with the same
        /// `certificate`; see [Several tenants](../partners/teams.md#several-tenants).
        #[serde(default)]
        tenant: Option<Name> = ValueSyntax::text("DNS label", tenant).optional().since(12),
        /// Requests to this peer are sent from a
        /// [listener with one of these addresses](../partners/trunk-options.md#local-address). An empty list allows
        /// all.
        #[serde(default)]
        local_address: Vec<Cidr> = CIDR_LIST_SYNTAX.set().since(12),
        /// Whether the peer's [routing numbers](../routing/lookups.md#routing-numbers-from-peers) (`rn`) decide routes
        /// and rates. If unset, those in its INVITEs do unless it has a sell deck, and those in its 3xx responses do
        /// unless it has a buy deck.
        #[serde(default)]
        trust_rn: Option<bool> = BOOLEAN_SYNTAX.optional().since(12),
        /// Extension ranges within the account that are routed to this trunk: `["2xxx"]` matches 2000 to 2999.
        #[serde(default)]
        extensions: Vec<Extension> = ValueSyntax::text("extension patterns", parsed).set().since(4),
        /// The peer's dial plan and number formats.
        #[serde(default)]
        numbering: Option<Box<Numbering>> = nested().if_any_set().since(4),
        /// STIR/SHAKEN signing and verification.
        #[serde(default)]
        stir: Option<Box<Stir>> = nested().if_any_set().since(12),
        /// Settings for calls received from the peer.
        ingress: Option<Ingress> = nested().optional(),
        /// Settings for calls sent to the peer.
        egress: Option<Egress> = nested().optional(),
        /// The address and callback number for the trunk's emergency calls. Only a DID that leads to this trunk
        /// overrides it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        location: Option<Arc<Location>> =
            nested().optional().since(14).customer_may_change(crate::CustomerRight::EmergencyAddress),
        /// Keeps [requests above 1,300 bytes](../partners/trunk-options.md#large-requests) on UDP instead of trying TCP.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        keep_udp: bool = BOOLEAN_SYNTAX.or(false).since(18),
        /// The trunk's profile. Its settings are already merged into the other fields.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        profile: Option<Box<TrunkProfileInheritance>> = flattened().optional(),
        /// [ISUP bodies (SIP-I)](../partners/sip-i.md). `pass` forwards them, `strip` removes them, and `generate`
        /// also creates them for calls that have none. A trunk that does not get withheld numbers never gets ISUP.
        #[serde(default, skip_serializing_if = "Isup::is_pass")]
        isup: Isup = keyword().or(Isup::Pass).since(18),
        /// [Preconditions](../partners/trunk-options.md#preconditions-on-one-leg) (RFC 3312): between Tandem and this
        /// peer only, or never offered to this peer.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        preconditions: Option<Preconditions> = keyword().optional().unset("end to end").since(18),
        /// The headers in which this peer learns [who forwarded a call](../partners/trunk-options.md#forwarded-calls).
        /// Received headers are converted.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        forwarding_headers: Vec<ForwardingHeader> = keyword().set().unset("Diversion, without conversion").since(18),
        /// This carrier takes [text messages](../partners/messages.md#texts-to-carriers). A PBX gets those for its DIDs
        /// and extensions without it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        messages: bool = BOOLEAN_SYNTAX.or(false).since(20),
        /// This peer is a voicemail server, and may [set the MWI](../partners/messages.md#message-waiting) of its
        /// account's SIP users or, without an account, of all.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        mwi: bool = BOOLEAN_SYNTAX.or(false).since(20),
        /// Lets a transfer or pickup fail rather than be [transcoded](../media/media-services.md#transcoding), unless a
        /// party has `transcode`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        no_automatic_transcoding: bool = BOOLEAN_SYNTAX.or(false).since(21),
        /// Who has set its keys, other than a file.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        writers: Option<Box<super::FieldWriters>> = super::field_writers::field_writers(),
    }
}

impl Trunk {
    /// Its volume terms and manual overrides, if it has any.
    #[must_use]
    pub fn steering(&self) -> Option<&super::Steering> {
        self.egress.as_ref()?.steering.as_deref()
    }

    /// Whether the peer is in our trust domain (RFC 3325 §2.3), and so receives withheld caller IDs.
    #[must_use]
    pub fn is_trusted(&self) -> bool {
        self.ingress.as_ref().is_none_or(|ingress| !ingress.registers && ingress.caller_policy == CallerPolicy::Pass)
    }

    /// Whether only an entry that the customer has added lists `source` as this trunk's address.
    #[must_use]
    pub fn is_unverified_at(&self, source: IpAddr) -> bool {
        let holds = |block: &Cidr| block.holds(source.to_canonical());
        self.ingress
            .as_ref()
            .is_some_and(|ingress| ingress.unverified.iter().any(holds) && !ingress.verified().any(holds))
    }

    /// Creates a trunk with default settings, which neither sends nor receives calls.
    #[must_use]
    pub fn named(name: &str) -> Self {
        static DEFAULT_TRUNK: LazyLock<Trunk> = LazyLock::new(|| defaults("name = 'default'"));
        Self { name: name.into(), ..DEFAULT_TRUNK.clone() }
    }

    /// The prefix of the stand-in trunks of announcements. A configured trunk's name cannot contain a colon.
    pub const ANNOUNCEMENT_PREFIX: &str = "announcement:";

    /// The stand-in trunk through which a DID of `account` reaches an announcement. It is not in the tables, and has no
    /// limits or gateways.
    #[must_use]
    pub fn of_announcement(name: &str, account: Option<Name>) -> Self {
        Self { account, session_expires: 0, ..Self::named(&[Self::ANNOUNCEMENT_PREFIX, name].concat()) }
    }

    /// The prefix of the stand-in trunks of streams.
    pub const STREAM_PREFIX: &str = "stream:";

    /// Like [`Self::of_announcement`], for a stream.
    #[must_use]
    pub fn of_stream(name: &str, account: Option<Name>) -> Self {
        Self { account, session_expires: 0, ..Self::named(&[Self::STREAM_PREFIX, name].concat()) }
    }

    /// The name of the stream, if this is its stand-in trunk.
    #[must_use]
    pub fn stream(&self) -> Option<&str> {
        self.name.strip_prefix(Self::STREAM_PREFIX)
    }

    /// The prefix of the stand-in trunks of menus.
    pub const MENU_PREFIX: &str = "menu:";

    /// Like [`Self::of_announcement`], for a menu.
    #[must_use]
    pub fn of_menu(name: &str, account: Option<Name>) -> Self {
        Self { account, session_expires: 0, ..Self::named(&[Self::MENU_PREFIX, name].concat()) }
    }

    /// The name of the menu, if this is its stand-in trunk.
    #[must_use]
    pub fn menu(&self) -> Option<&str> {
        self.name.strip_prefix(Self::MENU_PREFIX)
    }

    /// The prefix of the stand-in trunks of call queues.
    pub const QUEUE_PREFIX: &str = "queue:";
    /// The prefix of the stand-in trunks of conference rooms.
    pub const ROOM_PREFIX: &str = "room:";

    /// Whether this is the stand-in trunk of a queue or room.
    #[must_use]
    pub fn is_queue_or_room(&self) -> bool {
        self.name.starts_with(Self::QUEUE_PREFIX) || self.name.starts_with(Self::ROOM_PREFIX)
    }

    /// Whether a stand-in trunk of this name takes one of its account's `channels`. A mailbox takes none, because it is
    /// where the callers of a full account go.
    #[must_use]
    pub fn names_counted_party(name: &str) -> bool {
        [Self::MENU_PREFIX, Self::QUEUE_PREFIX, Self::ROOM_PREFIX].iter().any(|prefix| name.starts_with(prefix))
    }

    /// The name of the stand-in trunk through which a party reaches the other calls of a bridge.
    pub const BRIDGE_NAME: &str = "bridge:join";

    /// The name of the stand-in trunk of the echo test.
    pub const ECHO_NAME: &str = "echo:test";
    /// The number of the echo test: `*ECHO` on a keypad.
    pub const ECHO_NUMBER: &str = "*3246";
    /// The longest call to the echo test.
    pub const MAX_ECHO_SECONDS: u32 = 120;

    /// The stand-in trunk through which `account` reaches the echo test. It is the account's own, so calls are free.
    #[must_use]
    pub fn of_echo(account: Name) -> Self {
        let max_call_seconds = Self::MAX_ECHO_SECONDS;
        Self { account: Some(account), session_expires: 0, max_call_seconds, ..Self::named(Self::ECHO_NAME) }
    }

    /// Whether this is the stand-in trunk of the echo test.
    #[must_use]
    pub fn is_echo(&self) -> bool {
        *self.name == *Self::ECHO_NAME
    }

    /// Whether this is a stand-in trunk whose calls the switch answers itself.
    #[must_use]
    #[inline]
    pub fn is_local_party(&self) -> bool {
        Self::names_local_party(&self.name)
    }

    /// [`Self::is_local_party`] for a trunk's name, as in a CDR.
    #[must_use]
    pub fn names_local_party(name: &str) -> bool {
        [
            Self::ANNOUNCEMENT_PREFIX,
            Self::MENU_PREFIX,
            Self::QUEUE_PREFIX,
            Self::ROOM_PREFIX,
            Self::STREAM_PREFIX,
            Self::BRIDGE_NAME,
            Self::MAILBOX_PREFIX,
            Self::ECHO_NAME,
        ]
        .iter()
        .any(|prefix| name.starts_with(prefix))
    }

    /// The name of the announcement, if this is its stand-in trunk.
    #[must_use]
    pub fn announcement(&self) -> Option<&str> {
        self.name.strip_prefix(Self::ANNOUNCEMENT_PREFIX)
    }

    /// The prefix of the stand-in trunks of test calls.
    pub const TEST_PREFIX: &str = "test:";

    /// The stand-in trunk from which a test call through `trunk` originates. It is not in the tables, has no account,
    /// and may present any caller ID.
    #[must_use]
    pub fn of_test(trunk: &str) -> Self {
        Self {
            session_expires: 0,
            refer: Referral::Refuse,
            ingress: Some(Ingress { caller_policy: CallerPolicy::Pass, ..Ingress::default() }),
            ..Self::named(&[Self::TEST_PREFIX, trunk].concat())
        }
    }

    /// The name of the trunk under test, if this is the stand-in trunk of a test call.
    #[must_use]
    pub fn tested(&self) -> Option<&str> {
        self.name.strip_prefix(Self::TEST_PREFIX)
    }

    /// Whether routing skips the trunk at this time.
    #[must_use]
    pub fn is_disabled(&self, at: Wall) -> bool {
        self.disabled || self.disabled_until.is_some_and(|until| at < until)
    }

    pub(crate) fn has_gateways(&self) -> bool {
        self.egress.as_ref().is_some_and(|egress| !egress.gateways.is_empty())
    }

    /// Whether the trunk's calls may need the media engine, which rules out media bypass.
    #[must_use]
    pub const fn has_media_services(&self) -> bool {
        self.transcode || self.dtmf.is_some() || self.recording.is_some()
    }

    /// The trunk's STIR/SHAKEN policy.
    #[must_use]
    pub fn stir(&self) -> &Stir {
        self.stir.as_deref().unwrap_or(Stir::DEFAULT)
    }

    /// Whether the peer registers with us.
    #[must_use]
    pub fn registers(&self) -> bool {
        self.ingress.as_ref().is_some_and(|ingress| ingress.registers)
    }

    /// The trunk's own sell deck, which takes precedence over its account's.
    #[must_use]
    pub fn sell_deck(&self) -> Option<&Name> {
        self.ingress.as_ref()?.sell_deck.as_ref()
    }

    /// Whether calls can be routed to the trunk.
    #[must_use]
    pub fn takes_calls(&self) -> bool {
        self.registers() || self.egress.as_ref().is_some_and(|egress| !egress.gateways.is_empty())
    }
}

/// The `codecs` of a trunk or SIP user.
pub(super) fn codec_list() -> FieldDeclaration<Vec<String>> {
    ValueSyntax::text("codecs", codec).list().convert(distinct_codecs, Vec::clone).or(Vec::new())
}

/// Checks the `codecs` of a trunk or SIP user against its media services.
pub(super) fn check_codecs(
    codecs: &[String],
    licensed: &[String],
    (transcode, dtmf): (bool, Option<Dtmf>),
    fields: &FieldReader<'_, '_>,
) {
    if codecs.iter().all(|codec| codec == NO_TELEPHONE_EVENT) && !codecs.is_empty() {
        fields.wrong("codecs", "the list allows no audio codec", "list the allowed codecs, such as \"PCMA\"");
    }
    let is_convertible = |codec: &String| TRANSCODABLE_CODECS.contains(&codec.as_str()) || licensed.contains(codec);
    if !codecs.is_empty() && !codecs.iter().any(is_convertible) {
        let hint =
            format!("add one of {} to `codecs`, or on a trunk set `licensed_codecs`", TRANSCODABLE_CODECS.join(", "));
        if transcode {
            fields.wrong("transcode", "none of the listed codecs can be transcoded", &hint);
        } else if dtmf == Some(Dtmf::Inband) {
            fields.wrong("dtmf", "tones cannot be generated in any of the listed codecs", &hint);
        }
    }
    if dtmf == Some(Dtmf::Rfc4733) && codecs.iter().any(|codec| codec == NO_TELEPHONE_EVENT) {
        fields.wrong(
            "dtmf",
            "`codecs` excludes RFC 4733 events",
            &format!("remove \"{NO_TELEPHONE_EVENT}\" from `codecs`"),
        );
    }
}

fn check(row: &Trunk, fields: &FieldReader<'_, '_>) {
    check_codecs(&row.codecs, &row.licensed_codecs, (row.transcode, row.dtmf), fields);
    if row.preconditions == Some(Preconditions::Local) && row.prack == Prack::Off {
        fields.wrong("preconditions", "preconditions need reliable provisional responses", "set `prack = \"local\"`");
    }
    if row.isup == Isup::Generate && !row.is_trusted() {
        let hint = "write `caller_policy = \"pass\"` without `registers` in [trunk.ingress], or remove `isup`";
        fields.wrong("isup", "ISUP discloses withheld numbers, which this trunk is not trusted with", hint);
    }
    if !fields.has("ingress") && !fields.has("egress") {
        fields.wrong(
            "name",
            "the trunk has neither `ingress` nor `egress`",
            "write [trunk.ingress], [trunk.egress] or both",
        );
    }
    // Look at the text, because an invalid gateway is missing from the row and has already been reported.
    let gateways = fields.peek("egress").and_then(|egress| egress.get("gateways"));
    let lists_none = gateways.is_none_or(|list| list.get_ref().as_array().is_some_and(|list| list.is_empty()));
    if row.egress.is_some() && lists_none && !row.registers() {
        fields.wrong(
            "egress",
            "the trunk has no address to send calls to",
            "write `gateways` in [trunk.egress], or let the peer register",
        );
    }
}

/// Removes the codecs that are listed again, under any alias.
fn distinct_codecs(mut codecs: Vec<String>, _: &FieldReader<'_, '_>) -> Option<Vec<String>> {
    let mut seen = FxHashSet::default();
    codecs.retain(|codec| seen.insert(codec.clone()));
    Some(codecs)
}

/// Reads a codec by any common alias and returns its SDP name (RFC 8866 §6.6). An unknown name is accepted as written,
/// because some phone may support it.
fn codec(value: &SpannedTomlValue<'_>) -> ValueResult<String> {
    let text = text(value)?;
    let is_of_word = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    let word = Some(text).filter(|text| !text.is_empty() && text.bytes().all(is_of_word));
    let shuts_out = text.strip_prefix("no-").and_then(codec_name) == NO_TELEPHONE_EVENT.strip_prefix("no-");
    match codec_name(text).or(shuts_out.then_some(NO_TELEPHONE_EVENT)).or(word) {
        Some(name) => Ok(name.to_owned()),
        None => problem(
            value,
            format!("{text:?} is not a valid codec"),
            format!("write one of {}; or {NO_TELEPHONE_EVENT}", SDP_ENCODING_NAMES.join(", ")),
        ),
    }
}

fn licensed_codec(value: &SpannedTomlValue<'_>) -> ValueResult<String> {
    let text = text(value)?;
    codec_name(text).filter(|name| primitives::codec::LICENSED_CODECS.contains(name)).map(str::to_owned).ok_or_else(
        || ValueError {
            span: value.span(),
            what: format!("{text:?} is not a codec that can be enabled"),
            hint: format!(
                "write one of {}; {} are always enabled",
                primitives::codec::LICENSED_CODECS.join(", "),
                TRANSCODABLE_CODECS.join(", ")
            ),
        },
    )
}

/// Reads a session interval in seconds. No session interval may be shorter than 90 seconds (RFC 4028 §4).
fn session_expires(value: &SpannedTomlValue<'_>) -> ValueResult<u32> {
    if let Ok(0) = whole(value, 0..=u32::MAX) { Ok(0) } else { whole(value, 90..=86_400) }
}

/// Reads one label of a host name (RFC 1035 §2.3.1).
fn tenant(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let text = text(value)?;
    let is_label = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    if is_label && (1..=63).contains(&text.len()) && text.trim_matches('-') == text {
        return Ok(text.to_ascii_lowercase().into());
    }
    let hint = "write only the first part of the tenant's host name: \"acme\" for acme.sbc1.example.com";
    problem(value, format!("{text:?} is not a DNS label"), hint)
}
