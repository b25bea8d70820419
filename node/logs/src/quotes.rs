//! Marks the parts of a message that may quote a prompt, and hides them from readers without the content permission.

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
    let unmarked_start =
        UNMARKED_AFTER.iter().flat_map(|words| message.match_indices(words)).filter_map(|(at, words)| {
            let rest = message[at + words.len()..].trim_start_matches(|c: char| c.is_ascii_digit());
            Some(message.len() - rest.strip_prefix(": ")?.len())
        });
    if let Some(start) = unmarked_start.min().filter(|start| !message[..*start].contains(OPENING)) {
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
