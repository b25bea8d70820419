//! Decides which known name a typed name means.

use std::fmt;

use tollgate_crds::folded;
use tollgate_ratelimit::selector::Dimension;

use super::{address, clean};

/// What a name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Organization,
    Team,
    User,
}

/// The meaning of a typed name.
#[derive(Debug)]
pub(crate) struct Resolved {
    /// The spelling to use.
    pub(crate) name: String,
    /// Whether `name` is one of the known names.
    pub(crate) is_known: bool,
    /// Whether `name` is another spelling than the typed one.
    is_respelled: bool,
    /// The other known spellings of the name. Policies treat them as different names.
    others: Vec<String>,
    kind: Kind,
}

/// Finds the known name that `typed` means. An exact match always wins. Otherwise case, spacing and invisible
/// characters are ignored, and the first match in `known` wins. A name without a match is only tidied up.
pub(crate) fn resolve(kind: Kind, typed: &str, known: impl IntoIterator<Item = impl AsRef<str>>) -> Resolved {
    let tidy = kind.tidy(typed);
    let mut spellings: Vec<String> = Vec::new();
    for name in known {
        let name = name.as_ref();
        let is_match = folded(name).eq(folded(typed)) || folded(name).eq(folded(&tidy));
        if is_match && !spellings.iter().any(|listed| listed == name) {
            spellings.push(name.to_owned());
        }
    }
    if spellings.is_empty() {
        return Resolved { name: tidy, is_known: false, is_respelled: false, others: spellings, kind };
    }

    let position = |wanted: &str| spellings.iter().position(|name| name == wanted);
    let best = position(typed).or_else(|| position(&clean(typed))).or_else(|| position(&tidy));
    let name = spellings.remove(best.unwrap_or(0));
    Resolved { name, is_known: true, is_respelled: best.is_none(), others: spellings, kind }
}

impl Resolved {
    /// Says if the name was read in another spelling, or if it has several.
    pub(crate) fn spelling_warning(&self) -> Option<String> {
        let Self { name, kind, .. } = self;
        if !self.others.is_empty() {
            let others = self.others.join("`, `");
            return Some(format!(
                "using the {kind} `{name}`; policies for the other spelling `{others}` do not apply to it"
            ));
        }
        self.is_respelled.then(|| format!("using the existing {kind} `{name}`"))
    }

    /// Like `spelling_warning`, and also says if the name is unknown, because it may be a typo.
    pub(crate) fn warning(&self) -> Option<String> {
        if self.is_known {
            return self.spelling_warning();
        }
        Some(format!("the {} `{}` is new: no Consumer or policy has this name", self.kind, self.name))
    }
}

impl Kind {
    /// The kind of name that a budget's dimension has, if it has one.
    pub(crate) fn of(dimension: &Dimension) -> Option<Self> {
        [Self::Organization, Self::Team, Self::User].into_iter().find(|kind| kind.dimension() == *dimension)
    }

    pub(super) const fn dimension(self) -> Dimension {
        match self {
            Self::Organization => Dimension::Organization,
            Self::Team => Dimension::Team,
            Self::User => Dimension::User,
        }
    }

    /// The spelling that a new name gets. An e-mail address is in lower case.
    pub(super) fn tidy(self, typed: &str) -> String {
        if self == Self::User && typed.contains('@') {
            return address(typed).unwrap_or_else(|_| clean(typed).to_lowercase());
        }
        clean(typed)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.dimension().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typed_name_means_the_closest_known_one() {
        let teams = ["search", "Data Science", "ads", "Ads", "ads "];
        let users = ["Ann@Example.com", "Bob@Example.com", "bob@example.com", "cy"];
        #[rustfmt::skip]
        let rows = [
            // kind      typed                        name               warning
            (Kind::Team, "search",                    "search",          ""),
            (Kind::Team, " search\u{200b} ",          "search",          ""),
            (Kind::Team, "SEARCH",                    "search",          "existing team"),
            (Kind::Team, "data \u{a0}science",        "Data Science",    "existing team"),
            (Kind::Team, "DataScience",               "DataScience",     "is new"),
            (Kind::Team, " Serach ",                  "Serach",          "is new"),
            (Kind::Team, "Ads",                       "Ads",             "other spelling `ads`, `ads `"),
            (Kind::Team, " Ads",                      "Ads",             "other spelling"),
            (Kind::Team, "ads ",                      "ads ",            "other spelling"),
            (Kind::Team, "ADS",                       "ads",             "other spelling"),
            (Kind::User, "Ann <ann@example.com>",     "Ann@Example.com", "existing user"),
            (Kind::User, "Bob@Example.com",           "Bob@Example.com", "other spelling"),
            (Kind::User, "BOB@example.com",           "bob@example.com", "other spelling"),
            (Kind::User, "Cy",                        "cy",              "existing user"),
            (Kind::User, "mailto:Dan@Example.com",    "dan@example.com", "is new"),
        ];
        for (kind, typed, name, words) in rows {
            let known: &[&str] = if kind == Kind::Team { &teams } else { &users };
            let resolved = resolve(kind, typed, known);
            let warning = resolved.warning().unwrap_or_default();
            assert_eq!(resolved.name, name, "{typed}");
            assert!(warning.contains(words) && warning.is_empty() == words.is_empty(), "{typed}: {warning}");
        }
    }
}
