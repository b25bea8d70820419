//! Writes text into CSV files, which people open in spreadsheets.

/// Quotes a field that contains a separator (RFC 4180). Prefixes an apostrophe to text that a spreadsheet would
/// evaluate as a formula. Replaces the control characters that a terminal would act on.
pub fn quoted(text: &str) -> String {
    let mut text = text.replace(|c: char| c.is_control() && !matches!(c, '\t' | '\n' | '\r'), " ");
    if text.starts_with(['=', '+', '-', '@', '\t', '\r']) {
        text.insert(0, '\'');
    }
    if text.contains([',', ';', '\t', '"', '\n', '\r']) {
        format!("\"{}\"", text.replace('"', "\"\""))
    } else {
        text
    }
}
