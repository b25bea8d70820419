//! The kinds of text that a stream delivers in pieces.

/// The kind of a streamed text, which decides how it may be rewritten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TextKind {
    /// Any text.
    Plain,
    /// A tool's arguments, which are JSON with escapes of their own.
    Arguments,
    /// A tool's input that is not JSON.
    ToolInput,
    /// Thinking, which the provider may sign.
    Signed,
}
