//! Detects private keys in PEM (RFC 7468), OpenPGP (RFC 9580) and PuTTY format, also within the output of tools.
//!
//! A key is *decorated* if its lines have something besides the key, such as line numbers, file names or quotes. A
//! plain key is reported as one value, and a decorated key as one value per line. A *run* is a sequence of base64
//! characters.

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT as BASE64;

use super::values::{is_base64, is_random};
use super::{Candidate, KeywordPattern};

/// A key without decoration. The `END` line is optional, because a key may be cut off.
pub(super) const PLAIN: KeywordPattern = KeywordPattern {
    keywords: &["-----BEGIN "],
    expression: r"-----BEGIN [A-Z0-9 ]{0,20}PRIVATE KEY(?: BLOCK)?-----(?:[A-Za-z0-9+/=\s\\:,.()]|-[A-Za-z0-9])+(?:-----END [A-Z0-9 ]{0,40}-----)?",
    check: plain,
};
/// A decorated key: the `BEGIN` line, up to three headers, the long lines, and up to two short lines if the `END` line
/// follows them.
pub(super) const DECORATED: KeywordPattern = KeywordPattern {
    keywords: &["-----BEGIN "],
    expression: concat!(
        r#"-----BEGIN [A-Z0-9 ]{0,20}PRIVATE KEY(?: BLOCK)?-----[\\nr"'` +,.\r]{0,12}(?:\n(?u:[^\n])*){0,3}?"#,
        r"(?:\n(?u:[^\n])*[A-Za-z0-9+/]{40}(?u:[^\n])*)+(?:(?:\n(?u:[^\n])*){1,3}?-----END )?"
    ),
    check: decorated,
};
/// PuTTY's key files ("PPK file format" in its manual).
pub(super) const PUTTY: KeywordPattern = KeywordPattern {
    keywords: &["Private-Lines"],
    expression: r"Private-Lines: [0-9]+\r?(?:\n(?u:[^\n])*[A-Za-z0-9+/]{40}(?u:[^\n])*)+",
    check: |candidate| lines(candidate.text),
};
/// The base64 of a text that starts with `-----BEGIN`, as in a kubeconfig.
pub(super) const ENCODED: &str = r"\bLS0tLS1CRUdJTi[A-Za-z0-9+/]{80,}={0,2}";
/// A key without its `BEGIN` line, recognized by the base64 of the first bytes of PKCS #8, PKCS #1, SEC 1 or OpenSSH.
pub(super) const WITHOUT_HEADER: &str = concat!(
    r"\b(?:MII[A-Za-z0-9+/]{3}IBADANBgkqhkiG9w0BAQEF|MII[A-Za-z0-9+/]{3}IBAAK[BC]|MIGHAgEAMBMGByqG|MHcCAQEEI",
    r"|MC4CAQAwBQYDK2V|b3BlbnNzaC1rZXktdjE)[A-Za-z0-9+/]{30,}(?:\r?\n[A-Za-z0-9+/]{40,})*={0,2}"
);

/// The length from which a run counts as a line of a key. Encoders write 64 or more characters on a line. Requiring
/// such a run rules out the source code of a key parser, which has only the `BEGIN` line.
const MIN_LINE_BYTES: usize = 40;
/// The length of every line but the last, by RFC 7468. OpenSSH writes longer ones.
const FULL_LINE_BYTES: usize = 64;

fn plain(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    let is_key = runs(text).any(is_long) && !is_decorated(text);
    Vec::from_iter(is_key.then_some(0..text.len()))
}

/// Reports each line of a decorated key as a value of its own, so that the masked values do not include the decoration.
fn decorated(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    if is_decorated(text) { lines(text) } else { Vec::new() }
}

pub(super) fn encoded(candidate: Candidate<'_>) -> Option<Range<usize>> {
    let first_line = BASE64.decode(&candidate.text[..64]).ok()?;
    candidate.whole_if(memchr::memmem::find(&first_line, b"PRIVATE KEY").is_some())
}

pub(super) fn without_header(candidate: Candidate<'_>) -> Option<Range<usize>> {
    candidate.whole_if(!candidate.before.contains("-----"))
}

/// Finds the lines of keys whose `BEGIN` line is missing, as in the output of `tail`. No pattern can find them, because
/// patterns search forward from a keyword, and only the `END` line shows that they are a key.
pub(crate) fn tails(text: &str) -> Vec<Range<usize>> {
    let mut values = Vec::new();
    // Each `PRIVATE KEY` may belong to a `BEGIN` or an `END` line. The text between two of them may be a key.
    let mut previous_marker = 0;
    let mut previous_is_begin = false;
    for marker in memchr::memmem::find_iter(text.as_bytes(), "PRIVATE KEY") {
        let between = &text[previous_marker..marker];
        if let Some((above, line)) = between.rsplit_once('\n')
            && line.contains("-----END ")
            && let Some(start) = tail_start(above)
        {
            // Up to three headers may follow the `BEGIN` line. The patterns find a key that has that line.
            let has_begin_line = previous_is_begin && above[..start].lines().count() <= 4;
            if !has_begin_line {
                let offset = previous_marker + start;
                let key_lines = lines(&above[start..]);
                values.extend(key_lines.into_iter().map(|line| offset + line.start..offset + line.end));
            }
        }
        previous_is_begin = between.rsplit('\n').next().unwrap_or_default().contains("-----BEGIN ");
        previous_marker = marker;
    }
    values
}

/// Reads `above`, the text before an `END` line, upward. Returns the offset of the key's first line, or `None` if the
/// text does not end with a key.
fn tail_start(above: &str) -> Option<usize> {
    let is_full = |line: &str| runs(line).any(|run| run.len() >= FULL_LINE_BYTES && is_random(&line[run]));
    // Up to two lines may be short: the key's last line, and PGP's checksum.
    let short_lines = above.rsplit('\n').take(3).take_while(|line| !is_full(line)).count();
    let full_lines = above.rsplit('\n').skip(short_lines).take_while(|line| is_full(line)).count();
    if full_lines == 0 || short_lines > 2 {
        return None;
    }
    let bytes: usize = above.rsplit('\n').take(short_lines + full_lines).map(|line| line.len() + 1).sum();
    Some((above.len() + 1).saturating_sub(bytes))
}

/// Whether the first long line after the `BEGIN` line has anything besides base64.
fn is_decorated(text: &str) -> bool {
    let first_long_line = text.lines().skip(1).find(|line| runs(line).any(is_long));
    first_long_line.is_some_and(|line| {
        // A trailing `\n\` only continues a string literal of a program, so it is no decoration.
        let line = line.trim().trim_end_matches("\\n\\");
        let line = line.split("-----END ").next().unwrap_or_default();
        !line.bytes().all(|byte| is_base64(byte) || byte == b'=')
    })
}

/// The base64 of each line of a key, without the decoration. The short line after the long ones counts too.
fn lines(text: &str) -> Vec<Range<usize>> {
    let mut values = Vec::new();
    let mut follows_long_line = false;
    let mut line_start = 0;
    for line in text.split_inclusive('\n') {
        if line.contains("-----END ") && !runs(line).any(is_long) {
            break;
        }
        // A path in the decoration may be a long run too. It comes before the key, so the last run is taken.
        let long = runs(line).filter(|run| run.len() >= MIN_LINE_BYTES).last();
        let short = runs(line).filter(|run| follows_long_line && run.len() >= 4).last();
        follows_long_line = long.is_some();
        values.extend(long.or(short).map(|run| line_start + run.start..line_start + run.end));
        line_start += line.len();
    }
    values
}

/// The runs of base64 in `text`, with their padding.
fn runs(text: &str) -> impl Iterator<Item = Range<usize>> {
    let mut start = 0;
    text.as_bytes().split(|byte| !is_base64(*byte) && *byte != b'=').map(move |run| {
        let range = start..start + run.len();
        start = range.end + 1;
        range
    })
}

fn is_long(run: Range<usize>) -> bool {
    run.len() >= MIN_LINE_BYTES
}
