//! Combines the event IDs of several MCP servers into one ID, so that any node can resume the client's stream.

use std::collections::BTreeMap;

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// A client's position in the stream of each MCP server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Marks {
    /// The last event ID of each server, by server index.
    pub heard: BTreeMap<usize, String>,
    /// The stream is one server's response to one request, so the other servers are not resumed.
    pub is_answer: bool,
}

impl Marks {
    /// Parses an event ID that `encode` produced.
    pub fn read(text: &str) -> Option<Self> {
        let (kind, rest) = text.split_at_checked(1)?;
        let is_answer = match kind {
            "a" => true,
            "s" => false,
            _ => return None,
        };
        let one = |part: &str| {
            let (place, id) = part.split_once('.')?;
            Some((place.parse().ok()?, percent_decode_str(id).decode_utf8().ok()?.into_owned()))
        };
        let heard = rest.split('-').filter(|part| !part.is_empty()).map(one).collect::<Option<_>>()?;
        Some(Self { heard, is_answer })
    }

    /// Encodes the positions as one event ID.
    pub fn write(&self) -> String {
        let one =
            |(place, id): (&usize, &String)| format!("{place}.{}", utf8_percent_encode(id, NON_ALPHANUMERIC));
        let heard: Vec<String> = self.heard.iter().map(one).collect();
        format!("{}{}", if self.is_answer { "a" } else { "s" }, heard.join("-"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_id_comes_back() {
        for ids in [&[][..], &[(0, "7")], &[(0, "a-b.c"), (3, "ü,1_%"), (12, "")]] {
            for is_answer in [true, false] {
                let heard = ids.iter().map(|(place, id)| (*place, (*id).to_owned())).collect();
                let marks = Marks { heard, is_answer };
                assert_eq!(Marks::read(&marks.write()), Some(marks));
            }
        }
        for strange in ["", "7", "x0.1", "s0", "sx.1", "é"] {
            assert_eq!(Marks::read(strange), None, "{strange}");
        }
    }
}
