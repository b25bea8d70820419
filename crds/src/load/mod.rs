//! From text to resources: documents, YAML, `${VARIABLES}`, schema checks.
//!
//! ```text
//! text ─ split ─▶ documents ─ yaml ─▶ JSON value + line of every node ─ object ─▶ Loaded
//! ```
//!
//! A document that fails at any step is a problem; those before and after it load.

mod guard;
mod intended;
mod lines;
mod object;
mod scalar;
mod short;
mod split;
mod written;
mod yaml;

use std::cell::RefCell;
use std::collections::BTreeMap;

use serde_json::Value;

use crate::problem::{Place, Problem, Severity};
use crate::resources::{HttpHeaderMatch, Metadata, Resource, kinds};
use crate::snapshot::{MatchSyntax, ResourceName};

use lines::Lines;
use written::Item;

pub use written::Written;

/// A resource past the checks of its schema, and where it was read.
#[derive(Debug)]
pub struct Loaded {
    /// Its content.
    pub resource: Resource,
    /// Its Kind.
    pub kind: &'static str,
    /// Its namespace (`default` where it named none; empty for kinds that have none) and name.
    pub name: ResourceName,
    /// The object with variables replaced, as JSON. Contains secrets where the resource does.
    pub json: Value,
    pub(crate) metadata: Metadata,
    /// For each rule of a route, the names that were written in `models`.
    models: Vec<Vec<String>>,
    file: String,
    lines: Lines,
    written: Written,
}

/// Parses a YAML or JSON text of several documents. `variable` looks `${NAME}` up.
///
/// Lists (`kind: List`) are unpacked. Kinds that are not served are problems that say so; unknown fields are problems
/// with their path, as strict decoding has them.
pub fn parse(
    file: &str,
    text: &str,
    variable: &dyn Fn(&str) -> Option<String>,
) -> (Vec<Loaded>, Vec<Problem>) {
    read(file, text, Some(variable))
}

/// As [`parse`], but `$` means nothing: for texts that did not come from an operator's files, such as objects of an
/// API server.
pub fn parse_as_is(file: &str, text: &str) -> (Vec<Loaded>, Vec<Problem>) {
    read(file, text, None)
}

/// The name of the file in which objects of an API server stand.
pub const API_SERVER: &str = "kubernetes";

/// Looks a variable up.
pub(crate) type Variables<'a> = Option<&'a dyn Fn(&str) -> Option<String>>;

fn read(file: &str, text: &str, variables: Variables<'_>) -> (Vec<Loaded>, Vec<Problem>) {
    let mut all = (Vec::new(), Vec::new());
    for (number, split::Document { text, first_line }) in (1..).zip(split::documents(text)) {
        let label = format!("document {number}");
        let (loaded, problems) =
            read_document(&Document { file, label, text, first_line, item: None }, variables);
        all.0.extend(loaded);
        all.1.extend(problems);
    }
    all
}

/// One document of a file.
struct Document<'a> {
    file: &'a str,
    label: String,
    text: &'a str,
    first_line: usize,
    /// Made from an item of a list.
    item: Option<Item>,
}

fn read_document(document: &Document<'_>, variables: Variables<'_>) -> (Vec<Loaded>, Vec<Problem>) {
    let Document { file, label, text, first_line, item } = document;
    let used = RefCell::new(BTreeMap::new());
    let noted = |name: &str| {
        let value = variables?(name)?;
        used.borrow_mut().insert(name.to_owned(), value.clone());
        Some(value)
    };
    let read = yaml::read(text, *first_line, variables.is_some().then_some(&noted));
    let (tree, faults) = read.unwrap_or_else(|fault| (None, vec![fault]));
    let sound = faults.is_empty() && item.is_none_or(|item| item.sound);
    let problem = |fault: yaml::DocumentFault| Problem {
        resource: label.clone(),
        field: fault.field,
        value: fault.value,
        expected: fault.expected,
        severity: Severity::Rejected,
        at: Some(Place { file: (*file).to_owned(), line: fault.line }),
    };
    let mut problems: Vec<Problem> = faults.into_iter().map(problem).collect();
    let mut loaded = Vec::new();
    let written = Written {
        file: (*file).to_owned(),
        line: *first_line,
        label: label.clone(),
        text: (*text).to_owned(),
        variables: variables.is_some().then(|| used.into_inner()),
        item: *item,
    };
    let origin = object::Origin { file, label: label.clone(), sound, written: &written };
    match tree {
        Some((value, mut lines)) => {
            if item.is_some_and(|item| item.hidden) {
                lines.hide();
            }
            object::load(&origin, value, lines, &mut loaded, &mut problems);
        }
        None => loaded.extend(guard::of_text(&origin, text)),
    }
    (loaded, problems)
}

impl Loaded {
    /// How the matches of an AIGatewayRoute's rule were written.
    pub(crate) fn match_syntax(&self, rule: usize) -> MatchSyntax {
        if self.models.get(rule).is_some_and(|names| !names.is_empty()) {
            MatchSyntax::Models
        } else {
            MatchSyntax::Headers
        }
    }

    /// What its `models` stand for, even if it is rejected.
    pub(crate) fn model_matches(&self) -> impl Iterator<Item = HttpHeaderMatch> {
        self.models.iter().flatten().filter_map(|name| serde_json::from_value(short::header(name)).ok())
    }

    /// Whether it is an object of an API server, where all that it names is to be found.
    pub(crate) fn is_of_api_server(&self) -> bool {
        self.file == API_SERVER
    }

    /// True when it did not pass its checks, and only says so.
    pub fn is_rejected(&self) -> bool {
        matches!(self.resource, Resource::Rejected | Resource::RejectedPolicy(_))
    }

    /// As it was written, to be kept and read again.
    pub fn written(&self) -> &Written {
        &self.written
    }

    /// The group of its kind; empty for the core's.
    pub fn group(&self) -> &str {
        // Not from `apiVersion`: a version in which that is mistyped replaces the same stored resource.
        kinds().iter().find(|known| known.kind == self.kind).map_or("", |known| known.group)
    }

    /// A problem with a field of this resource. The value is hidden where it came from a variable or a Secret.
    pub fn problem(&self, field: &str, value: impl Into<String>, expected: impl Into<String>) -> Problem {
        let (line, hidden) = self.lines.find(field);
        let hidden = hidden || matches!(self.resource, Resource::Secret(_));
        let value = value.into();
        Problem {
            resource: format!("{} {}", self.kind, self.name),
            field: field.to_owned(),
            value: if hidden && !value.is_empty() { "[redacted]".to_owned() } else { value },
            expected: expected.into(),
            severity: Severity::Rejected,
            at: Some(Place { file: self.file.clone(), line }),
        }
    }

    /// A field that is understood but without effect here.
    pub(crate) fn not_honoured(&self, field: &str, expected: impl Into<String>) -> Problem {
        Problem { severity: Severity::NotHonoured, ..self.problem(field, "", expected) }
    }
}

/// The documents of a text as JSON: for tests that read our own output.
#[cfg(test)]
pub(crate) fn documents_as_json(text: &str) -> Vec<Value> {
    let read =
        |document: &split::Document<'_>| yaml::read(document.text, document.first_line, None).unwrap().0;
    split::documents(text).iter().filter_map(read).map(|(value, _)| value).collect()
}

#[cfg(test)]
#[path = "load_test.rs"]
mod tests;
