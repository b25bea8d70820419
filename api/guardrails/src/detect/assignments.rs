//! Parses `name = value` in the notations of configuration files, programs and sentences, for the credential detectors.
//!
//! A candidate (a regex match) starts at the keyword that ends the name. In `API_KEY = "abc"`, the *keyword* is `KEY`,
//! the *gap* is ` = "`, and the value is `abc`. The rest of the name, `API_`, is in the text before the candidate.

use std::ops::Range;

use super::Candidate;

/// A keyword with the end of its name, the signs that separate the name from its value, and the value. The value is
/// matched up to the next space, and [`Assignment::read`] finds its real end.
pub(super) const ON_ONE_LINE: &str = concat!(
    r"(?i:pass(?:word|wd|wort|phrase|e)?|pwd|secret|token|key|credentials?|auth(?:orization)?|bearer|basic",
    r"|ified by|kennwort|senha|se(?u:ñ)a)(?:[0-9]|_[A-Z0-9]{1,10}|_base|_prod(?:uction)?|_staging|_dev|_live)?",
    r#"[ \t"'`\\\]*:=>(,]+(?:(?:ist?|est?|was|value|&?str|[Ss]tring|\|\||\?[?=])[ "'`:=]+)?[!-~]{8,}"#
);
/// The same for a container's variables, which have `name` on one line and `value` on the next.
pub(super) const ON_NEXT_LINE: &str = concat!(
    r#"(?i:pass(?:word|wd|phrase)?|pwd|secret|token|key)(?:_[A-Z0-9]{1,10})?["']?,?\r?\n"#,
    r#"(?u:[^\n])*value"?: *["']?[!-~]{8,}"#
);

/// The only keyword that has a space. It ends SQL's `IDENTIFIED BY`.
const IDENTIFIED_BY: &str = "ified by";
const SEPARATORS: [char; 14] = [' ', '\t', '"', '\'', '`', '\\', ']', '*', ':', '=', '>', '(', ',', '\r'];
const QUOTES: [char; 3] = ['"', '\'', '`'];
/// Words that may stand between a name and its value, as in `the key is …` and `key: str = …`, and the operators
/// that give a default.
const FILLERS: [&str; 13] =
    ["ist", "is", "est", "es", "was", "value", "&str", "string", "String", "str", "||", "??", "?="];

/// A name with a value.
pub(super) struct Assignment {
    /// The end of the name and the words before it, in lowercase and without separators, such as `exportapikey`.
    pub(super) name: String,
    /// The value's position in the candidate.
    pub(super) value: Range<usize>,
    pub(super) style: Style,
    /// Whether the name looks like an environment variable: its keyword is in capitals, and follows an underscore or is
    /// longer than three bytes.
    pub(super) is_variable: bool,
}

/// How a value is written, which tells what else it could be.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// In quotes or an XML element, or the rest of an environment file's line. It is certainly data.
    Literal,
    /// Without quotes after `=` or `:`. It may be an expression of a program.
    Bare,
    /// After nothing but a space or a comma. It is most likely the next word or argument.
    Loose,
}

impl Assignment {
    /// Returns `None` unless the candidate has a value that passes `may_be_value`. That test runs first, which saves
    /// building the name for most candidates.
    pub(super) fn read(
        Candidate { before, text }: Candidate<'_>,
        may_be_value: fn(&str) -> bool,
    ) -> Option<Self> {
        let is_identified_by =
            text.get(..IDENTIFIED_BY.len()).is_some_and(|start| start.eq_ignore_ascii_case(IDENTIFIED_BY));
        let name_end = if is_identified_by {
            IDENTIFIED_BY.len()
        } else {
            text.find(|c: char| SEPARATORS.contains(&c) || c == '\n')?
        };
        let keyword = &text[..name_end];
        let is_variable = keyword.starts_with(char::is_uppercase)
            && !keyword.contains(char::is_lowercase)
            && (before.ends_with('_') || keyword.len() > 3);

        // A match of `ON_NEXT_LINE` has its gap after the word `value` on the second line.
        let gap_start = match text.split_once('\n') {
            Some((line, next_line)) => line.len() + 1 + next_line.find("value")? + "value".len(),
            None => name_end,
        };
        let start = value_start(text, gap_start);
        let gap = &text[gap_start..start];
        let (length, style) = measure(gap, &text[start..], is_variable)?;
        let value = start..start + length;
        may_be_value(&text[value.clone()]).then(|| Self {
            name: name(before, keyword),
            value,
            style,
            is_variable,
        })
    }
}

/// The offset after the separators and the filler that start at `gap_start`.
fn value_start(text: &str, gap_start: usize) -> usize {
    let mut rest = text[gap_start..].trim_start_matches(SEPARATORS);
    let after_filler = FILLERS.iter().filter_map(|filler| rest.strip_prefix(filler));
    if let Some(after) = after_filler.into_iter().find(|after| after.starts_with([' ', '"', '\'', ':', '=']))
    {
        rest = after.trim_start_matches(SEPARATORS);
    }
    let start = text.len() - rest.len();

    // A value may itself start with a separator, such as `*`. So it starts right after the last quote, space, `=` or
    // `:`, unless a `>` follows there, as in `=>`.
    let gap = &text[gap_start..start];
    let last_sign = gap.rfind(['"', '\'', '`', ' ', '\t', '=', ':']);
    match last_sign {
        Some(at) if !gap[at + 1..].starts_with('>') => gap_start + at + 1,
        Some(_) | None => start,
    }
}

/// The length and the style of the value at the start of `rest`. `gap` is the text between the name and the value.
fn measure(gap: &str, rest: &str, is_variable: bool) -> Option<(usize, Style)> {
    // Comparisons and lists of arguments have names too.
    if gap.contains("===") || (gap.contains(',') && !gap.ends_with(QUOTES)) {
        return None;
    }
    // The gap has an assignment sign, the parenthesis of a call, or a filler word such as `is`.
    let assigns = gap.contains([':', '=', '(']) || gap.contains(char::is_alphabetic);
    if let Some(quote) = gap.chars().next_back().filter(|last| QUOTES.contains(last)) {
        // If no closing quote follows, the gap's quote ended a string or the value has spaces. Neither is a credential.
        let value = rest[..rest.find(quote)?].trim_end_matches('\\');
        // SQL and PHP's `define` write the name in capitals.
        return Some((value.len(), if assigns || is_variable { Style::Literal } else { Style::Loose }));
    }
    // An XML element, as in `<password>value</password>`.
    if gap == ">" {
        return Some((rest.find("</")?, Style::Literal));
    }

    let value = unquoted_value(rest);
    let style = if gap.contains('(') || !assigns {
        Style::Loose
    } else if is_variable && matches!(gap, "=" | ": ") && !rest.ends_with(',') {
        // A line of an environment file or of YAML. With a trailing comma, it would be part of a program.
        Style::Literal
    } else {
        Style::Bare
    };
    Some((value.len(), style))
}

/// The value at the start of `rest`, which ends at a quote, an escaped line break, or a parameter such as `&user=`.
fn unquoted_value(rest: &str) -> &str {
    let mut value = &rest[..rest.find(QUOTES).unwrap_or(rest.len())];
    value = &value[..value.find("\\n").unwrap_or(value.len())];
    let starts_parameter = |at: &usize| {
        let after = &value[at + 1..];
        let after_name = after.trim_start_matches(|c: char| c.is_ascii_alphabetic() || "_-".contains(c));
        after_name.len() < after.len() && after_name.starts_with('=')
    };
    let next_parameter = value.match_indices([';', '&', ',']).map(|(at, _)| at).find(starts_parameter);
    value[..next_parameter.unwrap_or(value.len())].trim_end_matches([',', ';', '.', '\\'])
}

/// Builds [`Assignment::name`] from the keyword and the text before it.
fn name(before: &str, keyword: &str) -> String {
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || "_-. ".contains(c);
    let start = &before[before.trim_end_matches(is_in_name).len()..];
    // `API_KEY_2` and `API_KEY_PROD` name keys, but `KEY_ID` does not.
    let keyword = match keyword.split_once('_') {
        Some((stem, suffix)) if !OTHER_VALUES.contains(&suffix) => stem,
        Some(_) | None => keyword.trim_end_matches(|c: char| c.is_ascii_digit()),
    };
    let letters = start.chars().chain(keyword.chars()).filter(|c| c.is_alphanumeric());
    letters.flat_map(char::to_lowercase).collect()
}

/// The suffixes that make a name refer to something other than the credential, as in `KEY_ID`.
#[rustfmt::skip]
const OTHER_VALUES: [&str; 24] = [
    "ID", "IDS", "NAME", "URL", "URI", "PATH", "FILE", "DIR", "ARN", "TYPE", "HASH", "SHA", "SHA256", "LEN", "LENGTH", "SIZE",
    "REGEX", "RE", "PATTERN", "PREFIX", "HEADER", "ENV", "ENDPOINT", "CHARS",
];
