//! Loads one document as a resource, or as several if it is a list: identifies the kind, then validates metadata and
//! content.

use std::sync::{Arc, LazyLock};

use serde_json::{Map, Value};

use super::guard;
use super::intended;
use super::lines::Lines;
use super::short;
use super::{Item, Loaded, ResourceName, Written};
use crate::problem::{Place, Problem, Severity};
use crate::resources::{
    Definition, Metadata, RejectedPolicy, Resource, definitions, ignored, kinds, metadata_schema,
};
use crate::schema::{Shape, brief, check};

/// The source of a document, used in problems before the object's name is known.
#[derive(Clone, Debug)]
pub(super) struct Origin<'a> {
    pub(super) file: &'a str,
    pub(super) label: String,
    /// False if a variable could not be substituted. That is already reported, so the object only loads as a
    /// placeholder.
    pub(super) sound: bool,
    /// The source of the whole document.
    pub(super) written: &'a Written,
}

/// One version of a supported kind, with its parsed schema.
struct Known {
    definition: Arc<Definition>,
    version: &'static str,
    shape: Shape,
}

static KNOWN: LazyLock<Vec<Known>> = LazyLock::new(|| {
    let read = |definition: Definition| {
        let definition = Arc::new(definition);
        definition.versions.iter().map(move |version| {
            let schema = definition.schema_in(version);
            let shape = Shape::read(&schema).expect("a test parses every built-in schema");
            Known { definition: Arc::clone(&definition), version, shape }
        })
    };
    definitions().into_iter().flat_map(read).collect()
});

static METADATA: LazyLock<Shape> =
    LazyLock::new(|| Shape::read(&metadata_schema()).expect("a test parses every built-in schema"));

/// The namespace of an object that sets none.
pub(super) const DEFAULT_NAMESPACE: &str = "default";

/// Loads a document and reports whatever cannot be loaded.
pub(super) fn load(
    origin: &Origin<'_>,
    value: Value,
    mut lines: Lines,
    loaded: &mut Vec<Loaded>,
    problems: &mut Vec<Problem>,
) {
    let Value::Object(mut fields) = value else {
        problems.push(origin.problem(
            &lines,
            "",
            brief(&value),
            "a mapping with apiVersion, kind and metadata",
        ));
        return;
    };
    let is_list = fields.get("kind").and_then(Value::as_str).is_some_and(|kind| kind.ends_with("List"));
    if let (true, Some(Value::Array(items))) = (is_list, fields.get_mut("items")) {
        let items = std::mem::take(items);
        let mut item_lines = lines.take("items");
        for (index, item) in items.into_iter().enumerate() {
            let lines = item_lines.take(&index.to_string());
            let label = format!("{} items[{index}]", origin.label);
            let written = Written {
                file: origin.file.to_owned(),
                line: lines.line,
                label: label.clone(),
                text: item.to_string(),
                variables: None,
                item: Some(Item { hidden: origin.written.has_variables(), sound: origin.sound }),
            };
            let origin = Origin { file: origin.file, label, sound: origin.sound, written: &written };
            load_one(&origin, item, lines, loaded, problems);
        }
        return;
    }
    load_one(origin, Value::Object(fields), lines, loaded, problems);
}

fn load_one(
    origin: &Origin<'_>,
    mut json: Value,
    lines: Lines,
    loaded: &mut Vec<Loaded>,
    problems: &mut Vec<Problem>,
) {
    let models = if origin.written.variables.is_some() { short::models(&json) } else { Vec::new() };
    if origin.written.variables.is_some() {
        short::complete(&mut json, &lines);
    }
    let Identified { origin: named, known, metadata, fields } = match identify(origin, &json, &lines) {
        Ok(identified) => identified,
        Err(faults) => {
            loaded.extend(guard::of_object(origin, &json, lines).map(|left| Loaded { models, ..left }));
            // Errors that follow from an unset variable are not reported again.
            return problems.extend(faults.into_iter().filter(|_| origin.sound));
        }
    };
    let resource = match content(&named, &lines, known, fields) {
        Ok(resource) if origin.sound => resource,
        Ok(_) => rejected(known, &json),
        Err(faults) => {
            problems.extend(faults.into_iter().filter(|_| origin.sound));
            rejected(known, &json)
        }
    };
    let namespace = match &metadata.namespace {
        _ if !known.definition.namespaced => String::new(),
        Some(namespace) => namespace.to_string(),
        None => DEFAULT_NAMESPACE.to_owned(),
    };
    let name = ResourceName { namespace, name: metadata.name.clone() };
    let (kind, file, written) = (known.definition.kind, origin.file.to_owned(), origin.written.clone());
    loaded.push(Loaded { resource, kind, name, json, metadata, models, file, lines, written });
}

/// An object with a supported kind and valid metadata.
struct Identified<'a> {
    origin: Origin<'a>,
    known: &'static Known,
    metadata: Metadata,
    /// The remaining fields.
    fields: Map<String, Value>,
}

fn identify<'a>(origin: &Origin<'a>, json: &Value, lines: &Lines) -> Result<Identified<'a>, Vec<Problem>> {
    let Value::Object(mut fields) = json.clone() else {
        return Err(vec![origin.problem(
            lines,
            "",
            brief(json),
            "a mapping with apiVersion, kind and metadata",
        )]);
    };
    if let Some(problem) = mistyped(origin, json, lines) {
        return Err(vec![problem]);
    }
    let mut faults = Vec::new();
    let mut text = |name: &str| match fields.remove(name) {
        Some(Value::String(text)) if !text.is_empty() => text,
        other => {
            let value = other.as_ref().map(brief).unwrap_or_default();
            faults.push(origin.problem(lines, name, value, &format!("{name} to be a non-empty string")));
            String::new()
        }
    };
    let (api_version, kind) = (text("apiVersion"), text("kind"));
    if !faults.is_empty() {
        return Err(faults);
    }
    let status = fields.remove("status");
    let origin = origin.named(&kind, fields.get("metadata"));
    let known = find(&origin, lines, &api_version, &kind)?;
    let metadata = match metadata(&origin, lines, fields.remove("metadata")) {
        Ok(metadata) => metadata,
        Err(mut faults) => {
            faults.extend(content(&origin, lines, known, fields).err().into_iter().flatten());
            return Err(faults);
        }
    };
    fields.extend(
        status.filter(|_| known.definition.reads_status()).map(|status| ("status".to_owned(), status)),
    );
    Ok(Identified { origin, known, metadata, fields })
}

/// Reports a mistyped `kind` or group. Kinds that belong to another project are not reported here.
fn mistyped(origin: &Origin<'_>, json: &Value, lines: &Lines) -> Option<Problem> {
    let written = |field: &str| json.get(field).map(brief).unwrap_or_default();
    let group = intended::group(json);
    if kinds()
        .iter()
        .any(|known| json["kind"] == known.kind && group.is_none_or(|group| group == known.group))
    {
        return None;
    }
    let Some(intended) = intended::kind(json) else {
        let names: Vec<_> = kinds().iter().map(|known| known.kind).collect();
        let expected = format!("one of {}", names.join(", "));
        let is_short_form = json.get("apiVersion").is_none() && json["kind"].is_string();
        return is_short_form.then(|| origin.problem(lines, "kind", written("kind"), &expected));
    };
    let origin = origin.named(intended.kind, json.get("metadata"));
    Some(if json["kind"] == intended.kind {
        origin.problem(lines, "apiVersion", written("apiVersion"), &intended.api_version())
    } else {
        origin.problem(lines, "kind", written("kind"), intended.kind)
    })
}

/// The placeholder for an invalid resource. A policy keeps its targets, so that they can be disabled.
fn rejected(known: &Known, json: &Value) -> Resource {
    RejectedPolicy::read(known.definition.kind, json)
        .map_or(Resource::Rejected, |policy| Resource::RejectedPolicy(Box::new(policy)))
}

/// Finds the schema for a supported kind and version.
fn find(
    origin: &Origin<'_>,
    lines: &Lines,
    api_version: &str,
    kind: &str,
) -> Result<&'static Known, Vec<Problem>> {
    let (group, version) = api_version.rsplit_once('/').unwrap_or(("", api_version));
    let of_kind = |known: &&Known| known.definition.kind == kind && known.definition.group == group;
    let Some(any) = KNOWN.iter().find(of_kind) else {
        let problem = origin.problem(lines, "kind", String::new(), &ignored(group, kind));
        return Err(vec![Problem { severity: Severity::NotHonoured, ..problem }]);
    };
    if let Some(known) = KNOWN.iter().filter(of_kind).find(|known| known.version == version) {
        return Ok(known);
    }
    let expected = format!("one of the versions {}", any.definition.versions.join(", "));
    Err(vec![origin.problem(lines, "apiVersion", api_version.to_owned(), &expected)])
}

fn metadata(origin: &Origin<'_>, lines: &Lines, value: Option<Value>) -> Result<Metadata, Vec<Problem>> {
    let mut value = value.unwrap_or_else(|| Value::Object(Map::new()));
    let faults = check(&mut value, &METADATA, "metadata", &|path| lines.text(path));
    if !faults.is_empty() {
        return Err(origin.problems(lines, faults));
    }
    serde_json::from_value(value)
        .map_err(|error| vec![origin.problem(lines, "metadata", String::new(), &error.to_string())])
}

fn content(
    origin: &Origin<'_>,
    lines: &Lines,
    known: &Known,
    fields: Map<String, Value>,
) -> Result<Resource, Vec<Problem>> {
    let mut value = Value::Object(fields);
    let mut faults = check(&mut value, &known.shape, "", &|path| lines.text(path));
    if !faults.is_empty() {
        // Redact Consumer key fields too, because a plaintext key may have been put in place of its hash.
        let is_hidden = |path: &str| match known.definition.kind {
            "Secret" => true,
            "Consumer" => {
                let field = path.rsplit('.').next().unwrap_or_default();
                path.starts_with("spec.apiKeys") && !["name", "notAfter"].contains(&field)
            }
            _ => false,
        };
        for fault in faults.iter_mut().filter(|fault| !fault.value.is_empty() && is_hidden(&fault.path)) {
            "[redacted]".clone_into(&mut fault.value);
        }
        return Err(origin.problems(lines, faults));
    }
    known.definition.read(value).map_err(|error| {
        vec![origin.problem(
            lines,
            "",
            String::new(),
            &format!("a valid {} ({error})", known.definition.kind),
        )]
    })
}

impl<'a> Origin<'a> {
    /// Returns an origin whose problems are labelled with the kind, and the name if there is one.
    fn named(&self, kind: &str, metadata: Option<&Value>) -> Origin<'a> {
        let text = |name: &str| metadata.and_then(|metadata| metadata[name].as_str());
        let known = KNOWN.iter().find(|known| known.definition.kind == kind);
        let has_namespace = known.is_some_and(|known| known.definition.namespaced);
        let namespace = text("namespace").or(has_namespace.then_some(DEFAULT_NAMESPACE));
        let label = match (text("name"), namespace) {
            (Some(name), Some(namespace)) => format!("{kind} {namespace}/{name}"),
            (Some(name), None) => format!("{kind} {name}"),
            (None, _) => format!("{kind} in {}", self.label),
        };
        let Origin { file, label: _, sound, written } = *self;
        Origin { file, label: crate::problem::shown(&label), sound, written }
    }

    fn problem(&self, lines: &Lines, field: &str, value: String, expected: &str) -> Problem {
        let (line, hidden) = lines.find(field);
        Problem {
            resource: self.label.clone(),
            field: field.to_owned(),
            value: if hidden && !value.is_empty() { "[redacted]".to_owned() } else { value },
            expected: expected.to_owned(),
            severity: Severity::Rejected,
            at: Some(Place { file: self.file.to_owned(), line }),
        }
    }

    fn problems(&self, lines: &Lines, faults: Vec<crate::schema::Fault>) -> Vec<Problem> {
        faults
            .into_iter()
            .map(|fault| self.problem(lines, &fault.path, fault.value, &fault.expected))
            .collect()
    }
}
