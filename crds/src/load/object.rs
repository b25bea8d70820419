//! Loads one document as a resource, or as several if it is a list: identifies the kind, then validates metadata and
//! content.
//!
//! A `Shape` is a parsed schema, and `Lines` maps each field to its line in the file. An invalid object loads as a
//! *placeholder*, which has only its kind and name, so that whatever depends on it can fail safely. *Shorthands*, or
//! short forms, are abbreviations that only an operator's files may use.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock, OnceLock};

use serde_json::{Map, Value};

use super::blank;
use super::inline_backend::{self, InlineBackend};
use super::intended;
use super::lines::Lines;
use super::placeholder;
use super::short_fields;
use super::shorthand;
use super::source::{ListItem, SourceParts};
use super::unexpanded;
use super::{Details, Loaded, ResourceName, ResourceSource};
use crate::problem::{Problem, ProblemKind, Severity, SourceLocation, excerpt};
use crate::resources::{
    Definition, Kind, Metadata, RejectedPolicy, Resource, definitions, kinds, metadata_schema,
    unsupported_kind_message,
};
use crate::schema::{SchemaError, Shape, Spelling, check, summarize};

/// The source of a document, used in problems before the object's name is known.
#[derive(Clone, Debug)]
pub(super) struct Origin<'a> {
    pub(super) label: String,
    /// False if a variable could not be substituted. That error is already reported, and the object loads only as a
    /// placeholder.
    pub(super) is_complete: bool,
    /// The source of the whole document.
    pub(super) source: &'a ResourceSource,
}

/// One version of a supported kind, with its parsed schema.
struct KindVersion {
    definition: Arc<Definition>,
    version: &'static str,
    /// Parsed at first use, because generating the schemas of all kinds would slow down every command.
    shape: OnceLock<Shape>,
}

impl KindVersion {
    fn shape(&self) -> &Shape {
        self.shape.get_or_init(|| {
            Shape::read(&self.definition.schema_for(self.version))
                .expect("a test parses every built-in schema")
        })
    }
}

static KIND_VERSIONS: LazyLock<Vec<KindVersion>> = LazyLock::new(|| {
    let read = |definition: Definition| {
        let versions = definition.versions;
        let definition = Arc::new(definition);
        let version = move |version: &&'static str| KindVersion {
            definition: Arc::clone(&definition),
            version,
            shape: OnceLock::new(),
        };
        versions.iter().map(version)
    };
    definitions().into_iter().flat_map(read).collect()
});

static METADATA: LazyLock<Shape> =
    LazyLock::new(|| Shape::read(&metadata_schema()).expect("a test parses every built-in schema"));

/// The number of rules that the CRD of an AIGatewayRoute allows.
const MAX_KUBERNETES_RULES: usize = 15;
/// The number of rules that an AIGatewayRoute in a file may have.
pub(super) const MAX_FILE_RULES: usize = 1_000;
const ONLY_IN_FILES: &str = "the full form (short forms do not work in Kubernetes or in a List)";

/// The shape of a route with more rules than Kubernetes allows. It lacks the CEL rule for unique rule names, whose time
/// grows with the square of their number.
static LONG_ROUTE: LazyLock<Shape> = LazyLock::new(|| {
    let route = KIND_VERSIONS.iter().find(|known| known.definition.kind == "AIGatewayRoute");
    let route = route.expect("AIGatewayRoute is a supported kind");
    let mut schema = route.definition.schema_for(route.version);
    let rules = &mut schema["properties"]["spec"]["properties"]["rules"];
    rules["maxItems"] = MAX_FILE_RULES.into();
    rules["x-kubernetes-validations"] = Value::Array(Vec::new());
    Shape::read(&schema).expect("a test parses every built-in schema")
});

/// The shape of a kind's storage version, which is listed first.
pub(super) fn shape_of(kind: &str) -> Option<&'static Shape> {
    KIND_VERSIONS.iter().find(|known| known.definition.kind == kind).map(KindVersion::shape)
}

/// The namespace of an object that sets none.
pub(super) const DEFAULT_NAMESPACE: &str = "default";
/// The top-level fields by which a configuration file of LiteLLM is recognized.
const LITELLM_SECTIONS: [&str; 4] = ["model_list", "litellm_settings", "router_settings", "general_settings"];
/// The problem text for a document that is not a mapping.
const EXPECTED_OBJECT: &str = "a mapping with apiVersion, kind and metadata";

/// Loads a document, or each of its `items` if it is a list. Appends the resources to `loaded`, and reports whatever
/// cannot be loaded.
pub(super) fn load(
    origin: &Origin<'_>,
    value: Value,
    mut lines: Lines,
    loaded: &mut Vec<Loaded>,
    problems: &mut Vec<Problem>,
) {
    let Value::Object(mut fields) = value else {
        problems.push(origin.problem(&lines, "", summarize(&value), EXPECTED_OBJECT));
        return;
    };
    let is_list = fields.get("kind").and_then(Value::as_str).is_some_and(|kind| kind.ends_with("List"));
    if is_list && let Some(Value::Array(items)) = fields.get_mut("items") {
        let items = std::mem::take(items);
        let mut item_lines = lines.take("items");
        for (index, item) in items.into_iter().enumerate() {
            let lines = item_lines.take(&index.to_string());
            let label = format!("{} items[{index}]", origin.label);
            let source = ResourceSource::from(SourceParts {
                file: origin.source.file.clone(),
                line: lines.line,
                label: label.clone(),
                text: item.to_string().into(),
                variables: None,
                // The item's text already has the values of the list's variables, which may be secret.
                item: Some(ListItem { hidden: origin.source.has_variables(), sound: origin.is_complete }),
            });
            let origin = Origin { label, is_complete: origin.is_complete, source: &source };
            load_one(&origin, item, lines, loaded, problems);
        }
        return;
    }
    load_one(origin, Value::Object(fields), lines, loaded, problems);
}

/// Loads one object. An invalid one becomes a placeholder, if its kind has one.
fn load_one(
    origin: &Origin<'_>,
    mut json: Value,
    lines: Lines,
    loaded: &mut Vec<Loaded>,
    problems: &mut Vec<Problem>,
) {
    // Find the credentials that look like a variable which was never substituted, such as `$API_KEY`, to warn about
    // them below. This must happen before the shorthands replace a key by its hash.
    let suspects = unexpanded::in_spec(&json["spec"]);
    let allows_shorthands = origin.is_file();
    // The model names in each rule of a route are saved before `expand` turns them into header matches.
    let models = if allows_shorthands { shorthand::models(&json) } else { Vec::new() };
    if allows_shorthands {
        shorthand::expand(&mut json, &lines);
    }
    let Identified { origin: named, known, metadata, mut fields } = match identify(origin, &json, &lines) {
        Ok(identified) => identified,
        Err(errors) => {
            loaded.extend(placeholder::for_object(origin, &json, lines, models));
            // Errors that follow from an unset variable are not reported again.
            if origin.is_complete {
                problems.extend(errors);
            }
            return;
        }
    };
    // An operator's files may have `"3"` for 3, and the like. This is corrected in `fields`, which is validated next.
    // It is also corrected in `json`, because the cluster stores that, and nodes read it back strictly.
    if allows_shorthands && let Some(stored) = json.as_object_mut() {
        known.shape().correct_quotes(stored);
        known.shape().correct_quotes(&mut fields);
    }
    let blank_fields = blank::fields(&json);
    let (resource, inline) = match content(&named, &lines, known, fields) {
        Ok(content) if origin.is_complete => content,
        Ok(_) => (rejected(known, &json), InlineBackend::default()),
        Err(errors) => {
            if origin.is_complete {
                problems.extend(errors);
            }
            (rejected(known, &json), InlineBackend::default())
        }
    };
    let namespace = match &metadata.namespace {
        _ if !known.definition.namespaced => String::new(),
        Some(namespace) => namespace.to_string(),
        None => DEFAULT_NAMESPACE.to_owned(),
    };
    let name = ResourceName { namespace, name: metadata.name.clone() };
    let kind = known.definition.kind;
    let source = origin.source.clone();
    let object = Loaded::new(resource, kind, name, Details { json, metadata, models, inline, lines }, source);
    if !object.is_rejected() {
        problems.extend(unexpanded::warnings(&object, suspects));
        problems.extend(blank::warnings(&object, &blank_fields));
    }
    loaded.push(object);
}

/// An object with a supported kind and valid metadata.
struct Identified<'a> {
    /// Labels problems with the object's kind and name.
    origin: Origin<'a>,
    known: &'static KindVersion,
    metadata: Metadata,
    /// The remaining fields.
    fields: Map<String, Value>,
}

/// Reads an object's `apiVersion`, `kind` and `metadata`, and finds its schema.
fn identify<'a>(origin: &Origin<'a>, json: &Value, lines: &Lines) -> Result<Identified<'a>, Vec<Problem>> {
    let Value::Object(mut fields) = json.clone() else {
        return Err(vec![origin.problem(lines, "", summarize(json), EXPECTED_OBJECT)]);
    };
    if let Some(section) = LITELLM_SECTIONS.iter().find(|section| fields.contains_key(**section))
        && !fields.contains_key("kind")
    {
        let expected = "Tollgate manifests, but this is a LiteLLM configuration: convert it with `tollgate import litellm`";
        return Err(vec![origin.problem(lines, section, String::new(), expected)]);
    }
    if let Some(problem) = mistyped(origin, json, lines) {
        return Err(vec![problem]);
    }
    let api_version = take_text(origin, lines, &mut fields, "apiVersion");
    let kind = take_text(origin, lines, &mut fields, "kind");
    // A file may omit `apiVersion`, because the kind implies it. If both are missing, only the kind is reported.
    let is_version_implied = origin.is_file() && json.get("apiVersion").is_none();
    let (api_version, kind) = match (api_version, kind) {
        (Ok(api_version), Ok(kind)) => (api_version, kind),
        (Err(_), Err(kind_error)) if is_version_implied => return Err(vec![*kind_error]),
        (Err(version_error), Err(kind_error)) => return Err(vec![*version_error, *kind_error]),
        (Err(error), Ok(_)) | (Ok(_), Err(error)) => return Err(vec![*error]),
    };
    // The status is discarded, except for the kinds whose status Tollgate reads. It is put back for those below.
    let status = fields.remove("status");
    let origin = origin.named(&kind, fields.get("metadata"));
    let known = find(&origin, lines, &api_version, &kind)?;
    let metadata = match metadata(&origin, lines, fields.remove("metadata")) {
        Ok(metadata) => metadata,
        Err(mut errors) => {
            // If `metadata` is missing and another field has a similar name, the typo is reported instead.
            if json.get("metadata").is_none()
                && let Some(name) = fields.keys().find(|name| intended::is_near(name, "metadata", 2)).cloned()
            {
                fields.remove(&name);
                errors = vec![origin.problem(
                    lines,
                    &name,
                    String::new(),
                    "a known field name, probably metadata",
                )];
            }
            // The content is checked too, so that all errors are reported at once.
            errors.extend(content(&origin, lines, known, fields).err().into_iter().flatten());
            return Err(errors);
        }
    };
    if let Some(status) = status
        && known.definition.reads_status()
    {
        fields.insert("status".to_owned(), status);
    }
    Ok(Identified { origin, known, metadata, fields })
}

/// Removes the field `name`, which must be a string that is not empty.
fn take_text(
    origin: &Origin<'_>,
    lines: &Lines,
    fields: &mut Map<String, Value>,
    name: &str,
) -> Result<String, Box<Problem>> {
    match fields.remove(name) {
        Some(Value::String(text)) if !text.is_empty() => Ok(text),
        other => {
            let value = other.as_ref().map_or_default(summarize);
            Err(Box::new(origin.problem(lines, name, value, &format!("{name} to be a non-empty string"))))
        }
    }
}

/// Reports a mistyped `kind` or group. Kinds that belong to another project are not reported here.
fn mistyped(origin: &Origin<'_>, json: &Value, lines: &Lines) -> Option<Problem> {
    let actual = |field: &str| json.get(field).map_or_default(summarize);
    let group = intended::group(json);
    let is_exact =
        |known: &Kind| json["kind"] == known.kind && group.is_none_or(|group| group == known.group);
    if kinds().iter().any(is_exact) {
        return None;
    }
    // `intended` is the supported kind that the author probably meant.
    let Some(intended) = intended::kind(json) else {
        let names: Vec<_> = kinds().iter().map(|known| known.kind).collect();
        let expected = format!("one of {}", names.join(", "));
        // Without an `apiVersion`, the object cannot belong to another project, so its unknown kind is a mistake.
        let is_short_form = json.get("apiVersion").is_none() && json["kind"].is_string();
        return is_short_form.then(|| origin.problem(lines, "kind", actual("kind"), &expected));
    };
    let origin = origin.named(intended.kind, json.get("metadata"));
    // If the kind is right, the mistake is in the group.
    Some(if json["kind"] == intended.kind {
        origin.problem(lines, "apiVersion", actual("apiVersion"), &intended.api_version())
    } else {
        origin.problem(lines, "kind", actual("kind"), intended.kind)
    })
}

/// The placeholder for an invalid resource. A policy keeps its targets, so that they can be disabled.
fn rejected(known: &KindVersion, json: &Value) -> Resource {
    RejectedPolicy::read(known.definition.kind, json)
        .map_or(Resource::Rejected, |policy| Resource::RejectedPolicy(Box::new(policy)))
}

/// Finds the schema for a supported kind and version.
fn find(
    origin: &Origin<'_>,
    lines: &Lines,
    api_version: &str,
    kind: &str,
) -> Result<&'static KindVersion, Vec<Problem>> {
    let (group, version) = api_version.rsplit_once('/').unwrap_or(("", api_version));
    let is_kind = |known: &&KindVersion| known.definition.kind == kind && known.definition.group == group;
    let Some(any) = KIND_VERSIONS.iter().find(is_kind) else {
        let problem = origin.problem(lines, "kind", String::new(), &unsupported_kind_message(group, kind));
        return Err(vec![Problem { severity: Severity::Ignored, ..problem }]);
    };
    if let Some(known) = KIND_VERSIONS.iter().filter(is_kind).find(|known| known.version == version) {
        return Ok(known);
    }
    let expected = format!("one of the versions {}", any.definition.versions.join(", "));
    Err(vec![origin.problem(lines, "apiVersion", api_version.to_owned(), &expected)])
}

fn metadata(origin: &Origin<'_>, lines: &Lines, value: Option<Value>) -> Result<Metadata, Vec<Problem>> {
    let mut value = value.unwrap_or_else(|| Value::Object(Map::new()));
    let spelling = Spelling { texts: &|path| lines.text(path), short_forms: &|_| Vec::new() };
    let errors = check(&mut value, &METADATA, "metadata", spelling);
    if !errors.is_empty() {
        return Err(origin.problems(lines, errors));
    }
    serde_json::from_value(value)
        .map_err(|error| vec![origin.problem(lines, "metadata", String::new(), &error.to_string())])
}

/// Validates the fields other than the kind and metadata. An operator's files may have short forms and longer routes.
fn check_content(
    origin: &Origin<'_>,
    lines: &Lines,
    known: &KindVersion,
    value: &mut Value,
) -> Vec<SchemaError> {
    let kind = known.definition.kind;
    let is_file = origin.is_file();
    let short_forms = |path: &str| {
        let usage = |field: &short_fields::ShortField| if is_file { field.usage } else { ONLY_IN_FILES };
        // Outside files, errors mention a short field only if the text really contains it.
        let mentioned =
            short_fields::at(kind, path).filter(|field| is_file || origin.source.contains(field.name));
        mentioned.map(|field| (field.name, usage(field))).collect()
    };
    let spelling = Spelling { texts: &|path| lines.text(path), short_forms: &short_forms };
    let rules = value["spec"]["rules"].as_array().map_or(0, Vec::len);
    let is_long_route = is_file && kind == "AIGatewayRoute" && rules > MAX_KUBERNETES_RULES;
    if !is_long_route {
        return check(value, known.shape(), "", spelling);
    }

    // `LONG_ROUTE` does not check that rule names are unique, so that is done here.
    let mut errors = check(value, &LONG_ROUTE, "", spelling);
    let mut names = BTreeSet::new();
    for (index, rule) in value["spec"]["rules"].as_array().into_iter().flatten().enumerate() {
        if let Some(name) = rule["name"].as_str()
            && !names.insert(name)
        {
            let path = format!("spec.rules[{index}].name");
            errors.push(SchemaError {
                path,
                value: excerpt(name),
                expected: "a unique rule name".to_owned(),
            });
        }
    }
    errors
}

/// Validates the fields other than the kind and metadata, and deserializes them. Secrets in errors are redacted.
fn content(
    origin: &Origin<'_>,
    lines: &Lines,
    known: &KindVersion,
    fields: Map<String, Value>,
) -> Result<(Resource, InlineBackend), Vec<Problem>> {
    let mut value = Value::Object(fields);
    let has_short_form = known.definition.kind == inline_backend::KIND && origin.is_file();
    let spec = if has_short_form { value.get_mut("spec").and_then(Value::as_object_mut) } else { None };
    let inline = match spec {
        Some(spec) => {
            inline_backend::expand(spec, lines).map_err(|error| origin.problems(lines, vec![error]))?
        }
        None => InlineBackend::default(),
    };

    let mut errors = check_content(origin, lines, known, &mut value);
    // A Budget's unit is a name or a CEL mapping, so the schema's own message is replaced by one with examples.
    let is_unit = |error: &&mut SchemaError| known.definition.kind == "Budget" && error.path == "spec.unit";
    for error in errors.iter_mut().filter(is_unit) {
        "a unit such as requests or totalTokens, or cost with a limit such as 100 USD"
            .clone_into(&mut error.expected);
    }
    if !errors.is_empty() {
        for error in &mut errors {
            redact_error(known.definition.kind, error);
        }
        return Err(origin.problems(lines, errors));
    }
    known.definition.deserialize(value).map(|resource| (resource, inline)).map_err(|error| {
        let expected = format!("a valid {} ({error})", known.definition.kind);
        vec![origin.problem(lines, "", String::new(), &expected)]
    })
}

/// Hides the offending value of a validation error if it may be secret.
fn redact_error(kind: &str, error: &mut SchemaError) {
    let is_hidden = match kind {
        "Secret" => true,
        // A plaintext key may have been put in place of its hash.
        "Consumer" => {
            let field = error.path.rsplit('.').next().unwrap_or_default();
            error.path.starts_with("spec.apiKeys") && !["name", "notAfter"].contains(&field)
        }
        _ => false,
    };
    if is_hidden && !error.value.is_empty() {
        "[redacted]".clone_into(&mut error.value);
    }
    error.value = super::redact::problem_value(kind, &error.path, std::mem::take(&mut error.value));
}

impl<'a> Origin<'a> {
    /// Whether the document is from an operator's file. Only those have variables and may use shorthands.
    fn is_file(&self) -> bool {
        self.source.variables.is_some()
    }

    /// Returns an origin whose problems are labelled with the kind, and the name if there is one.
    fn named(&self, kind: &str, metadata: Option<&Value>) -> Origin<'a> {
        let text = |name: &str| metadata.and_then(|metadata| metadata[name].as_str());
        let known = KIND_VERSIONS.iter().find(|known| known.definition.kind == kind);
        let has_namespace = known.is_some_and(|known| known.definition.namespaced);
        let namespace = match text("namespace") {
            None if has_namespace => Some(DEFAULT_NAMESPACE),
            written => written,
        };
        let label = match (text("name"), namespace) {
            (Some(name), Some(namespace)) => format!("{kind} {namespace}/{name}"),
            (Some(name), None) => format!("{kind} {name}"),
            (None, _) => format!("{kind} in {}", self.label),
        };
        Origin { label: excerpt(&label), is_complete: self.is_complete, source: self.source }
    }

    fn problem(&self, lines: &Lines, field: &str, value: String, expected: &str) -> Problem {
        let (line, hidden) = lines.find(field);
        Problem {
            resource: self.label.clone(),
            field: field.to_owned(),
            value: if hidden && !value.is_empty() { "[redacted]".to_owned() } else { value },
            expected: expected.to_owned(),
            kind: ProblemKind::Other,
            severity: Severity::Rejected,
            location: Some(SourceLocation { file: self.source.file.clone(), line }),
        }
    }

    fn problems(&self, lines: &Lines, errors: Vec<SchemaError>) -> Vec<Problem> {
        let problem = |SchemaError { path, value, expected }| self.problem(lines, &path, value, &expected);
        errors.into_iter().map(problem).collect()
    }
}
