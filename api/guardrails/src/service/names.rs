//! The names of what services can find. A name that a service does not know matches nothing, and causes no error.

/// The members of `categories` in a result (`Categories` in the package `openai` 3.77).
#[rustfmt::skip]
pub const CATEGORIES: [&str; 13] = [
    "harassment", "harassment/threatening", "hate", "hate/threatening", "illicit", "illicit/violent", "self-harm",
    "self-harm/instructions", "self-harm/intent", "sexual", "sexual/minors", "violence", "violence/graphic",
];

/// The entities that the package `presidio-analyzer` 2.2 supports for English without configuration.
#[rustfmt::skip]
pub const ENTITIES: [&str; 18] = [
    "CREDIT_CARD", "CRYPTO", "DATE_TIME", "EMAIL_ADDRESS", "IBAN_CODE", "IP_ADDRESS", "LOCATION", "MEDICAL_LICENSE", "NRP",
    "PERSON", "PHONE_NUMBER", "UK_NHS", "URL", "US_BANK_NUMBER", "US_DRIVER_LICENSE", "US_ITIN", "US_PASSPORT", "US_SSN",
];

/// Whether two names differ only in case and separators, as `self-harm/intent` and the SDK's `self_harm_intent` do.
pub fn is_same(one: &str, other: &str) -> bool {
    letters(one).eq(letters(other))
}

/// The service's own spelling of `name`, if it is among the `known` names.
pub fn spelling(known: &[&'static str], name: &str) -> Option<&'static str> {
    known.iter().copied().find(|known| is_same(known, name))
}

fn letters(name: &str) -> impl Iterator<Item = char> {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase)
}
