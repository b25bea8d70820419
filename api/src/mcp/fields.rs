//! A JSON object that preserves member order and raw values, so that a model sees a tool's schema as its author wrote
//! it.

use std::fmt;

use serde::de::{self, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

/// The members of a JSON object, in their original order and with unparsed values.
#[derive(Clone, Debug, Default)]
pub struct Fields(Vec<(String, Box<RawValue>)>);

/// Serializes a value whose serialization cannot fail.
pub(super) fn raw(value: &(impl Serialize + ?Sized)) -> Box<RawValue> {
    serde_json::value::to_raw_value(value).expect("text, numbers and objects always serialise")
}

impl Fields {
    /// Parses an object. Returns `None` if the value is not an object or has a duplicate member.
    pub fn read(value: &RawValue) -> Option<Self> {
        // `abridged` shortens a value that is a long string, which the parser's error would otherwise copy.
        serde_json::from_str(crate::json::abridged(value.get())).ok()
    }

    /// Whether the object has no members.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A member's value.
    pub fn get(&self, name: &str) -> Option<&RawValue> {
        self.0.iter().find(|(existing, _)| existing == name).map(|(_, value)| &**value)
    }

    /// A member's value, if it is a string.
    pub fn text(&self, name: &str) -> Option<String> {
        serde_json::from_str(self.get(name)?.get()).ok()
    }

    /// A member's value, if it is a non-negative integer.
    pub fn number(&self, name: &str) -> Option<u64> {
        serde_json::from_str(self.get(name)?.get()).ok()
    }

    /// A member's value, if it is an object.
    pub fn object(&self, name: &str) -> Option<Self> {
        Self::read(self.get(name)?)
    }

    /// The member names.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| name.as_str())
    }

    /// All members that are objects, in order.
    pub fn objects(&self) -> impl Iterator<Item = (String, Self)> {
        self.0.iter().filter_map(|(name, value)| Some((name.clone(), Self::read(value)?)))
    }

    /// A member's elements, if it is an array.
    pub fn list(&self, name: &str) -> Option<Vec<Box<RawValue>>> {
        serde_json::from_str(self.get(name)?.get()).ok()
    }

    /// Replaces a member in place, or appends it.
    pub fn set(&mut self, name: &str, value: &(impl Serialize + ?Sized)) {
        let value = raw(value);
        match self.0.iter_mut().find(|(existing, _)| existing == name) {
            Some((_, existing)) => *existing = value,
            None => self.0.push((name.to_owned(), value)),
        }
    }

    /// Removes a member.
    pub fn remove(&mut self, name: &str) {
        self.0.retain(|(existing, _)| existing != name);
    }

    /// Edits a string member, if present.
    pub fn edit_text(&mut self, name: &str, change: impl FnOnce(&str) -> String) {
        if let Some(text) = self.text(name) {
            self.set(name, &change(&text));
        }
    }

    /// Edits each member that is an object.
    pub fn edit_objects(&mut self, change: impl Fn(&mut Self)) {
        for (_, value) in &mut self.0 {
            if let Some(mut object) = Self::read(value) {
                change(&mut object);
                *value = raw(&object);
            }
        }
    }

    /// Edits an object member, if present.
    pub fn edit(&mut self, name: &str, change: impl FnOnce(&mut Self)) {
        if let Some(mut object) = self.object(name) {
            change(&mut object);
            self.set(name, &object);
        }
    }

    /// Edits each object in an array member, or the member itself if it is an object.
    pub fn edit_each(&mut self, name: &str, change: impl Fn(&mut Self)) {
        let Some(list) = self.list(name) else { return self.edit(name, change) };
        let changed = list.into_iter().map(|element| match Self::read(&element) {
            Some(mut object) => {
                change(&mut object);
                raw(&object)
            }
            None => element,
        });
        self.set(name, &changed.collect::<Vec<_>>());
    }
}

impl Serialize for Fields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name.as_str(), value)))
    }
}

impl<'de> Deserialize<'de> for Fields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(FieldsVisitor)
    }
}

struct FieldsVisitor;

impl<'de> Visitor<'de> for FieldsVisitor {
    type Value = Fields;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Fields, A::Error> {
        let mut members: Vec<(String, Box<RawValue>)> = Vec::new();
        while let Some(member) = map.next_entry()? {
            members.push(member);
        }
        // Parsers disagree on which duplicate wins, so the server could see a different value than the gateway checked.
        let mut names: Vec<&str> = members.iter().map(|(name, _)| name.as_str()).collect();
        names.sort_unstable();
        if let Some([name, _]) = names.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(de::Error::custom(format_args!("`{name}` is given twice")));
        }
        Ok(Fields(members))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_keep_order_and_spelling() {
        let text = r#"{"z":1.0,"a":{"y":1e2,"b":[ 1, {"n":"x"} ]},"n":"x"}"#;
        let mut fields: Fields = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&fields).unwrap(), text);
        fields.edit("a", |a| a.edit_each("b", |one| one.edit_text("n", |n| format!("my {n}"))));
        fields.edit_each("n", |_| panic!("it is no object"));
        fields.remove("z");
        assert_eq!(
            serde_json::to_string(&fields).unwrap(),
            r#"{"a":{"y":1e2,"b":[1,{"n":"my x"}]},"n":"x"}"#
        );
        for wrong in [r#"{"a":1,"a":2}"#, "[]", "1"] {
            assert!(serde_json::from_str::<Fields>(wrong).is_err(), "{wrong}");
        }
    }
}
