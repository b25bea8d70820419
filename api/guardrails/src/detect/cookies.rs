//! Detects session cookies. Whoever has one is signed in, so it is a credential.
//!
//! Logs are full of session IDs that grant nothing. So a value counts only in a list of cookies, or under a name that
//! nothing but a cookie has.

use std::ops::Range;

use super::values::is_token;
use super::{Candidate, KeywordPattern};

/// A `Cookie` or `Set-Cookie` header (RFC 6265, 4.1.1 and 4.2.1), also as a string in a program or a command.
pub(super) const LIST: KeywordPattern = KeywordPattern {
    keywords: &["ookie"],
    expression: concat!(
        r#"ookie["']?(?:: ?| ?= ?| )["']?[A-Za-z0-9._-]+=[!-~--[;"'`\\]]*"#,
        r#"(?:; ?[A-Za-z0-9._-]+=[!-~--[;"'`\\]]*)*"#
    ),
    check: sessions_in_list,
};

/// The `JSESSIONID` of Jakarta Servlet and the `PHPSESSID` of PHP.
pub(super) const NAMED: KeywordPattern = KeywordPattern {
    keywords: &["SESS"],
    expression: r#"SESS(?:ION)?ID(?:=|["']?: ["']?|\t)[A-Za-z0-9._-]{16,}"#,
    check: named_session,
};

/// Parts of the names that frameworks give such cookies, such as Django's `sessionid` and `.AspNetCore.Cookies`.
const NAME_PARTS: [&str; 9] =
    ["sess", "auth", "token", "jwt", "remember", "login", "logged_in", ".cookies", ".identity"];
const SEPARATORS: [char; 6] = [' ', '\t', '"', '\'', ':', '='];

fn sessions_in_list(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    let list = text["ookie".len()..].trim_start_matches(SEPARATORS);
    let mut start = text.len() - list.len();
    let mut values = Vec::new();
    for cookie in list.split(';') {
        if let Some((name, value)) = cookie.split_once('=')
            && is_session_name(name)
            && let value = value.trim_end_matches([',', '.', ')'])
            && is_token(value)
        {
            let value_start = start + name.len() + 1;
            values.push(value_start..value_start + value.len());
        }
        start += cookie.len() + 1;
    }
    values
}

fn is_session_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    // Express has `connect.sid`.
    name.ends_with("sid") || NAME_PARTS.iter().any(|part| name.contains(part))
}

fn named_session(Candidate { before, text }: Candidate<'_>) -> Vec<Range<usize>> {
    let start = text.rfind(SEPARATORS).map_or(0, |separator| separator + 1);
    let value = text[start..].trim_end_matches('.');
    let is_cookie = before.ends_with('J') || before.ends_with("PHP");
    Vec::from_iter((is_cookie && is_token(value)).then_some(start..start + value.len()))
}
