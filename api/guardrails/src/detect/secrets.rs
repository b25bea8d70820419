//! Detects credentials that have a recognizable format. Most vendors give theirs a prefix so that scanners can find
//! them.
//!
//! Each regex is paired with a check, which rejects examples and returns the position of the credential in the match.

use std::ops::Range;

use super::assignments::{self, Assignment};
use super::values::{is_base64, is_password, is_random, is_token};
use super::{Candidate, Check, KeywordPattern, kubernetes, private_keys};

#[rustfmt::skip]
pub(super) const PATTERNS: &[(&str, Check)] = &[
    // OpenAI, Anthropic, OpenRouter and DeepSeek
    (r"\bsk-[A-Za-z0-9_-]{32,300}", token),
    // xAI, Groq, Hugging Face, Replicate, Perplexity and Cerebras
    (r"\b(?:xai-|gsk_|hf_|r8_|pplx-|csk-)[A-Za-z0-9]{32,120}", token),
    // https://github.blog/changelog/2021-03-31-authentication-token-format-updates-are-generally-available
    (r"\b(?:gh[pousr]_|github_pat_)[A-Za-z0-9_]{36,251}", token),
    // GitLab ("Token prefixes" in its token overview), npm and PyPI
    (r"\b(?:(?:gl(?:pat|dt|rt|rtr|ptt|oas|cbt|ft|imt|agent|soat|ffct|wt)-|GR1348941)[A-Za-z0-9_-]{20,200}|npm_[A-Za-z0-9]{36}|pypi-AgE[A-Za-z0-9_-]{50,400})", token),
    // AWS access key IDs, and Bedrock's API keys
    (r"\b(?:(?:AKIA|ASIA)[A-Z0-9]{16}\b|(?:ABSK|bedrock-api-key-)[A-Za-z0-9+/]{100,}={0,2})", token),
    // Google's API keys, access tokens, refresh tokens and client secrets
    (r"\b(?:AIza[A-Za-z0-9_-]{35}|ya29\.[A-Za-z0-9_-]{30,400}|1//0[A-Za-z0-9_-]{40,}|GOCSPX-[A-Za-z0-9_-]{28})", token),
    // Slack's tokens and webhooks
    (r"\b(?:xox[abceoprs]-[0-9]|xapp-[0-9])[A-Za-z0-9-]{20,250}|hooks\.slack\.com/(?:services/[A-Za-z0-9/]{40,60}|(?:triggers|workflows)/[A-Za-z0-9/]{40,90})", token),
    // Stripe and SendGrid
    (r"\b(?:[sr]k_(?:live|test)_[A-Za-z0-9]{24,250}|whsec_[A-Za-z0-9+/]{32,90}={0,2}|SG\.[A-Za-z0-9_-]{22}\.[A-Za-z0-9_-]{43})", token),
    // A signed JSON Web Token (RFC 7519)
    (r"\beyJ[A-Za-z0-9_-]{10,}\.eyJ[A-Za-z0-9_-]{10,}\.[A-Za-z0-9_-]{20,}", token),
    (PREFIXED, prefixed_token),
    // Twilio, Mailgun, Databricks, Airtable, Alibaba Cloud, crates.io and NuGet
    (r"\b(?:(?:SK|key-|dapi)[0-9a-f]{32}|pat[A-Za-z0-9]+\.[0-9a-f]{64}|LTAI[A-Za-z0-9]{16,20}|cio[A-Za-z0-9]{32}|oy2[a-z0-9]{43})\b", prefixed_token),
    // The next two patterns have their marker in the middle. They do not bound the length before it, because that
    // is slow.
    // Mailchimp, Telegram, and Discord's bots and webhooks
    (r"\b(?:[0-9a-f]+-us[0-9]{1,2}\b|(?:bot)?[0-9]+:[A-Za-z0-9_-]{35}|[MNO][A-Za-z0-9]+\.[A-Za-z0-9_-]{6}\.[A-Za-z0-9_-]{27,38}|discord(?:app)?\.com/api/webhooks/[0-9]+/[A-Za-z0-9_-]{60,})", long_token),
    // Microsoft Entra's client secrets, the keys of Azure's AI services and DevOps, and Terraform's tokens
    (r"\b[A-Za-z0-9_]+(?:Q~[A-Za-z0-9_~.-]{31,34}|JQQJ99[A-Za-z0-9]{26}|\.atlasv1\.[A-Za-z0-9_=-]{60,})", token),
    (GO_MYSQL_DSN, dsn_password),
    (private_keys::ENCODED, private_keys::encoded),
    (private_keys::WITHOUT_HEADER, private_keys::without_header),
];

/// The prefixes of further vendors, in this order: AI services, clouds and databases, developer tools, and business
/// applications.
const PREFIXED: &str = concat!(
    r"\b(?:nvapi-|pcsk_|lsv2_(?:pt|sk)_|tvly-|fw_|tgp_v1_|jina_|wandb_v1_",
    r"|do[por]_v1_|HRKU-|nfp_|vc[pk]_|fo1_|sbp_|sb_secret_|pscale_(?:tkn|pw|oauth)_|tskey-|hv[sbr]\.|pul-",
    r"|dckr_(?:pat|oat)_|rubygems_|AKCp|cmVmdGtu|PMAK-|dp\.(?:pt|sa|ct|st(?:\.[a-z0-9_-]+)?)\.|gl(?:sa|c)_|NRAK-",
    r"|sntry[su]_|sq[apu]_|CCIPAT_|bkua_|ops_eyJ|AGE-SECRET-KEY-1|figd_",
    r"|ATATT3|lin_api_|ntn_|shp(?:at|ca|pa|ss)_|sq0(?:atp|csp)-|EAAA|xkeysib-|re_|pat-(?:na|eu)1-|sl\.)",
    r"[A-Za-z0-9_-]{22,}(?:[+/][A-Za-z0-9+/_-]{16,})?(?:=[0-9A-F]{8}|={1,2})?"
);

#[rustfmt::skip]
pub(super) const KEYWORD_PATTERNS: &[KeywordPattern] = &[
    KeywordPattern { keywords: &["key", "token"], expression: assignments::ON_ONE_LINE, check: cloud_key },
    KeywordPattern { keywords: &["key", "token"], expression: assignments::ON_NEXT_LINE, check: cloud_key },
    KeywordPattern { keywords: &["://"], expression: URL_WITH_PASSWORD, check: url_password },
    KeywordPattern { keywords: &["://"], expression: r"://[A-Za-z0-9_-]{32,}:?@[A-Za-z0-9]", check: url_token },
    KeywordPattern { keywords: &["jdbc:oracle:", "sqlplus "], expression: ORACLE_LOGON, check: oracle_password },
    private_keys::PLAIN,
    private_keys::DECORATED,
    private_keys::PUTTY,
    kubernetes::SECRET,
];

/// The endings of the names of AWS's secret access keys and session tokens, and of Azure's keys. These have no prefix.
#[rustfmt::skip]
const CLOUD_KEY_NAMES: [&str; 8] = [
    "secretaccesskey", "awssecretkey", "sessiontoken", "awssecuritytoken",
    "accountkey", "sharedaccesskey", "storagekey", "storageaccesskey",
];
/// The length of AWS's secret access keys, which are the shortest of these.
const MIN_CLOUD_KEY_BYTES: usize = 40;

/// The length of Mailchimp's keys.
const MIN_LONG_TOKEN_BYTES: usize = 36;

/// The user information of RFC 3986, up to the first character of the host. People leave `@` and `/` unencoded.
const URL_WITH_PASSWORD: &str = r#"://[A-Za-z0-9._%+@-]{0,64}:[!-~--["'`\\]]{8,128}@[A-Za-z0-9\[]"#;

/// The password and the protocol in `user:password@tcp(address)/database` ("DSN" in the README of go-sql-driver/mysql).
const GO_MYSQL_DSN: &str = r#":[!-~--["'`\\,;<>\[\]{}/:]][!-~--["'`\\,;<>\[\]{}]]+@(?:tcp[46]?|unix)\("#;

/// Oracle's `user/password@database`, in a JDBC URL or after the options of SQL*Plus.
const ORACLE_LOGON: &str =
    r#"(?:jdbc:oracle:[a-z]+:|sqlplus (?:-[A-Za-z]+ )*["']?)[A-Za-z0-9_#$]+/[!-~--["'`\\@]]{8,128}[@ \n]"#;

/// Whether `text` looks like a real key. Documentation has values such as `sk-xxxxxxxx…` and `AKIAIOSFODNN7EXAMPLE`,
/// and ordinary names may start like a key.
fn is_varied(text: &str) -> bool {
    // Each ASCII character that occurs sets one bit.
    let seen_characters = text.bytes().fold(0_u128, |seen, byte| seen | (1 << (byte & 127)));
    seen_characters.count_ones() >= 10
        && !text.contains("EXAMPLE")
        && text.bytes().any(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase())
}

fn token(candidate: Candidate<'_>) -> Option<Range<usize>> {
    candidate.whole_if(is_varied(candidate.text))
}

/// Stricter than [`token`], because a short prefix also starts identifiers, and occurs by chance within base64.
fn prefixed_token(candidate: Candidate<'_>) -> Option<Range<usize>> {
    let is_within_base64 = candidate.before.len() > 16
        && candidate.before.bytes().rev().take(16).all(is_base64)
        && !candidate.text.starts_with("bot");
    let end = &candidate.text[candidate.text.len().saturating_sub(24)..];
    let is_random = is_varied(candidate.text) && (is_random(candidate.text) || is_random(end));
    candidate.whole_if(is_random && !is_within_base64)
}

/// Like [`prefixed_token`], with a min length, which the pattern does not enforce.
fn long_token(candidate: Candidate<'_>) -> Option<Range<usize>> {
    // The number of a Telegram bot has at least eight digits, and a line number has fewer.
    let follows_line_number = candidate.text.find(':').is_some_and(|colon| colon < 8);
    if candidate.text.len() < MIN_LONG_TOKEN_BYTES || follows_line_number {
        return None;
    }
    prefixed_token(candidate)
}

/// Accepts a base64 value that is assigned to one of [`CLOUD_KEY_NAMES`].
fn cloud_key(candidate: Candidate<'_>) -> Vec<Range<usize>> {
    if candidate.text.len() < MIN_CLOUD_KEY_BYTES {
        return Vec::new();
    }
    let assignment = Assignment::read(candidate, |value| value.len() >= MIN_CLOUD_KEY_BYTES);
    let Some(Assignment { name, value, .. }) = assignment else { return Vec::new() };
    let rest = &candidate.text[value.start..];
    let length = rest.bytes().take_while(|byte| is_base64(*byte)).count();
    let padding = rest[length..].bytes().take(2).take_while(|byte| *byte == b'=').count();
    let is_key = length >= MIN_CLOUD_KEY_BYTES
        && CLOUD_KEY_NAMES.iter().any(|ending| name.ends_with(ending))
        && is_varied(&rest[..length]);
    Vec::from_iter(is_key.then_some(value.start..value.start + length + padding))
}

/// Accepts the password in `://user:password@host`.
fn url_password(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    // The match may reach into a second URL.
    let after_scheme = "://".len();
    let own = &text[..text[after_scheme..].find("://").map_or(text.len(), |at| after_scheme + at)];
    let Some(colon) = own[after_scheme..].find(':') else { return Vec::new() };
    let start = after_scheme + colon + 1;
    let Some(end) = own.rfind('@').filter(|end| *end > start) else { return Vec::new() };

    let password = &text[start..end];
    let after_digits = password.trim_start_matches(|c: char| c.is_ascii_digit());
    // In `://host:8080/path@name`, what looks like a password is a port and a path.
    let is_port = after_digits.len() < password.len() && after_digits.starts_with(['/', '?', '#', ',']);
    Vec::from_iter((!is_port && is_password(password)).then_some(start..end))
}

/// Accepts the token in `https://token@host`, as Git's servers take it. Azure's `abfss` has a container's name there.
fn url_token(Candidate { before, text }: Candidate<'_>) -> Vec<Range<usize>> {
    let start = "://".len();
    let token = text[start..].split([':', '@']).next().unwrap_or_default();
    Vec::from_iter((before.ends_with("https") && is_token(token)).then_some(start..start + token.len()))
}

fn dsn_password(Candidate { text, .. }: Candidate<'_>) -> Option<Range<usize>> {
    let password = 1..text.rfind('@')?;
    is_password(&text[password.clone()]).then_some(password)
}

fn oracle_password(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    let Some(slash) = text.find('/') else { return Vec::new() };
    let password = slash + 1..text.len() - 1;
    Vec::from_iter(is_password(&text[password.clone()]).then_some(password))
}
