//! Validates a value against a schema the way a Kubernetes API server does: drops nulls, applies defaults, rejects
//! unknown fields, and evaluates CEL rules only on otherwise valid values. Reports all errors, not only the first.
//!
//! The manifest loader calls `check` for each resource. A `Shape` is a parsed schema. A "short form" is a convenience
//! field that the loader expands into regular fields before validation. An error's `expected` text completes a message,
//! as in "expected a mapping".

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use cel::{Context, Env};
use regex::Regex;
use serde_json::{Map, Value};

use super::date_time;
use super::shape::{Lazy, ListShape, ObjectShape, Rule, Shape, ShapeKind, StringShape, Uniqueness};
use crate::problem::excerpt;
use crate::resources::{DNS_LABEL, DNS_NAME, KEY_NAME};

/// A value that violates the schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SchemaError {
    /// The field path, such as `spec.rules[0].name`.
    pub(crate) path: String,
    pub(crate) value: String,
    pub(crate) expected: String,
}

static ENVIRONMENT: LazyLock<Arc<Env>> = LazyLock::new(|| Arc::new(Env::stdlib()));

/// Returns the original text of the value at a field path, if it came from a variable and YAML may have parsed it as
/// something other than a string.
pub(crate) type SourceTexts<'a> = &'a dyn Fn(&str) -> Option<&'a str>;

/// Returns the short forms that the mapping at a path allows, as pairs of field name and `expected` text. The checker
/// only meets a short form that could not be expanded, and reports it with that text.
pub(crate) type ShortForms<'a> = &'a dyn Fn(&str) -> Vec<(&'static str, &'static str)>;

/// What the checker needs to know about the text that a value came from.
#[derive(Clone, Copy)]
pub(crate) struct Spelling<'a> {
    pub(crate) texts: SourceTexts<'a>,
    pub(crate) short_forms: ShortForms<'a>,
}

/// The max edit distance at which a message suggests a field.
const MAX_TYPO_EDITS: usize = 2;

/// Validates `value` and applies its defaults. `path` is its location in the document.
///
/// If the schema expects a string and `texts` has the original text, that text replaces the value. This is needed
/// because a substituted variable may look like a number or null.
pub(crate) fn check(
    value: &mut Value,
    shape: &Shape,
    path: &str,
    Spelling { texts, short_forms }: Spelling<'_>,
) -> Vec<SchemaError> {
    let mut checker = Checker { path: path.to_owned(), errors: Vec::new(), texts, short_forms };
    checker.value(value, shape);
    checker.errors
}

struct Checker<'t> {
    /// The path of the value that is being checked. It grows and shrinks as the checker descends and returns.
    path: String,
    errors: Vec<SchemaError>,
    texts: SourceTexts<'t>,
    short_forms: ShortForms<'t>,
}

impl Checker<'_> {
    fn value(&mut self, value: &mut Value, shape: &Shape) {
        let before = self.errors.len();
        self.restore_string(value, shape);
        match (&shape.kind, &mut *value) {
            (ShapeKind::Any, _) | (ShapeKind::Boolean, Value::Bool(_)) => {}
            (ShapeKind::Object(object), Value::Object(fields)) => self.object(fields, object),
            (ShapeKind::List(list), Value::Array(items)) => self.list(items, list),
            (ShapeKind::String(text), Value::String(value)) => self.text(value, text),
            (ShapeKind::Integer { min, max }, Value::Number(number)) => {
                let in_range = number.as_i64().is_some_and(|number| (*min..=*max).contains(&number));
                if !in_range {
                    self.report(number.to_string(), describe_integer_range(*min, *max));
                }
            }
            (ShapeKind::IntegerEnum(values), Value::Number(number))
                if number.as_i64().is_some_and(|number| values.contains(&number)) => {}
            (ShapeKind::IntegerOrString, Value::String(text)) if !text.is_empty() => {}
            (ShapeKind::IntegerOrString, Value::Number(number)) if number.is_u64() => {
                *value = Value::String(number.to_string());
            }
            (ShapeKind::String(text), value @ (Value::Number(_) | Value::Bool(_))) => {
                self.report_unquoted(value, text, &shape.kind);
            }
            // The opposite mistake, such as `"3"` where an integer belongs.
            (kind, value) if kind.convert(value).is_some() => {
                self.report(value.to_string(), kind.expected() + " without quotes");
            }
            (kind, value) => self.report(summarize(value), kind.expected()),
        }
        let is_valid_so_far = self.errors.len() == before;
        if is_valid_so_far && !shape.rules.is_empty() {
            self.rules(value, &shape.rules);
        }
    }

    /// Reports a number or boolean that stands where a string belongs. If the value would be valid in quotes, or is an
    /// amount, the only error is the missing quotes. Otherwise the errors are those of the quoted value.
    fn report_unquoted(&mut self, value: &Value, string: &StringShape, kind: &ShapeKind) {
        let before = self.errors.len();
        self.text(&value.to_string(), string);
        let is_valid_in_quotes = self.errors.len() == before;
        if is_valid_in_quotes || kind.convert(value).is_some() {
            self.errors.truncate(before);
            self.report(summarize(value), "a string (put it in quotes)".to_owned());
        }
    }

    /// Where a string is expected, replaces a variable's value that YAML read as another type with its original text.
    fn restore_string(&self, value: &mut Value, shape: &Shape) {
        if matches!(shape.kind, ShapeKind::String(_) | ShapeKind::IntegerOrString)
            && !value.is_string()
            && let Some(text) = (self.texts)(&self.path)
        {
            *value = Value::String(text.to_owned());
        }
    }

    fn object(&mut self, fields: &mut Map<String, Value>, shape: &ObjectShape) {
        // A variable whose text is `null` must become a string again before the nulls are dropped.
        for (name, field) in fields.iter_mut().filter(|(_, value)| value.is_null()) {
            if let Some(shape) = shape.fields.get(name).or(shape.additional.as_deref()) {
                self.at_key(name, |checker| checker.restore_string(field, shape));
            }
        }
        // An API server drops nulls of fields that can't be null.
        fields.retain(|_, value| !value.is_null());
        for (name, field) in &shape.fields {
            if let Some(default) = &field.default
                && !fields.contains_key(name)
            {
                fields.insert(name.clone(), default.clone());
            }
        }
        // An unknown field is usually the missing one misspelled, and one mistake should give one error.
        let has_unknown =
            shape.additional.is_none() && fields.keys().any(|name| !shape.fields.contains_key(name));
        if !has_unknown {
            for name in shape.required.iter().filter(|name| !fields.contains_key(*name)) {
                self.at_key(name, |checker| {
                    checker.report(String::new(), "a value: the field is required".to_owned());
                });
            }
        }
        if fields.len() < shape.min || fields.len() > shape.max {
            self.report(format!("{} fields", fields.len()), describe_count("field", shape.min, shape.max));
        }
        for (name, value) in fields {
            if let Some(field) = shape.fields.get(name).or(shape.additional.as_deref()) {
                self.at_key(name, |checker| checker.value(value, field));
            } else {
                let expected = self.expected_field(name, shape);
                self.at_key(name, |checker| checker.report(name.clone(), expected));
            }
        }
    }

    /// The `expected` text for a field that the current mapping does not know.
    fn expected_field(&self, name: &str, shape: &ObjectShape) -> String {
        let short_forms = (self.short_forms)(&self.path);
        if let Some((_, usage)) = short_forms.iter().find(|(short, _)| *short == name) {
            return (*usage).to_owned();
        }
        let known: BTreeSet<&str> = shape
            .fields
            .keys()
            .map(String::as_str)
            .chain(short_forms.iter().map(|(short, _)| *short))
            .collect();
        let hint = match likely_intended(name, &known) {
            Some(known) => format!(", probably {known}"),
            None => String::new(),
        };
        format!("a known field name ({}){hint}", known.into_iter().collect::<Vec<_>>().join(", "))
    }

    fn list(&mut self, items: &mut [Value], shape: &ListShape) {
        if items.len() < shape.min || items.len() > shape.max {
            self.report(format!("{} entries", items.len()), describe_count("entry", shape.min, shape.max));
            // Skip the items, so that an oversized list does not produce an error for each.
            return;
        }
        let mut seen = BTreeSet::new();
        for (index, item) in items.iter_mut().enumerate() {
            let end = self.path.len();
            push_index(&mut self.path, index);
            self.value(item, &shape.item);
            // The text that must differ between items, and the `expected` text in case it does not.
            let key = match &shape.unique {
                Uniqueness::None => None,
                Uniqueness::Items => Some((item.to_string(), "unique entries".to_owned())),
                Uniqueness::ByKeys(keys) => {
                    let key: Vec<String> = keys.iter().map(|key| item[key].to_string()).collect();
                    Some((key.join(" "), format!("entries with unique {}", keys.join(", "))))
                }
            };
            if let Some((key, expected)) = key
                && !seen.insert(key.clone())
            {
                self.report(key, expected);
            }
            self.path.truncate(end);
        }
    }

    fn text(&mut self, value: &str, shape: &StringShape) {
        let chars = value.chars().count();
        if !shape.one_of.is_empty() && !shape.one_of.iter().any(|one| one == value) {
            self.report(excerpt(value), format!("one of {}", shape.one_of.join(", ")));
        } else if chars < shape.min || chars > shape.max {
            self.report(format!("{chars} characters"), describe_count("character", shape.min, shape.max));
        } else if let Some(pattern) = shape.pattern.as_ref().map(Lazy::get)
            && !pattern.is_match(value)
        {
            self.report(excerpt(value), describe_pattern(pattern));
        } else if shape.date_time && date_time::parse_unix_seconds(value).is_none() {
            self.report(excerpt(value), "an RFC 3339 timestamp such as 2026-01-31T12:00:00Z".to_owned());
        }
    }

    fn rules(&mut self, value: &Value, rules: &[Rule]) {
        let Ok(cel_value) = cel::to_value(value) else {
            self.report(summarize(value), "a value that can be converted to CEL".to_owned());
            return;
        };
        let mut context = Context::with_env(Arc::clone(&ENVIRONMENT));
        context.add_variable_from_value("self", cel_value);
        for rule in rules {
            // The rule's message is a full sentence, written for API servers. The prefix lets it follow the word
            // "expected".
            let expected = || format!("this rule to be met: {}", rule.message);
            let expected = match (rule.program.get().execute(&context), &rule.field) {
                (Ok(cel::Value::Bool(true)), _) => continue,
                (Ok(cel::Value::Bool(false)), Some(field)) => {
                    self.at_key(field, |checker| checker.report(summarize(&value[field]), expected()));
                    continue;
                }
                (Ok(cel::Value::Bool(false)), None) => expected(),
                (Ok(other), _) => format!("{} (rule returned {:?})", expected(), other.type_of()),
                (Err(error), _) => format!("{} (rule evaluation failed: {error})", expected()),
            };
            self.report(summarize(value), expected);
        }
    }

    /// Runs `then` with `key` appended to the current path.
    fn at_key(&mut self, key: &str, then: impl FnOnce(&mut Self)) {
        let end = self.path.len();
        push_key(&mut self.path, key);
        then(self);
        self.path.truncate(end);
    }

    fn report(&mut self, value: String, expected: String) {
        self.errors.push(SchemaError { path: self.path.clone(), value, expected });
    }
}

impl Shape {
    /// Adds or removes quotes throughout a mapping, wherever the schema expects another type and the meaning is clear.
    /// For example, `"3"` becomes 3 in an integer field.
    pub(crate) fn correct_quotes(&self, fields: &mut Map<String, Value>) {
        let ShapeKind::Object(object) = &self.kind else { return };
        for (name, value) in fields {
            if let Some(shape) = object.fields.get(name).or(object.additional.as_deref()) {
                shape.correct_value(value);
            }
        }
    }

    fn correct_value(&self, value: &mut Value) {
        match (&self.kind, value) {
            (_, Value::Object(fields)) => self.correct_quotes(fields),
            (ShapeKind::List(list), Value::Array(items)) => {
                for item in items {
                    list.item.correct_value(item);
                }
            }
            (kind, value) => {
                if let Some(converted) = kind.convert(value) {
                    *value = converted;
                }
            }
        }
    }
}

impl ShapeKind {
    /// Converts a value of another type to this type, if its meaning is clear: `"3"` to 3, or 1.5 to `"1.5"`. Only
    /// amounts become strings, because a name such as `1.10` or `007` has already lost digits as a number.
    fn convert(&self, value: &Value) -> Option<Value> {
        match (self, value) {
            (Self::Integer { .. } | Self::IntegerEnum(_), Value::String(text)) => {
                text.parse::<i64>().ok().map(Value::from)
            }
            (Self::Boolean, Value::String(text)) => text.parse::<bool>().ok().map(Value::from),
            (Self::String(StringShape { pattern: Some(pattern), .. }), Value::Number(number)) => {
                // The schema has no type for amounts. A field counts as one if its pattern accepts a decimal number and
                // rejects a letter.
                let is_amount = pattern.get().is_match("0.5") && !pattern.get().is_match("a");
                if !is_amount {
                    return None;
                }
                number.as_f64().map(|number| number.to_string().into())
            }
            _ => None,
        }
    }

    fn expected(&self) -> String {
        match self {
            Self::Any => "any value".to_owned(),
            Self::Object(_) => "a mapping".to_owned(),
            Self::List(_) => "a list".to_owned(),
            Self::String(_) => "a string".to_owned(),
            Self::Integer { min, max } => describe_integer_range(*min, *max),
            Self::IntegerEnum(values) => values.iter().map(i64::to_string).collect::<Vec<_>>().join(" or "),
            Self::Boolean => "true or false".to_owned(),
            Self::IntegerOrString => "a non-negative integer or a non-empty string".to_owned(),
        }
    }
}

/// The known field of which `name` is probably a misspelling. Case, `_` and `-` are ignored.
fn likely_intended<'a>(name: &str, known: &BTreeSet<&'a str>) -> Option<&'a str> {
    let typed = name.to_lowercase().replace(['_', '-'], "");
    let (edits, nearest) = known
        .iter()
        .filter(|field| field.len().abs_diff(typed.len()) <= MAX_TYPO_EDITS)
        .map(|field| (strsim::osa_distance(&typed, &field.to_lowercase()), *field))
        .min()?;
    // Two edits can turn any short word into another, so more than half of the name must be unchanged.
    (edits <= MAX_TYPO_EDITS && 2 * edits < nearest.len()).then_some(nearest)
}

/// Appends a key to a field path: `a.b`, or `a[b.c/d]` if the key contains `.`, `/` or brackets.
pub(crate) fn push_key(path: &mut String, key: &str) {
    if key.contains(['.', '/', '[', ']']) {
        path.extend(["[", key, "]"]);
    } else if path.is_empty() {
        path.push_str(key);
    } else {
        path.extend([".", key]);
    }
}

/// Appends an index to a field path: `a[0]`.
pub(crate) fn push_index(path: &mut String, index: usize) {
    path.extend(["[", index.to_string().as_str(), "]"]);
}

fn describe_integer_range(min: i64, max: i64) -> String {
    match (min, max) {
        (i64::MIN, i64::MAX) => "an integer".to_owned(),
        (min, i64::MAX) => format!("an integer of at least {min}"),
        (min, max) => format!("an integer from {min} to {max}"),
    }
}

fn describe_pattern(pattern: &Regex) -> String {
    if let Some(choices) = choices(pattern.as_str()) {
        return format!("one of {choices}");
    }
    let characters = match pattern.as_str() {
        DNS_NAME => Some("lowercase letters, digits, `-` and `.`"),
        DNS_LABEL => Some("lowercase letters, digits and `-`"),
        KEY_NAME => Some("letters, digits, `-` and `_`"),
        _ => None,
    };
    if let Some(characters) = characters {
        return format!("a name of {characters} that starts and ends with a letter or digit");
    }
    // A duration is recognized by probing its pattern with examples.
    let is_duration = ["12h", "30m"].iter().all(|text| pattern.is_match(text)) && !pattern.is_match("12x");
    let example = if is_duration { "a duration such as 12h or 30m, that is " } else { "" };
    format!("{example}a string matching {pattern}")
}

/// Lists the alternatives of a pattern such as `^(team|label:[a-z]+)$`: `team, label:NAME`.
fn choices(pattern: &str) -> Option<String> {
    // This matches a colon and a repeated character class, such as `:[a-z]+`.
    static NAME: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r":\[[^\]]+\]\+").expect("the pattern is valid"));
    let words = NAME.replace_all(pattern.strip_prefix("^(")?.strip_suffix(")$")?, ":NAME");
    words.chars().all(|c| c.is_ascii_alphabetic() || ":|".contains(c)).then(|| words.replace('|', ", "))
}

fn describe_count(noun: &str, min: usize, max: usize) -> String {
    let noun = |bound: usize| match (noun, bound) {
        (noun, 1) => noun.to_owned(),
        ("entry", _) => "entries".to_owned(),
        (noun, _) => format!("{noun}s"),
    };
    match (min, max) {
        (0, max) => format!("at most {max} {}", noun(max)),
        (min, usize::MAX) => format!("at least {min} {}", noun(min)),
        (min, max) if min == max => format!("exactly {max} {}", noun(max)),
        (min, max) => format!("from {min} to {max} {}", noun(max)),
    }
}

/// Describes a value briefly, for a problem message.
pub(crate) fn summarize(value: &Value) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::String(text) if text.is_empty() => "an empty string".to_owned(),
        Value::String(text) => excerpt(text),
        Value::Array(items) => format!("a list of length {}", items.len()),
        Value::Object(_) => "a mapping".to_owned(),
    }
}
