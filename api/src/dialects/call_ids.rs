//! Generates tool call IDs when the upstream omits or repeats them. Clients match results to calls by ID, and Anthropic
//! requires IDs to be unique within a conversation.

/// How much of the response ID a call ID includes. OpenAI limits call IDs to 40 characters.
const MAX_RESPONSE_KEY_CHARS: usize = 20;

/// Issues unique call IDs for one response.
#[derive(Default)]
pub(super) struct CallIds {
    response_key: String,
    issued: Vec<String>,
}

impl CallIds {
    /// The response's ID, or else its timestamp, keeps these IDs distinct from those of other responses.
    pub(super) fn of(response_id: &str, created_s: u64) -> Self {
        let mut response_key: String = response_id.chars().filter(char::is_ascii_alphanumeric).collect();
        if response_key.is_empty() {
            response_key = created_s.to_string();
        }
        // IDs share a prefix, so the end is kept.
        let start = response_key.len().saturating_sub(MAX_RESPONSE_KEY_CHARS);
        Self { response_key: response_key.split_off(start), issued: Vec::new() }
    }

    /// Returns the upstream's ID if it is present and unused, or else a generated ID.
    pub(super) fn next(&mut self, upstream_id: Option<String>) -> String {
        let upstream_id = upstream_id.filter(|upstream_id| !self.issued.contains(upstream_id));
        let id = upstream_id.unwrap_or_else(|| format!("call_{}_{}", self.response_key, self.issued.len()));
        self.issued.push(id.clone());
        id
    }
}

#[cfg(test)]
mod tests {
    use super::CallIds;

    #[test]
    fn call_ids_are_unique_and_valid() {
        let mut ids = CallIds::of("a", 1);
        let mut long = CallIds::of(&"chatcmpl-".repeat(9), 1);
        assert_eq!(ids.next(Some("x".to_owned())), "x", "the upstream's own");
        let repeated = ids.next(Some("x".to_owned()));
        let none = ids.next(None);
        let mut elsewhere = CallIds::of("b", 1);
        let _first = elsewhere.next(None);
        let all = [
            "x".to_owned(),
            repeated,
            none,
            elsewhere.next(None),
            CallIds::of("é-", 2).next(None),
            long.next(None),
        ];
        for (at, id) in all.iter().enumerate() {
            assert!(!all[..at].contains(id), "{all:?}");
            assert!(
                id.len() <= 40 && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_'),
                "{id}"
            );
        }
    }
}
