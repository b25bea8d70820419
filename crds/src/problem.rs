//! Configuration errors as data: the resource and field, the offending value, what was expected, and the source
//! location.
//!
//! Loading and compiling never fail as a whole. Each error becomes a [`Problem`], and the rest is served.

use std::collections::HashSet;
use std::fmt;

/// A configuration error or warning, displayed to operators on one line.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Problem {
    /// The resource, such as `AIGatewayRoute default/basic`, or `document 3` if its name could not be read.
    pub resource: String,
    /// The field, such as `spec.rules[0].backendRefs[0].name`. Empty for the whole resource.
    pub field: String,
    /// The offending value, truncated. Empty if there is none, and never the content of a Secret.
    pub value: String,
    /// A phrase that follows "expected", such as `at most 16 entries`. A reason or consequence goes in parentheses.
    pub expected: String,
    /// What is wrong, for code that decides on it.
    pub kind: ProblemKind,
    /// The effect on the resource.
    pub severity: Severity,
    /// The source location, if the resource came from text.
    pub location: Option<SourceLocation>,
}

/// The problems that code tells apart. A resource is named as `namespace/name`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ProblemKind {
    /// Any other problem.
    Other,
    /// A name or pattern matches nothing.
    MatchesNothing,
    /// No Consumer has a Team's team.
    BindsNobody,
    /// A restriction has no value.
    BlankField,
    /// The cause is another resource's problem.
    Consequence,
    /// A reference to this resource, with its kind in front, is broken.
    NotFound(String),
    /// A reference has an unsupported group or kind.
    WrongKind,
    /// No ReferenceGrant allows a reference to another namespace.
    MissingGrant,
    /// The target has an older policy of this kind.
    OlderPolicyApplies,
    /// This resource already has the key, name, model or path.
    TakenBy(String),
    /// A route's parent has no served listener with that name and port.
    NoServedListener,
    /// No listener of a route's parent allows the route.
    NotAllowedByListeners,
    /// No listener of a route's parent has one of its hostnames.
    NoMatchingHostname,
    /// The listener with this name cannot have its port.
    PortConflict(String, PortConflict),
}

/// Why a listener cannot have its port.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum PortConflict {
    /// The nodes use the port themselves.
    Reserved,
    /// An earlier listener has another protocol on it.
    Protocol,
    /// An earlier listener of this Gateway serves the hostname on it.
    Hostname(String),
}

impl ProblemKind {
    /// The resource that won, if the problem is a conflict.
    pub fn winner(&self) -> Option<&str> {
        if let Self::TakenBy(winner) | Self::PortConflict(_, PortConflict::Hostname(winner)) = self {
            Some(winner)
        } else {
            None
        }
    }

    /// Pairs this kind with the text of its problem.
    pub(crate) fn expecting(self, text: impl Into<String>) -> Expected {
        Expected { text: text.into(), kind: self }
    }
}

/// The `expected` text and the `kind` of a problem. A text alone has the kind `Other`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expected {
    pub(crate) text: String,
    pub(crate) kind: ProblemKind,
}

impl<T: Into<String>> From<T> for Expected {
    fn from(text: T) -> Self {
        ProblemKind::Other.expecting(text)
    }
}

impl Expected {
    /// Appends to the text, and keeps the kind.
    pub(crate) fn followed_by(self, suffix: &str) -> Self {
        Self { text: self.text + suffix, ..self }
    }

    /// The referenced resource has problems of its own. `whose` names it.
    pub(crate) fn valid(what: &str, whose: impl fmt::Display) -> Self {
        ProblemKind::Consequence.expecting(format!("a valid {what} (see the problems reported for {whose})"))
    }

    /// The referenced resource does not exist. `hint` is empty, or begins with a semicolon.
    pub(crate) fn existing(kind: &str, name: impl fmt::Display, hint: &str) -> Self {
        let text = format!("an existing {kind} ({name} was not found{hint})");
        ProblemKind::NotFound(format!("{kind} {name}")).expecting(text)
    }

    /// The target already has `policy`, such as `SecurityPolicy`.
    pub(crate) fn without_another(policy: &str) -> Self {
        ProblemKind::OlderPolicyApplies
            .expecting(format!("a target without another {policy} (the older policy applies)"))
    }
}

/// The effect of a problem on its resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Severity {
    /// The resource, or the part that needs the field, is not served.
    Rejected,
    /// The field is valid but ignored. The resource is still served.
    Ignored,
}

/// A line in a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SourceLocation {
    /// The file name that the caller passed in.
    pub file: String,
    /// The line number, starting at 1.
    pub line: usize,
}

/// The `field`, `value` and `expected` of a problem. The caller adds the resource and the start of the field's path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FieldError {
    pub(crate) field: String,
    pub(crate) value: String,
    pub(crate) expected: Expected,
}

impl FieldError {
    pub(crate) fn new(
        field: impl Into<String>,
        value: impl Into<String>,
        expected: impl Into<Expected>,
    ) -> Self {
        Self { field: field.into(), value: value.into(), expected: expected.into() }
    }
}

/// The maximum length of an offending value in a problem.
const MAX_VALUE_CHARS: usize = 80;

/// Formats a value for a problem: truncated, with control characters replaced by spaces.
pub(crate) fn excerpt(value: &str) -> String {
    let mut text: String =
        value.chars().take(MAX_VALUE_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect();
    if value.chars().nth(MAX_VALUE_CHARS).is_some() {
        text.push('…');
    }
    text
}

/// Adds a problem unless it was already reported, for input that is read more than once.
pub(crate) fn report_once(problems: &mut Vec<Problem>, problem: Problem) {
    if !problems.contains(&problem) {
        problems.push(problem);
    }
}

/// Leaves out the problems that probably follow from another one, so that one mistake gives one error.
pub fn without_consequences(mut problems: Vec<Problem>) -> Vec<Problem> {
    // The resources that have an error of their own, each as `Kind namespace/name`.
    let invalid: HashSet<String> = problems
        .iter()
        .filter(|problem| problem.severity == Severity::Rejected && problem.kind != ProblemKind::Consequence)
        .map(|problem| problem.resource.clone())
        .collect();
    if invalid.is_empty() {
        return problems;
    }

    // A document that cannot be read could have defined any resource that seems to be missing.
    let has_unread_document = invalid.iter().any(|resource| resource.starts_with("document "));
    problems.retain(|problem| {
        let is_unmatched = problem.kind == ProblemKind::MatchesNothing && problem.severity == Severity::Ignored;
        let refers_to_invalid =
            matches!(&problem.kind, ProblemKind::NotFound(target) if has_unread_document || invalid.contains(target));
        let is_consequence =
            is_unmatched || refers_to_invalid || problem.kind == ProblemKind::Consequence;
        !is_consequence
    });
    problems
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rejected => "rejected",
            Self::Ignored => "not honoured",
        })
    }
}

impl fmt::Display for SourceLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(location) = &self.location {
            write!(f, "{location}: ")?;
        }
        write!(f, "{}: ", self.resource)?;
        if !self.field.is_empty() {
            write!(f, "{}: ", self.field)?;
        }
        if self.severity == Severity::Ignored {
            f.write_str("not honoured: ")?;
        }
        write!(f, "expected {}", self.expected)?;
        if !self.value.is_empty() {
            write!(f, ", got {}", self.value)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_one_line() {
        let mut problem = Problem {
            resource: "AIGatewayRoute default/basic".into(),
            field: "spec.rules[0].backendRefs".into(),
            value: excerpt("a\nb"),
            expected: "at most 128 entries".into(),
            kind: ProblemKind::Other,
            severity: Severity::Rejected,
            location: Some(SourceLocation { file: "in.yaml".into(), line: 12 }),
        };
        let text = "in.yaml:12: AIGatewayRoute default/basic: spec.rules[0].backendRefs: expected at most 128 entries, got a b";
        assert_eq!(problem.to_string(), text);
        problem = Problem {
            field: String::new(),
            value: String::new(),
            kind: ProblemKind::Other,
            severity: Severity::Ignored,
            location: None,
            ..problem
        };
        assert_eq!(
            problem.to_string(),
            "AIGatewayRoute default/basic: not honoured: expected at most 128 entries"
        );
    }

    #[test]
    fn long_values_are_truncated() {
        let value = excerpt(&"Ä".repeat(500));
        assert_eq!(value, format!("{}…", "Ä".repeat(MAX_VALUE_CHARS)));
    }
}
