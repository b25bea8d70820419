//! Raw JSON values, and paths to values in the client's request.

use std::fmt;

use serde::{Serialize, Serializer};
use serde_json::value::RawValue;
use smallvec::SmallVec;

/// JSON that is forwarded unparsed, such as schemas and cache markers. Values are compared by their text.
#[derive(Clone, Debug)]
pub(crate) struct Json(pub(crate) Box<RawValue>);

impl Json {
    /// The JSON text.
    pub(crate) fn get(&self) -> &str {
        self.0.get()
    }
}

impl PartialEq for Json {
    fn eq(&self, other: &Self) -> bool {
        self.get() == other.get()
    }
}

impl From<&RawValue> for Json {
    fn from(value: &RawValue) -> Self {
        Self(value.to_owned())
    }
}

impl Serialize for Json {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

/// Most paths fit in this many bytes. Every content part has a path, but only error messages use it, so building a path
/// should not allocate.
const INLINE_BYTES: usize = 32;

/// The path to a value in the client's request, such as `messages[2].content[0]`. It does not affect the request's
/// meaning, so all paths compare equal.
#[derive(Default)]
pub(crate) struct JsonPath(SmallVec<u8, INLINE_BYTES>);

impl JsonPath {
    /// The path to member `name` of this object.
    pub(crate) fn member(&self, name: &str) -> Self {
        let dot: &[u8] = if self.0.is_empty() { b"" } else { b"." };
        self.extended([dot, name.as_bytes(), b""])
    }

    /// The path to element `index` of this array.
    pub(crate) fn element(&self, index: usize) -> Self {
        self.extended([b"[", itoa::Buffer::new().format(index).as_bytes(), b"]"])
    }

    fn extended(&self, segments: [&[u8]; 3]) -> Self {
        let mut path = SmallVec::from(self.0.as_slice());
        for segment in segments {
            path.extend(segment);
        }
        Self(path)
    }
}

/// Copies the bytes in bulk. A derived `Clone` would copy them one by one.
impl Clone for JsonPath {
    fn clone(&self) -> Self {
        Self(SmallVec::from(self.0.as_slice()))
    }
}

impl fmt::Display for JsonPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(std::str::from_utf8(&self.0).expect("a path is built from UTF-8 strings"))
    }
}

impl fmt::Debug for JsonPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl PartialEq for JsonPath {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}
