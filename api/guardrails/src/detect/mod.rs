//! The built-in detectors. A pattern finds candidates, and a check accepts or rejects each.

mod assignments;
mod cookies;
pub(crate) mod hints;
mod kubernetes;
pub(crate) mod labels;
mod passwords;
mod personal;
pub(crate) mod private_keys;
mod secrets;
mod values;

use std::ops::Range;

/// A kind of sensitive value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detector {
    /// Credentials of common vendors, and private keys.
    Secrets,
    /// Passwords and keys that only their name shows to be one.
    Passwords,
    /// E-mail addresses.
    Email,
    /// Phone numbers.
    Phone,
    /// Payment card numbers.
    CreditCard,
    /// International bank account numbers.
    Iban,
    /// US social security numbers.
    UsSsn,
    /// IPv4 and IPv6 addresses.
    IpAddress,
}

/// A match of a pattern.
#[derive(Clone, Copy)]
pub(crate) struct Candidate<'a> {
    /// Up to [`CONTEXT_BYTES`] of the text before the match. The text after the match may not have arrived yet, so a
    /// pattern has to consume whatever its check needs to see.
    pub(crate) before: &'a str,
    /// The matched text.
    pub(crate) text: &'a str,
}

/// How much of the text before a candidate a check can see.
pub(crate) const CONTEXT_BYTES: usize = 40;

/// Returns the part of a candidate that is the value, if there is one.
pub(crate) type Check = fn(Candidate<'_>) -> Option<Range<usize>>;

/// A pattern for values that need no [`hints`], or that reach over several lines.
pub(crate) struct KeywordPattern {
    /// Every match starts with one of these, or with one of its [`spellings`] if the expression ignores case. The
    /// pattern is tried only there.
    pub(crate) keywords: &'static [&'static str],
    pub(crate) expression: &'static str,
    /// Returns the parts of a candidate that are values, in order.
    pub(crate) check: fn(Candidate<'_>) -> Vec<Range<usize>>,
}

impl Detector {
    /// The word in the placeholders for this detector's findings.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Secrets => "SECRET",
            Self::Passwords => "PASSWORD",
            Self::Email => "EMAIL",
            Self::Phone => "PHONE",
            Self::CreditCard => "CARD",
            Self::Iban => "IBAN",
            Self::UsSsn => "SSN",
            Self::IpAddress => "IP",
        }
    }

    /// The detector's patterns, each with its check. Character classes and word boundaries are ASCII. The patterns are
    /// tried only where there are [`hints`].
    pub(crate) const fn patterns(self) -> &'static [(&'static str, Check)] {
        match self {
            Self::Secrets => secrets::PATTERNS,
            Self::Passwords => &[],
            Self::Email => &[(personal::EMAIL, personal::email)],
            Self::Phone => {
                &[(personal::NUMBER, personal::phone), (personal::SLASHED_PHONE, personal::slashed_phone)]
            }
            Self::CreditCard => &[(personal::NUMBER, personal::card)],
            Self::Iban => &[(personal::IBAN, personal::iban)],
            Self::UsSsn => &[(personal::NUMBER, personal::ssn)],
            Self::IpAddress => &[(personal::IPV4, personal::ipv4), (personal::IPV6, personal::ipv6)],
        }
    }

    /// The detector's other patterns.
    pub(crate) const fn keyword_patterns(self) -> &'static [KeywordPattern] {
        match self {
            Self::Secrets => secrets::KEYWORD_PATTERNS,
            Self::Passwords => passwords::KEYWORD_PATTERNS,
            Self::Email | Self::Phone | Self::CreditCard | Self::Iban | Self::UsSsn | Self::IpAddress => &[],
        }
    }
}

impl Candidate<'_> {
    /// The result of a check that either accepts the whole candidate or rejects it.
    pub(crate) fn whole_if(self, is_valid: bool) -> Option<Range<usize>> {
        is_valid.then_some(0..self.text.len())
    }

    /// Whether one of these labels is a word shortly before the candidate.
    fn follows(self, labels: &labels::Labels) -> bool {
        labels.is_any_in(self.before)
    }
}

/// A word as it is given, capitalized, and in capitals.
pub(crate) fn spellings(word: &str) -> Vec<String> {
    let mut chars = word.chars();
    let first = chars.next().into_iter().flat_map(char::to_uppercase);
    let mut all = vec![word.to_owned(), first.chain(chars).collect(), word.to_uppercase()];
    all.dedup();
    all
}
