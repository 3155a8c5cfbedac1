//! Chooses the audio formats of each leg, in a call that may transcode or convert digits.
//!
//! An offer lists the codecs that both parties allow first, and then those that need transcoding. An answer keeps the
//! shared codecs if there are any. The call is therefore transcoded only if it has to be.

use crate::context::NodeContextWithTime;
use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::media::services::{MediaServices, codec_of, is_event, same_format};
use crate::media::{AllowedCodecs, Media, handshake};
use schema::Dtmf;
use sip::sdp::{
    MediaDescription as Stream, NO_TELEPHONE_EVENT, ReplacementStreamFormats, RtpPayloadFormat, SessionDescription,
    recoded,
};
use std::collections::VecDeque;
use std::sync::Arc;
use transcoder::Codec;

/// The packet time of a party that does not request one, in milliseconds (RFC 3551 §4.2).
pub(super) const DEFAULT_PTIME_MS: u16 = 20;
/// The payload type on which many peers send RFC 4733 events at 8 kHz, whatever they are offered.
const USUAL_EVENT_PAYLOAD_TYPE: u8 = 101;

/// The last SDP sent to a party and received from it, as far as there is any.
pub(super) struct LastExchangedSdp {
    pub(super) sent: Option<SessionDescription>,
    pub(super) received: Option<SessionDescription>,
}

impl LastExchangedSdp {
    /// The formats of a stream in the sent and in the received SDP.
    fn stream_formats(&self, stream: usize) -> [Vec<RtpPayloadFormat<'_>>; 2] {
        let sent = self.sent.as_ref().and_then(|sent| handshake::find_media_section(sent, stream, Some(stream)));
        let received = self.received.as_ref().and_then(|received| received.media(stream));
        [sent, received]
            .map(|media| media.iter().filter(|media| !media.is_rejected()).flat_map(Stream::payloads).collect())
    }

    /// The codec in use on a stream.
    fn codec_in_use(&self, stream: usize) -> Option<Codec> {
        let [sent, received] = self.stream_formats(stream);
        received.iter().find(|payload| !payload.is_auxiliary() && lists_format(&sent, payload)).and_then(codec_of)
    }

    /// The format of RFC 4733 events in use on a stream.
    fn telephone_event_format(&self, stream: usize) -> Option<RtpPayloadFormat<'static>> {
        let [sent, received] = self.stream_formats(stream);
        let events = sent.iter().find(|payload| is_event(payload) && lists_format(&received, payload))?;
        Some(RtpPayloadFormat { number: events.number, ..events_at(events.clock) })
    }

    /// The `source` SDP with the formats that the party was last sent. With `narrow`, only those that it accepted.
    pub(super) fn with_last_sent_formats(
        &self,
        source: &SessionDescription,
        narrow: bool,
    ) -> Option<SessionDescription> {
        self.received.as_ref()?;
        replace_audio_formats(source, |stream, _| {
            let [mut payloads, received] = self.stream_formats(stream);
            payloads.retain(|payload| !narrow || lists_format(&received, payload));
            let ptime = handshake::find_media_section(self.sent.as_ref()?, stream, Some(stream))?.ptime();
            has_codec(&payloads).then_some(ReplacementStreamFormats { payloads, ptime })
        })
    }
}

pub(super) fn lists_format(payloads: &[RtpPayloadFormat<'_>], payload: &RtpPayloadFormat<'_>) -> bool {
    payloads.iter().any(|listed| same_format(listed, payload))
}

fn has_codec(payloads: &[RtpPayloadFormat<'_>]) -> bool {
    payloads.iter().any(|payload| !payload.is_auxiliary())
}

/// Gives each live audio stream the formats that `choose` returns for it.
fn replace_audio_formats<'a>(
    session: &'a SessionDescription,
    choose: impl Fn(usize, Stream<'a>) -> Option<ReplacementStreamFormats<'a>>,
) -> Option<SessionDescription> {
    let live = |(index, stream): (usize, Stream<'a>)| choose(index, Some(stream).filter(is_live_audio)?);
    recoded(session, &session.medias().enumerate().map(live).collect::<Vec<_>>()).ok()
}

/// `sdp` with the first of the `other` SDP's codecs that it has, and with the auxiliary formats of both.
pub(super) fn narrow_to_common_codec(
    sdp: &SessionDescription,
    other: &SessionDescription,
) -> Option<SessionDescription> {
    let own = Vec::from_iter(sdp.live_audio()?.1.payloads());
    let others = Vec::from_iter(other.live_audio()?.1.payloads());
    let codec = others.iter().find(|it| !it.is_auxiliary() && lists_format(&own, it))?;
    let is_kept =
        |it: &RtpPayloadFormat<'_>| same_format(it, codec) || (it.is_auxiliary() && lists_format(&others, it));
    replace_audio_formats(sdp, |_, stream| {
        Some(ReplacementStreamFormats { payloads: stream.payloads().filter(is_kept).collect(), ptime: None })
    })
}

/// Whether both have audio, but no codec in common.
pub(crate) fn lacks_common_codec(one: &SessionDescription, other: &SessionDescription) -> bool {
    one.live_audio().is_some() && other.live_audio().is_some() && narrow_to_common_codec(one, other).is_none()
}

pub(super) fn is_live_audio(stream: &Stream<'_>) -> bool {
    stream.is_audio() && !stream.is_rejected()
}

/// Whether a stream is marked as fax and modem adapters do (RFC 3108, ITU-T V.152).
fn is_voiceband_data(stream: &Stream<'_>) -> bool {
    stream.attribute("silenceSupp").is_some_and(|value| value.starts_with("off"))
        || stream.attribute("gpmd").is_some_and(|value| value.contains("vbd=yes"))
}

/// Our description of a codec.
pub(super) fn payload_of(codec: Codec) -> RtpPayloadFormat<'static> {
    RtpPayloadFormat {
        number: codec.static_number().unwrap_or(111),
        name: codec.name(),
        clock: codec.clock_hz(),
        channels: if codec == Codec::Opus { 2 } else { 1 },
        fmtp: codec.fmtp(),
    }
}

pub(super) const fn events_at(clock: u32) -> RtpPayloadFormat<'static> {
    RtpPayloadFormat {
        number: USUAL_EVENT_PAYLOAD_TYPE,
        name: "telephone-event",
        clock,
        channels: 1,
        fmtp: Some("0-15"),
    }
}

/// The codec list that lets all formats of a recoded offer pass in their order, and applies `codecs` to other streams.
pub(super) fn allow_recoded_formats(codecs: &AllowedCodecs, offer: &SessionDescription) -> AllowedCodecs {
    let others = codecs.as_deref()?.iter().filter(|name| ***name != *NO_TELEPHONE_EVENT).cloned();
    let audio = offer.live_audio().into_iter().flat_map(|(_, audio)| audio.payloads());
    Some(audio.map(|payload| Arc::from(payload.name)).chain(others).collect())
}

impl Media {
    /// The audio codec in use with the party on `side`.
    pub(crate) fn codec_of(&self, side: MediaSide) -> Option<Codec> {
        self.last_exchanged_sdp(side).codec_in_use(self.last_received_description(side)?.live_audio()?.0)
    }

    /// The number of audio codecs in the last SDP of the party on `side`.
    pub(crate) fn codec_count(&self, side: MediaSide) -> usize {
        let count =
            |sdp: SessionDescription| Some(sdp.live_audio()?.1.payloads().filter(|it| !it.is_auxiliary()).count());
        self.last_received_description(side).and_then(count).unwrap_or(0)
    }

    /// Whether the party's last SDP is an answer that may have left codecs out. A browser's lists all that it shares.
    pub(crate) fn may_have_more_codecs(&self, side: MediaSide) -> bool {
        self.offerer != side
            && !self.bypasses_relay()
            && self.last_received_description(side).is_some_and(|sdp| !super::uses_dtls_srtp(&sdp))
    }

    /// Answers a new `offer` of the party on `side` with the codec in use, without involving the other party.
    pub(crate) fn answer_with_current_codec(
        &mut self,
        effects: &mut VecDeque<Effect>,
        side: MediaSide,
        offer: &bytes::Bytes,
    ) -> Option<bytes::Bytes> {
        let offer = SessionDescription::from_bytes(offer.clone()).ok()?;
        let others = self.last_received_description(side.other())?;
        let answer = narrow_to_common_codec(&others, &self.last_received_description(side)?).unwrap_or(others);
        self.complete_exchange(effects, side, &offer, answer.body()).ok()
    }

    /// Whether transcoding is off, but would be possible for the party on `side`.
    pub(crate) fn could_enable_transcoding(&self, side: MediaSide) -> bool {
        let is_convertible = self.codec_of(side).is_some_and(|it| Codec::STANDARD.contains(&it) && it.is_available());
        is_convertible && !self.bypasses_relay() && self.services.as_ref().is_none_or(|services| !services.transcodes)
    }

    /// Enables transcoding although no trunk asks for it, if the engine has the capacity.
    pub(crate) fn allow_transcoding(&mut self, context: &NodeContextWithTime<'_>) {
        if let Some(services) = &mut self.services {
            services.transcodes |= !context.settings.engine_budget.is_spent();
        }
    }

    /// Transcodes for the party on `side`, which stays with `codec`. `None` if that is not possible.
    pub(crate) fn transcode_to_keep_codec(
        &mut self,
        effects: &mut VecDeque<Effect>,
        context: &NodeContextWithTime<'_>,
        side: MediaSide,
        codec: Codec,
    ) -> Option<()> {
        let own = self.last_received_description(side)?;
        let others = self.last_received_description(side.other())?;
        let offer = replace_audio_formats(&own, |_, stream| {
            let payloads = stream.payloads().filter(|it| it.is_auxiliary() || codec_of(it) == Some(codec)).collect();
            Some(ReplacementStreamFormats { payloads, ptime: None })
        })?;
        self.allow_transcoding(context);
        self.complete_exchange(effects, side, &offer, others.body()).ok()?;
        effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        (self.codec_of(side) == Some(codec)).then_some(())
    }

    /// An offer that prefers the codecs in which a call can be recorded and get music on hold; `None` if it needs no
    /// change. The others are removed only for a required recording, because the receiver may have nothing else.
    pub(super) fn put_decodable_codec_first(&self, offer: &SessionDescription) -> Option<SessionDescription> {
        let has_music = |services: &MediaServices| services.profiles.iter().any(|profile| profile.hold.is_some());
        let services = self
            .services
            .as_deref()
            .filter(|it| (it.bridge.has_recording_or_members() || has_music(it)) && !self.bypasses_relay())?;
        let is_opaque = |payload: &RtpPayloadFormat<'_>| {
            !payload.is_auxiliary()
                && services.profiles.iter().all(|profile| profile.convertible_codec(payload).is_none())
        };
        let (index, audio) = offer.live_audio()?;
        let (opaque, mut payloads): (Vec<_>, Vec<_>) = audio.payloads().partition(is_opaque);
        if opaque.is_empty() || !has_codec(&payloads) {
            return None;
        }
        if !self.is_recording_required() {
            payloads.extend(opaque);
        }
        payloads.sort_by_key(RtpPayloadFormat::is_auxiliary);
        replace_audio_formats(offer, |stream, _| {
            (stream == index).then(|| ReplacementStreamFormats { payloads: payloads.clone(), ptime: None })
        })
    }
}

impl MediaServices {
    /// The other party's `offer` with the formats for the party on `to`. `codecs` are those that both allow, in order.
    /// `None` if its audio has no codec that the party could be offered.
    pub(super) fn rewrite_offer_formats(
        &self,
        to: MediaSide,
        offer: &SessionDescription,
        codecs: &AllowedCodecs,
        [history, senders]: &[LastExchangedSdp; 2],
    ) -> Option<SessionDescription> {
        let choose = |stream: usize, source| {
            let [_, mut listed] = history.stream_formats(stream);
            let current = history.codec_in_use(stream);
            // A callee's answer may hide that it has G.711. If it has not, it rejects the fax and the call continues.
            if is_voiceband_data(&source) && current.is_some() && current == senders.codec_in_use(stream) {
                listed.extend([Codec::Pcma, Codec::Pcmu].map(payload_of));
            }
            let mut payloads = self.formats_to_offer(to, &source, codecs, current, &listed);
            // Some phones support events only at 8 kHz, whatever the codec, so keep the format that is in use.
            if self.profile(to.other()).accepts_any_dtmf_method()
                && let Some(events) =
                    history.telephone_event_format(stream).filter(|events| !lists_format(&payloads, events))
                && let Some(first) = payloads.iter().position(is_event)
            {
                payloads.insert(first, events);
            }
            let payloads = assign_payload_types(payloads, &history.stream_formats(stream).concat());
            has_codec(&payloads).then_some(ReplacementStreamFormats { payloads, ptime: None })
        };
        let (stream, audio) = offer.live_audio()?;
        choose(stream, audio).and_then(|_| replace_audio_formats(offer, choose))
    }

    /// `current` is the receiver's codec, and `listed` are the formats that it is taken to support.
    fn formats_to_offer<'a>(
        &self,
        to: MediaSide,
        source: &Stream<'a>,
        codecs: &AllowedCodecs,
        current: Option<Codec>,
        listed: &[RtpPayloadFormat<'_>],
    ) -> Vec<RtpPayloadFormat<'a>> {
        let receiver = self.profile(to);
        let sender = self.profile(to.other());
        let usable = source.payloads().filter(|payload| sender.allows_format(payload));
        let (mut events, mut payloads): (Vec<_>, Vec<_>) = usable.partition(is_event);
        let can_transcode =
            self.transcodes && payloads.iter().any(|payload| sender.convertible_codec(payload).is_some());
        let rank = |codecs: &AllowedCodecs, name: &str| match codecs {
            Some(codecs) => codecs.iter().position(|codec| codec.eq_ignore_ascii_case(name)),
            None => Some(0),
        };
        payloads.retain(|payload| receiver.allows_format(payload) && rank(codecs, payload.name).is_some());
        payloads.sort_by_key(|payload| rank(codecs, payload.name));
        // A receiver that has a choice may stay with a codec that the sender has dropped for a fax.
        let is_shared = payloads.iter().any(|it| lists_format(listed, it) && sender.convertible_codec(it).is_some());
        let known = Codec::STANDARD.into_iter().chain(Codec::LICENSED);
        let mut added = if can_transcode && !is_shared { Vec::from_iter(known.map(payload_of)) } else { Vec::new() };
        added.retain(|payload| {
            receiver.convertible_codec(payload).is_some()
                && receiver.allows_format(payload)
                && !lists_format(&payloads, payload)
        });
        let own_rank = |name: &str| receiver.codecs.iter().position(|codec| codec.eq_ignore_ascii_case(name));
        added.sort_by_key(|payload| (codec_of(payload) != current, own_rank(payload.name)));
        let wants_events = self.wants_telephone_events(to, !events.is_empty());
        // Events need the clock rate of their codec (RFC 4733 §2.1). The source's own pairs are left as they are.
        let unpaired = if events.is_empty() { 0 } else { payloads.len() };
        payloads.extend(added);
        for codec in payloads[unpaired..].iter().filter(|payload| !payload.is_auxiliary()) {
            if !lists_format(&events, &events_at(codec.clock)) {
                events.push(events_at(codec.clock));
            }
        }
        if wants_events {
            payloads.extend(events);
        }
        payloads
    }

    /// Whether RFC 4733 is negotiated with the party on `side`.
    fn wants_telephone_events(&self, side: MediaSide, other_has_events: bool) -> bool {
        let profile = self.profile(side);
        let is_useful = other_has_events || self.converts_digits();
        profile.allows_format(&events_at(8000)) && profile.dtmf_method().map_or(is_useful, |dtmf| dtmf == Dtmf::Rfc4733)
    }

    /// The other party's `answer` with the formats for the party on `to`, which made `offer`.
    pub(super) fn rewrite_answer_formats(
        &self,
        to: MediaSide,
        offer: &SessionDescription,
        answer: &SessionDescription,
        history: &LastExchangedSdp,
    ) -> Option<SessionDescription> {
        replace_audio_formats(answer, |stream, source| {
            self.formats_to_answer(to, &offer.media(stream)?, &source, history.codec_in_use(stream))
        })
    }

    fn formats_to_answer<'a>(
        &self,
        to: MediaSide,
        offer: &Stream<'a>,
        answer: &Stream<'a>,
        current: Option<Codec>,
    ) -> Option<ReplacementStreamFormats<'a>> {
        let allowed = |side, stream: &Stream<'a>| -> (Vec<_>, Vec<_>) {
            stream.payloads().filter(|payload| self.profile(side).allows_format(payload)).partition(is_event)
        };
        let (offered_events, offered) = allowed(to, offer);
        let (their_events, theirs) = allowed(to.other(), answer);
        let renumbered = |payload: &RtpPayloadFormat<'a>| {
            let same = || offered.iter().filter(|offered| same_format(offered, payload));
            let number = same().find(|offered| offered.number == payload.number).or_else(|| same().next())?.number;
            Some(RtpPayloadFormat { number, ..*payload })
        };
        let mut recoding =
            ReplacementStreamFormats { payloads: theirs.iter().filter_map(renumbered).collect(), ptime: None };
        let preferred = theirs.iter().find(|payload| !payload.is_auxiliary())?;
        let receiver = self.profile(to);
        let sender = self.profile(to.other());
        let is_shared = lists_format(&offered, preferred)
            || recoding.payloads.iter().any(|shared| sender.convertible_codec(shared).is_some());
        let own = offered.iter().filter_map(|payload| Some((*payload, receiver.convertible_codec(payload)?)));
        let own = own.min_by_key(|(_, codec)| Some(*codec) != current);
        if let Some((payload, codec)) = own
            && !is_shared
            && self.transcodes
            && sender.convertible_codec(preferred).is_some()
        {
            // An answer repeats the framing and the modes of AMR (RFC 4867 §8.3.1).
            let fmtp = if let Codec::Amr(_) = codec { payload.fmtp } else { codec.fmtp() };
            let payloads = vec![RtpPayloadFormat { number: payload.number, fmtp, ..payload_of(codec) }];
            recoding = ReplacementStreamFormats { payloads, ptime: Some(offer.ptime().unwrap_or(DEFAULT_PTIME_MS)) };
        }
        let clock = recoding.payloads.iter().find(|payload| !payload.is_auxiliary())?.clock;
        // Events in the same format on both legs can be relayed without the engine.
        let is_relayed =
            |events: &RtpPayloadFormat<'_>| recoding.ptime.is_none() && lists_format(&their_events, events);
        let events = offered_events.iter().min_by_key(|events| (!is_relayed(events), events.clock != clock)).copied();
        if self.wants_telephone_events(to, !their_events.is_empty()) {
            recoding.payloads.extend(events);
        }
        Some(recoding)
    }
}

/// Assigns payload types that do not contradict those already `known` on the leg (RFC 3264 §8.3.2). If there are
/// events at 8 kHz, their usual type is kept for them.
fn assign_payload_types<'a>(
    wanted: Vec<RtpPayloadFormat<'a>>,
    known: &[RtpPayloadFormat<'_>],
) -> Vec<RtpPayloadFormat<'a>> {
    let mut payloads: Vec<RtpPayloadFormat<'a>> = Vec::with_capacity(wanted.len());
    let usual_events = events_at(8000);
    let has_usual_events = lists_format(&wanted, &usual_events);
    for payload in wanted {
        let same = || known.iter().filter(|known| same_format(known, &payload)).map(|known| known.number);
        // A codec that its sender has on that type stays there, so that its packets need no rewriting.
        let is_movable = is_event(&payload) || payload.number != USUAL_EVENT_PAYLOAD_TYPE;
        let avoids_usual_type = has_usual_events && is_movable && !same_format(&payload, &usual_events);
        let new_numbers = std::iter::once(payload.number)
            .chain(96..=127)
            .filter(|number| !avoids_usual_type || *number != USUAL_EVENT_PAYLOAD_TYPE);
        let mut candidates = same().filter(|number| *number == payload.number).chain(same()).chain(new_numbers);
        let is_free = |number: &u8| {
            let means_another = |known: &RtpPayloadFormat<'_>| known.number == *number && !same_format(known, &payload);
            !known.iter().any(means_another) && payloads.iter().all(|taken| taken.number != *number)
        };
        if let Some(number) = candidates.find(is_free) {
            payloads.push(RtpPayloadFormat { number, ..payload });
        }
    }
    payloads
}
