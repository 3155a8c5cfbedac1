//! G.729 Annex A, through the system's bcg729.
//!
//! The library is under the GPL. It is neither linked nor shipped, and is loaded only once a trunk enables the codec.

#![allow(unsafe_code, reason = "calls into a C library")]

use crate::native::{CodecPtr, DestroyFn, NativeCodec};
use libloading::Library;
use std::sync::LazyLock;

/// The samples and bytes of a frame of 10 ms.
const G729_FRAME_SAMPLES: usize = 80;
const G729_FRAME_BYTES: usize = 10;
/// The bytes of an Annex B comfort noise frame, which may end a payload (RFC 3551 §4.5.6).
const G729_COMFORT_NOISE_BYTES: usize = 2;

/// The functions of bcg729's encoder.h and decoder.h.
struct G729LibraryApi {
    encoder_create: unsafe extern "C" fn(u8) -> CodecPtr,
    encode: unsafe extern "C" fn(CodecPtr, *const i16, *mut u8, *mut u8),
    encoder_destroy: DestroyFn,
    decoder_create: unsafe extern "C" fn() -> CodecPtr,
    decode: unsafe extern "C" fn(CodecPtr, *const u8, u8, u8, u8, u8, *mut i16),
    decoder_destroy: DestroyFn,
    /// Keeps the functions valid.
    _library: Library,
}

static G729_LIBRARY: LazyLock<Option<G729LibraryApi>> = LazyLock::new(|| load().ok());

fn load() -> Result<G729LibraryApi, libloading::Error> {
    // SAFETY: bcg729 runs no code when it is loaded, and these are its signatures since it supports Annex B.
    unsafe {
        let library = Library::new("libbcg729.so.0")?;
        // Earlier releases have the same soname and fewer arguments, and lack this function.
        library.get::<CodecPtr>(b"bcg729GetRFC3389Payload\0")?;
        Ok(G729LibraryApi {
            encoder_create: *library.get(b"initBcg729EncoderChannel\0")?,
            encode: *library.get(b"bcg729Encoder\0")?,
            encoder_destroy: *library.get(b"closeBcg729EncoderChannel\0")?,
            decoder_create: *library.get(b"initBcg729DecoderChannel\0")?,
            decode: *library.get(b"bcg729Decoder\0")?,
            decoder_destroy: *library.get(b"closeBcg729DecoderChannel\0")?,
            _library: library,
        })
    }
}

pub(crate) fn is_available() -> bool {
    G729_LIBRARY.is_some()
}

/// An encoder without voice activity detection.
pub(crate) struct G729Encoder {
    api: &'static G729LibraryApi,
    state: NativeCodec,
}

impl G729Encoder {
    pub(crate) fn new() -> Option<Self> {
        let api = G729_LIBRARY.as_ref()?;
        // SAFETY: the two functions are a pair.
        Some(Self { api, state: unsafe { NativeCodec::new((api.encoder_create)(0), api.encoder_destroy) }? })
    }

    pub(crate) fn encode(&mut self, samples: &[i16], payload: &mut [u8]) -> Option<usize> {
        let frames = samples.as_chunks::<G729_FRAME_SAMPLES>().0;
        for (frame, bytes) in frames.iter().zip(payload.as_chunks_mut::<G729_FRAME_BYTES>().0.get_mut(..frames.len())?)
        {
            // SAFETY: both buffers hold one frame.
            unsafe { (self.api.encode)(self.state.raw(), frame.as_ptr(), bytes.as_mut_ptr(), &mut 0) };
        }
        Some(frames.len() * G729_FRAME_BYTES)
    }
}

/// A decoder that skips comfort noise.
pub(crate) struct G729Decoder {
    api: &'static G729LibraryApi,
    state: NativeCodec,
}

impl G729Decoder {
    pub(crate) fn new() -> Option<Self> {
        let api = G729_LIBRARY.as_ref()?;
        // SAFETY: the two functions are a pair.
        Some(Self { api, state: unsafe { NativeCodec::new((api.decoder_create)(), api.decoder_destroy) }? })
    }

    pub(crate) fn decode(&mut self, payload: &[u8], samples: &mut [i16]) -> Option<usize> {
        let (frames, rest) = payload.as_chunks::<G729_FRAME_BYTES>();
        let audio = samples.as_chunks_mut().0.get_mut(..frames.len())?;
        matches!(rest.len(), 0 | G729_COMFORT_NOISE_BYTES).then(|| {
            frames.iter().zip(audio).for_each(|(frame, audio)| self.run(Some(frame), audio));
            frames.len() * G729_FRAME_SAMPLES
        })
    }

    /// Fills as many whole frames of `gap` as fit with the codec's own concealment, and returns their samples.
    pub(crate) fn conceal(&mut self, gap: &mut [i16]) -> usize {
        gap.as_chunks_mut().0.iter_mut().for_each(|audio| self.run(None, audio));
        gap.len() / G729_FRAME_SAMPLES * G729_FRAME_SAMPLES
    }

    fn run(&mut self, frame: Option<&[u8; G729_FRAME_BYTES]>, audio: &mut [i16; G729_FRAME_SAMPLES]) {
        let (bytes, is_lost) = (frame.unwrap_or(&[0; G729_FRAME_BYTES]), u8::from(frame.is_none()));
        // SAFETY: both buffers hold one frame.
        unsafe {
            (self.api.decode)(
                self.state.raw(),
                bytes.as_ptr(),
                G729_FRAME_BYTES as u8,
                is_lost,
                0,
                0,
                audio.as_mut_ptr(),
            )
        };
    }
}
