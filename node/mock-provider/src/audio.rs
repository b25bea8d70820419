//! Generates playable audio: a tone as WAV or raw PCM, or silence as MP3.

use bytes::Bytes;

/// The duration of one audio output token.
const TOKEN_MS: u64 = 50;
/// OpenAI's `pcm` format: 24 kHz, 16-bit, mono.
const RATE_HZ: u32 = 24_000;
const SAMPLE_BYTES: u32 = 2;
const BYTES_PER_SECOND: u32 = RATE_HZ * SAMPLE_BYTES;
/// MPEG-2 Layer III, 32 kbit/s, 24 kHz, mono. A frame is 96 bytes and lasts 24 ms. Zeros after the header are silence.
const MP3_HEADER: [u8; 4] = [0xff, 0xf3, 0x44, 0xc0];
const MP3_FRAME_BYTES: usize = 96;
const MP3_FRAMES_PER_TOKEN: u64 = 2;
/// The typical byte rate of compressed speech.
const COMPRESSED_BYTES_PER_SECOND: u64 = 4_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AudioFormat {
    Wav,
    Pcm,
    Mp3,
}

impl AudioFormat {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        match name {
            "wav" => Some(Self::Wav),
            "pcm" => Some(Self::Pcm),
            "mp3" => Some(Self::Mp3),
            _ => None,
        }
    }

    pub(crate) const fn content_type(self) -> &'static str {
        match self {
            Self::Wav => "audio/wav",
            Self::Pcm => "audio/pcm",
            Self::Mp3 => "audio/mpeg",
        }
    }

    /// Returns the file header for `tokens` tokens of audio. Only WAV has one.
    pub(crate) fn header(self, tokens: u64) -> Bytes {
        if self != Self::Wav {
            return Bytes::new();
        }
        let length_ms = u32::try_from(tokens * TOKEN_MS).unwrap_or(u32::MAX / BYTES_PER_SECOND);
        let data = length_ms * (BYTES_PER_SECOND / 1_000);
        // The header is built from little-endian 32-bit words. These two have a pair of 16-bit fields each: the format
        // (1, PCM) and the channel count (1), and the bytes and the bits (16) per sample.
        let format = 0x0001_0001_u32;
        let sample = (16 << 16) | SAMPLE_BYTES;
        let header = [
            *b"RIFF",
            // The size of the rest of the file: 36 more bytes of header, and the samples.
            data.saturating_add(36).to_le_bytes(),
            *b"WAVE",
            *b"fmt ",
            // The size of the `fmt ` chunk.
            16_u32.to_le_bytes(),
            format.to_le_bytes(),
            RATE_HZ.to_le_bytes(),
            BYTES_PER_SECOND.to_le_bytes(),
            sample.to_le_bytes(),
            *b"data",
            data.to_le_bytes(),
        ]
        .concat();
        Bytes::from(header)
    }

    /// Returns `tokens` tokens of audio data.
    pub(crate) fn audio_data(self, tokens: u64) -> Bytes {
        if self == Self::Mp3 {
            let frames = usize::try_from(tokens * MP3_FRAMES_PER_TOKEN).unwrap_or(0);
            let mut frame = MP3_HEADER.to_vec();
            frame.resize(MP3_FRAME_BYTES, 0);
            return Bytes::from(frame.repeat(frames));
        }
        let samples = tokens * TOKEN_MS * u64::from(RATE_HZ) / 1_000;
        // A sawtooth wave with a period of 120 samples, which is 200 Hz.
        // Its values rise in steps of 50 from -3,000 to 2,950.
        let sample = |at: u64| i16::try_from(at % 120).unwrap_or(0) * 50 - 3_000;
        Bytes::from((0..samples).flat_map(|at| sample(at).to_le_bytes()).collect::<Vec<u8>>())
    }
}

/// Estimates a recording's duration from its size, using the byte rate in its WAV header or else a typical rate.
pub(crate) fn length_ms(recording: &[u8]) -> u64 {
    // A WAV header has the byte rate at offset 28.
    let rate_bytes = recording.get(28..32).and_then(|bytes| bytes.try_into().ok());
    let bytes_per_second = match rate_bytes.map(u32::from_le_bytes) {
        Some(rate) if recording.starts_with(b"RIFF") && rate > 0 => u64::from(rate),
        Some(_) | None => COMPRESSED_BYTES_PER_SECOND,
    };
    recording.len() as u64 * 1_000 / bytes_per_second
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recording_lasts_as_long_as_its_tokens() {
        for format in [AudioFormat::Wav, AudioFormat::Pcm, AudioFormat::Mp3] {
            let whole = [format.header(20), format.audio_data(20)].concat();
            let ms = if format == AudioFormat::Pcm { whole.len() as u64 / 48 } else { length_ms(&whole) };
            assert!((950..=1_001).contains(&ms), "{format:?}: {ms} ms");
        }
        let header = AudioFormat::Wav.header(20);
        assert_eq!(
            (header.len(), &header[..4], &header[8..16], &header[36..40]),
            (44, &b"RIFF"[..], &b"WAVEfmt "[..], &b"data"[..])
        );
        assert_eq!(u32::from_le_bytes(header[40..].try_into().unwrap()), 48_000);
    }
}
