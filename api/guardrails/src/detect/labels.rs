//! Finds the words that say what a number is. Labels are whole words: `tel` is in `telNo`, but not in `tell`.

use super::CONTEXT_BYTES;

/// A space in a label stands for an optional separator.
#[rustfmt::skip]
pub(super) const PHONE: &[&str] = &[
    "phone", "phoned", "phonebook", "tel", "telephone", "telefon", "telefone", "telefono", "teléfono", "telefoon", "telefax",
    "call", "called", "calling", "caller", "caller id", "callback number", "callback phone", "callback at", "callback on",
    "mobile", "mobilephone", "cell", "cellphone", "cellular", "cellulare", "fax", "faxed",
    "contact", "contacted", "contacting", "contactphone", "whatsapp", "whatsapp id", "sms",
];
#[rustfmt::skip]
pub(super) const CARD: &[&str] = &[
    "card", "card id", "cardholder", "credit", "creditcard", "debit", "debitcard", "visa", "visacard", "master", "mastercard",
    "amex", "payment", "paymentcard",
];
pub(super) const SSN: &[&str] = &["ssn", "ssn id", "social", "social id", "socialsecurity"];
/// Labels of dotted numbers that are not IP addresses, as in `version 1.2.3.4`.
pub(super) const VERSION: &[&str] = &["version", "section"];

/// These endings may be joined to a label, as in `phones` and `cardnumber`.
const ENDINGS: [&str; 9] = ["", "s", "number", "numbers", "num", "nbr", "no", "nr", "nummer"];
/// A name that continues with one of these words, such as `contact_id`, is the name of something else.
const OTHER_VALUES: [&str; 9] =
    ["id", "ids", "count", "time", "timeout", "timestamp", "duration", "interval", "size"];

/// Whether `context` has one of the labels, in upper or lower case. `context` is up to `CONTEXT_BYTES` of the text
/// before the number that is being checked.
pub(super) fn is_any_in(labels: &[&str], context: &str) -> bool {
    // A context of full length may start within a word, such as `hotel`.
    let mut is_in_word = context.len() >= CONTEXT_BYTES;
    for (at, character) in context.char_indices() {
        let starts_word = character.is_alphabetic() && !is_in_word;
        if starts_word && labels.iter().any(|label| starts_with_label(&context[at..], label)) {
            return true;
        }
        is_in_word = character.is_alphabetic();
    }
    false
}

/// Whether `text` starts with `label` as a whole word, with one of the optional [`ENDINGS`].
fn starts_with_label(text: &str, label: &str) -> bool {
    let after_label =
        label.split(' ').try_fold(text, |rest, word| strip(rest.trim_start_matches([' ', '_', '-']), word));
    let Some(after_label) = after_label else { return false };
    let mut rests = ENDINGS.iter().filter_map(|ending| strip(after_label, ending));
    rests.any(|rest| is_word_end(text, rest) && !names_other_value(rest))
}

/// Whether one of [`OTHER_VALUES`] follows a label.
fn names_other_value(after_label: &str) -> bool {
    let text = after_label.trim_start_matches(['_', '-']);
    OTHER_VALUES.iter().filter_map(|word| strip(text, word)).any(|rest| is_word_end(text, rest))
}

/// Whether a word of `text` ends where its suffix `rest` begins. Words also end within `phoneHome` and `SSNValue`.
fn is_word_end(text: &str, rest: &str) -> bool {
    match rest.strip_prefix(char::is_uppercase) {
        Some(after_capital) => {
            let word = &text[..text.len() - rest.len()];
            word.ends_with(char::is_lowercase) || after_capital.starts_with(char::is_lowercase)
        }
        None => !rest.starts_with(char::is_lowercase),
    }
}

/// Removes the prefix `word`, which is in lowercase, from a text in any case.
fn strip<'t>(text: &'t str, word: &str) -> Option<&'t str> {
    let (start, rest) = text.split_at_checked(word.len())?;
    start.chars().flat_map(char::to_lowercase).eq(word.chars()).then_some(rest)
}
