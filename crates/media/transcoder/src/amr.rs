//! AMR and AMR-WB, through the system's opencore-amr and vo-amrwbenc.
//!
//! The libraries are loaded only once a trunk enables the codec.

#![allow(unsafe_code, reason = "calls into a C library")]

mod payload;

pub use payload::{AmrBand, AmrFormat};

use crate::native::{CodecPtr, DestroyFn, NativeCodec};
use libloading::Library;
use payload::{AMR_LOST_FRAME, AmrFrame};
use std::ffi::c_int;
use std::sync::LazyLock;

/// A frame lasts 20 ms.
const AMR_FRAMES_PER_SECOND: u32 = 50;

/// The constructor of an encoder. That of AMR takes a flag for discontinuous transmission.
enum AmrEncoderConstructor {
    Narrow(unsafe extern "C" fn(c_int) -> CodecPtr),
    Wide(unsafe extern "C" fn() -> CodecPtr),
}

/// The functions of one band: interf_enc.h and interf_dec.h, or enc_if.h and dec_if.h.
struct AmrLibraryApi {
    encoder_create: AmrEncoderConstructor,
    encode: unsafe extern "C" fn(CodecPtr, c_int, *mut i16, *mut u8, c_int) -> c_int,
    encoder_destroy: DestroyFn,
    decoder_create: unsafe extern "C" fn() -> CodecPtr,
    decode: unsafe extern "C" fn(CodecPtr, *const u8, *mut i16, c_int),
    decoder_destroy: DestroyFn,
    /// Keeps the functions valid.
    _libraries: Vec<Library>,
}

fn load_narrow() -> Result<AmrLibraryApi, libloading::Error> {
    // SAFETY: the library runs no code when it is loaded, and these are the signatures of its ABI version 0.
    unsafe {
        let library = Library::new("libopencore-amrnb.so.0")?;
        Ok(AmrLibraryApi {
            encoder_create: AmrEncoderConstructor::Narrow(*library.get(b"Encoder_Interface_init\0")?),
            encode: *library.get(b"Encoder_Interface_Encode\0")?,
            encoder_destroy: *library.get(b"Encoder_Interface_exit\0")?,
            decoder_create: *library.get(b"Decoder_Interface_init\0")?,
            decode: *library.get(b"Decoder_Interface_Decode\0")?,
            decoder_destroy: *library.get(b"Decoder_Interface_exit\0")?,
            _libraries: vec![library],
        })
    }
}

fn load_wide() -> Result<AmrLibraryApi, libloading::Error> {
    // SAFETY: as in `load_narrow`.
    unsafe {
        let (encoder, decoder) = (Library::new("libvo-amrwbenc.so.0")?, Library::new("libopencore-amrwb.so.0")?);
        Ok(AmrLibraryApi {
            encoder_create: AmrEncoderConstructor::Wide(*encoder.get(b"E_IF_init\0")?),
            encode: *encoder.get(b"E_IF_encode\0")?,
            encoder_destroy: *encoder.get(b"E_IF_exit\0")?,
            decoder_create: *decoder.get(b"D_IF_init\0")?,
            decode: *decoder.get(b"D_IF_decode\0")?,
            decoder_destroy: *decoder.get(b"D_IF_exit\0")?,
            _libraries: vec![encoder, decoder],
        })
    }
}

impl AmrBand {
    fn api(self) -> Option<&'static AmrLibraryApi> {
        static AMR_NB_LIBRARY: LazyLock<Option<AmrLibraryApi>> = LazyLock::new(|| load_narrow().ok());
        static AMR_WB_LIBRARY: LazyLock<Option<AmrLibraryApi>> = LazyLock::new(|| load_wide().ok());
        if self == Self::Narrow { AMR_NB_LIBRARY.as_ref() } else { AMR_WB_LIBRARY.as_ref() }
    }

    pub(crate) fn is_available(self) -> bool {
        self.api().is_some()
    }

    /// The samples in a frame.
    const fn samples(self) -> usize {
        match self {
            Self::Narrow => 160,
            Self::Wide => 320,
        }
    }

    /// The bit rate of a mode; `None` if there is no such mode.
    pub(crate) fn bitrate(self, mode: usize) -> Option<u32> {
        self.modes().get(mode).map(|bits| bits * AMR_FRAMES_PER_SECOND)
    }
}

/// An encoder without discontinuous transmission.
pub(crate) struct AmrEncoder {
    api: &'static AmrLibraryApi,
    state: NativeCodec,
    format: AmrFormat,
    /// The highest mode that the receiver's SDP allows, and the mode in use.
    highest: u8,
    mode: u8,
}

impl AmrEncoder {
    pub(crate) fn new(format: AmrFormat, max_bitrate: Option<u32>) -> Option<Self> {
        let (api, limit) = (format.band.api()?, max_bitrate.unwrap_or(u32::MAX) / AMR_FRAMES_PER_SECOND);
        let highest = format.band.modes().iter().rposition(|bits| *bits <= limit).unwrap_or(0) as u8;
        // SAFETY: the constructor and the destructor are a pair.
        let state = unsafe {
            let pointer = match api.encoder_create {
                AmrEncoderConstructor::Narrow(create) => create(0),
                AmrEncoderConstructor::Wide(create) => create(),
            };
            NativeCodec::new(pointer, api.encoder_destroy)
        }?;
        Some(Self { api, state, format, highest, mode: highest })
    }

    /// Follows the codec mode request at the start of a payload from the receiver (RFC 4867 §4.3.1).
    pub(crate) fn follow_request(&mut self, payload: &[u8]) {
        self.mode = payload.first().map_or(self.mode, |byte| (byte >> 4).min(self.highest));
    }

    pub(crate) fn encode(&mut self, samples: &[i16], payload: &mut [u8]) -> Option<usize> {
        let encode = |audio: &mut [i16]| {
            let mut frame = AMR_LOST_FRAME;
            // SAFETY: the mode exists, and both buffers hold one frame.
            unsafe { (self.api.encode)(self.state.raw(), self.mode.into(), audio.as_mut_ptr(), frame.as_mut_ptr(), 0) };
            frame
        };
        // opencore-amr filters its input in place, although the parameter is declared const.
        let frames: Vec<AmrFrame> = samples.to_vec().chunks_exact_mut(self.format.band.samples()).map(encode).collect();
        self.format.pack(&frames, payload)
    }
}

/// A decoder.
pub(crate) struct AmrDecoder {
    api: &'static AmrLibraryApi,
    state: NativeCodec,
    format: AmrFormat,
}

impl AmrDecoder {
    pub(crate) fn new(format: AmrFormat) -> Option<Self> {
        let api = format.band.api()?;
        // SAFETY: the two functions are a pair.
        Some(Self { api, state: unsafe { NativeCodec::new((api.decoder_create)(), api.decoder_destroy) }?, format })
    }

    pub(crate) fn decode(&mut self, payload: &[u8], samples: &mut [i16]) -> Option<usize> {
        let band = self.format.band;
        let frames = self.format.unpack(payload, samples.len() / band.samples())?;
        for (frame, audio) in frames.iter().zip(samples.chunks_exact_mut(band.samples())) {
            self.run(frame, audio);
            // Comfort noise is sent for one frame in eight, which would sound like ticking.
            if usize::from(payload::type_of(frame)) == band.modes().len() {
                audio.fill(0);
            }
        }
        Some(frames.len() * band.samples())
    }

    /// Fills as many whole frames of `gap` as fit with the codec's own concealment, and returns their samples.
    pub(crate) fn conceal(&mut self, gap: &mut [i16]) -> usize {
        let length = self.format.band.samples();
        gap.chunks_exact_mut(length).for_each(|audio| self.run(&AMR_LOST_FRAME, audio));
        gap.len() / length * length
    }

    fn run(&mut self, frame: &AmrFrame, audio: &mut [i16]) {
        assert_eq!(audio.len(), self.format.band.samples());
        // SAFETY: the frame has a valid type, and both buffers hold one frame.
        unsafe { (self.api.decode)(self.state.raw(), frame.as_ptr(), audio.as_mut_ptr(), 0) };
    }
}
