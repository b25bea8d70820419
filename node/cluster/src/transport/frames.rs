//! Finds the HTTP/2 frames (RFC 9113, section 4.1) in one direction of a connection, without buffering their payloads.

/// The length of the text that a client sends before its first frame (section 3.4).
pub(super) const CLIENT_PREFACE_BYTES: usize = 24;
pub(super) const HEADER_BYTES: usize = 9;

// Frame types (section 6).
pub(super) const DATA: u8 = 0x0;
const HEADERS: u8 = 0x1;
const CONTINUATION: u8 = 0x9;

/// The flag on the last frame of a block of headers.
const END_HEADERS: u8 = 0x4;

/// The header of a frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct Frame {
    pub(super) payload_bytes: usize,
    pub(super) kind: u8,
    pub(super) flags: u8,
    pub(super) stream: u32,
}

/// A position in a sequence of frames.
#[derive(Debug, Default)]
pub(super) struct FrameCursor {
    /// The bytes of the next header that have been seen so far.
    header: Vec<u8>,
    /// The last frame whose header was seen completely.
    frame: Option<Frame>,
    /// The number of bytes before the next header.
    remaining_bytes: usize,
}

impl FrameCursor {
    /// A cursor that skips `preface_bytes` before it expects the first frame.
    pub(super) fn after_preface(preface_bytes: usize) -> Self {
        Self { remaining_bytes: preface_bytes, ..Self::default() }
    }

    /// Moves past `bytes`. Calls `visit` for each complete header, and again for each part of its payload.
    pub(super) fn advance(&mut self, mut bytes: &[u8], mut visit: impl FnMut(Frame)) {
        while !bytes.is_empty() {
            if self.remaining_bytes > 0 {
                let count = self.remaining_bytes.min(bytes.len());
                self.remaining_bytes -= count;
                bytes = &bytes[count..];
            } else {
                let count = (HEADER_BYTES - self.header.len()).min(bytes.len());
                self.header.extend_from_slice(&bytes[..count]);
                bytes = &bytes[count..];
                let Some(frame) = self.header.first_chunk().map(Frame::decode) else { return };
                self.header.clear();
                self.remaining_bytes = frame.payload_bytes;
                self.frame = Some(frame);
            }
            if let Some(frame) = self.frame {
                visit(frame);
            }
        }
    }

    /// Whether another frame may be inserted here. None may precede the first frame (section 3.4), or interrupt a block
    /// of headers (section 4.3).
    pub(super) fn allows_insertion(&self) -> bool {
        let Some(frame) = self.frame else { return false };
        let is_continued = matches!(frame.kind, HEADERS | CONTINUATION) && frame.flags & END_HEADERS == 0;
        self.remaining_bytes == 0 && self.header.is_empty() && !is_continued
    }
}

impl Frame {
    fn decode(header: &[u8; HEADER_BYTES]) -> Self {
        let [high, middle, low, kind, flags, stream @ ..] = *header;
        let payload_bytes = u32::from_be_bytes([0, high, middle, low]) as usize;
        Self { payload_bytes, kind, flags, stream: u32::from_be_bytes(stream) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_may_be_inserted_only_between_independent_frames() {
        const SETTINGS: u8 = 0x4;
        let mut bytes = vec![b'P'; CLIENT_PREFACE_BYTES];
        let mut allowed = Vec::new();
        #[rustfmt::skip]
        let frames = [
            // kind        flags        payload  may be followed
            (SETTINGS,     0,           0,       true),
            (HEADERS,      0,           5,       false),
            (CONTINUATION, END_HEADERS, 5,       true),
            (DATA,         0,           200,     true),
        ];
        for (kind, flags, length, may_be_followed) in frames {
            bytes.extend([0, 0, length, kind, flags, 0, 0, 0, 1]);
            bytes.extend(0..length);
            allowed.extend(may_be_followed.then_some(bytes.len()));
        }
        for size in 1..=bytes.len() {
            let mut cursor = FrameCursor::after_preface(CLIENT_PREFACE_BYTES);
            let mut position = 0;
            for chunk in bytes.chunks(size) {
                cursor.advance(chunk, |frame| assert_eq!(frame.stream, 1));
                position += chunk.len();
                assert_eq!(cursor.allows_insertion(), allowed.contains(&position), "{position} by {size}");
            }
        }
    }
}
