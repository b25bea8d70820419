//! Bedrock's image and document formats, and its rules for document names.

use std::collections::BTreeMap;

/// Media types and their Bedrock formats. A format with several entries decodes to the first.
pub(super) const IMAGES: [(&str, &str); 5] = [
    ("image/png", "png"),
    ("image/jpeg", "jpeg"),
    ("image/jpg", "jpeg"),
    ("image/gif", "gif"),
    ("image/webp", "webp"),
];

pub(super) const DOCUMENTS: [(&str, &str); 9] = [
    ("application/pdf", "pdf"),
    ("text/csv", "csv"),
    ("application/msword", "doc"),
    ("application/vnd.openxmlformats-officedocument.wordprocessingml.document", "docx"),
    ("application/vnd.ms-excel", "xls"),
    ("application/vnd.openxmlformats-officedocument.spreadsheetml.sheet", "xlsx"),
    ("text/html", "html"),
    ("text/plain", "txt"),
    ("text/markdown", "md"),
];

/// The default document name. Bedrock recommends a neutral name.
const DEFAULT_NAME: &str = "document";

/// Bedrock's limit on name length, minus space for a numeric suffix.
const MAX_NAME_CHARS: usize = 190;

pub(super) fn format(known: &[(&str, &'static str)], media_type: &str) -> Option<&'static str> {
    known.iter().find(|(name, _)| name.eq_ignore_ascii_case(media_type)).map(|(_, format)| *format)
}

pub(super) fn media_type(known: &[(&'static str, &str)], format: &str) -> Option<&'static str> {
    known.iter().find(|(_, name)| *name == format).map(|(media_type, _)| *media_type)
}

/// The document names used in one request, which Bedrock requires to be unique. Each name maps to the number of its
/// latest repeat, or to 1 if it has none.
#[derive(Default)]
pub(super) struct DocumentNames(BTreeMap<String, u64>);

impl DocumentNames {
    /// Returns a valid, unique name based on `title`. Repeats of `report` become `report (2)`, `report (3)` and so on.
    pub(super) fn unique_name(&mut self, title: Option<&str>) -> String {
        let base = sanitize(title.unwrap_or_default());
        let mut name = base.clone();
        let mut number = self.0.get(&base).copied().unwrap_or(1);
        while self.0.contains_key(&name) {
            number += 1;
            name = format!("{base} ({number})");
        }
        // The new name is now taken, and has no repeats of its own. The next repeat of `base` continues after `number`.
        self.0.insert(name.clone(), 1);
        self.0.insert(base, number);
        name
    }
}

/// Keeps what Bedrock allows: letters, digits, single spaces, hyphens, parentheses and square brackets.
fn sanitize(title: &str) -> String {
    let is_allowed = |character: char| character.is_ascii_alphanumeric() || "-()[]".contains(character);
    let replaced: String = title
        .chars()
        .map(|character| match character {
            character if is_allowed(character) => character,
            character if character.is_whitespace() => ' ',
            _ => '-',
        })
        .collect();
    let words: Vec<&str> = replaced.split_whitespace().collect();
    let name: String = words.join(" ").chars().take(MAX_NAME_CHARS).collect();
    if name.is_empty() { DEFAULT_NAME.to_owned() } else { name }
}

#[cfg(test)]
mod tests {
    use super::DocumentNames;

    #[test]
    fn document_names_are_sanitized_and_unique() {
        let mut names = DocumentNames::default();
        #[rustfmt::skip]
        let cases = [
            // title                    name               why
            (Some("Report (2026)"),     "Report (2026)"),  // as it is
            (Some("Report (2026)"),     "Report (2026) (2)"),
            (Some("a_b.pdf"),           "a-b-pdf"),
            (Some(" two \t words\n"),   "two words"),
            (Some("Größe"),             "Gr--e"),
            (None,                      "document"),
            (Some(""),                  "document (2)"),
        ];
        for (title, name) in cases {
            assert_eq!(names.unique_name(title), name, "{title:?}");
        }
        assert!(names.unique_name(Some(&"x".repeat(1000))).len() <= 200, "Bedrock's bound");
    }
}
