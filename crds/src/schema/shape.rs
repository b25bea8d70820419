//! A structural schema prepared for validation, with its patterns and CEL rules compiled.
//!
//! A structural schema is the subset of OpenAPI that Kubernetes allows in a CRD. In the shapes below, `min` and `max`
//! are inclusive bounds on a value, or on its number of fields, items or characters.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use cel::Program;
use regex::Regex;
use serde_json::Value;

use super::Secrecy;

/// The constraints on a value.
#[derive(Debug, Default)]
pub(crate) struct Shape {
    pub(crate) kind: ShapeKind,
    pub(crate) default: Option<Value>,
    pub(crate) rules: Vec<Rule>,
    /// Set if the value must be hidden when it is displayed.
    pub(crate) secrecy: Option<Secrecy>,
}

/// The type of a value, with its type-specific constraints.
#[derive(Debug, Default)]
pub(crate) enum ShapeKind {
    /// Not validated.
    #[default]
    Any,
    Object(ObjectShape),
    List(ListShape),
    String(StringShape),
    Integer {
        min: i64,
        max: i64,
    },
    /// One of these integers.
    IntegerEnum(Vec<i64>),
    Boolean,
    /// An integer or a string. Both are read as a string.
    IntegerOrString,
}

/// A mapping with named fields or arbitrary keys.
#[derive(Debug, Default)]
pub(crate) struct ObjectShape {
    pub(crate) fields: BTreeMap<String, Shape>,
    pub(crate) required: Vec<String>,
    /// The schema for additional keys. If `None`, unknown fields are rejected.
    pub(crate) additional: Option<Box<Shape>>,
    pub(crate) min: usize,
    pub(crate) max: usize,
}

/// The constraints on a list.
#[derive(Debug)]
pub(crate) struct ListShape {
    pub(crate) item: Box<Shape>,
    pub(crate) min: usize,
    pub(crate) max: usize,
    pub(crate) unique: Uniqueness,
}

/// The uniqueness constraint of a list.
#[derive(Debug)]
pub(crate) enum Uniqueness {
    None,
    /// Whole items must be unique.
    Items,
    /// The combination of these fields must be unique.
    ByKeys(Vec<String>),
}

/// The constraints on a string.
#[derive(Debug)]
pub(crate) struct StringShape {
    pub(crate) min: usize,
    pub(crate) max: usize,
    pub(crate) pattern: Option<Lazy<Regex>>,
    /// The allowed values. If empty, any value is allowed.
    pub(crate) one_of: Vec<String>,
    pub(crate) date_time: bool,
}

/// A CEL rule over `self`.
#[derive(Debug)]
pub(crate) struct Rule {
    pub(crate) program: Lazy<Program>,
    pub(crate) message: String,
    /// The field of `self` to report on failure. If `None`, `self` is reported.
    pub(crate) field: Option<String>,
}

/// A rule or pattern that is compiled at first use. Most apply to fields that a manifest does not set.
#[derive(Debug)]
pub(crate) struct Lazy<T> {
    source: String,
    compile: fn(&str) -> Result<T, String>,
    compiled: OnceLock<T>,
}

impl<T> Lazy<T> {
    fn new(source: &str, compile: fn(&str) -> Result<T, String>) -> Self {
        Self { source: source.to_owned(), compile, compiled: OnceLock::new() }
    }

    pub(crate) fn get(&self) -> &T {
        self.compiled
            .get_or_init(|| (self.compile)(&self.source).expect("a test compiles every built-in schema"))
    }
}

impl Shape {
    /// Reads a structural schema. Schemas are derived from this crate's types, so an error is a bug. A test compiles
    /// them all.
    pub(crate) fn read(schema: &Value) -> Result<Self, String> {
        let kind = match schema["type"].as_str() {
            Some("object") => ShapeKind::Object(object(schema)?),
            Some("array") => ShapeKind::List(list(schema)?),
            Some("string") => ShapeKind::String(text(schema)),
            Some("integer") if let Some(values) = schema["enum"].as_array() => {
                ShapeKind::IntegerEnum(values.iter().filter_map(Value::as_i64).collect())
            }
            Some("integer") => ShapeKind::Integer {
                min: schema["minimum"].as_i64().unwrap_or(i64::MIN),
                max: schema["maximum"].as_i64().unwrap_or(i64::MAX),
            },
            Some("boolean") => ShapeKind::Boolean,
            None if schema["x-kubernetes-int-or-string"] == true => ShapeKind::IntegerOrString,
            None if schema["x-kubernetes-preserve-unknown-fields"] == true => ShapeKind::Any,
            Some(_) | None => return Err(format!("unsupported schema type: {schema}")),
        };
        let default = schema.get("default").cloned();
        let rules = schema["x-kubernetes-validations"].as_array();
        let rules = rules.into_iter().flatten().map(rule).collect::<Result<_, _>>()?;
        Ok(Self { kind, default, rules, secrecy: Secrecy::of_schema(schema)? })
    }

    /// The shape of a field of an object, or of any item of a list.
    pub(crate) fn child(&self, name: &str) -> Option<&Self> {
        match &self.kind {
            ShapeKind::Object(object) => object.fields.get(name).or(object.additional.as_deref()),
            ShapeKind::List(list) => Some(&list.item),
            ShapeKind::Any
            | ShapeKind::String(_)
            | ShapeKind::Integer { .. }
            | ShapeKind::IntegerEnum(_)
            | ShapeKind::Boolean
            | ShapeKind::IntegerOrString => None,
        }
    }

    /// Compiles all rules and patterns, and returns their number. Panics if one is invalid.
    #[cfg(test)]
    pub(crate) fn compile_all(&self) -> usize {
        for rule in &self.rules {
            rule.program.get();
        }
        let nested = match &self.kind {
            ShapeKind::Object(object) => {
                object.fields.values().chain(object.additional.as_deref()).map(Self::compile_all).sum()
            }
            ShapeKind::List(list) => list.item.compile_all(),
            ShapeKind::String(string) => usize::from(string.pattern.as_ref().map(Lazy::get).is_some()),
            ShapeKind::Any
            | ShapeKind::Integer { .. }
            | ShapeKind::IntegerEnum(_)
            | ShapeKind::Boolean
            | ShapeKind::IntegerOrString => 0,
        };
        self.rules.len() + nested
    }
}

fn object(schema: &Value) -> Result<ObjectShape, String> {
    let mut fields = BTreeMap::new();
    if let Value::Object(properties) = &schema["properties"] {
        for (name, property) in properties {
            fields.insert(name.clone(), Shape::read(property)?);
        }
    }
    let additional = match schema.get("additionalProperties") {
        Some(additional) => Some(Shape::read(additional)?),
        None if schema["x-kubernetes-preserve-unknown-fields"] == true => Some(Shape::default()),
        None => None,
    };
    Ok(ObjectShape {
        fields,
        required: strings(&schema["required"]),
        additional: additional.map(Box::new),
        min: bound(&schema["minProperties"], 0),
        max: bound(&schema["maxProperties"], usize::MAX),
    })
}

fn list(schema: &Value) -> Result<ListShape, String> {
    let unique = match schema["x-kubernetes-list-type"].as_str() {
        Some("map") => Uniqueness::ByKeys(strings(&schema["x-kubernetes-list-map-keys"])),
        Some("set") => Uniqueness::Items,
        Some(_) | None => Uniqueness::None,
    };
    Ok(ListShape {
        item: Box::new(Shape::read(&schema["items"])?),
        min: bound(&schema["minItems"], 0),
        max: bound(&schema["maxItems"], usize::MAX),
        unique,
    })
}

fn text(schema: &Value) -> StringShape {
    let compile = |text: &str| Regex::new(text).map_err(|error| error.to_string());
    let pattern = schema["pattern"].as_str().map(|text| Lazy::new(text, compile));
    StringShape {
        min: bound(&schema["minLength"], 0),
        max: bound(&schema["maxLength"], usize::MAX),
        pattern,
        one_of: strings(&schema["enum"]),
        date_time: schema["format"] == "date-time",
    }
}

fn rule(rule: &Value) -> Result<Rule, String> {
    let text = rule["rule"].as_str().ok_or("validation rule has no expression")?;
    let message = rule["message"].as_str().ok_or("validation rule has no message")?;
    let program = Lazy::new(text, |text| Program::compile(text).map_err(|error| format!("{text}: {error}")));
    let field = rule["fieldPath"].as_str().map(|path| path.trim_start_matches('.').to_owned());
    Ok(Rule { program, message: message.to_owned(), field })
}

fn bound(value: &Value, default: usize) -> usize {
    value.as_u64().and_then(|bound| usize::try_from(bound).ok()).unwrap_or(default)
}

fn strings(value: &Value) -> Vec<String> {
    value.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}
