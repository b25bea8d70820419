//! Reads the fields of a mapping in LiteLLM's configuration, or the columns of a database row.
//!
//! Reading a field removes it, and [`Fields::finish`] reports those that are left, so the import drops nothing
//! silently. A field with a value of the wrong type is not removed, so it is reported like an unknown one.

use serde_json::{Map, Value};

use super::report::Report;
use super::variables::Variables;

/// The unread fields of a mapping. Strings are templates: see `variables`.
#[derive(Clone)]
pub(super) struct Fields<'a> {
    pub(super) path: String,
    values: Map<String, Value>,
    variables: &'a Variables<'a>,
}

impl<'a> Fields<'a> {
    /// Any value other than a mapping has no fields. A null field counts as absent.
    pub(super) fn new(path: impl Into<String>, value: Value, variables: &'a Variables<'a>) -> Self {
        let mut values = if let Value::Object(values) = value { values } else { Map::new() };
        values.retain(|_, value| !value.is_null());
        Self { path: path.into(), values, variables }
    }

    pub(super) fn path_of(&self, name: &str) -> String {
        if self.path.is_empty() { name.to_owned() } else { format!("{}.{name}", self.path) }
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.values.keys().cloned().collect()
    }

    /// Returns a field without marking it as read.
    pub(super) fn peek(&self, name: &str) -> Option<&Value> {
        self.values.get(name)
    }

    /// Sets a field that is absent.
    pub(super) fn set_default(&mut self, name: &str, value: &Value) {
        self.values.entry(name).or_insert_with(|| value.clone());
    }

    /// Removes a field if `read` accepts its value.
    pub(super) fn take_if<T>(&mut self, name: &str, read: impl FnOnce(&Value) -> Option<T>) -> Option<T> {
        let value = read(self.values.get(name)?)?;
        self.values.remove(name);
        Some(value)
    }

    pub(super) fn take(&mut self, name: &str) -> Option<Value> {
        self.values.remove(name)
    }

    /// A string whose variables are left for the node to substitute. An empty one counts as absent.
    pub(super) fn template(&mut self, name: &str) -> Option<String> {
        self.take_if(name, scalar).filter(|text| !text.trim().is_empty())
    }

    /// A string whose variables are substituted now.
    pub(super) fn text(&mut self, name: &str) -> Option<String> {
        let variables = self.variables;
        self.take_if(name, |value| variables.freeze(&scalar(value)?)).filter(|text| !text.is_empty())
    }

    /// A number that is not negative. PyYAML allows `1_000`.
    pub(super) fn number(&mut self, name: &str) -> Option<f64> {
        let variables = self.variables;
        self.take_if(name, |value| {
            let number: f64 = variables.evaluate(&scalar(value)?)?.trim().replace('_', "").parse().ok()?;
            // `abs` turns -0 into 0.
            (number.is_finite() && number >= 0.0).then_some(number.abs())
        })
    }

    /// Whether a field is true, in any of YAML 1.1's spellings.
    pub(super) fn flag(&mut self, name: &str) -> bool {
        let variables = self.variables;
        let read = |value: &Value| match &*variables.evaluate(&scalar(value)?)?.to_ascii_lowercase() {
            "true" | "yes" | "on" => Some(true),
            "false" | "no" | "off" => Some(false),
            _ => None,
        };
        self.take_if(name, read).unwrap_or(false)
    }

    /// A list of strings, or a single one.
    pub(super) fn texts(&mut self, name: &str) -> Vec<String> {
        self.take_if(name, texts).unwrap_or_default()
    }

    /// A nested mapping, which must be finished too.
    pub(super) fn child(&mut self, name: &str) -> Self {
        let value = self.take_if(name, |value| value.is_object().then(|| value.clone()));
        Self::new(self.path_of(name), value.unwrap_or_default(), self.variables)
    }

    /// The mappings in a list. Other items are reported.
    pub(super) fn children(&mut self, name: &str, report: &mut Report) -> Vec<Self> {
        let items = self.take_if(name, |value| value.as_array().cloned()).unwrap_or_default();
        let mut children = Vec::new();
        for (index, item) in items.into_iter().enumerate() {
            let path = format!("{}[{index}]", self.path_of(name));
            if item.is_object() {
                children.push(Self::new(path, item, self.variables));
            } else {
                report.dropped(path, "This item is not a mapping");
            }
        }
        children
    }

    /// Reports the fields that were not read.
    pub(super) fn finish(self, report: &mut Report) {
        for name in self.values.keys() {
            report.unread(self.path_of(name), name);
        }
    }
}

pub(super) fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

pub(super) fn texts(value: &Value) -> Option<Vec<String>> {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter().map(scalar).collect()
}
