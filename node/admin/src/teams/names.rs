//! Reads the names of teams and users as people type them.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_crds::Snapshot;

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

/// The teams that have a Team or a Consumer.
pub(super) struct KnownTeams<'a> {
    exact: BTreeSet<&'a str>,
    by_lower_case: BTreeMap<String, &'a str>,
}

impl<'a> KnownTeams<'a> {
    pub(super) fn new(snapshot: &'a Snapshot) -> Self {
        let of_consumers = snapshot.consumers.all().filter_map(|consumer| consumer.team.as_deref());
        let of_teams = snapshot.teams.all().map(|(name, _)| name.as_str());
        let exact: BTreeSet<&str> = of_consumers.chain(of_teams).collect();
        let by_lower_case = exact.iter().map(|name| (name.to_lowercase(), *name)).collect();
        Self { exact, by_lower_case }
    }

    /// The known team with this name, ignoring case if none matches exactly. Otherwise `Search` would become a new
    /// team, to which the limits of `search` do not apply.
    pub(super) fn find(&self, name: &str) -> Option<&'a str> {
        self.exact.get(name).or_else(|| self.by_lower_case.get(&name.to_lowercase())).copied()
    }
}

/// Removes the invisible characters and the outer spaces that come with pasted text.
pub(super) fn clean(text: &str) -> String {
    let is_invisible = |letter: char| {
        matches!(
            letter,
            '\u{ad}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{202a}'
                ..='\u{202e}' | '\u{2060}' | '\u{feff}'
        )
    };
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
