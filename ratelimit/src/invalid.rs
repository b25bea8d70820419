//! The validation error for windows, selectors and prices. They are validated when proposed and again when applied.

/// An invalid field of a definition.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: expected {expected}")]
pub struct InvalidField {
    /// The field name.
    pub field: &'static str,
    /// The expected value, usually followed by the actual one.
    pub expected: String,
}

impl InvalidField {
    pub(crate) fn new(field: &'static str, expected: impl Into<String>) -> Self {
        Self { field, expected: expected.into() }
    }
}
