//! Extracts the tool calls and tool definitions from a body of any dialect, and converts them to the format of OpenAI's
//! Chat Completions. Callers then have to understand only that one format.

use serde_json::{Value, json};

use super::place::FREE_FORM;

/// The members that hold a tool's arguments, and those that hold their schema.
const ARGUMENTS: [&str; 3] = ["arguments", "args", "input"];
const SCHEMAS: [&str; 4] = ["parameters", "input_schema", "inputSchema", "parametersJsonSchema"];

/// The tools of one body.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Tools {
    /// The calls, each like an element of OpenAI's `tool_calls`.
    pub calls: Vec<Value>,
    /// The definitions, each like an element of OpenAI's `tools`.
    pub definitions: Vec<Value>,
}

impl Tools {
    /// Reads an API body or an MCP `tools/call` request. A body that is not JSON has no tools.
    pub fn read(body: &[u8]) -> Self {
        let mut tools = Self::default();
        let json: Value = serde_json::from_slice(body).unwrap_or_default();
        if json["method"] == "tools/call" {
            tools.add_call(&json["params"], &json);
        } else {
            tools.walk(&json, "", false);
        }
        tools
    }

    /// Collects the tools in `value`, which is held by the member named `member`. `is_definition` is set inside a list
    /// of tool definitions. `serde_json` has limited the depth, which bounds the recursion.
    fn walk(&mut self, value: &Value, member: &str, is_definition: bool) {
        for element in value.as_array().into_iter().flatten() {
            self.walk(element, member, is_definition);
        }
        let Some(object) = value.as_object() else { return };

        let kind = value["type"].as_str().unwrap_or_default();
        let is_call = matches!(member, "function_call" | "functionCall" | "toolUse")
            || kind.ends_with("tool_use")
            || kind.ends_with("_call");
        if is_definition && value["name"].is_string() {
            let function = json!({
                "name": value["name"],
                "description": value["description"].as_str().unwrap_or_default(),
                "parameters": first_of(value, &SCHEMAS).unwrap_or(&json!({})),
            });
            self.definitions.push(json!({"type": "function", "function": function}));
        } else if member == "tool_calls" {
            self.add_call(object.get("custom").unwrap_or(&value["function"]), value);
        } else if is_call {
            self.add_call(value, value);
        } else {
            for (name, child) in object.iter().filter(|(name, _)| !FREE_FORM.contains(&name.as_str())) {
                self.walk(child, name, is_definition || name == "tools" || name == "functions");
            }
        }
    }

    /// Adds a call. `function` has its name and arguments, and `holder` its ID. They may be the same object.
    fn add_call(&mut self, function: &Value, holder: &Value) {
        let Some(name) = function["name"].as_str() else { return };
        let arguments = match first_of(function, &ARGUMENTS) {
            Some(Value::String(text)) if !text.is_empty() => text.clone(),
            Some(Value::String(_)) | None => "{}".to_owned(),
            Some(json) => json.to_string(),
        };
        let id = first_of(holder, &["call_id", "toolUseId", "id"]).and_then(Value::as_str);
        self.calls.push(call(id.unwrap_or_default(), name, &arguments));
    }
}

/// Builds an element of OpenAI's `tool_calls`.
pub fn call(id: &str, name: &str, arguments: &str) -> Value {
    json!({"id": id, "type": "function", "function": {"name": name, "arguments": arguments}})
}

fn first_of<'v>(object: &'v Value, names: &[&str]) -> Option<&'v Value> {
    names.iter().map(|name| &object[name]).find(|value| !value.is_null())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_dialect_gives_the_same_call_and_definition() {
        let schema = json!({"properties": {"name": {"type": "string"}}});
        let function = json!({"name": "f", "description": "d", "parameters": schema});
        let arguments = json!({"name": "x"});
        let text = arguments.to_string();
        for body in [
            json!({"tools": [{"function": function}], "messages": [{"tool_calls": [call("c", "f", &text)]}]}),
            json!({"tools": [function], "input": [{"type": "function_call", "call_id": "c", "name": "f", "arguments": text}]}),
            json!({"tools": [{"name": "f", "description": "d", "input_schema": schema}],
                   "content": [{"type": "tool_use", "id": "c", "name": "f", "input": arguments}]}),
            json!({"tools": [{"functionDeclarations": [function]}],
                   "contents": [{"parts": [{"functionCall": {"id": "c", "name": "f", "args": arguments}}]}]}),
        ] {
            let expected = Tools {
                calls: vec![call("c", "f", &text)],
                definitions: vec![json!({"type": "function", "function": function})],
            };
            assert_eq!(Tools::read(body.to_string().as_bytes()), expected, "{body}");
        }
    }
}
