//! Parses the headers of a form field to find its name and whether it is a file (RFC 7578, section 4.2).

use super::PartKind;

/// The parsed `Content-Disposition` of a field.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Disposition {
    pub(crate) name: String,
    pub(super) kind: PartKind,
    /// The file's name. `filename*` takes precedence over `filename` (RFC 6266, section 4.3).
    pub(crate) file_name: Option<String>,
}

/// Parses the header lines of a field.
pub(crate) fn read(lines: &[u8]) -> Result<Disposition, String> {
    let lines = std::str::from_utf8(lines).map_err(|_| "expected headers in UTF-8".to_owned())?;
    let mut found = None;
    for line in lines.split("\r\n") {
        if line.starts_with([' ', '\t']) || line.contains(['\r', '\n', '\0']) {
            return Err("expected each header on its own line".to_owned());
        }
        let (header, value) = line.split_once(':').unwrap_or((line, ""));
        if header.trim().eq_ignore_ascii_case("content-disposition") {
            if found.is_some() {
                return Err("expected one `Content-Disposition`, not two".to_owned());
            }
            found = Some(value);
        }
    }

    let value = found.ok_or("expected a `Content-Disposition` header with the field's name")?;
    let (kind, rest) = value.split_once(';').unwrap_or((value, ""));
    if !kind.trim().eq_ignore_ascii_case("form-data") {
        return Err(format!("expected `Content-Disposition: form-data`, not `{}`", kind.trim()));
    }

    let mut name = None;
    let mut kind = PartKind::Text;
    let mut plain_file_name = None;
    let mut extended_file_name = None;
    for (parameter, value) in parameters(rest)? {
        match &*parameter {
            "name" if name.is_some() => return Err("expected one `name`, not two".to_owned()),
            // Parsers disagree on whether a backslash is an escape.
            "name" if value.contains('\\') => return Err("expected a `name` without backslashes".to_owned()),
            "name" => name = Some(value),
            "name*" => return Err("expected a plain `name`, not `name*`".to_owned()),
            "filename" => {
                kind = PartKind::File;
                plain_file_name = Some(value);
            }
            "filename*" => {
                kind = PartKind::File;
                extended_file_name = decode_extended(&value);
            }
            _ => {}
        }
    }
    let name = name.ok_or("expected a `name`")?;
    Ok(Disposition { name, kind, file_name: extended_file_name.or(plain_file_name) })
}

/// Decodes `UTF-8'language'text` (RFC 8187, section 3.2).
fn decode_extended(value: &str) -> Option<String> {
    let (charset, rest) = value.split_once('\'')?;
    if !charset.eq_ignore_ascii_case("utf-8") {
        return None;
    }
    let (_language, encoded) = rest.split_once('\'')?;
    let decoded = percent_encoding::percent_decode_str(encoded).decode_utf8().ok()?;
    Some(decoded.into_owned())
}

/// Parses `; a=b; c="d"` and lowercases the names.
pub(super) fn parameters(mut text: &str) -> Result<Vec<(String, String)>, String> {
    let mut all = Vec::new();
    loop {
        text = text.trim_start_matches([' ', '\t', ';']);
        if text.is_empty() {
            return Ok(all);
        }
        let (name, rest) = text.split_once('=').ok_or_else(|| format!("expected `=` after `{text}`"))?;
        let (value, rest) = if let Some(rest) = rest.strip_prefix('"') {
            quoted(rest).ok_or_else(|| format!("expected a closing quote for `{name}`"))?
        } else {
            let end = rest.find(';').unwrap_or(rest.len());
            (rest[..end].trim().to_owned(), &rest[end..])
        };
        let rest = rest.trim_start();
        if !rest.is_empty() && !rest.starts_with(';') {
            return Err(format!("expected `;` after the value of `{name}`"));
        }
        all.push((name.trim().to_ascii_lowercase(), value));
        text = rest;
    }
}

/// Splits at the closing quote. Only quotes are unescaped, because file names may contain backslashes.
fn quoted(text: &str) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut rest = text;
    loop {
        let end = rest.find('"')?;
        let Some(before) = rest[..end].strip_suffix('\\') else {
            value.push_str(&rest[..end]);
            return Some((value, &rest[end + 1..]));
        };
        value.push_str(before);
        value.push('"');
        rest = &rest[end + 1..];
    }
}
