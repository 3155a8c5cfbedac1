//! Bindings to the system's libopus.
//!
//! The library is loaded on first use instead of being linked, so Tandem builds and runs without it.

#![allow(unsafe_code, reason = "calls into a C library")]

use crate::native::{CodecPtr, DestroyFn, NativeCodec};
use libloading::Library;
use std::ffi::c_int;
use std::ptr;
use std::sync::LazyLock;

// From opus_defines.h.
const OPUS_APPLICATION_VOIP: c_int = 2048;
const OPUS_SET_BITRATE: c_int = 4002;
const OPUS_SET_COMPLEXITY: c_int = 4010;
const OPUS_SET_INBAND_FEC: c_int = 4012;
const OPUS_SET_PACKET_LOSS_PERC: c_int = 4014;

/// The encoder's effort, 0–10. Higher values double the CPU time for no audible gain on telephone speech.
const OPUS_ENCODER_COMPLEXITY: c_int = 4;
/// The bit rate, unless the receiver asks for less.
const OPUS_DEFAULT_BITRATE: u32 = 32_000;
/// The packet loss for which the encoder adds forward error correction.
const OPUS_EXPECTED_LOSS_PERCENT: c_int = 5;

/// The functions of opus.h that the engine uses.
struct OpusLibraryApi {
    encoder_create: unsafe extern "C" fn(i32, c_int, c_int, *mut c_int) -> CodecPtr,
    encoder_ctl: unsafe extern "C" fn(CodecPtr, c_int, ...) -> c_int,
    encode: unsafe extern "C" fn(CodecPtr, *const i16, c_int, *mut u8, i32) -> i32,
    encoder_destroy: DestroyFn,
    decoder_create: unsafe extern "C" fn(i32, c_int, *mut c_int) -> CodecPtr,
    decode: unsafe extern "C" fn(CodecPtr, *const u8, i32, *mut i16, c_int, c_int) -> c_int,
    decoder_destroy: DestroyFn,
    /// Keeps the functions valid.
    _library: Library,
}

static OPUS_LIBRARY: LazyLock<Option<OpusLibraryApi>> = LazyLock::new(|| load().ok());

fn load() -> Result<OpusLibraryApi, libloading::Error> {
    // SAFETY: libopus runs no code when it is loaded, and these are the signatures of its ABI version 0.
    unsafe {
        let library = Library::new("libopus.so.0")?;
        Ok(OpusLibraryApi {
            encoder_create: *library.get(b"opus_encoder_create\0")?,
            encoder_ctl: *library.get(b"opus_encoder_ctl\0")?,
            encode: *library.get(b"opus_encode\0")?,
            encoder_destroy: *library.get(b"opus_encoder_destroy\0")?,
            decoder_create: *library.get(b"opus_decoder_create\0")?,
            decode: *library.get(b"opus_decode\0")?,
            decoder_destroy: *library.get(b"opus_decoder_destroy\0")?,
            _library: library,
        })
    }
}

pub(crate) fn is_available() -> bool {
    OPUS_LIBRARY.is_some()
}

/// A mono encoder.
pub(crate) struct OpusEncoder {
    api: &'static OpusLibraryApi,
    state: NativeCodec,
}

impl OpusEncoder {
    pub(crate) fn new(rate: u32, max_bitrate: Option<u32>) -> Option<Self> {
        let api = OPUS_LIBRARY.as_ref()?;
        // SAFETY: the error pointer may be null, and invalid arguments return null.
        let mut state = unsafe {
            NativeCodec::new(
                (api.encoder_create)(rate.cast_signed(), 1, OPUS_APPLICATION_VOIP, ptr::null_mut()),
                api.encoder_destroy,
            )
        }?;
        let bitrate = max_bitrate.unwrap_or(OPUS_DEFAULT_BITRATE).clamp(6_000, OPUS_DEFAULT_BITRATE).cast_signed();
        for (request, value) in [
            (OPUS_SET_BITRATE, bitrate),
            (OPUS_SET_COMPLEXITY, OPUS_ENCODER_COMPLEXITY),
            (OPUS_SET_INBAND_FEC, 1),
            (OPUS_SET_PACKET_LOSS_PERC, OPUS_EXPECTED_LOSS_PERCENT),
        ] {
            // SAFETY: each of these requests takes one integer.
            unsafe { (api.encoder_ctl)(state.raw(), request, value) };
        }
        Some(Self { api, state })
    }

    pub(crate) fn encode(&mut self, samples: &[i16], payload: &mut [u8]) -> Option<usize> {
        let (count, room) = (c_int::try_from(samples.len()).ok()?, i32::try_from(payload.len()).ok()?);
        // SAFETY: both buffers are passed with their lengths.
        let length =
            unsafe { (self.api.encode)(self.state.raw(), samples.as_ptr(), count, payload.as_mut_ptr(), room) };
        usize::try_from(length).ok()
    }
}

/// A decoder that mixes stereo down to mono.
pub(crate) struct OpusDecoder {
    api: &'static OpusLibraryApi,
    state: NativeCodec,
}

impl OpusDecoder {
    pub(crate) fn new(rate: u32) -> Option<Self> {
        let api = OPUS_LIBRARY.as_ref()?;
        // SAFETY: the error pointer may be null, and invalid arguments return null.
        let state = unsafe {
            NativeCodec::new((api.decoder_create)(rate.cast_signed(), 1, ptr::null_mut()), api.decoder_destroy)
        }?;
        Some(Self { api, state })
    }

    pub(crate) fn decode(&mut self, payload: &[u8], samples: &mut [i16]) -> Option<usize> {
        // The library takes an empty payload for a request to conceal.
        if payload.is_empty() { Some(0) } else { self.run(payload, samples, false) }
    }

    /// Fills `samples` with the lost audio before the packet `next`, using that packet's forward error correction if it
    /// has any. Fails unless the length is a multiple of 2.5 ms.
    pub(crate) fn recover(&mut self, next: &[u8], samples: &mut [i16]) -> Option<usize> {
        self.run(next, samples, true)
    }

    fn run(&mut self, payload: &[u8], samples: &mut [i16], recovers: bool) -> Option<usize> {
        let (length, room) = (i32::try_from(payload.len()).ok()?, c_int::try_from(samples.len()).ok()?);
        let (state, fec) = (self.state.raw(), c_int::from(recovers));
        // SAFETY: both buffers are passed with their lengths, and the decoder has one channel.
        let count = unsafe { (self.api.decode)(state, payload.as_ptr(), length, samples.as_mut_ptr(), room, fec) };
        usize::try_from(count).ok()
    }
}
