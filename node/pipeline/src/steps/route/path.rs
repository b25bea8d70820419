//! Normalizes request paths, so that a rule for `/admin` also matches `//admin`, `/x/../admin` and `/%61dmin`. This
//! follows RFC 3986, sections 6.2.2 and 5.2.4. Repeated slashes are merged, as in Envoy Gateway.

use http::Uri;
use http::uri::PathAndQuery;

/// Normalizes the path of `uri`. A request target that is not a path, such as `*`, is left unchanged.
pub fn normalize(uri: &mut Uri) {
    if let Some(path) = normalized(uri.path()) {
        set_path(uri, &path);
    }
}

/// Removes `prefix` if the path is below it. A reverse proxy may have done that already.
pub fn strip_prefix(uri: &mut Uri, prefix: &str) {
    if prefix.is_empty() {
        return;
    }
    let Some(rest) = uri.path().strip_prefix(prefix) else { return };
    if rest.is_empty() || rest.starts_with('/') {
        let path = if rest.is_empty() { "/" } else { rest }.to_owned();
        set_path(uri, &path);
    }
}

fn set_path(uri: &mut Uri, path: &str) {
    let path_and_query = uri.query().map_or_else(|| path.to_owned(), |query| format!("{path}?{query}"));
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = PathAndQuery::try_from(path_and_query).ok();
    if let Ok(changed) = Uri::from_parts(parts) {
        *uri = changed;
    }
}

/// Returns the normalized path, or None if it needs no change.
fn normalized(path: &str) -> Option<String> {
    let is_normalized = !path.contains('%') && !path.contains("//") && !path.contains("/.");
    if is_normalized || !path.starts_with('/') {
        return None;
    }
    let decoded = decode_escapes(path, |byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte));
    let resolved = resolve_segments(&decoded);
    if resolved == path { None } else { Some(resolved) }
}

/// Returns the path as seen by an upstream that treats `%2F` and `%5C` as `/`. None if it contains neither.
pub(crate) fn decode_slashes(path: &str) -> Option<String> {
    let decoded = decode_escapes(path, |byte| byte == b'/' || byte == b'\\');
    (decoded != path).then(|| resolve_segments(&decoded.replace('\\', "/")))
}

/// Decodes the escapes that `should_decode` selects, and converts all other escapes to upper case.
fn decode_escapes(path: &str, should_decode: impl Fn(u8) -> bool) -> String {
    let mut text = String::with_capacity(path.len());
    let mut rest = path;
    while let Some((before, escaped)) = rest.split_once('%') {
        text.push_str(before);
        // `from_str_radix` alone would accept a sign, as in `%+a`.
        let digits = escaped.get(..2).filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
        let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        match byte {
            Some(byte) if should_decode(byte) => text.push(char::from(byte)),
            Some(_) => {
                text.push('%');
                text.push_str(&escaped[..2].to_ascii_uppercase());
            }
            None => {
                text.push('%');
                rest = escaped;
                continue;
            }
        }
        rest = &escaped[2..];
    }
    text.push_str(rest);
    text
}

/// Removes empty segments and resolves `.` and `..`.
fn resolve_segments(path: &str) -> String {
    let mut segments: Vec<&str> = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => _ = segments.pop(),
            segment => segments.push(segment),
        }
    }
    let has_trailing_slash = ["/", "/.", "/.."].iter().any(|end| path.ends_with(end));
    let end = if has_trailing_slash && !segments.is_empty() { "/" } else { "" };
    format!("/{}{end}", segments.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equivalent_paths_have_one_normal_form() {
        #[rustfmt::skip]
        let rows = [
            ("/admin/a",             "/admin/a"),
            ("//admin//a",           "/admin/a"),
            ("/./admin/./a",         "/admin/a"),
            ("/x/../admin/a",        "/admin/a"),
            ("/x/%2e%2E/admin/a",    "/admin/a"),
            ("/../../admin/a",       "/admin/a"),
            ("/%61dmin/a",           "/admin/a"),
            ("/admin/a/",            "/admin/a/"),
            ("/admin/a/b/..",        "/admin/a/"),
            ("/admin/a/.",           "/admin/a/"),
            ("/..",                  "/"),
            ("/a%2fb",               "/a%2Fb"),       // an escaped slash is not a separator
            ("/v1/models/a%2Fb",     "/v1/models/a%2Fb"),
            ("/100%",                "/100%"),
            ("/%zz/%é",              "/%zz/%é"),
            ("/%+a",                 "/%+a"),         // a sign is not a hex digit
            ("/a...b/..c/.d",        "/a...b/..c/.d"),
            ("*",                    "*"),
        ];
        for (path, want) in rows {
            let got = normalized(path).unwrap_or_else(|| path.to_owned());
            assert_eq!(got, want, "{path}");
            assert_eq!(normalized(&got), None, "{path}: normalizing is idempotent");
        }
        let mut uri = Uri::from_static("http://h/x/../admin?a=/../b");
        normalize(&mut uri);
        assert_eq!(uri, "http://h/admin?a=/../b");
    }

    #[test]
    fn a_prefix_is_whole_segments() {
        for (uri, want) in [("/ai/v1?a", "/v1?a"), ("/ai", "/"), ("/air/v1", "/air/v1"), ("/v1/ai", "/v1/ai")]
        {
            let mut uri = Uri::from_static(uri);
            strip_prefix(&mut uri, "/ai");
            assert_eq!(uri, want);
        }
    }

    #[test]
    fn escaped_slashes_are_decoded_as_separators() {
        for (path, want) in
            [("/x/..%2Fadmin", Some("/admin")), ("/%5cadmin", Some("/admin")), ("/a%20b", None)]
        {
            assert_eq!(decode_slashes(path).as_deref(), want, "{path}");
        }
    }
}
