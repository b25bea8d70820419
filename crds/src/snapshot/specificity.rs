//! Precedence among matches whose only condition is the model.
//!
//! Gateway API ranks header matches by their order in the route. A rule that uses the `models` shorthand is instead
//! ranked by how specific its model pattern is. It is compared in this way with other `models` rules, and with header
//! matches on the model.

use std::cmp::Reverse;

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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    Exact,
    /// The numbers of literal characters and of wildcards. More literals are more specific, and then fewer wildcards.
    Wildcard(usize, Reverse<usize>),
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
            Shape::Wildcard(literals, _) => literals,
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
        self.syntax == MatchSyntax::Models && matches!(self.shape, Shape::Wildcard(0, _))
    }

    /// Whether this match takes precedence over `earlier`, which comes first in Gateway API's order.
    pub(super) fn overrides(self, earlier: Self) -> bool {
        let is_narrower = match (self.shape, earlier.shape) {
            (Shape::Wildcard(literals, stars), Shape::Wildcard(other_literals, other_stars)) => {
                (literals, stars) > (other_literals, other_stars)
            }
            (Shape::Exact, Shape::Wildcard(..) | Shape::Regex) | (Shape::Regex, Shape::Wildcard(0, _)) => {
                true
            }
            _ => false,
        };
        // Between two header matches, Gateway API's order stands.
        is_narrower && [self.syntax, earlier.syntax].contains(&MatchSyntax::Models)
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
            '.' if matches!(characters.next(), Some('*' | '+')) => stars += 1,
            // An escaped symbol such as `\.` is a literal. A class such as `\d` is not.
            '\\' if !characters.next()?.is_alphanumeric() => literals += 1,
            _ if r"\.*+?()[]{}|^$".contains(character) => return None,
            _ => literals += 1,
        }
    }
    Some(Shape::Wildcard(literals, Reverse(stars)))
}
