//! Loads resources from text: splits documents, parses YAML, substitutes `${VARIABLES}` and validates schemas.
//!
//! ```text
//! text ─ split ─▶ documents ─ yaml ─▶ JSON value + line of every node ─ object ─▶ Loaded
//! ```
//!
//! A document that fails at any step becomes a problem. The other documents still load. An invalid resource loads as a
//! *placeholder*, which has only its kind and name, so that whatever depends on it can fail safely.
//!
//! *Shorthands*, or short forms, are abbreviations that an operator's files may use, such as `models` in a route's
//! rule. They are expanded into standard fields.

mod blank;
mod duplicate;
mod foreign;
mod inline_backend;
mod intended;
mod json_schema;
mod lines;
mod object;
mod optional_secrets;
mod placeholder;
mod provider;
mod redact;
mod scalar;
mod secret_variables;
mod short_fields;
mod shorthand;
mod source;
mod split;
mod unexpanded;
mod yaml;

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::OnceLock;

use serde_json::Value;

use crate::problem::{Expected, Problem, ProblemKind, Severity, SourceLocation, excerpt};
use crate::providers::Provider;
use crate::resources::{HttpHeaderMatch, Metadata, Resource, kinds};
use crate::schema::parse_unix_seconds;
use crate::snapshot::{MatchSyntax, ResourceName};

use inline_backend::InlineBackend;
use lines::Lines;

pub use foreign::{ForeignYaml, parse_foreign};
pub use json_schema::json_schema;
pub use redact::secret_fields;
pub use scalar::escape_variables;
pub use source::ResourceSource;

/// A resource after schema validation, with its source location.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The typed content.
    pub resource: Resource,
    /// The Kubernetes kind.
    pub kind: &'static str,
    /// The name and namespace. The namespace is `default` if omitted, and empty for cluster-scoped kinds.
    pub name: ResourceName,
    /// The creation time in Unix seconds, or 0 if it is unknown, as for objects from files.
    pub(crate) created_at_s: u64,
    /// The number that the cluster's store has assigned to a Consumer, or 0. See [`Loaded::identity`].
    pub stored_identity: u64,
    /// The details take most of the memory, so a valid Consumer or Budget drops them, and parses its source again if
    /// they are needed.
    details: OnceLock<Box<Details>>,
    source: ResourceSource,
}

/// What is known about a resource besides its typed content.
#[derive(Clone, Debug)]
struct Details {
    /// The whole object, with variables substituted.
    json: Value,
    metadata: Metadata,
    /// For each rule of a route, the names in its `models` shorthand.
    models: Vec<Vec<String>>,
    /// The shorthand fields of an AIServiceBackend.
    inline: InlineBackend,
    /// The source line of each field, for problems.
    lines: Lines,
}

/// Parses YAML or JSON text with one or more documents. `variable` resolves `${NAME}`.
///
/// Lists (`kind: List`) are unpacked. Unsupported kinds are reported as problems. So are unknown fields, with their
/// path, as in Kubernetes strict field validation.
pub fn parse(
    file: &str,
    text: &str,
    variable: &dyn Fn(&str) -> Option<String>,
) -> (Vec<Loaded>, Vec<Problem>) {
    read(file, text, Some(variable))
}

/// Like [`parse`], but without variables or shorthands. Use it for text that does not come from an operator's files,
/// such as objects from the Kubernetes API server.
pub fn parse_as_is(file: &str, text: &str) -> (Vec<Loaded>, Vec<Problem>) {
    read(file, text, None)
}

/// The file name given to objects from the Kubernetes API server.
pub const API_SERVER: &str = "kubernetes";

/// Resolves a variable by name. `None` disables substitution.
pub(crate) type Variables<'a> = Option<&'a dyn Fn(&str) -> Option<String>>;

fn read(file: &str, text: &str, variables: Variables<'_>) -> (Vec<Loaded>, Vec<Problem>) {
    let mut all_loaded = Vec::new();
    let mut all_problems = Vec::new();
    for document in documents(file, text) {
        let (loaded, problems) = read_document(document.source(), variables);
        all_loaded.extend(loaded);
        all_problems.extend(problems);
    }
    (all_loaded, all_problems)
}

/// One document of a file, which is not parsed yet.
#[derive(Clone, Copy)]
pub struct Document<'a> {
    file: &'a str,
    /// The document's text.
    pub text: &'a str,
    /// The line of the file on which it starts.
    line: usize,
    /// Its position among the documents of the file, from 1.
    number: usize,
}

/// Splits a file, for a caller that parses only the documents that have changed.
pub fn documents<'a>(file: &'a str, text: &'a str) -> impl Iterator<Item = Document<'a>> {
    let numbered = (1..).zip(split::documents(text));
    numbered.map(move |(number, split::Document { text, first_line })| Document {
        file,
        text,
        line: first_line,
        number,
    })
}

impl Document<'_> {
    /// Like [`parse`], for this document.
    pub fn parse(self, variable: &dyn Fn(&str) -> Option<String>) -> (Vec<Loaded>, Vec<Problem>) {
        read_document(self.source(), Some(variable))
    }

    /// Like [`parse_as_is`], for this document.
    pub fn parse_as_is(self) -> (Vec<Loaded>, Vec<Problem>) {
        read_document(self.source(), None)
    }

    /// Whether `source` starts on the same line of its file.
    pub fn is_at(self, source: &ResourceSource) -> bool {
        self.line == source.line
    }

    fn source(self) -> ResourceSource {
        let mut source = ResourceSource::plain(self.file, self.text);
        source.line = self.line;
        source.label = format!("document {}", self.number);
        source
    }
}

/// Loads one document, and then drops the [`Details`] of its Consumers and Budgets.
fn read_document(source: ResourceSource, variables: Variables<'_>) -> (Vec<Loaded>, Vec<Problem>) {
    let (mut loaded, problems) = read_with_details(source, variables);
    for object in &mut loaded {
        // There can be very many Consumers and Budgets, so this saves memory. An item of a `kind: List` keeps its
        // details, because its text is generated, and parsing that again would give the wrong line numbers.
        if matches!(object.resource, Resource::Consumer(_) | Resource::Budget(_))
            && object.source.item.is_none()
        {
            object.details.take();
        }
    }
    (loaded, problems)
}

/// Parses one document, substitutes its variables and validates it. A list gives several resources.
fn read_with_details(mut source: ResourceSource, variables: Variables<'_>) -> (Vec<Loaded>, Vec<Problem>) {
    let Expanded { tree, errors, warnings, preset, used_variables } = expand(&source, variables);
    // An assignment would copy a stored source, which has these values already.
    if source.variables != used_variables {
        source.variables = used_variables;
    }

    // A resource with an unresolved variable loads only as a placeholder. If the text is one item of a `kind: List`,
    // an unresolved variable anywhere in that list counts too.
    let is_list_complete = source.item.is_none_or(|item| item.sound);
    let is_complete = errors.is_empty() && is_list_complete;
    let problem = |error: yaml::DocumentError| Problem {
        resource: source.label.clone(),
        field: error.field,
        value: error.value,
        expected: error.expected,
        kind: ProblemKind::Other,
        severity: Severity::Rejected,
        location: Some(SourceLocation { file: source.file.clone(), line: error.line }),
    };
    let mut problems: Vec<Problem> = errors.into_iter().map(problem).collect();
    let warning = |error| Problem { severity: Severity::Ignored, ..problem(error) };
    problems.extend(warnings.into_iter().map(warning));

    let mut loaded = Vec::new();
    let origin = object::Origin { label: source.label.clone(), is_complete, source: &source };
    match tree {
        Some((value, mut lines)) => {
            // The list used variables, whose values may be secret and are now part of the item's text.
            if source.item.is_some_and(|item| item.hidden) {
                lines.mark_secret();
            }
            object::load(&origin, value, lines, &mut loaded, &mut problems);
        }
        None => loaded.extend(placeholder::for_text(&origin, &source.text)),
    }
    // `preset` is set only if the document is an AIServiceBackend that names a provider.
    if let Some(details) = loaded.first_mut().and_then(|backend| backend.details.get_mut()) {
        details.inline.provider = preset;
    }
    (loaded, problems)
}

/// A document after parsing, the substitution of variables, and the expansion of a backend's `provider` shorthand.
struct Expanded {
    /// `None` if the document is empty or has a syntax error. An unresolved variable leaves a tree and an error.
    tree: Option<yaml::Tree>,
    errors: Vec<yaml::DocumentError>,
    warnings: Vec<yaml::DocumentError>,
    /// The built-in settings of the provider, if the document is an AIServiceBackend that names one.
    preset: Option<&'static Provider>,
    /// The values that were substituted, with which the source can be loaded again. `None` if substitution is disabled.
    used_variables: Option<BTreeMap<String, String>>,
}

fn expand(source: &ResourceSource, variables: Variables<'_>) -> Expanded {
    // Only an operator's file is read with variables, and only such a file may use shorthands.
    let is_operators_file = variables.is_some();
    let used = RefCell::new(BTreeMap::new());
    let recording_lookup = |name: &str| {
        let lookup = variables?;
        let value = lookup(name)?;
        used.borrow_mut().insert(name.to_owned(), value.clone());
        Some(value)
    };
    let read = yaml::read(&source.text, source.line, is_operators_file.then_some(&recording_lookup));
    let (mut tree, mut errors) = read.unwrap_or_else(|syntax_error| (None, vec![syntax_error]));

    let mut warnings = Vec::new();
    let mut preset = None;
    if is_operators_file && let Some(tree) = &mut tree {
        warnings = secret_variables::substitute(tree, &recording_lookup);
        preset = provider::preset(tree);
        errors.extend(provider::expand(tree, &recording_lookup));
    }
    let used_variables = is_operators_file.then(|| used.into_inner());
    Expanded { tree, errors, warnings, preset, used_variables }
}

impl Loaded {
    fn new(
        resource: Resource,
        kind: &'static str,
        name: ResourceName,
        details: Details,
        source: ResourceSource,
    ) -> Self {
        let created_at_s =
            details.metadata.creation_timestamp.as_deref().and_then(parse_unix_seconds).unwrap_or(0);
        Self {
            resource,
            kind,
            name,
            created_at_s,
            stored_identity: 0,
            details: Box::new(details).into(),
            source,
        }
    }

    /// The object as JSON, with variables substituted. It may contain secrets.
    ///
    /// For a Consumer or Budget, this parses the source again and caches the result for good. A loop over many of them
    /// should use [`Loaded::to_json`] instead.
    pub fn json(&self) -> &Value {
        &self.details().json
    }

    /// Like [`Loaded::json`], but keeps nothing in memory.
    pub fn to_json(&self) -> Cow<'_, Value> {
        match self.details.get() {
            Some(details) => Cow::Borrowed(&details.json),
            None => Cow::Owned(self.parse_details().json),
        }
    }

    pub(crate) fn metadata(&self) -> &Metadata {
        &self.details().metadata
    }

    /// The short form of an AIServiceBackend.
    pub(crate) fn inline(&self) -> &InlineBackend {
        &self.details().inline
    }

    fn details(&self) -> &Details {
        self.details.get_or_init(|| self.parse_details())
    }

    fn parse_details(&self) -> Box<Details> {
        // The problems were reported when the resource was first loaded.
        let (mut loaded, _) = self.source.read(read_with_details);
        loaded
            .pop()
            .and_then(|again| again.details.into_inner())
            .expect("a source always loads the same resource")
    }

    /// For each rule of a route, the names in its `models` shorthand. Routes never drop their details, so this does not
    /// parse the source again.
    fn models(&self) -> &[Vec<String>] {
        self.details.get().map_or(&[], |details| &details.models)
    }

    /// Whether a rule of an AIGatewayRoute uses `models` or `matches`.
    pub(crate) fn match_syntax(&self, rule: usize) -> MatchSyntax {
        if self.models().get(rule).is_some_and(|names| !names.is_empty()) {
            MatchSyntax::Models
        } else {
            MatchSyntax::Headers
        }
    }

    /// The names in the `models` of all rules of a route, even if the route is rejected.
    pub fn model_names(&self) -> impl Iterator<Item = &str> {
        self.models().iter().flatten().map(String::as_str)
    }

    /// The header matches that the route's `models` expand to, even if the route is rejected.
    pub(crate) fn model_matches(&self) -> impl Iterator<Item = HttpHeaderMatch> {
        self.model_names().filter_map(|name| serde_json::from_value(shorthand::header(name)).ok())
    }

    /// The sort key for Gateway API's precedence order: oldest first, then by name.
    pub(crate) fn precedence(&self) -> (u64, &ResourceName) {
        (self.created_at_s, &self.name)
    }

    /// Whether the object comes from the Kubernetes API server, where everything that it refers to must exist.
    pub(crate) fn is_from_api_server(&self) -> bool {
        self.source.file == API_SERVER
    }

    /// The number that tells a Consumer apart from earlier ones with the same name: its `spec.identity`, or else
    /// `stored_identity`. It is 0 if neither is set, as for other kinds and for a Consumer that an earlier release
    /// created.
    pub fn identity(&self) -> u64 {
        let Resource::Consumer(spec) = &self.resource else { return self.stored_identity };
        // `spec.identity` is written as `id-` and a hexadecimal number.
        let declared =
            spec.identity.as_deref().and_then(|text| u64::from_str_radix(text.strip_prefix("id-")?, 16).ok());
        declared.unwrap_or(self.stored_identity)
    }

    /// A text that identifies the first credential in a Consumer's own manifest: a key's hash, or else a token's issuer
    /// and subject joined by a NUL, or else a certificate's name.
    pub fn first_credential(&self) -> Option<String> {
        let Resource::Consumer(spec) = &self.resource else { return None };
        let key = spec.api_keys.iter().find_map(|key| key.hash.as_deref()).map(str::to_owned);
        key.or_else(|| spec.jwt.as_ref().map(|jwt| format!("{}\0{}", jwt.issuer, jwt.subject)))
            .or_else(|| spec.certificate.as_ref().map(|subject| subject.name.clone()))
    }

    /// Whether validation failed, so that this is only a placeholder.
    pub fn is_rejected(&self) -> bool {
        matches!(self.resource, Resource::Rejected | Resource::RejectedPolicy(_))
    }

    /// Returns an invalid resource with the same kind and name. For a Consumer or a SignIn, it grants no access and
    /// still keeps authentication mandatory.
    #[must_use]
    pub fn to_placeholder(&self) -> Self {
        Self { resource: Resource::Rejected, ..self.clone() }
    }

    /// The source text, which can be stored and loaded again.
    pub fn source(&self) -> &ResourceSource {
        &self.source
    }

    /// The API group of the kind. Empty for the core group.
    pub fn group(&self) -> &str {
        // Not taken from `apiVersion`: an update with a mistyped group must replace the same stored resource.
        kinds().iter().find(|known| known.kind == self.kind).map_or("", |known| known.group)
    }

    /// Creates an error for a field of this resource. An empty `field` means the whole resource. `value` is the
    /// offending value, or empty, and is redacted if it comes from a variable or is secret. `expected` completes the
    /// message, as in "expected an existing Secret".
    pub fn problem(&self, field: &str, value: impl Into<String>, expected: impl Into<Expected>) -> Problem {
        let Expected { text: expected, kind } = expected.into();
        let (line, hidden) = match self.details.get() {
            Some(details) => details.lines.find(field),
            None => self.parse_details().lines.find(field),
        };
        let hidden = hidden || matches!(self.resource, Resource::Secret(_));
        let value = redact::problem_value(self.kind, field, value.into());
        Problem {
            resource: format!("{} {}", self.kind, self.name),
            field: field.to_owned(),
            value: if hidden && !value.is_empty() { "[redacted]".to_owned() } else { value },
            expected,
            kind,
            severity: Severity::Rejected,
            location: Some(SourceLocation { file: self.source.file.clone(), line }),
        }
    }

    /// Creates the warning for a name that matches nothing. `what` is what it should match, such as `an existing
    /// Consumer`. It is no error, because that may be created later.
    pub(crate) fn unmatched(&self, field: &str, pattern: &str, what: &str) -> Problem {
        let expected =
            ProblemKind::MatchesNothing.expecting(format!("{what} (this pattern matches nothing)"));
        let problem = self.problem(field, excerpt(pattern), expected);
        Problem { severity: Severity::Ignored, ..problem }
    }

    /// Creates a warning for a field that is valid but has no effect in Tollgate.
    pub fn ignored(&self, field: &str, expected: impl Into<Expected>) -> Problem {
        Problem { severity: Severity::Ignored, ..self.problem(field, "", expected) }
    }
}

/// Parses the documents of a text as JSON, for tests that read generated YAML.
#[cfg(test)]
pub(crate) fn documents_as_json(text: &str) -> Vec<Value> {
    let read =
        |document: &split::Document<'_>| yaml::read(document.text, document.first_line, None).unwrap().0;
    split::documents(text).iter().filter_map(read).map(|(value, _)| value).collect()
}

#[cfg(test)]
#[path = "load_test.rs"]
mod tests;
