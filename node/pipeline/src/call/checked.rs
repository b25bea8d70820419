//! The proof that content has passed its Guardrails and ContentLogs.
//!
//! The sender takes only [`Checked`] bodies, and only this crate can make one. So a protocol that forgets to hand its
//! content to the driver does not compile. A protocol may still edit what was checked, for example to replace an ID.

use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use tollgate_api::mcp::Message;

/// Content that the driver has checked, or that the gateway has written itself.
#[derive(Clone, Debug)]
pub struct Checked<T>(T);

/// An MCP message that may go to a server.
pub type CheckedMessage = Checked<Message>;

impl<T> Checked<T> {
    pub(crate) const fn new(content: T) -> Self {
        Self(content)
    }

    /// Edits the content, or converts it to another form.
    pub fn map<U>(self, edit: impl FnOnce(T) -> U) -> Checked<U> {
        Checked(edit(self.0))
    }

    pub fn into_inner(self) -> T {
        self.0
    }
}

impl Checked<Bytes> {
    pub const fn empty() -> Self {
        Self(Bytes::new())
    }
}

/// These make the gateway's own messages, such as a ping. They must not be given a client's content.
impl CheckedMessage {
    pub fn request(id: &(impl Serialize + ?Sized), method: &str, params: &(impl Serialize + ?Sized)) -> Self {
        Self(Message::request(id, method, params))
    }

    pub fn notification(method: &str, params: &(impl Serialize + ?Sized)) -> Self {
        Self(Message::notification(method, params))
    }

    pub fn result(id: &RawValue, result: &(impl Serialize + ?Sized)) -> Self {
        Self(Message::result(id, result))
    }

    pub fn failure(id: &RawValue, code: i64, message: &str) -> Self {
        Self(Message::failure(id, code, message))
    }
}

impl CheckedMessage {
    /// The message as the body of an HTTP request.
    pub fn to_body(&self) -> Checked<Bytes> {
        Checked(self.0.to_json().into())
    }
}

impl<T> Deref for Checked<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Checked<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

/// The node that has checked a message may pass it to the node that holds the server's connection.
impl Serialize for CheckedMessage {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for CheckedMessage {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Message::deserialize(deserializer).map(Self)
    }
}
