//! Decodes a JSON string that arrives in pieces.
//!
//! When a request constrains the output with a regular expression, Gemini generates the text as a JSON string, with
//! quotes and escapes. The client expects plain text. A piece can end inside an escape, so that ending is held back:
//! the pieces `"a\u00` and `e9"` decode to `a` and `é`.

/// The longest escape is a surrogate pair.
const MAX_ESCAPE_BYTES: usize = 12;

/// The decoding state of one string.
#[derive(Default)]
pub(super) struct Unquoter {
    /// Whether the opening quote has arrived.
    is_open: bool,
    /// An incomplete escape, or the closing quote.
    pending: String,
}

impl Unquoter {
    /// Replaces a piece with its decoded text. What is not part of a JSON string stays as it is.
    pub(super) fn decode(&mut self, piece: &mut String) {
        let text = if self.is_open { Some(&**piece) } else { piece.trim_start().strip_prefix('"') };
        let Some(text) = text else { return };
        self.is_open = true;
        self.pending.push_str(text);

        *piece = self.take_decodable();
    }

    /// Removes and decodes the longest valid start of `pending`. If more than an incomplete escape would remain, the
    /// text is not a JSON string, and all of it is returned as it is.
    fn take_decodable(&mut self) -> String {
        let length = self.pending.len();
        for end in (length.saturating_sub(MAX_ESCAPE_BYTES)..=length).rev() {
            if let Some(start) = self.pending.get(..end)
                && let Ok(decoded) = serde_json::from_str(&format!("\"{start}\""))
            {
                self.pending.drain(..end);
                return decoded;
            }
        }
        std::mem::take(&mut self.pending)
    }
}

#[cfg(test)]
mod tests {
    use super::Unquoter;

    #[test]
    fn decodes_a_string_that_is_split_anywhere() {
        let quoted = r#""a\"\\\né\ud83d\ude00z""#;
        for split in (0..=quoted.len()).filter(|split| quoted.is_char_boundary(*split)) {
            let mut unquoter = Unquoter::default();
            let mut pieces = [&quoted[..split], &quoted[split..]].map(str::to_owned);
            for piece in &mut pieces {
                unquoter.decode(piece);
            }
            assert_eq!(pieces.concat(), "a\"\\\né😀z", "{split}");
        }
    }
}
