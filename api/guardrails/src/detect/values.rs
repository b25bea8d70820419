//! Heuristics that tell a real password or token from code, a template variable or an example.
//!
//! The detectors apply them to the value in `password = …`, where the name alone would give many false positives.

/// Parts of the values that documentation and tests use.
#[rustfmt::skip]
const EXAMPLES: [&str; 25] = [
    "example", "sample", "dummy", "fake", "test", "mock", "placeholder", "change", "replace", "your", "xxxx", "****", "...",
    "redacted", "pass", "ssword", "secret", "token", "invalid", "wrong", "12345", "abcde", "abc123", "foobar", "00000",
];
const MIN_PASSWORD_BYTES: usize = 8;
const MIN_TOKEN_BYTES: usize = 16;
/// Symbols that passwords have, and names, paths and versions do not.
const PASSWORD_SYMBOLS: &[u8] = b"!@#$%^&*?~+";

pub(super) const fn is_base64(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'+' || byte == b'/'
}

/// Whether a person or a generator may have chosen `text` as a password. It must not be just a word or a name.
pub(super) fn is_password(text: &str) -> bool {
    let has = |test: fn(u8) -> bool| text.bytes().any(test);
    let is_mixed = has(|byte| byte.is_ascii_digit()) || has(|byte| PASSWORD_SYMBOLS.contains(&byte));
    let is_constant = text.starts_with("0x") || text.starts_with('\\');
    let is_snake_case = is_name(text) && text.matches('_').count() >= 2 && !is_random(text);
    text.len() >= MIN_PASSWORD_BYTES
        && !is_constant
        && !is_snake_case
        && has(|byte| byte.is_ascii_alphabetic())
        && (is_mixed || (text.len() >= 10 && is_random(text)))
        && !is_stand_in(text)
}

/// Whether `text` looks like a generated key.
pub(super) fn is_token(text: &str) -> bool {
    text.len() >= MIN_TOKEN_BYTES
        && text.bytes().all(|byte| is_base64(byte) || b"_-=.~:%".contains(&byte))
        && is_random(text)
        && !is_stand_in(text)
}

/// Whether lowercase letters, capitals and digits alternate more often than they do in names.
pub(super) fn is_random(text: &str) -> bool {
    // A step is a pair of adjacent letters or digits.
    let mut steps = 0;
    let mut digit_changes = 0;
    let mut case_changes = 0;
    for (one, next) in text.bytes().zip(text.bytes().skip(1)) {
        if !one.is_ascii_alphanumeric() || !next.is_ascii_alphanumeric() {
            continue;
        }
        steps += 1;
        if one.is_ascii_digit() != next.is_ascii_digit() {
            digit_changes += 1;
        } else if one.is_ascii_uppercase() != next.is_ascii_uppercase() {
            case_changes += 1;
        }
    }
    // Random letters change their case at every second step, and words in camel case at about every third. The
    // threshold between them is two steps in five.
    let changes_often = (digit_changes + case_changes) * 5 >= steps.max(8) * 2;
    // At least every eighth step is between a digit and a letter. Five such steps are enough for any length.
    let has_many_digits = digit_changes >= 3 && digit_changes * 8 >= steps.min(40);
    has_many_digits || (changes_often && !is_camel_case(text))
}

/// Whether `text` reads as words: at least three fifths of it are runs of lowercase letters that contain a vowel.
fn is_camel_case(text: &str) -> bool {
    let words = text.split(|c: char| !c.is_ascii_lowercase());
    let is_word = |word: &&str| word.len() >= 2 && word.contains(['a', 'e', 'i', 'o', 'u', 'y']);
    words.filter(is_word).map(str::len).sum::<usize>() * 5 >= text.len() * 3
}

/// Whether `text` is an example, or a template's variable.
pub(super) fn is_stand_in(text: &str) -> bool {
    let is_enclosed = |pair: &[char; 2]| text.starts_with(pair[0]) && text.ends_with(pair[1]);
    let is_variable = text.strip_prefix('$').is_some_and(|name| is_name(name) && !is_random(name));
    let lowercase = text.to_ascii_lowercase();
    is_variable
        || [['{', '}'], ['<', '>'], ['[', ']'], ['%', '%']].iter().any(is_enclosed)
        || ["${", "$(", "{{", "%(", "#{"].iter().any(|start| text.starts_with(start))
        || EXAMPLES.iter().any(|example| lowercase.contains(example))
}

/// Whether an unquoted `text` starts like an expression of a program, such as `args.pw2` or `sha256(text)`, rather than
/// like a password, such as `Summer2024!`.
pub(super) fn is_code(text: &str) -> bool {
    // After any prefix operators, the text is split into a leading identifier, `name`, and the `rest`.
    let text = text.trim_start_matches(['&', '*', '$', '!', '@', '(', '[', '+', '~', '?']);
    let length = text.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || *byte == b'_').count();
    let (name, rest) = text.split_at(length);
    // The type of a function's last parameter, such as `Uint8Array):`.
    if rest.starts_with(')') && !rest.contains(char::is_alphanumeric) {
        return true;
    }
    let is_generated = |text: &str| text.len() >= 10 && is_random(text);
    let is_accessed = rest.starts_with(['.', '(', '[', ':', ']', '<']);
    if is_generated(name) || (is_generated(text) && !is_accessed) {
        return false;
    }

    let continues_expression = rest.starts_with(['.', '(', '[', '<', ':', '?', '/', '-', ')', ']', '=', '|'])
        || ["!(", "![", "!."].iter().any(|start| rest.starts_with(start));
    // With nothing but symbols after it, the name is taken for a variable, unless it ends as passwords do.
    let stands_alone = rest.bytes().all(|byte| PASSWORD_SYMBOLS.contains(&byte));
    continues_expression || (stands_alone && !ends_like_password(name))
}

/// Whether `name` ends with a number such as a year, as in `Summer2024`. The names of variables have underscores, or
/// end with one digit or a number of bits, as in `sha256`.
fn ends_like_password(name: &str) -> bool {
    let word = name.trim_end_matches(|c: char| c.is_ascii_digit());
    let number = &name[word.len()..];
    let is_bit_count = ["16", "32", "64", "128", "256", "384", "512"].contains(&number);
    number.len() >= 2 && !is_bit_count && !word.contains('_')
}

fn is_name(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}
