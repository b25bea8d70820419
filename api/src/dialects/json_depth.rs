//! Detects when streamed JSON fragments form a complete object, without parsing them.

/// Tracks the nesting depth across fragments.
#[derive(Debug, Default)]
pub(super) struct JsonDepth {
    depth: u64,
    opened: bool,
    in_string: bool,
    escaped: bool,
}

impl JsonDepth {
    pub(super) fn feed(&mut self, fragment: &str) {
        for byte in fragment.bytes() {
            match (self.in_string, byte) {
                (true, _) if self.escaped => self.escaped = false,
                (true, b'\\') => self.escaped = true,
                (_, b'"') => self.in_string = !self.in_string,
                (false, b'{' | b'[') => {
                    self.opened = true;
                    self.depth += 1;
                }
                (false, b'}' | b']') => self.depth = self.depth.saturating_sub(1),
                (true | false, _) => {}
            }
        }
    }

    /// Whether an object or array was opened and then closed.
    pub(super) const fn is_complete(&self) -> bool {
        self.opened && self.depth == 0
    }
}

#[cfg(test)]
mod tests {
    use super::JsonDepth;

    #[test]
    fn complete_only_when_all_brackets_are_closed() {
        #[rustfmt::skip]
        let cases: &[(&[&str], bool)] = &[
            (&[],                              false), // nothing yet
            (&["", " "],                       false), // still nothing
            (&["{}"],                          true),
            (&["{\"a\"", ":[1,2", "]}"],       true),  // cut anywhere
            (&["{\"a\":{"],                    false),
            (&["{\"a\":\"}"],                  false), // a brace inside text
            (&["{\"a\":\"\\", "\"}"],          false), // an escaped quote, cut in the middle
            (&["{\"a\":\"\\", "\"}\"}"],       true),
        ];
        for (fragments, whole) in cases {
            let mut balance = JsonDepth::default();
            for fragment in *fragments {
                balance.feed(fragment);
            }
            assert_eq!(balance.is_complete(), *whole, "{fragments:?}");
        }
    }
}
