//! Collects audio into frames of the receiver's packet time, and encodes and sends them.

use crate::codec::{Encoder, MAX_ENCODED_BYTES};
use crate::resample::Resampler;
use crate::sender::{OutgoingRtpHeader, RtpSender, RtpTimestampAnchor};
use crate::{Encoding, OutputSink};
use primitives::clock::Instant;

/// The encoder and the unsent audio of one stream.
pub(crate) struct Packetizer {
    pub(crate) encoding: Encoding,
    /// The encoder's sample rate in hertz.
    pub(crate) rate: u32,
    /// Created on first use: most calls that only convert digits never need it.
    pub(crate) encoder: Option<Encoder>,
    resampler: Resampler,
    pending: Vec<i16>,
    /// The timestamp of the first pending sample.
    timestamp: u32,
    marker: bool,
}

impl Packetizer {
    /// Creates a packetizer for a source with the sample rate `source_rate`.
    pub(crate) fn new(encoding: Encoding, source_rate: u32) -> Self {
        let (rate, resampler) = (encoding.codec.sample_rate(source_rate), Resampler::default());
        Self { encoding, rate, encoder: None, resampler, pending: Vec::new(), timestamp: 0, marker: true }
    }

    /// The samples per packet, at the encoder's rate.
    pub(crate) fn frame(&self) -> usize {
        (self.encoding.frame_ms() * self.rate / 1000) as usize
    }

    /// Starts a talkspurt of a new source.
    pub(crate) fn restart(&mut self, timestamp: u32) {
        self.pending.clear();
        (self.timestamp, self.marker, self.resampler) = (timestamp, true, Resampler::default());
    }

    /// Adds audio at `rate` hertz, and sends all complete frames.
    pub(crate) fn push(
        &mut self,
        now: Instant,
        rate: u32,
        samples: &[i16],
        sender: &mut RtpSender,
        out: &mut OutputSink<'_>,
    ) {
        self.resampler.convert((rate, self.rate), samples, &mut self.pending);
        self.flush(now, sender, out);
    }

    /// Skips a pause in the source, given in samples at `rate` hertz. An incomplete frame is filled with silence.
    pub(crate) fn skip(
        &mut self,
        now: Instant,
        rate: u32,
        samples: usize,
        sender: &mut RtpSender,
        out: &mut OutputSink<'_>,
    ) {
        let pause = samples * self.rate as usize / rate as usize;
        let padding = pause.min((self.frame() - self.pending.len()) % self.frame());
        self.pending.resize(self.pending.len() + padding, 0);
        self.flush(now, sender, out);
        self.timestamp = self.timestamp.wrapping_add(self.ticks(pause - padding));
        self.marker |= pause > padding;
    }

    /// Sends one frame that is already encoded.
    pub(crate) fn send(&mut self, now: Instant, payload: &[u8], sender: &mut RtpSender, out: &mut OutputSink<'_>) {
        let (timestamp, marker) = (self.timestamp, std::mem::take(&mut self.marker));
        let (length_ms, clock_hz) = (self.encoding.frame_ms(), self.encoding.codec.clock_hz());
        sender.position = RtpTimestampAnchor { at: now, timestamp, length_ms, clock_hz };
        sender.send(OutgoingRtpHeader { payload_type: self.encoding.number, marker, timestamp }, payload, out);
        self.timestamp = timestamp.wrapping_add(self.ticks(self.frame()));
    }

    fn flush(&mut self, now: Instant, sender: &mut RtpSender, out: &mut OutputSink<'_>) {
        if self.encoder.is_none() {
            self.encoder = Encoder::new(&self.encoding, self.rate);
        }
        let (frame, mut buffer) = (self.frame(), [0; MAX_ENCODED_BYTES]);
        while self.pending.len() >= frame {
            let payload = self.encoder.as_mut().and_then(|encoder| encoder.encode(&self.pending[..frame], &mut buffer));
            self.pending.drain(..frame);
            if let Some(payload) = payload {
                self.send(now, payload, sender, out);
            }
        }
    }

    /// Converts samples at the encoder's rate to timestamp units.
    fn ticks(&self, samples: usize) -> u32 {
        (samples as u64 * u64::from(self.encoding.codec.clock_hz()) / u64::from(self.rate)) as u32
    }
}
