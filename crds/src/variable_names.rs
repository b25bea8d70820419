//! Recognizes a credential that is only the name of a variable, in a spelling that nothing has expanded.

/// The prefixes and suffixes with which shells, Kubernetes, templates and LiteLLM refer to a variable.
const SPELLINGS: [(&str, &str); 12] = [
    ("$", ""),
    ("${", "}"),
    ("$(", ")"),
    ("${{", "}}"),
    ("{{", "}}"),
    ("{$", "}"),
    ("%", "%"),
    ("$env:", ""),
    ("env:", ""),
    ("{env:", "}"),
    ("${env:", "}"),
    ("os.environ/", ""),
];
/// The name of a variable that holds a credential usually has one of these words.
const CREDENTIAL_WORDS: [&str; 5] = ["KEY", "APIKEY", "TOKEN", "SECRET", "PASSWORD"];

/// Whether a credential is clearly a variable's name, such as `$ALICE_KEY`. Anybody who reads the manifest knows that
/// text, so it must authenticate nobody. A password such as `$ecret42` is not such a name.
pub fn is_unexpanded_variable(text: &str) -> bool {
    let Some(name) = name_in(text) else { return false };
    // A single word in lower case, as in `$secret1`, may be a password.
    let name = if name.contains(['_', '.']) { name.to_ascii_uppercase() } else { name.to_owned() };
    let mut words = name.split(['_', '.']).map(|word| word.trim_end_matches(|c: char| c.is_ascii_digit()));
    words.any(|word| CREDENTIAL_WORDS.contains(&word))
}

/// Returns the name, if the whole text has the form of a reference to a variable.
pub(crate) fn name_in(text: &str) -> Option<&str> {
    SPELLINGS.iter().find_map(|(prefix, suffix)| {
        let name = text.strip_prefix(prefix)?.strip_suffix(suffix)?.trim();
        let has_name_characters = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '.');
        (has_name_characters && name.starts_with(|c: char| !c.is_ascii_digit())).then_some(name)
    })
}
