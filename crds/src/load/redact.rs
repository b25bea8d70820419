//! Hides the secrets of a resource for display, and restores them if a user applies the displayed resource again.
//!
//! The schema (`Shape`) marks each secret field with a [`Secrecy`]: `Value` is hidden from everyone, `AdminOnly` from
//! everyone but admins, and `Url` has only its secret parts hidden. The *short form* of an AIServiceBackend has `url`
//! and `apiKey` directly in its spec, and is not in the schema.
//!
//! A resource may be invalid, with a secret in a misspelled or misplaced field. A field that the schema does not know
//! is therefore hidden if it stands beside a secret field, or has the name of one.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Loaded, ResourceSource, inline_backend, intended, lines, object, optional_secrets, scalar};
use crate::problem::Problem;
use crate::schema::{Audience, REDACTED, Secrecy, Shape, ShapeKind, push_index, push_key, redact_url};

/// The top-level fields that every resource has. They are not in a kind's schema, and hold no secret.
const HEAD_FIELDS: [&str; 4] = ["apiVersion", "kind", "metadata", "status"];
const PUBLIC_METADATA: [&str; 5] = ["name", "namespace", "labels", "creationTimestamp", "uid"];
/// The field names that count as secret where the schema does not know the field.
const SECRET_NAMES: [&str; 8] = ["value", "values", "inline", "hash", "key", "apiKey", "data", "stringData"];
/// The fields that say where the secrets beside them are sent.
const ADDRESS_FIELDS: [&str; 3] = ["url", "backend", "backendRef"];
/// The name to pass to `Shape::child` for the items of a list, which ignores the name.
const LIST_ITEM: &str = "";
/// `kubectl apply` copies the whole resource into this annotation.
const LAST_APPLIED: &str = "/metadata/annotations/kubectl.kubernetes.io~1last-applied-configuration";
/// What a caller of LiteLLM's API has said about a user or a team, which may be personal data.
const LITELLM_FIELDS: &str = "/metadata/annotations/tollgate.dev~1litellm";

impl ResourceSource {
    /// The resource for display. Variables are not substituted.
    pub fn redacted(&self, audience: Audience) -> Value {
        let Some(mut value) = self.to_raw_json() else { return Value::Null };
        let kind = kind_of(&value).unwrap_or_default();
        // A hidden list item had variables substituted into its text, so any of its values may be secret.
        let is_all_secret =
            kind == "Secret" || self.item.is_some_and(|item| item.hidden) || !value.is_object();
        if is_all_secret {
            hide_all(&mut value);
            return value;
        }

        let is_backend = kind == inline_backend::KIND;
        if is_backend {
            hide_inline_backend(&mut value);
        }
        if let Some(copy) = value.pointer_mut(LAST_APPLIED) {
            hide(copy);
        }
        if let Some(fields) = value.pointer_mut(LITELLM_FIELDS) {
            Secrecy::AdminOnly.redact(fields, audience);
        }

        let view = View { audience, has_variables: self.variables.is_some() };
        let shape = object::shape_of(&kind);
        for (name, field) in value.as_object_mut().into_iter().flatten() {
            if HEAD_FIELDS.contains(&name.as_str()) {
                continue;
            }
            // `hide_inline_backend` has already decided what to show of `spec.apiKey`, which is not in the schema.
            let api_key = if is_backend && name == "spec" { field.get("apiKey").cloned() } else { None };
            view.redact(name, field, shape.and_then(|shape| shape.child(name)));
            if let Some(api_key) = api_key {
                field["apiKey"] = api_key;
            }
        }
        value
    }
}

/// Returns the resource's kind if it is a known one, or else the kind that was probably meant.
fn kind_of(value: &Value) -> Option<String> {
    if let Some(kind) = value["kind"].as_str()
        && object::shape_of(kind).is_some()
    {
        return Some(kind.to_owned());
    }
    Some(intended::kind(value)?.kind.to_owned())
}

/// Hides the secrets of a resource from one audience.
#[derive(Clone, Copy)]
struct View {
    audience: Audience,
    has_variables: bool,
}

impl View {
    /// Hides the secrets in the field `name`. `shape` is the field's schema, if it has one.
    fn redact(self, name: &str, value: &mut Value, shape: Option<&Shape>) {
        // An unmarked schema that allows anything says nothing about secrets, so it counts as no schema.
        let shape = shape.filter(|shape| shape.secrecy.is_some() || !matches!(shape.kind, ShapeKind::Any));
        match (secrecy_of(name, value, shape), value) {
            (Some(secrecy), value) => self.hide(secrecy, value),
            (None, Value::Array(items)) => {
                for item in items {
                    self.redact(name, item, shape.and_then(|shape| shape.child(LIST_ITEM)));
                }
            }
            (None, Value::Object(fields)) => {
                for (name, field) in fields {
                    match shape.and_then(|shape| shape.child(name)) {
                        // An unknown field beside a secret one may be a misspelling of it.
                        None if shape.is_some_and(holds_secret) => self.hide(Secrecy::Value, field),
                        child => self.redact(name, field, child),
                    }
                }
            }
            (None, Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_)) => {}
        }
    }

    /// Hides a value, unless it is only the name of a variable. A variable with a default is hidden, because the
    /// default may be secret.
    fn hide(self, secrecy: Secrecy, value: &mut Value) {
        let is_variable =
            |text: &str| self.has_variables && scalar::is_one_variable(text) && !text.contains(":-");
        if !value.as_str().is_some_and(is_variable) {
            secrecy.redact(value, self.audience);
        }
    }
}

/// How the field `name` must be hidden as a whole. `None` means that it need not be, though fields within it may.
fn secrecy_of(name: &str, value: &Value, shape: Option<&Shape>) -> Option<Secrecy> {
    let Some(shape) = shape else { return SECRET_NAMES.contains(&name).then_some(Secrecy::Value) };
    match shape.secrecy {
        // A key may have been written in place of its hash.
        Some(Secrecy::AdminOnly) if name == "hash" && !is_hash(value) => Some(Secrecy::Value),
        Some(secrecy) => Some(secrecy),
        // The value has the wrong type, so the secret field cannot be found in it.
        None if holds_secret(shape) && !fits(shape, value) => Some(Secrecy::Value),
        None => None,
    }
}

/// Whether this is an object with a secret field other than a URL, or a list of such objects.
fn holds_secret(shape: &Shape) -> bool {
    if let ShapeKind::Object(object) = &shape.kind {
        return object
            .fields
            .values()
            .any(|field| field.secrecy.is_some_and(|secrecy| secrecy != Secrecy::Url));
    }
    shape.child(LIST_ITEM).is_some_and(holds_secret)
}

/// Whether the value is the object or list that the schema expects.
const fn fits(shape: &Shape, value: &Value) -> bool {
    matches!(
        (&shape.kind, value),
        (ShapeKind::Object(_), Value::Object(_)) | (ShapeKind::List(_), Value::Array(_))
    )
}

/// Whether the value is `sha256:` followed by 64 characters, the length of such a hash in hex.
fn is_hash(value: &Value) -> bool {
    value.as_str().and_then(|text| text.strip_prefix("sha256:")).is_some_and(|hash| hash.len() == 64)
}

/// Hides a value from every audience. Unlike `View::hide`, it makes no exception for the name of a variable.
fn hide(value: &mut Value) {
    Secrecy::Value.redact(value, Audience::Others);
}

/// Hides all but what identifies the resource.
fn hide_all(value: &mut Value) {
    let Some(fields) = value.as_object_mut() else { return hide(value) };
    for (name, field) in fields {
        if name == "metadata"
            && let Some(metadata) = field.as_object_mut()
        {
            let private = metadata.iter_mut().filter(|(name, _)| !PUBLIC_METADATA.contains(&name.as_str()));
            private.for_each(|(_, value)| hide(value));
        } else if !["apiVersion", "kind", "type", "immutable"].contains(&name.as_str()) {
            hide(field);
        }
    }
}

/// Hides every field of an AIServiceBackend that is not known to be safe. The API key of the short form could be in any
/// of them, if its name is misspelled or it is indented too little.
fn hide_inline_backend(value: &mut Value) {
    for (name, field) in value.as_object_mut().into_iter().flatten() {
        match (name.as_str(), field) {
            (name, _) if HEAD_FIELDS.contains(&name) => {}
            ("spec", Value::Object(spec)) => {
                let private =
                    spec.iter_mut().filter(|(name, field)| !inline_backend::is_displayable(name, field));
                private.for_each(|(_, field)| hide(field));
                if let Some(url) = spec.get_mut("url")
                    && !url.as_str().is_some_and(scalar::is_one_variable)
                {
                    Secrecy::Url.redact(url, Audience::Others);
                }
            }
            (_, field) => hide(field),
        }
    }
}

/// The fields that not even admins see, each as the last two names on its path, in the form `parent.name`.
pub fn secret_fields() -> BTreeSet<String> {
    fn collect(parent: &str, name: &str, shape: &Shape, all: &mut BTreeSet<String>) {
        if shape.secrecy.is_some_and(|secrecy| secrecy != Secrecy::AdminOnly) {
            all.insert(format!("{parent}.{name}"));
        } else if let ShapeKind::Object(object) = &shape.kind {
            object.fields.iter().for_each(|(child, shape)| collect(name, child, shape, all));
        } else if let Some(item) = shape.child(LIST_ITEM) {
            collect(parent, name, item, all);
        }
    }
    let mut all = BTreeSet::new();
    for shape in crate::kinds().iter().filter_map(|known| object::shape_of(known.kind)) {
        collect("", "", shape, &mut all);
    }
    all
}

/// Redacts `value` for a problem's message, if the field at `path` or one above it is marked as secret.
pub(super) fn problem_value(kind: &str, path: &str, value: String) -> String {
    let mut shape = object::shape_of(kind);
    let secrecy = lines::segments(path).find_map(|segment| {
        shape = shape?.child(segment);
        shape?.secrecy
    });
    match secrecy {
        Some(Secrecy::Url) => {
            let mut url = Value::from(value);
            Secrecy::Url.redact(&mut url, Audience::Others);
            url.as_str().unwrap_or_default().to_owned()
        }
        Some(Secrecy::Value | Secrecy::AdminOnly) if !value.is_empty() => "[redacted]".to_owned(),
        Some(Secrecy::Value | Secrecy::AdminOnly) | None => value,
    }
}

impl Loaded {
    /// Returns the source with each redacted value replaced by the value in `stored`. Returns `None` if nothing was
    /// replaced, and an error if `stored` lacks a value.
    pub fn with_secrets_of(&self, stored: Option<&Self>) -> Result<Option<ResourceSource>, Box<Problem>> {
        if !self.source.text.contains(REDACTED) {
            return Ok(None);
        }
        let Some(shape) = object::shape_of(self.kind) else { return Ok(None) };
        let Some(mut value) = self.source.to_raw_json() else { return Ok(None) };
        let before = value.clone();
        optional_secrets::drop_unused_defaults(&mut value, &self.source);

        let not_stored = |field: &str| {
            let expected = "the value itself, not the placeholder that `tollgate get` shows";
            Box::new(self.problem(field, "", expected))
        };
        if self.kind == inline_backend::KIND && !restore_inline_url(&mut value, stored) {
            return Err(not_stored("spec.url"));
        }

        let written = stored.and_then(|stored| stored.source.to_raw_json()).unwrap_or_default();
        if let Some(field) = moved_secret("", &value, &written) {
            let expected =
                "the hidden values themselves, because a stored secret is not sent to a new address";
            return Err(Box::new(self.problem(&field, "", expected)));
        }

        let stored = stored.map_or_default(Self::to_json);
        if self.source.substitutes() {
            let not_set = |name| Box::new(self.problem("", "", format!("the variable {name} to be set")));
            optional_secrets::restore(&mut value, &stored).map_err(not_set)?;
        }
        if self.kind == "Consumer" {
            restore_inline_keys(&mut value, &stored).map_err(|field| not_stored(&field))?;
        }
        let restorer = Restorer { has_variables: self.source.variables.is_some() };
        restorer
            .restore(String::new(), &mut value, &stored, shape, None)
            .map_err(|field| not_stored(&field))?;
        Ok((value != before).then(|| self.source.with_text(&value.to_string())))
    }
}

/// Restores the redacted `url` of the short form from `stored`, if that URL has no `$` and is displayed as exactly this
/// text. Returns false if the `url` is still redacted afterwards.
fn restore_inline_url(value: &mut Value, stored: Option<&Loaded>) -> bool {
    let urls = match value.pointer_mut("/spec/url") {
        Some(Value::Array(urls)) => urls.as_mut_slice(),
        Some(url) => std::slice::from_mut(url),
        None => return true,
    };
    let stored = stored.and_then(|stored| stored.source.to_raw_json()).unwrap_or_default();
    let written = super::shorthand::as_list(&stored["spec"]["url"]).iter().filter_map(Value::as_str);
    for url in urls.iter_mut() {
        let is_original = |written: &&str| !written.contains('$') && *url == redact_url(written);
        if let Some(original) = written.clone().find(is_original) {
            *url = original.into();
        }
    }
    urls.iter().filter_map(Value::as_str).all(|url| !url.contains(REDACTED))
}

/// The path of an address that differs from the `stored` one, and that has a redacted value beside it.
fn moved_secret(path: &str, value: &Value, stored: &Value) -> Option<String> {
    if let Value::Array(items) = value {
        return items.iter().enumerate().find_map(|(i, item)| {
            let mut path = path.to_owned();
            push_index(&mut path, i);
            moved_secret(&path, item, counterpart(item, i, stored))
        });
    }
    let fields = value.as_object().filter(|_| !stored.is_null())?;
    fields.iter().find_map(|(name, field)| {
        let mut path = path.to_owned();
        push_key(&mut path, name);
        if !ADDRESS_FIELDS.contains(&name.as_str()) {
            return moved_secret(&path, field, &stored[name]);
        }
        let is_same =
            *field == stored[name] || stored[name].as_str().is_some_and(|url| *field == redact_url(url));
        let is_hidden =
            |(other, value): (&String, &Value)| other != name && value.to_string().contains(REDACTED);
        (!is_same && fields.iter().any(is_hidden)).then_some(path)
    })
}

/// Replaces each redacted `key` of a Consumer with the hash of the stored key. The error is the path of a key that
/// `stored` does not have.
fn restore_inline_keys(value: &mut Value, stored: &Value) -> Result<(), String> {
    let Some(keys) = value.pointer_mut("/spec/apiKeys").and_then(Value::as_array_mut) else { return Ok(()) };
    let stored = stored["spec"]["apiKeys"].as_array().map_or(&[][..], Vec::as_slice);
    // A key without a name is known only by its position, which shifts if another key is added or removed.
    let has_same_positions = keys.len() == stored.len();
    for (i, key) in keys.iter_mut().enumerate().filter(|(_, key)| key["key"] == REDACTED) {
        let original = if key["name"].is_null() {
            stored.get(i).filter(|_| has_same_positions)
        } else {
            stored.iter().find(|original| original["name"] == key["name"])
        };
        let original = original.filter(|original| original["hash"].is_string());
        let (Some(original), Some(fields)) = (original, key.as_object_mut()) else {
            return Err(format!("spec.apiKeys[{i}].key"));
        };
        fields.remove("key");
        fields.extend(["name", "hash"].map(|field| (field.to_owned(), original[field].clone())));
    }
    Ok(())
}

/// Replaces the redacted values in a resource with the stored secrets.
#[derive(Clone, Copy)]
struct Restorer {
    has_variables: bool,
}

impl Restorer {
    /// Restores the secrets in `value`, which is at `path`. `stored` is the same place in the stored resource, and
    /// `inherited` is the secrecy of an enclosing field. The error is the path of a value that `stored` does not have.
    fn restore(
        self,
        path: String,
        value: &mut Value,
        stored: &Value,
        shape: &Shape,
        inherited: Option<Secrecy>,
    ) -> Result<(), String> {
        let secrecy = shape.secrecy.or(inherited);
        // A secret of any type has no schema for its parts, and all of them are hidden.
        let is_untyped_secret = secrecy.is_some() && matches!(shape.kind, ShapeKind::Any);
        let child = |name: &str| if is_untyped_secret { Some(shape) } else { shape.child(name) };
        match value {
            Value::Object(fields) => fields.iter_mut().try_for_each(|(name, field)| {
                let Some(child) = child(name) else { return Ok(()) };
                let mut path = path.clone();
                push_key(&mut path, name);
                self.restore(path, field, &stored[name], child, secrecy)
            }),
            Value::Array(items) => items.iter_mut().enumerate().try_for_each(|(i, item)| {
                let Some(child) = child(LIST_ITEM) else { return Ok(()) };
                let mut path = path.clone();
                push_index(&mut path, i);
                let stored = if is_untyped_secret { &stored[i] } else { counterpart(item, i, stored) };
                self.restore(path, item, stored, child, secrecy)
            }),
            Value::String(text)
                if is_untyped_secret && text == REDACTED && (stored.is_number() || stored.is_boolean()) =>
            {
                value.clone_from(stored);
                Ok(())
            }
            Value::String(text)
                if let Some(secrecy) = secrecy
                    && text.contains(REDACTED) =>
            {
                // The stored value is used only if it would be shown as exactly this text.
                let mut shown = stored.clone();
                secrecy.redact(&mut shown, Audience::Others);
                let secret = if shown == *text { stored.as_str() } else { None };
                match secret {
                    // The text is loaded again with substitution, so a `$` in the secret must be escaped.
                    Some(secret) if self.has_variables => *text = secret.replace('$', "$$"),
                    Some(secret) => secret.clone_into(text),
                    None if secrecy == Secrecy::Url || text == REDACTED => return Err(path),
                    // The text merely contains the placeholder's word, so it is a new secret.
                    None => {}
                }
                Ok(())
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Ok(()),
        }
    }
}

/// Finds the item of the `stored` list that corresponds to `item`. Items are matched by name, so that reordering a list
/// never restores a secret into another item.
pub(super) fn counterpart<'s>(item: &Value, position: usize, stored: &'s Value) -> &'s Value {
    // A body mutation has no `name`, and is identified by its `path`.
    let id = if item["name"].is_null() && item["value"].is_string() { "path" } else { "name" };
    let is_same = |other: &&Value| other[id] == item[id];
    // The item at the same position is tried first, which decides between items with equal or missing names.
    let mut all = [&stored[position]].into_iter().chain(stored.as_array().into_iter().flatten());
    all.find(is_same).unwrap_or(&Value::Null)
}

#[cfg(test)]
#[path = "redact_test.rs"]
mod tests;
