//! Finds labels: words such as `phone` or `card` that tell what kind of value follows.
//!
//! The detectors look for a label in the text just before an ambiguous number, and table handling looks for one in a
//! column's header. Most labels must be whole words: `tel` is in `telNo`, but not in `tell`.

use std::sync::LazyLock;

use aho_corasick::{AhoCorasick, AhoCorasickKind};

use super::CONTEXT_BYTES;

#[rustfmt::skip]
pub(super) static PHONE: LazyLock<Labels> = LazyLock::new(|| Labels::new(
    &[
        "phone", "phoned", "phonebook", "tel", "call", "called", "calling", "caller", "caller id", "callback number",
        "callback phone", "callback at", "callback on", "mobile", "mobilephone", "cell", "cellphone", "cellular", "fax", "faxed",
        "contact", "contacted", "contacting", "contactphone", "whatsapp", "whatsapp id", "sms", "landline", "hotline", "dial",
        "msisdn", "reach me", "reach us", "reach him", "reach her", "reach them", "reached at", "reached on", "text me", "my number",
        // German, Dutch and the Nordic languages
        "handy", "mobil", "rufnummer", "festnetz", "durchwahl", "anrufen", "rufen sie", "ruf mich", "erreichbar", "erreichen",
        "mobiel", "gsm", "bel me", "bel mij", "bellen", "tlf", "ring meg", "ring mig",
        // The Romance languages
        "tél", "portable", "appelez", "appeler", "appelle", "joindre", "joignable", "móvil", "movil", "celular", "cel", "llame",
        "llamar", "llámame", "llámeme", "contacto", "contato", "ligue", "ligar", "fone", "cellulare", "chiama", "chiamami",
        "chiamare", "recapito",
        // Others
        "komórka", "zadzwoń", "puh", "ponsel", "no hp", "nomor hp", "sđt", "тел", "моб", "τηλ",
    ],
    &[
        "telephone", "telefo", "teléfo", "telèfo", "téléphone", "telefax", "telemóvel", "telepon", "puhelin", "tālru", "điện thoại",
        "телефон", "мобильн", "звонит", "τηλέφων", "κινητό", "电话", "電話", "手机", "手機", "携帯", "連絡先", "联系方式", "전화", "휴대폰",
        "연락처", "هاتف", "جوال", "تلفن", "موبايل", "טלפון", "נייד", "फ़ोन", "फोन", "मोबाइल", "ফোন", "โทร", "ტელეფონ",
    ],
));
#[rustfmt::skip]
pub(super) static CARD: LazyLock<Labels> = LazyLock::new(|| Labels::new(
    &[
        "card", "card id", "cardholder", "credit", "creditcard", "debit", "debitcard", "visa", "visacard", "master", "mastercard",
        "amex", "payment", "paymentcard",
    ],
    &[],
));
pub(super) static SSN: LazyLock<Labels> =
    LazyLock::new(|| Labels::new(&["ssn", "ssn id", "social", "social id", "socialsecurity"], &[]));
/// Labels of dotted numbers that are not IP addresses, as in `version 1.2.3.4`.
pub(super) static VERSION: LazyLock<Labels> = LazyLock::new(|| Labels::new(&["version", "section"], &[]));
/// The names that may be those of credentials. The detectors decide whether they are.
pub(crate) static CREDENTIAL: LazyLock<Labels> = LazyLock::new(|| {
    Labels::new(
        &[],
        &["pass", "pwd", "secret", "token", "key", "credential", "kennwort", "senha", "contrase"],
    )
});

/// These endings may be joined to a label, as in `phones` and `cardnumber`.
const ENDINGS: [&str; 9] = ["", "s", "number", "numbers", "num", "nbr", "no", "nr", "nummer"];
/// A name that continues with one of these words, such as `contact_id`, is the name of something else.
const OTHER_VALUES: [&str; 9] =
    ["id", "ids", "count", "time", "timeout", "timestamp", "duration", "interval", "size"];

/// The labels of one kind of value.
pub(crate) struct Labels {
    /// The label for each pattern of `finder`, by the pattern's index.
    spelled: Vec<Label>,
    /// Finds the first word of each label.
    finder: AhoCorasick,
}

#[derive(Clone, Copy)]
enum Label {
    /// Whole words. A space stands for an optional separator.
    Words(&'static str),
    /// A part of a word, for languages that inflect their words or do not separate them.
    Stem,
}

impl Labels {
    /// Builds the set from [`Label::Words`] and [`Label::Stem`] texts, all in lowercase.
    fn new(words: &[&'static str], stems: &[&'static str]) -> Self {
        let words = words.iter().map(|words| (words.split(' ').next().unwrap_or(words), Label::Words(words)));
        let stems = stems.iter().map(|stem| (*stem, Label::Stem));
        let mut spelled = Vec::new();
        let mut patterns = Vec::new();
        for (pattern, label) in words.chain(stems) {
            // The finder ignores the case of ASCII letters only.
            let spellings =
                if pattern.is_ascii() { vec![pattern.to_owned()] } else { super::spellings(pattern) };
            spelled.extend(spellings.iter().map(|_| label));
            patterns.extend(spellings);
        }
        let mut builder = AhoCorasick::builder();
        builder.ascii_case_insensitive(true).kind(Some(AhoCorasickKind::DFA));
        Self { spelled, finder: builder.build(patterns).expect("the lists are short") }
    }

    /// Whether `context` has one of the labels, in upper or lower case. `context` is up to `CONTEXT_BYTES` of the text
    /// before the value that is being checked.
    pub(crate) fn is_any_in(&self, context: &str) -> bool {
        self.finder.find_overlapping_iter(context).any(|found| {
            match self.spelled[found.pattern().as_usize()] {
                Label::Words(words) => {
                    let (before, rest) = context.split_at(found.start());
                    // Words also start within `homePhone`. Short ones, as in `getCell`, are seldom labels there.
                    let is_in_name =
                        before.ends_with(char::is_lowercase) && rest.starts_with(char::is_uppercase);
                    (starts_word(before, rest) || (is_in_name && words.len() > 4))
                        && starts_with_label(rest, words)
                }
                Label::Stem => true,
            }
        })
    }
}

/// The labels that a column's header can have.
fn of_columns() -> [&'static Labels; 4] {
    [&PHONE, &CARD, &SSN, &CREDENTIAL]
}

/// Whether any part of `line` may pass [`is_label`]. This is a quick test with false positives.
pub(crate) fn may_be_in(line: &str) -> bool {
    of_columns().iter().any(|labels| labels.finder.is_match(line))
}

/// Whether `name` says what kind of value it names.
pub(crate) fn is_label(name: &str) -> bool {
    of_columns().iter().any(|labels| labels.is_any_in(name))
}

/// Whether a word starts between `before` and `rest`.
fn starts_word(before: &str, rest: &str) -> bool {
    match before.chars().next_back() {
        Some(last) => !last.is_alphabetic(),
        // A context of full length may have been cut within a word, which would turn `hotel` into `tel`.
        None => rest.len() < CONTEXT_BYTES,
    }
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
