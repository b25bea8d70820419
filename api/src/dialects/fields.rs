//! Reads a client's JSON object field by field, tracking each field's path for error messages.
//!
//! Every field must be consumed or explicitly ignored; [`Fields::finish`] reports or refuses the rest. An unknown field
//! therefore cannot be lost silently in translation. Values remain slices of the body until they are consumed. `null`
//! is treated as absent, as in all the APIs.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use crate::canonical::{Json, JsonPath};
use crate::dropped::{self, Dropped};
use crate::error::Untranslatable;
use crate::json::abridged;
use crate::scan::unescape;
use crate::slice::{Elements, Members, Slice};

/// The dropped fields of one request, shared by all its objects.
type DroppedLog = Rc<RefCell<Dropped>>;

/// The fields of an object that have not been consumed yet.
pub(super) struct Fields<'a> {
    remaining: Members<'a>,
    /// Accepts alternative spellings of a field name.
    name_matcher: Option<fn(&str, &str) -> bool>,
    dropped: DroppedLog,
}

/// A value that is either a string or a list of typed parts.
pub(super) enum TextOrParts<'a> {
    Text(String),
    Parts(Objects<'a>),
}

/// An element of a list of strings, objects, or both.
pub(super) enum TextOrObject<'a> {
    Text(String, JsonPath),
    Object(Fields<'a>),
}

/// A lazy iterator over the objects in a list.
#[derive(Default)]
pub(super) struct Objects<'a> {
    /// Set instead of `elements` if the client sent one object in place of a list.
    single: Option<Fields<'a>>,
    elements: Option<(Elements<'a>, DroppedLog)>,
}

impl<'a> Fields<'a> {
    /// The top-level object of a body that passed [`peek`](crate::peek).
    pub(super) fn of_body(body: &'a [u8]) -> Result<Self, Untranslatable> {
        let members = std::str::from_utf8(body).ok().and_then(Slice::of).and_then(Slice::members);
        let remaining =
            members.ok_or_else(|| Untranslatable::new("The request body is not a valid JSON object."))?;
        Ok(Self { remaining, name_matcher: None, dropped: DroppedLog::default() })
    }

    /// Reads `value` as an object. The closure supplies its path for errors.
    fn of(
        value: Slice<'a>,
        dropped: &DroppedLog,
        path: impl FnOnce() -> JsonPath,
    ) -> Result<Self, Untranslatable> {
        let json = value.json;
        match value.members() {
            Some(remaining) => Ok(Self { remaining, name_matcher: None, dropped: Rc::clone(dropped) }),
            None => Err(type_error::<Object>(json, &path())),
        }
    }

    /// Reads `value`, which was consumed from the field `name`, as an object.
    pub(super) fn nested(&self, name: &str, value: Slice<'a>) -> Result<Self, Untranslatable> {
        Self::of(value, &self.dropped, || self.path_of(name))
    }

    /// Reads `value`, which was consumed from the field `name`, as a list of objects.
    fn list(&self, name: &str, value: Slice<'a>) -> Result<Objects<'a>, Untranslatable> {
        let json = value.json;
        match value.elements() {
            Some(elements) => {
                Ok(Objects { single: None, elements: Some((elements, Rc::clone(&self.dropped))) })
            }
            None => Err(type_error::<Vec<IgnoredAny>>(json, &self.path_of(name))),
        }
    }

    /// Also accepts the field names for which `matcher(actual, expected)` is true.
    pub(super) fn with_name_matcher(self, matcher: fn(&str, &str) -> bool) -> Self {
        Self { name_matcher: Some(matcher), ..self }
    }

    /// Returns a function that tells whether a name in the body (`actual`) is the expected name.
    fn matcher(&self) -> impl Fn(&str, &str) -> bool + use<> {
        let matcher = self.name_matcher;
        move |actual, name| actual == name || matcher.is_some_and(|is_match| is_match(actual, name))
    }

    /// The path of this object.
    pub(super) fn path(&self) -> JsonPath {
        self.remaining.path()
    }

    /// The path of the field `name`.
    pub(super) fn path_of(&self, name: &str) -> JsonPath {
        self.path().member(name)
    }

    /// Whether the field is present and not `null`.
    pub(super) fn has(&self, name: &str) -> bool {
        self.peek(name).is_some()
    }

    /// Consumes the field without parsing it.
    pub(super) fn raw(&mut self, name: &str) -> Option<Slice<'a>> {
        let is_match = self.matcher();
        self.remaining.take(|actual| is_match(actual, name)).filter(|value| value.json != "null")
    }

    /// Consumes and parses an optional field.
    pub(super) fn optional<T: Readable<'a>>(&mut self, name: &str) -> Result<Option<T>, Untranslatable> {
        self.raw(name).map(|value| read(value.json, || self.path_of(name))).transpose()
    }

    /// Consumes and parses a required field.
    pub(super) fn required<T: Readable<'a>>(&mut self, name: &str) -> Result<T, Untranslatable> {
        self.optional(name)?.ok_or_else(|| self.missing(name))
    }

    /// Returns the field's raw JSON without consuming it.
    pub(super) fn peek(&self, name: &str) -> Option<&'a str> {
        let is_match = self.matcher();
        let found = self.remaining.iter().find(|(actual, json)| is_match(actual, name) && *json != "null");
        found.map(|(_, json)| json)
    }

    /// Consumes the field as raw JSON.
    pub(super) fn json(&mut self, name: &str) -> Result<Option<Json>, Untranslatable> {
        self.json_as(name, |value| value.json.to_owned())
    }

    /// Consumes the field and converts it to JSON with `convert`.
    pub(super) fn json_as(
        &mut self,
        name: &str,
        convert: impl FnOnce(Slice<'a>) -> String,
    ) -> Result<Option<Json>, Untranslatable> {
        self.raw(name).map(|value| self.validate_json(name, convert(value))).transpose()
    }

    /// Validates JSON that was derived from the field `name`.
    pub(super) fn validate_json(&self, name: &str, json: String) -> Result<Json, Untranslatable> {
        let checked = RawValue::from_string(json).map_err(|error| parse_error(&error, &self.path_of(name)));
        checked.map(Json)
    }

    /// Consumes an object field.
    pub(super) fn object(&mut self, name: &str) -> Result<Option<Self>, Untranslatable> {
        self.raw(name).map(|value| self.nested(name, value)).transpose()
    }

    /// Consumes a required object field.
    pub(super) fn required_object(&mut self, name: &str) -> Result<Self, Untranslatable> {
        self.object(name)?.ok_or_else(|| self.refuse(name, "it is missing."))
    }

    /// Consumes a list of objects. An absent field is an empty list.
    pub(super) fn objects(&mut self, name: &str) -> Result<Objects<'a>, Untranslatable> {
        self.raw(name).map_or(Ok(Objects::default()), |value| self.list(name, value))
    }

    /// Consumes a list of strings and objects. An absent field is an empty list.
    pub(super) fn texts_or_objects(
        &mut self,
        name: &str,
    ) -> Result<impl Iterator<Item = Result<TextOrObject<'a>, Untranslatable>> + use<'a>, Untranslatable>
    {
        let mut elements = self.objects(name)?.elements;
        Ok(std::iter::from_fn(move || {
            let (elements, dropped) = elements.as_mut()?;
            let value = elements.next()?;
            let path = elements.path();
            Some(if value.json.starts_with('"') {
                read(value.json, || path.clone()).map(|text| TextOrObject::Text(text, path))
            } else {
                Fields::of(value, dropped, || path).map(TextOrObject::Object)
            })
        }))
    }

    /// Consumes a list of objects or a single object. An absent field is an empty list.
    pub(super) fn one_or_more(&mut self, name: &str) -> Result<Objects<'a>, Untranslatable> {
        match self.raw(name) {
            Some(value) if value.json.starts_with('{') => {
                let single = Some(self.nested(name, value)?);
                Ok(Objects { single, elements: None })
            }
            Some(value) => self.list(name, value),
            None => Ok(Objects::default()),
        }
    }

    /// Consumes a string or a list of objects.
    pub(super) fn text_or_parts(&mut self, name: &str) -> Result<Option<TextOrParts<'a>>, Untranslatable> {
        let Some(value) = self.raw(name) else { return Ok(None) };
        if value.json.starts_with('[') {
            self.list(name, value).map(|parts| Some(TextOrParts::Parts(parts)))
        } else {
            read(value.json, || self.path_of(name)).map(|text| Some(TextOrParts::Text(text)))
        }
    }

    /// Consumes all remaining fields, and returns them as JSON text to append to an object, such as `,"a":1,"b":2`.
    pub(super) fn take_remaining(&mut self) -> String {
        let mut rest = String::new();
        for (member, json) in self.remaining.iter() {
            let name = serde_json::to_string(member).expect("a string always serializes");
            rest.extend([",", &name, ":", json]);
        }
        self.remaining.discard(|_| true);
        rest
    }

    /// Drops *hints*: fields that only tune the request, so that it can be served without them. Each hint that the
    /// client set to a real value is logged, so that the client can be told that it was dropped.
    pub(super) fn drop_hints(&mut self, names: &[&str]) {
        let is_match = self.matcher();
        for (actual, json) in self.remaining.iter() {
            if !dropped::is_unset(json) && json != "{}" && names.iter().any(|name| is_match(actual, name)) {
                self.dropped.borrow_mut().hint(self.path_of(actual));
            }
        }
        self.ignore(names);
    }

    /// Drops this whole object. It is reported to the client under its path, followed by its type `kind`.
    pub(super) fn drop_as(self, kind: &str) {
        self.dropped.borrow_mut().hint(self.path_of(kind));
    }

    /// Discards fields that the gateway handles itself, or that a client copied from an earlier response.
    pub(super) fn ignore(&mut self, names: &[&str]) {
        let is_match = self.matcher();
        self.remaining.discard(|actual| names.iter().any(|name| is_match(actual, name)));
    }

    /// The error that refuses the field `name`. `reason` completes the sentence and ends with a period.
    pub(super) fn refuse(&self, name: &str, reason: &str) -> Untranslatable {
        Untranslatable::unsupported(self.path_of(name), reason)
    }

    /// Refuses the field `name` unless it is absent or equal to one of the raw JSON values in `allowed`.
    pub(super) fn allow_only(
        &mut self,
        name: &str,
        allowed: &[&str],
        reason: &str,
    ) -> Result<(), Untranslatable> {
        match self.raw(name) {
            Some(value) if !allowed.contains(&value.json) => Err(self.refuse(name, reason)),
            Some(_) | None => Ok(()),
        }
    }

    /// Whether every field was consumed or is `null`.
    pub(super) fn is_empty(&self) -> bool {
        self.remaining.iter().all(|(_, json)| json == "null")
    }

    /// Drops or refuses each field that was not consumed, as [`Dropped::unknown`] decides. A second copy of a consumed
    /// field is always refused, because the gateway and the client may disagree on which copy counts.
    pub(super) fn finish(self) -> Result<(), Untranslatable> {
        if self.is_empty() {
            return Ok(());
        }
        // If alternative spellings are accepted, two spellings of one name are duplicates too.
        let key =
            |name: &str| if self.name_matcher.is_some() { dropped::normalize(name) } else { name.to_owned() };
        let consumed: BTreeSet<String> = self.remaining.consumed().map(key).collect();
        for (name, json) in self.remaining.iter().filter(|(_, json)| *json != "null") {
            if consumed.contains(&key(name)) {
                return Err(self.refuse(name, "it appears twice."));
            }
            self.dropped.borrow_mut().unknown(self.path_of(name), name, json)?;
        }
        Ok(())
    }

    /// Refuses any field that was not consumed. This is for objects such as Gemini's `{"googleSearch": {}}`, where a
    /// field's name is the type of a tool or of content. Dropping such a field would lose the whole tool or content.
    pub(super) fn finish_strictly(self) -> Result<(), Untranslatable> {
        self.refuse_first().map_or(Ok(()), Err)
    }

    /// The error that refuses the first field that was not consumed, if there is one.
    pub(super) fn refuse_first(&self) -> Option<Untranslatable> {
        let (name, _) = self.remaining.iter().find(|(_, json)| *json != "null")?;
        Some(dropped::no_such_field(self.path_of(name)))
    }

    /// Finishes the top-level object, and returns what was dropped from the whole request.
    pub(super) fn finish_body(self) -> Result<Dropped, Untranslatable> {
        let dropped = Rc::clone(&self.dropped);
        self.finish().map(|()| dropped.take())
    }

    /// The error for a missing required field.
    pub(super) fn missing(&self, name: &str) -> Untranslatable {
        let path = self.path_of(name);
        let message = format!("`{path}` is missing.");
        Untranslatable::at(path.to_string(), message)
    }
}

/// A type that a field can be parsed as.
pub(super) trait Readable<'a>: Sized {
    fn of(json: &'a str) -> serde_json::Result<Self>;
}

/// A fast path for strings, which make up most of a request.
impl<'a> Readable<'a> for Cow<'a, str> {
    fn of(json: &'a str) -> serde_json::Result<Self> {
        unescape::string(json).map_or_else(|| serde_json::from_str(json).map(Cow::Owned), Ok)
    }
}

impl<'a> Readable<'a> for String {
    fn of(json: &'a str) -> serde_json::Result<Self> {
        Cow::of(json).map(Cow::into_owned)
    }
}

/// Implements `Readable` through serde. `abridged` shortens a long string first, because serde's type error would quote
/// all of it.
macro_rules! readable {
    ($($type:ty),*) => {
        $(impl<'a> Readable<'a> for $type {
            fn of(json: &'a str) -> serde_json::Result<Self> {
                serde_json::from_str(abridged(json))
            }
        })*
    };
}

readable!(bool, u64, i64, f64, Vec<String>);

impl<'a> Readable<'a> for &'a RawValue {
    fn of(json: &'a str) -> serde_json::Result<Self> {
        serde_json::from_str(json)
    }
}

/// Parses `value`. The closure supplies its path for errors.
fn read<'a, T: Readable<'a>>(value: &'a str, path: impl FnOnce() -> JsonPath) -> Result<T, Untranslatable> {
    T::of(value).map_err(|error| parse_error(&error, &path()))
}

impl<'a> Iterator for Objects<'a> {
    type Item = Result<Fields<'a>, Untranslatable>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(single) = self.single.take() {
            return Some(Ok(single));
        }
        let (elements, dropped) = self.elements.as_mut()?;
        let value = elements.next()?;
        Some(Fields::of(value, dropped, || elements.path()))
    }
}

/// Used only to make serde report "expected an object".
#[derive(Deserialize)]
#[serde(expecting = "an object")]
struct Object {
    /// Without a flattened field, serde would also accept an array.
    #[serde(flatten)]
    _members: IgnoredAny,
}

/// The error for a `value` that could not be read as a `T`.
fn type_error<'a, T: Deserialize<'a>>(value: &'a str, path: &JsonPath) -> Untranslatable {
    match serde_json::from_str::<T>(abridged(value)) {
        Err(error) => parse_error(&error, path),
        // `Slice::members` also returns `None` for a valid object that has too many members to index.
        Ok(_) => Untranslatable::at(path.to_string(), format!("`{path}` has too many fields.")),
    }
}

fn parse_error(error: &serde_json::Error, path: &JsonPath) -> Untranslatable {
    let error = error.to_string();
    // serde's position is relative to the value, not the body, so it would be misleading.
    let cause = error.split(" at line ").next().unwrap_or_default();
    // The body is valid JSON, so an error about a hex escape can only mean an unpaired surrogate.
    let is_surrogate = cause.ends_with("hex escape");
    let cause =
        if is_surrogate { "it has an unpaired UTF-16 surrogate, such as half of an emoji" } else { cause };
    Untranslatable::at(path.to_string(), format!("`{path}` is invalid: {cause}."))
}
