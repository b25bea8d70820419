//! Precedence among matches whose only condition is the model.
//!
//! Gateway API ranks header matches by their order in the route. A rule that uses the `models` shorthand is instead
//! ranked by how specific its model pattern is. It is compared in this way with other `models` rules, and with header
//! matches on the model.

use super::{HeaderMatch, MODEL_HEADER, ValueMatch};

/// The syntax in which a rule's matches were written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MatchSyntax {
    /// `models: [...]`.
    Models,
    /// `matches: [{headers: [...]}]`.
    Headers,
}

/// The specificity of a model match.
#[derive(Clone, Copy, Debug)]
pub(super) struct Specificity {
    syntax: MatchSyntax,
    shape: Shape,
}

/// The form of a condition on the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    Exact,
    /// A pattern of literal characters and wildcards. `gpt-*` has 4 literals and 1 star.
    Wildcard {
        literals: usize,
        stars: usize,
    },
    /// Any other regular expression. It is only known to be narrower than `*`.
    Regex,
}

impl Specificity {
    /// Returns `None` unless the model is the only condition.
    pub(super) fn of(headers: &[HeaderMatch], syntax: MatchSyntax) -> Option<Self> {
        let [HeaderMatch { name, value }] = headers else { return None };
        (name == MODEL_HEADER).then_some(Self { syntax, shape: shape(value) })
    }

    /// A sort key for the matches of one rule: larger is more specific.
    pub(super) fn literals(value: &ValueMatch) -> usize {
        match shape(value) {
            Shape::Exact => usize::MAX,
            Shape::Wildcard { literals, .. } => literals,
            // Just above `*`, which has no literal characters.
            Shape::Regex => 1,
        }
    }

    /// Whether this is an exact match, which nothing can override.
    pub(super) fn is_exact(self) -> bool {
        self.shape == Shape::Exact
    }

    /// Whether this is `models: ["*"]`.
    pub(super) fn is_any_model(self) -> bool {
        self.syntax == MatchSyntax::Models && matches!(self.shape, Shape::Wildcard { literals: 0, .. })
    }

    /// Whether this match takes precedence over `earlier`, which comes first in Gateway API's order.
    pub(super) fn overrides(self, earlier: Self) -> bool {
        // Between two header matches, Gateway API's order stands.
        let uses_models = self.syntax == MatchSyntax::Models || earlier.syntax == MatchSyntax::Models;
        uses_models && self.shape.is_narrower_than(earlier.shape)
    }
}

impl Shape {
    fn is_narrower_than(self, other: Self) -> bool {
        match self {
            Self::Exact => other != Self::Exact,
            Self::Regex => matches!(other, Self::Wildcard { literals: 0, .. }),
            Self::Wildcard { literals, stars } => {
                let Self::Wildcard { literals: other_literals, stars: other_stars } = other else {
                    return false;
                };
                literals > other_literals || (literals == other_literals && stars < other_stars)
            }
        }
    }
}

fn shape(value: &ValueMatch) -> Shape {
    match value {
        ValueMatch::Exact(_) => Shape::Exact,
        ValueMatch::Pattern(pattern) => wildcard_shape(pattern.as_str()).unwrap_or(Shape::Regex),
    }
}

/// Returns `None` if the anchored pattern contains anything other than literal characters, `.*` and `.+`.
fn wildcard_shape(anchored: &str) -> Option<Shape> {
    let mut characters = anchored.strip_prefix("^(?:")?.strip_suffix(")$")?.chars();
    let mut literals = 0;
    let mut stars = 0;
    while let Some(character) = characters.next() {
        match character {
            '.' => match characters.next()? {
                '*' | '+' => stars += 1,
                _ => return None,
            },
            '\\' => {
                // An escaped symbol such as `\.` is a literal. A class such as `\d` is not.
                let escaped = characters.next()?;
                if escaped.is_alphanumeric() {
                    return None;
                }
                literals += 1;
            }
            _ if r"\.*+?()[]{}|^$".contains(character) => return None,
            _ => literals += 1,
        }
    }
    Some(Shape::Wildcard { literals, stars })
}
