//! Combines the event IDs of several MCP servers into one ID, so that any node can resume the client's stream.
//!
//! For example, `s0.17-2.abc` means that server 0 is at event `17` and server 2 at event `abc`. The servers' IDs are
//! percent-encoded, so they contain no `.` or `-`.

use std::collections::BTreeMap;

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// A client's position in the stream of each MCP server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventCursor {
    /// The last event ID of each server, by server index.
    pub last_ids: BTreeMap<usize, String>,
    /// The stream is one server's response to one request, so the other servers are not resumed.
    pub is_response: bool,
}

impl EventCursor {
    /// Parses an event ID that `encode` produced.
    pub fn decode(text: &str) -> Option<Self> {
        let (kind, rest) = text.split_at_checked(1)?;
        // The first letter is `a` for a response stream, and `s` for any other stream.
        let is_response = match kind {
            "a" => true,
            "s" => false,
            _ => return None,
        };
        let entry = |part: &str| {
            let (index, id) = part.split_once('.')?;
            let index: usize = index.parse().ok()?;
            let id = percent_decode_str(id).decode_utf8().ok()?;
            Some((index, id.into_owned()))
        };
        let last_ids = rest.split('-').filter(|part| !part.is_empty()).map(entry).collect::<Option<_>>()?;
        Some(Self { last_ids, is_response })
    }

    /// Encodes the positions as one event ID.
    pub fn encode(&self) -> String {
        let entry =
            |(index, id): (&usize, &String)| format!("{index}.{}", utf8_percent_encode(id, NON_ALPHANUMERIC));
        let last_ids: Vec<String> = self.last_ids.iter().map(entry).collect();
        let kind = if self.is_response { "a" } else { "s" };
        format!("{kind}{}", last_ids.join("-"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_round_trips() {
        for ids in [&[][..], &[(0, "7")], &[(0, "a-b.c"), (3, "ü,1_%"), (12, "")]] {
            for is_response in [true, false] {
                let last_ids = ids.iter().map(|(index, id)| (*index, (*id).to_owned())).collect();
                let cursor = EventCursor { last_ids, is_response };
                assert_eq!(EventCursor::decode(&cursor.encode()), Some(cursor));
            }
        }
        for invalid in ["", "7", "x0.1", "s0", "sx.1", "é"] {
            assert_eq!(EventCursor::decode(invalid), None, "{invalid}");
        }
    }
}
