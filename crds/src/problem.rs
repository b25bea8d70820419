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
    /// The effect on the resource.
    pub severity: Severity,
    /// The source location, if the resource came from text.
    pub location: Option<SourceLocation>,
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
    pub(crate) expected: String,
}

impl FieldError {
    pub(crate) fn new(
        field: impl Into<String>,
        value: impl Into<String>,
        expected: impl Into<String>,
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

/// Ends the `expected` text of the warning about a name or pattern that matches nothing.
pub(crate) const MATCHES_NOTHING: &str = "(this pattern matches nothing)";
/// Part of the `expected` text of the warning about a Team whose team has no Consumer.
pub const BINDS_NOBODY: &str = "until then, this Team binds nobody";
/// Ends the `expected` text of the warning about a restriction that has no value.
pub(crate) const RESTRICTS_NOTHING: &str = "(a blank field restricts nothing)";
/// Part of the `expected` text of a problem that is only a consequence of another resource's problem.
pub(crate) const SEE_OTHER_PROBLEMS: &str = "see the problems reported for";
/// Part of the `expected` text for a broken reference: `an existing Kind (namespace/name was not found)`.
pub(crate) const NOT_FOUND: &str = "was not found";

impl Problem {
    /// Whether the problem says that a name matches nothing.
    pub fn is_unmatched_name(&self) -> bool {
        self.expected.ends_with(MATCHES_NOTHING)
    }

    /// Whether the problem says that a restriction has no value.
    pub fn is_blank_field(&self) -> bool {
        self.expected.ends_with(RESTRICTS_NOTHING)
    }
}

/// Leaves out the problems that probably follow from another one, so that one mistake gives one error.
pub fn without_consequences(mut problems: Vec<Problem>) -> Vec<Problem> {
    // The resources that have an error of their own, each as `Kind namespace/name`.
    let invalid: HashSet<String> = problems
        .iter()
        .filter(|problem| {
            problem.severity == Severity::Rejected && !problem.expected.contains(SEE_OTHER_PROBLEMS)
        })
        .map(|problem| problem.resource.clone())
        .collect();
    if invalid.is_empty() {
        return problems;
    }

    // A document that cannot be read could have defined any resource that seems to be missing.
    let has_unread_document = invalid.iter().any(|resource| resource.starts_with("document "));
    problems.retain(|problem| {
        let is_unmatched = problem.is_unmatched_name() && problem.severity == Severity::Ignored;
        let refers_to_invalid =
            missing_resource(problem).is_some_and(|target| has_unread_document || invalid.contains(&target));
        let is_consequence =
            is_unmatched || refers_to_invalid || problem.expected.contains(SEE_OTHER_PROBLEMS);
        !is_consequence
    });
    problems
}

/// If the problem is a broken reference, returns its target. For example, the `expected` text
/// `an existing Secret (default/key was not found)` gives `Secret default/key`.
fn missing_resource(problem: &Problem) -> Option<String> {
    let (reference, _) = problem.expected.split_once(NOT_FOUND)?;
    let target = reference.trim_start_matches("an existing ").replace('(', "");
    Some(target.trim().to_owned())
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
            severity: Severity::Rejected,
            location: Some(SourceLocation { file: "in.yaml".into(), line: 12 }),
        };
        let text = "in.yaml:12: AIGatewayRoute default/basic: spec.rules[0].backendRefs: expected at most 128 entries, got a b";
        assert_eq!(problem.to_string(), text);
        problem = Problem {
            field: String::new(),
            value: String::new(),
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
