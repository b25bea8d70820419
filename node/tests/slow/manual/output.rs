//! Compares the output that a page shows with what its commands printed.
//!
//! A page may leave out lines, and `…` stands for any part of a line. Times, amounts and IDs differ from run to run, so
//! a word with a digit matches any other such word.

const ELLIPSIS: char = '…';

/// Returns the first line of `shown` that `printed` lacks, or has only in another order.
pub(super) fn first_missing_line<'s>(shown: &'s str, printed: &str) -> Option<&'s str> {
    let mut printed_lines = printed.lines().map(normalized);
    shown.lines().find(|line| {
        let pattern = normalized(line);
        let is_gap = pattern.chars().all(|character| character == ELLIPSIS);
        !is_gap && !printed_lines.any(|printed| matches(&pattern, &printed))
    })
}

/// Removes the padding of a table's columns, and replaces each word that has a digit with `0`.
fn normalized(line: &str) -> String {
    let is_in_word = |character: char| character.is_ascii_alphanumeric() || "._-".contains(character);
    let characters: Vec<char> = line.split_whitespace().collect::<Vec<_>>().join(" ").chars().collect();
    let mut result = String::new();
    for run in characters.chunk_by(|left, right| is_in_word(*left) == is_in_word(*right)) {
        if run.iter().any(char::is_ascii_digit) {
            result.push('0');
        } else {
            result.extend(run);
        }
    }
    result
}

fn matches(pattern: &str, line: &str) -> bool {
    let parts: Vec<String> = pattern.split(ELLIPSIS).map(|part| regex::escape(part.trim())).collect();
    regex::Regex::new(&format!("^{}$", parts.join(".*"))).unwrap().is_match(line)
}

#[test]
fn shown_output_may_differ_only_in_numbers_and_marked_gaps() {
    let printed = "NAME     LEFT\nmonthly  99.5 USD\n{\"id\":\"a81f\",\"model\":\"sim\",\"ok\":true}\n";
    #[rustfmt::skip]
    let cases = [
        // shown                               the first missing line
        ("NAME  LEFT\nmonthly  100 USD",       None),
        ("…\n{\"id\":\"77b\",…\"ok\":true}",   None),
        ("monthly …",                          None),
        ("monthly",                            Some("monthly")),
        ("NAME LEFT\ndaily 99.5 USD",          Some("daily 99.5 USD")),
        ("monthly 99.5 USD\nNAME LEFT",        Some("NAME LEFT")),
        ("{…\"ok\":false}",                    Some("{…\"ok\":false}")),
    ];
    for (shown, expected) in cases {
        assert_eq!(first_missing_line(shown, printed), expected, "{shown}");
    }
}
