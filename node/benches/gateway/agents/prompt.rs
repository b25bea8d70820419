//! A coding agent's request: a system prompt, tool definitions, and a conversation of tool calls that read source files.

use serde_json::{Value, json};

use crate::chat::{KILOBYTE, Model};

/// Real source code has as many escapes and as varied tokens as the files that an agent reads.
const SOURCES: [&str; 6] = [
    include_str!("../chat.rs"),
    include_str!("../goals.rs"),
    include_str!("../http1.rs"),
    include_str!("../load.rs"),
    include_str!("../options.rs"),
    include_str!("../scenarios.rs"),
];
const LINES_PER_RESULT: usize = 60;
const TOOLS: usize = 12;
const SYSTEM: &str = "You are a coding agent. Read the files that you need before you edit them. ";
const REMARK: &str = "I will read the next file.";

/// The API that the agent uses. The provider has OpenAI's, so Anthropic's is translated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    OpenAi,
    Anthropic,
}

impl Dialect {
    pub(super) fn path(self) -> &'static str {
        match self {
            Self::OpenAi => "/v1/chat/completions",
            Self::Anthropic => "/v1/messages",
        }
    }

    /// A streaming request of about `kilobytes` KB.
    pub(super) fn body(self, kilobytes: usize) -> Vec<u8> {
        let system = SYSTEM.repeat(40);
        let mut body = json!({"model": Model::Agent.name(), "stream": true, "max_tokens": 8_192});
        let mut messages = vec![json!({"role": "user", "content": "Make the tests pass."})];
        body["tools"] = (0..TOOLS).map(|number| self.tool(number)).collect();
        match self {
            Self::OpenAi => messages.insert(0, json!({"role": "system", "content": system})),
            Self::Anthropic => body["system"] = system.into(),
        }
        let mut bytes = body.to_string().len() + json!(messages).to_string().len();
        let mut lines = SOURCES.iter().flat_map(|source| source.lines()).cycle();
        while bytes < kilobytes * KILOBYTE {
            let result = lines.by_ref().take(LINES_PER_RESULT).collect::<Vec<_>>().join("\n");
            let turn = self.turn(&format!("call_{}", messages.len()), &result);
            bytes += json!(turn).to_string().len();
            messages.extend(turn);
        }
        // The provider finds the model only near the start or the end of the body.
        let fields = body.as_object_mut().expect("an object");
        let model = Model::Agent.name();
        fields.remove("model");
        fields.insert("messages".to_owned(), messages.into());
        format!("{{\"model\":\"{model}\",{}", &body.to_string()[1..]).into_bytes()
    }

    fn tool(self, number: usize) -> Value {
        let name = format!("read_{number}");
        let description = "Reads a file of the project. ".repeat(10);
        let schema =
            json!({"type": "object", "properties": {"path": {"type": "string"}}, "required": ["path"]});
        match self {
            Self::OpenAi => {
                json!({"type": "function", "function": {"name": name, "description": description, "parameters": schema}})
            }
            Self::Anthropic => json!({"name": name, "description": description, "input_schema": schema}),
        }
    }

    /// A tool call and its result.
    fn turn(self, id: &str, result: &str) -> [Value; 2] {
        let input = json!({"path": "src/main.rs"});
        match self {
            Self::OpenAi => {
                let function = json!({"name": "read_0", "arguments": input.to_string()});
                let call = json!({"id": id, "type": "function", "function": function});
                [
                    json!({"role": "assistant", "content": REMARK, "tool_calls": [call]}),
                    json!({"role": "tool", "tool_call_id": id, "content": result}),
                ]
            }
            Self::Anthropic => {
                let call = json!({"type": "tool_use", "id": id, "name": "read_0", "input": input});
                let result = json!({"type": "tool_result", "tool_use_id": id, "content": result});
                [
                    json!({"role": "assistant", "content": [{"type": "text", "text": REMARK}, call]}),
                    json!({"role": "user", "content": [result]}),
                ]
            }
        }
    }
}
