//! What a text is for in a request or a response.

/// The part that a text plays.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// The instructions of the application.
    System,
    /// A user's message, or the input of a model that does not chat.
    User,
    /// What a model has written.
    Assistant,
    /// The name, description or schema of a tool.
    ToolDefinition,
    /// The name or the arguments of a tool that is called.
    ToolCall,
    /// What a tool has returned, including files.
    ToolResult,
    /// An attached or uploaded file.
    File,
    /// Metadata, and all text of an unknown API.
    #[default]
    Other,
    /// What the provider needs unchanged to do the call, such as a setting or the URL of an image.
    Parameter,
}

impl Role {
    /// A phrase that names the role in a message for people.
    pub const fn description(self) -> &'static str {
        match self {
            Self::System => "the system prompt",
            Self::User => "a user's input",
            Self::Assistant => "a model's output",
            Self::ToolDefinition => "a tool's definition",
            Self::ToolCall => "a tool call",
            Self::ToolResult => "a tool result",
            Self::File => "a file",
            Self::Other => "other text",
            Self::Parameter => "a parameter",
        }
    }
}
