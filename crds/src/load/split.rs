//! Splits text into YAML documents, so that a syntax error in one does not affect the others.
//!
//! No parser is needed: a line that begins with `---` starts a document even inside a block scalar (YAML 1.2.2, section
//! 9.1.2).

/// One document.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Document<'a> {
    pub(super) text: &'a str,
    /// The line number in the whole text, starting at 1.
    pub(super) first_line: usize,
}

/// Windows editors start files with a byte order mark, so in concatenated files it can appear before any document (YAML
/// 1.2.2, section 5.2).
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Returns the documents that contain more than comments and directives.
pub(super) fn documents(text: &str) -> Vec<Document<'_>> {
    let mut documents = Vec::new();
    // The byte offset and the line number at which the current document starts.
    let mut document_start = 0;
    let mut first_line = 1;
    let mut line_start = 0;
    for (number, line) in (1..).zip(text.split_inclusive('\n')) {
        let line_end = line_start + line.len();
        let without_mark = line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line);
        let after_mark = line_end - without_mark.len();
        let current = &text[document_start..line_start];

        if is_marker(without_mark, "---") && !current.is_empty() {
            // The next document starts with this line.
            documents.push(Document { text: current, first_line });
            document_start = after_mark;
            first_line = number;
        } else if line.starts_with(BYTE_ORDER_MARK) && !current.lines().any(has_content) {
            // The mark comes before the document's content, so the document starts after the mark.
            document_start = after_mark;
            first_line = number;
        } else if is_marker(line, "...") {
            // The document ends here, and the next one starts on the next line.
            documents.push(Document { text: current, first_line });
            document_start = line_end;
            first_line = number + 1;
        }
        line_start = line_end;
    }
    documents.push(Document { text: &text[document_start..], first_line });
    documents.retain(|document| document.text.lines().any(has_content));
    documents
}

fn is_marker(line: &str, marker: &str) -> bool {
    line.strip_prefix(marker).is_some_and(|rest| rest.is_empty() || rest.starts_with([' ', '\t', '\r', '\n']))
}

/// Whether a line has more than `---`, white space, a comment or a `%` directive.
fn has_content(line: &str) -> bool {
    let line = line.strip_prefix("---").unwrap_or(line);
    let rest = line.trim_start();
    !rest.is_empty() && !rest.starts_with('#') && !line.starts_with('%')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_are_split() {
        #[rustfmt::skip]
        let rows = [
            ("a: 1\n---\nb: 2\n",                vec![("a: 1\n", 1), ("---\nb: 2\n", 2)]), // plain
            ("# only words\n---\na: 1",          vec![("---\na: 1", 2)]),                  // comments are no document
            ("%YAML 1.2\n---\na: 1",             vec![("---\na: 1", 2)]),                  // nor are directives
            ("---\n---\n\n---\na: 1",            vec![("---\na: 1", 4)]),                  // nor is nothing
            ("a: |\n  x\n---\nb: 2",             vec![("a: |\n  x\n", 1), ("---\nb: 2", 3)]), // a block text ends
            ("a: |\n  ---\n  x\n",               vec![("a: |\n  ---\n  x\n", 1)]),         // indented is text
            ("a: 1\n...\nb: 2",                  vec![("a: 1\n", 1), ("b: 2", 3)]),        // ended by dots
            ("---a: 1",                          vec![("---a: 1", 1)]),                    // no marker
            ("--- {a: 1}\r\n--- {b: 2}",         vec![("--- {a: 1}\r\n", 1), ("--- {b: 2}", 2)]), // content beside
            ("\u{feff}a: 1\n---\nb: 2",         vec![("a: 1\n", 1), ("---\nb: 2", 2)]), // byte order mark
            ("a: 1\n\u{feff}---\nb: 2",         vec![("a: 1\n", 1), ("---\nb: 2", 2)]), // files put together
            ("a: 1\n---\n\u{feff}b: 2",         vec![("a: 1\n", 1), ("b: 2", 3)]),     // the same, with a line between
            ("a: 1\n---\n\u{feff}---\nb: 2",    vec![("a: 1\n", 1), ("---\nb: 2", 3)]), // and with two
            ("a: |\n  x\u{feff}y\n",            vec![("a: |\n  x\u{feff}y\n", 1)]),    // inside a text it is text
            ("",                                 vec![]),                                  // nothing at all
        ];
        for (text, want) in rows {
            let got: Vec<_> =
                documents(text).iter().map(|document| (document.text, document.first_line)).collect();
            assert_eq!(got, want, "{text:?}");
        }
    }
}
