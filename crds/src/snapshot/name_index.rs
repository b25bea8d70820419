//! Finds the spellings of an organization's, team's or user's name without visiting every Consumer and Budget.

use imbl::OrdMap;
use tollgate_ratelimit::selector::Dimension;

/// Which of the names in use to list.
#[derive(Clone, Copy, Debug)]
pub enum Spellings<'a> {
    /// Those of every name.
    All,
    /// Only those that are [`folded`] like this one.
    Of(&'a str),
}

/// The names in use, and how many resources use each.
#[derive(Clone, Debug, Default)]
pub(super) struct NameIndex(OrdMap<Spelling, usize>);

/// The order of the fields makes the spellings of one name adjacent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Spelling {
    dimension: Dimension,
    folded: Box<str>,
    name: Box<str>,
}

/// The characters that all spellings of a name share: its words in lower case, each after one space.
pub fn folded(name: &str) -> impl Iterator<Item = char> {
    let words = name.split_whitespace().filter(|word| !word.chars().all(is_invisible));
    let letters = words.flat_map(|word| std::iter::once(' ').chain(word.chars()));
    letters.filter(|letter| !is_invisible(*letter)).flat_map(char::to_lowercase)
}

/// Whether this is one of the characters without a width that come with pasted text.
pub const fn is_invisible(letter: char) -> bool {
    let is_direction_mark = matches!(letter, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}');
    is_direction_mark || matches!(letter, '\u{ad}' | '\u{200b}' | '\u{2060}' | '\u{feff}')
}

impl Spellings<'_> {
    pub(super) fn include(self, name: &str) -> bool {
        match self {
            Self::All => true,
            Self::Of(wanted) => folded(name).eq(folded(wanted)),
        }
    }
}

impl NameIndex {
    /// The distinct names in this dimension.
    pub(super) fn find<'a>(
        &'a self,
        dimension: Dimension,
        wanted: Spellings<'a>,
    ) -> impl Iterator<Item = &'a str> {
        let folded = match wanted {
            Spellings::All => Box::default(),
            Spellings::Of(name) => folded(name).collect(),
        };
        let first = Spelling { dimension: dimension.clone(), folded, name: Box::default() };
        let later = self.0.range(first..).map(|(spelling, _)| spelling);
        later
            .take_while(move |spelling| spelling.dimension == dimension && wanted.include(&spelling.name))
            .map(|spelling| &*spelling.name)
    }

    pub(super) fn add<'a>(&mut self, names: impl Iterator<Item = (Dimension, &'a str)>) {
        for (dimension, name) in names {
            *self.0.entry(Spelling::new(dimension, name)).or_default() += 1;
        }
    }

    /// Undoes `add`. A name stays as long as another resource uses it.
    pub(super) fn remove<'a>(&mut self, names: impl Iterator<Item = (Dimension, &'a str)>) {
        for (dimension, name) in names {
            let spelling = Spelling::new(dimension, name);
            if let Some(count) = self.0.remove(&spelling)
                && count > 1
            {
                self.0.insert(spelling, count - 1);
            }
        }
    }
}

impl Spelling {
    fn new(dimension: Dimension, name: &str) -> Self {
        Self { dimension, folded: folded(name).collect(), name: name.into() }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{Compilation, CompileSettings, Replacement};

    #[test]
    fn a_name_is_found_in_all_its_spellings_while_a_resource_uses_it() {
        let teams = ["ads", "ads", "Ads ", "ads-eu", "ad"];
        let mut text = String::new();
        for (number, team) in teams.iter().enumerate() {
            text += &[
                format!("---\nkind: Consumer\nmetadata: {{name: c{number}}}\n"),
                format!("spec: {{team: '{team}', user: ADS, apiKeys: [{{key: sk-{number}}}]}}\n"),
                format!("---\nkind: Budget\nmetadata: {{name: b{number}}}\n"),
                format!("spec: {{match: {{team: '{team}'}}, limit: 1 USD, window: {{every: day}}}}\n"),
            ]
            .concat();
        }
        let (resources, problems) = crate::parse("a", &text, &|_| None);
        assert_eq!(problems, []);
        let resources: Vec<_> = resources.into_iter().map(Arc::new).collect();
        let settings = CompileSettings::default();
        let added = resources.iter().map(|new| Replacement { old: None, new: Some(Arc::clone(new)) });
        let mut compilation = Compilation::default().update(&added.collect::<Vec<_>>(), &settings);

        let expected: [&[&str]; 4] = [&["Ads ", "ads"], &["Ads ", "ads"], &["Ads "], &[]];
        for (expected, of_next_team) in expected.into_iter().zip(resources.chunks(2)) {
            let snapshot = compilation.snapshot();
            let wanted = Spellings::Of("ADS");
            assert_eq!(snapshot.consumers.names(Dimension::Team, wanted).collect::<Vec<_>>(), expected);
            assert_eq!(snapshot.names_in_policies(Dimension::Team, wanted).collect::<Vec<_>>(), expected);

            let removed =
                of_next_team.iter().map(|old| Replacement { old: Some(Arc::clone(old)), new: None });
            compilation = compilation.update(&removed.collect::<Vec<_>>(), &settings);
        }
        let snapshot = compilation.snapshot();
        assert_eq!(snapshot.consumers.names(Dimension::Team, Spellings::All).collect::<Vec<_>>(), ["ad"]);
    }
}
