//! Environment variables. Every string of the input is first converted to a *template* in the syntax of manifests:
//! `os.environ/NAME` becomes `${NAME}`, and a literal `$` becomes `$$`. Secrets therefore stay in the environment.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::{Captures, Regex};
use serde_json::Value;

use super::fields::scalar;
use super::report::{Kind, Report};

/// The default for a credential whose variable is not set. The provider rejects it, and other models keep working.
pub(super) const UNSET: &str = "unset";

/// Matches `${NAME}` or `${NAME:-default}`. Group 1 is the name, and group 2 the default.
const REFERENCE: &str = r"\$\{([A-Za-z_][A-Za-z0-9_]*)(?::-([^}$]*))?\}";
/// LiteLLM does not expand `${NAME}`, but files that are passed through `envsubst` use it.
static IN_INPUT: LazyLock<Regex> = LazyLock::new(|| Regex::new(&format!(r"{REFERENCE}|\$")).expect("valid"));
/// Matches an escaped `$` or a reference.
static IN_TEMPLATE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!(r"\$\$|{REFERENCE}")).expect("valid"));

/// The process's environment, and the file's `environment_variables`, which take precedence
/// (`proxy/proxy_server.py`, `_load_environment_variables`).
pub(super) struct Variables<'a> {
    process: &'a dyn Fn(&str) -> Option<String>,
    /// The templates of the file's variables.
    defined: BTreeMap<String, String>,
    /// The names in `defined` that something has referred to.
    used: RefCell<BTreeSet<String>>,
}

impl<'a> Variables<'a> {
    pub(super) fn new(process: &'a dyn Fn(&str) -> Option<String>, defined: Option<&Value>) -> Self {
        // The file's variables are converted while none is defined, so they can refer only to the process's.
        let empty = Self { process, defined: BTreeMap::new(), used: RefCell::default() };
        let defined = defined.and_then(Value::as_object).into_iter().flatten();
        let template = |value| empty.to_template(&scalar(value).unwrap_or_default());
        let defined = defined.map(|(name, value)| (name.clone(), template(value))).collect();
        Self { defined, ..empty }
    }

    /// Converts all strings in a value.
    pub(super) fn to_templates(&self, value: Value) -> Value {
        map_strings(value, &|text| self.to_template(text))
    }

    fn to_template(&self, text: &str) -> String {
        if let Some(name) = text.strip_prefix("os.environ/") {
            return self.reference(name.trim());
        }
        // A reference to one of the file's variables is expanded, any other is kept, and a lone `$` is escaped.
        let convert = |found: &Captures<'_>| match found.get(1) {
            Some(name) if self.defined.contains_key(name.as_str()) => self.reference(name.as_str()),
            Some(_) => found[0].to_owned(),
            None => "$$".to_owned(),
        };
        IN_INPUT.replace_all(text, convert).into_owned()
    }

    /// The template for a variable.
    pub(super) fn reference(&self, name: &str) -> String {
        if let Some(template) = self.defined.get(name) {
            self.used.borrow_mut().insert(name.to_owned());
            return template.clone();
        }
        let mut valid = name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
        if !valid.starts_with(|letter: char| letter.is_ascii_alphabetic() || letter == '_') {
            valid.insert(0, '_');
        }
        // Manifests cannot refer to a variable with an invalid name, so its value is copied.
        if valid != name
            && let Some(value) = (self.process)(name)
        {
            return escape(&value);
        }
        format!("${{{valid}}}")
    }

    /// The template for the first of these variables that is set.
    pub(super) fn first_set(&self, names: &[&str]) -> Option<String> {
        let mut templates = names.iter().map(|name| self.reference(name));
        templates.find(|template| self.evaluate(template).is_some_and(|value| !value.is_empty()))
    }

    /// The template for the first of these variables that is set, or else `${FIRST_NAME:-default}`.
    pub(super) fn first_or(&self, names: &[&str], default: &str) -> String {
        let with_default =
            || names.first().map_or_else(|| default.to_owned(), |name| format!("${{{name}:-{default}}}"));
        self.first_set(names).unwrap_or_else(with_default)
    }

    /// The value of a template. `None` if one of its variables is unset or empty.
    pub(super) fn evaluate(&self, template: &str) -> Option<String> {
        let mut is_complete = true;
        let value = IN_TEMPLATE.replace_all(template, |found: &Captures<'_>| {
            let value = self.value_of(found);
            is_complete &= value.is_some();
            value.unwrap_or_default()
        });
        is_complete.then(|| value.into_owned())
    }

    /// Replaces a template's variables by their current values. The result is a template too, so `$` is escaped.
    pub(super) fn freeze(&self, template: &str) -> Option<String> {
        self.evaluate(template).map(|value| escape(&value))
    }

    /// Gives each unset variable a default and reports it. Without one, the node would reject the whole resource.
    pub(super) fn or_default(&self, template: &str, default: &str, report: &mut Report) -> String {
        let convert = |found: &Captures<'_>| {
            if self.value_of(found).is_some() {
                return found[0].to_owned();
            }
            report.add(
                Kind::Unset,
                &found[1],
                "Set these for `tollgate run` or `apply`, or the models that use them may fail",
            );
            // `default` stands for the whole value, so a variable that is only a part of it gets `UNSET`.
            format!("${{{}:-{}}}", &found[1], if found[0] == *template { default } else { UNSET })
        };
        IN_TEMPLATE.replace_all(template, convert).into_owned()
    }

    /// The value of a match of `IN_TEMPLATE`: `$` for `$$`, or else the variable's value or default.
    fn value_of(&self, found: &Captures<'_>) -> Option<String> {
        let Some(name) = found.get(1) else { return Some("$".to_owned()) };
        let default = found.get(2).map(|default| default.as_str().to_owned());
        (self.process)(name.as_str()).filter(|value| !value.is_empty()).or(default)
    }

    /// The file's variables that nothing refers to.
    pub(super) fn unused(&self) -> Vec<String> {
        self.defined.keys().filter(|name| !self.used.borrow().contains(*name)).cloned().collect()
    }
}

/// The template for a literal text.
pub(super) fn escape(text: &str) -> String {
    text.replace('$', "$$")
}

/// Converts every string in a value, including the keys of mappings.
pub(super) fn map_strings(value: Value, convert: &dyn Fn(&str) -> String) -> Value {
    match value {
        Value::String(text) => convert(&text).into(),
        Value::Array(items) => items.into_iter().map(|item| map_strings(item, convert)).collect(),
        Value::Object(fields) => {
            fields.into_iter().map(|(name, value)| (convert(&name), map_strings(value, convert))).collect()
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => value,
    }
}
