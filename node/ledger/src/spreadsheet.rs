//! Writes text into CSV files, which people open in spreadsheets.

use std::borrow::Cow;

/// Quotes a field that contains a separator (RFC 4180). Prefixes an apostrophe to text that a spreadsheet would
/// evaluate as a formula. Replaces the control characters that a terminal would act on.
pub fn quoted(text: &str) -> String {
    let text = &*text.replace(|c: char| c.is_control() && !matches!(c, '\t' | '\n' | '\r'), " ");
    let text = &*if text.starts_with(['=', '+', '-', '@', '\t', '\r']) {
        Cow::Owned(format!("'{text}"))
    } else {
        Cow::Borrowed(text)
    };
    if text.contains([',', ';', '\t', '"', '\n', '\r']) {
        format!("\"{}\"", text.replace('"', "\"\""))
    } else {
        text.to_owned()
    }
}
