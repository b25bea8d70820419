//! Reads the names of organizations, teams and users as people type them.
//!
//! Policies compare names exactly, so `Search` would be a new team without the limits of `search`. Every form and
//! command therefore passes a typed name through [`resolve`]. Manifests, buckets and ledger rows keep their spelling.

mod known;
mod resolve;

use tollgate_crds::is_invisible;

pub(super) use self::known::{KnownNames, declared_teams, resolve_in};
pub(super) use self::resolve::{Kind, Resolved, resolve};

/// The limit of a Consumer's `team` and `user`.
const MAX_CHARS: usize = 128;

/// Why a name cannot be used.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum NameError {
    #[error("expected a name")]
    Empty,
    #[error("expected a name of at most {MAX_CHARS} characters")]
    TooLong,
    #[error("expected a name without `*` or control characters, got `{}`", .0.escape_debug())]
    Forbidden(String),
    #[error("expected one e-mail address, got `{}`", .0.escape_debug())]
    NotAnAddress(String),
}

/// Removes the invisible characters and the outer spaces that come with pasted text.
pub(super) fn clean(text: &str) -> String {
    text.replace(is_invisible, "").replace(['\u{a0}', '\u{202f}'], " ").trim().to_owned()
}

/// Reads a team's name.
pub(super) fn team(text: &str) -> Result<String, NameError> {
    let name = clean(text);
    if name.is_empty() {
        Err(NameError::Empty)
    } else if name.chars().count() > MAX_CHARS {
        Err(NameError::TooLong)
    } else if name.contains(|letter: char| letter == '*' || letter.is_control()) {
        Err(NameError::Forbidden(name))
    } else {
        Ok(name)
    }
}

/// Reads a user's name. One with an `@` must be an e-mail address. Any other follows the rules for a team's name.
pub(super) fn user(text: &str) -> Result<String, NameError> {
    if text.contains(['@', '＠']) { address(text) } else { team(text) }
}

/// Reads an e-mail address, which may be written as `Name <address>` or as a `mailto:` link. The result is in lower
/// case, as it is after a sign-in.
pub(super) fn address(text: &str) -> Result<String, NameError> {
    let written = clean(text).to_lowercase();
    let bracketed = written.strip_suffix('>').and_then(|rest| rest.split_once('<'));
    let inner = match bracketed {
        Some((display_name, inner)) if !display_name.contains('@') => inner,
        Some(_) | None => &written,
    };
    // Spreadsheets mark text with a leading apostrophe.
    let address = team(inner.trim_start_matches('\'').trim_start_matches("mailto:"))?;

    let is_part = |part: &str| {
        let is_foreign = |letter: char| letter.is_whitespace() || "@<>,;:()\"".contains(letter);
        !part.is_empty() && !part.contains(is_foreign) && !part.ends_with('.')
    };
    match address.split_once('@') {
        Some((local, domain)) if is_part(local) && is_part(domain) => Ok(address),
        Some(_) | None => Err(NameError::NotAnAddress(address)),
    }
}
