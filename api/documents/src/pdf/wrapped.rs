//! Rejoins words that a page wraps after a hyphen, as browsers do with an SSN in a narrow column.

/// Those words of `text` that continue after a hyphen at the end of a line, each whole and on a line of its own. They
/// are read in addition to the text, because the hyphen may also be a trailing minus.
pub(super) fn rejoined_words(text: &str) -> String {
    let mut words = String::new();
    // The start of a word, from the earlier lines.
    let mut start = String::new();
    for line in text.lines() {
        let (first, last) = match (line.find(char::is_whitespace), line.rsplit_once(char::is_whitespace)) {
            (Some(end), Some((_, last))) => (&line[..end], last),
            _ if line.ends_with('-') => {
                start.push_str(line);
                continue;
            }
            _ => (line, ""),
        };
        if !start.is_empty() {
            words.extend([start.as_str(), first, "\n"]);
            start.clear();
        }
        if last.ends_with('-') {
            start.push_str(last);
        }
    }
    words
}
