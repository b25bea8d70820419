//! Marks the parts of a message that may quote a prompt, and hides them from readers without the content permission.
//!
//! A provider's error can repeat the prompt. [`mark`] encloses such a text in `«…»` when the message is recorded, and
//! [`hide`] replaces each enclosed text with a placeholder when it is read.

const OPENING: char = '«';
const CLOSING: char = '»';
const HIDDEN: &str = "(hidden without readContent)";
/// In the records of release 0.2.0, a colon after one of these starts a provider's error that may quote anything.
const UNMARKED_AFTER: [&str; 3] = [
    "the backend responded with status ",
    "the backend's response was cut off",
    "the MCP server reported an error",
];

/// Encloses a text that may quote content.
pub fn mark(text: &str) -> String {
    format!("{OPENING}{}{CLOSING}", text.replace([OPENING, CLOSING], "\""))
}

/// The message without what may quote content, or `None` if it has nothing of that kind.
pub fn hide(message: &str) -> Option<String> {
    if let Some(start) = unmarked_quote_start(message)
        && !message[..start].contains(OPENING)
    {
        return Some(format!("{}{HIDDEN}", &message[..start]));
    }

    let (start, quotes) = message.split_once(OPENING)?;
    let mut hidden = start.to_owned();
    for part in quotes.split(OPENING) {
        // A truncated message lacks the last closing mark.
        hidden.extend([HIDDEN, part.split_once(CLOSING).map_or("", |(_, after)| after)]);
    }
    Some(hidden)
}

/// The position of the first provider error that has no marks. It follows one of `UNMARKED_AFTER`, an optional status
/// code and a colon, and extends to the end of the message.
fn unmarked_quote_start(message: &str) -> Option<usize> {
    let phrases = UNMARKED_AFTER.iter().flat_map(|phrase| message.match_indices(phrase));
    let starts = phrases.filter_map(|(at, phrase)| {
        let after_status = message[at + phrase.len()..].trim_start_matches(|c: char| c.is_ascii_digit());
        let quote = after_status.strip_prefix(": ")?;
        Some(message.len() - quote.len())
    });
    starts.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marked_parts_and_the_errors_of_older_records_are_hidden() {
        let marked = format!("status 400, saying: {} (code x); b did not serve: «Bo", mark("a » Bob « b"));
        for (message, expected) in [
            (&*marked, Some(format!("status 400, saying: {HIDDEN} (code x); b did not serve: {HIDDEN}"))),
            (
                "the backend responded with status 400: Bob",
                Some(format!("the backend responded with status 400: {HIDDEN}")),
            ),
            ("the backend responded with status 429, saying: slow down", None),
        ] {
            assert_eq!(hide(message), expected);
        }
    }
}
