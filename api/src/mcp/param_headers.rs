//! The tool arguments that a client must repeat in `Mcp-Param-*` headers (MCP 2026-07-28, Streamable HTTP, "Custom
//! headers from tool parameters").

use serde_json::Value;

use crate::cursor::JsonCursor;

/// The max number of headers for one tool.
const MAX_HEADERS: usize = 64;

/// The annotated parameters of one tool: each header's name and the path to its argument.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ParamHeaders(Vec<(String, Vec<String>)>);

impl ParamHeaders {
    /// Reads the `x-mcp-header` annotations of an input schema. Only those reachable through `properties` count.
    pub fn read(schema: &Value) -> Self {
        let mut headers = Vec::new();
        let mut unvisited = vec![(Vec::new(), schema)];
        while let Some((path, schema)) = unvisited.pop()
            && headers.len() < MAX_HEADERS
        {
            for (name, property) in schema["properties"].as_object().into_iter().flatten() {
                unvisited.push(([&path[..], std::slice::from_ref(name)].concat(), property));
            }
            if let Some(name) = schema["x-mcp-header"].as_str() {
                headers.push((format!("mcp-param-{}", name.to_ascii_lowercase()), path));
            }
        }
        Self(headers)
    }

    /// Whether the tool has no annotated parameters.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The names and unencoded values of the headers for a call. A missing or null argument has no header.
    pub fn values<'a>(&'a self, arguments: &'a str) -> impl Iterator<Item = (&'a str, String)> {
        self.0.iter().filter_map(move |(header, path)| {
            // Only this value is parsed, because the arguments may be large.
            let json =
                path.iter().try_fold(JsonCursor::new(arguments), |json, name| json.member(name))?.take_raw();
            if json.starts_with(['[', '{']) {
                return None;
            }
            let value = match serde_json::from_str(json).ok()? {
                Value::String(text) => text,
                value @ (Value::Bool(_) | Value::Number(_)) => value.to_string(),
                Value::Null | Value::Array(_) | Value::Object(_) => return None,
            };
            Some((header.as_str(), value))
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn annotated_arguments_become_headers() {
        let headers = ParamHeaders::read(&json!({"properties": {
            "region": {"x-mcp-header": "Region"},
            "absent": {"x-mcp-header": "Absent"},
            "options": {"properties": {"dry": {"x-mcp-header": "Dry-Run"}}},
            "list": {"items": {"x-mcp-header": "Item"}},
        }}));
        let arguments = json!({"region": "eu", "absent": null, "options": {"dry": true}, "list": [1]});
        let arguments = arguments.to_string();
        let mut values: Vec<_> = headers.values(&arguments).collect();
        values.sort();
        assert_eq!(values, [("mcp-param-dry-run", "true".to_owned()), ("mcp-param-region", "eu".to_owned())]);
    }
}
