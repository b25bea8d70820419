//! Detects credentials. Most vendors give theirs a prefix so that scanners can find them.

use std::ops::Range;

use super::{Candidate, Check};

#[rustfmt::skip]
pub(super) const PATTERNS: &[(&str, Check)] = &[
    // OpenAI, Anthropic, OpenRouter and DeepSeek
    (r"\bsk-[A-Za-z0-9_-]{32,300}", token),
    // xAI, Groq and Hugging Face
    (r"\b(?:xai-|gsk_|hf_)[A-Za-z0-9]{32,120}", token),
    // https://github.blog/changelog/2021-03-31-authentication-token-format-updates-are-generally-available
    (r"\b(?:gh[pousr]_|github_pat_)[A-Za-z0-9_]{36,251}", token),
    // GitLab, npm and PyPI
    (r"\b(?:gl(?:pat|dt|rt|ptt)-[A-Za-z0-9_-]{20,200}|npm_[A-Za-z0-9]{36}|pypi-AgE[A-Za-z0-9_-]{50,400})", token),
    // AWS access key IDs, and Bedrock's API keys
    (r"\b(?:(?:AKIA|ASIA)[A-Z0-9]{16}\b|ABSK[A-Za-z0-9+/]{100,300}={0,2})", token),
    // Google's API keys, access tokens and client secrets
    (r"\b(?:AIza[A-Za-z0-9_-]{35}|ya29\.[A-Za-z0-9_-]{30,400}|GOCSPX-[A-Za-z0-9_-]{28})", token),
    // Slack's tokens and webhooks
    (r"\b(?:xox[abeprs]-[0-9]|xapp-[0-9])[A-Za-z0-9-]{20,250}|hooks\.slack\.com/services/[A-Za-z0-9/]{40,60}", token),
    // Stripe and SendGrid
    (r"\b(?:[sr]k_(?:live|test)_[A-Za-z0-9]{24,250}|whsec_[A-Za-z0-9+/]{32,90}={0,2}|SG\.[A-Za-z0-9_-]{22}\.[A-Za-z0-9_-]{43})", token),
    // A signed JSON Web Token (RFC 7519)
    (r"\beyJ[A-Za-z0-9_-]{10,}\.eyJ[A-Za-z0-9_-]{10,}\.[A-Za-z0-9_-]{20,}", token),
    // These have no prefix: AWS's secret access keys and session tokens, and the keys in Azure's connection strings
    (r#"(?i:secret_?access_?key|aws_secret_key|session_?token|AccountKey|SharedAccessKey)["']? {0,4}[:=] {0,4}["']?[A-Za-z0-9+/]{40,}={0,2}"#, assigned),
    // RFC 7468 and RFC 9580. The end is optional, because a key may be cut off.
    (r"-----BEGIN [A-Z ]{0,20}PRIVATE KEY(?: BLOCK)?-----(?:[A-Za-z0-9+/=\s\\:,.()]|-[A-Za-z0-9])+(?:-----END [A-Z ]{0,40}-----)?", private_key),
];

/// Whether `text` looks like a real key. Documentation has values such as `sk-xxxxxxxx…` and `AKIAIOSFODNN7EXAMPLE`,
/// and ordinary names may start like a key.
fn is_random(text: &str) -> bool {
    // Each ASCII character that occurs sets one bit.
    let seen_characters = text.bytes().fold(0_u128, |seen, byte| seen | (1 << (byte & 127)));
    seen_characters.count_ones() >= 10
        && !text.contains("EXAMPLE")
        && text.bytes().any(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase())
}

fn token(candidate: Candidate<'_>) -> Option<Range<usize>> {
    candidate.whole_if(is_random(candidate.text))
}

/// Accepts only the value of a `name = value` assignment.
fn assigned(Candidate { text, .. }: Candidate<'_>) -> Option<Range<usize>> {
    let start = text.trim_end_matches('=').rfind([':', '=', ' ', '"', '\''])? + 1;
    is_random(&text[start..]).then_some(start..text.len())
}

/// Requires a long line of base64, because the source code of a key parser contains the `BEGIN` line without a key.
fn private_key(candidate: Candidate<'_>) -> Option<Range<usize>> {
    let mut lines = candidate.text.split(|c: char| !c.is_ascii_alphanumeric() && !"+/".contains(c));
    candidate.whole_if(lines.any(|line| line.len() >= 40))
}
