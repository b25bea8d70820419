//! Converts a client's tools to functions, the only kind of tool that other models support, and converts their calls
//! back.
//!
//! | client tool | becomes |
//! | --- | --- |
//! | `function` | the same |
//! | `custom`: free text, optionally with a grammar | a function with one string parameter, `input`; the grammar is added to its description |
//! | `image_generation` | image output, for models that support it |
//! | `namespace` | its tools, named `namespace__tool`; a name that is too long loses its beginning |
//! | `tool_search` run by the client | a function; the tools that it finds are added to the request |
//! | `tool_search` run by OpenAI | dropped: deferred tools are sent up front |
//! | `web_search` | the provider's own search (see `dialects/web_search.rs`) |
//! | `web_search` without web access | dropped: only OpenAI has the page cache that it searches. Codex always sends it |
//!
//! Reading a field from `Fields` consumes it, and `finish` drops or refuses those that are left. `finish_strictly`
//! refuses them all. `allow_only` refuses a field unless it is absent or has one of the listed JSON values.
//! `drop_hints` drops fields that only tune a request, and reports them to the client.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::canonical::{ClientTool, ImageOutput, Json, Tool, ToolKind, VendorExtension, WebSearch};
use crate::dialects::extensions;
use crate::dialects::fields::{Fields, Objects};
use crate::error::Untranslatable;

/// The APIs' limit on the length of a function name.
const MAX_NAME_BYTES: usize = 64;
/// The max length of a namespace's name. It is limited because each tool of the namespace keeps a copy.
const MAX_NAMESPACE_BYTES: usize = 256;

/// The parameter schema of a custom tool.
const CUSTOM_TOOL_SCHEMA: &str = r#"{"type":"object","properties":{"input":{"type":"string","description":"The tool's whole input, as it is."}},"required":["input"],"additionalProperties":false}"#;

/// The name of the tool search function.
pub(super) const SEARCH: &str = "tool_search";

/// Hints about when the model sees a tool and what its results look like.
const TOOL_HINTS: &[&str] = &["defer_loading", "output_schema"];

/// The tools collected from a request so far.
#[derive(Default)]
pub(super) struct ToolSet {
    pub(super) tools: Vec<Tool>,
    /// The names of `tools`.
    names: BTreeSet<String>,
    /// The client's name and type of each tool that was converted, keyed by the function name that the model sees.
    pub(super) client_tools: BTreeMap<String, ClientTool>,
    /// Server-side tools, which only one provider supports.
    pub(super) server_tools: Vec<VendorExtension>,
    pub(super) image_output: Option<ImageOutput>,
    pub(super) web_search: Option<WebSearch>,
}

impl ToolSet {
    /// Adds a list of tools, from the top level or from an input item.
    pub(super) fn add(&mut self, tools: Objects<'_>) -> Result<(), Untranslatable> {
        for tool in tools {
            self.add_one(None, tool?)?;
        }
        Ok(())
    }

    /// The function name of the tool that an earlier call refers to. A call of a top-level tool may repeat the tool's
    /// name as its namespace, and that namespace is ignored.
    pub(super) fn called_name(&self, namespace: Option<&str>, name: String) -> String {
        let is_top_level = namespace == Some(&name) && self.names.contains(&name);
        if is_top_level { name } else { function_name(namespace, &name) }
    }

    fn add_one(&mut self, namespace: Option<&str>, mut tool: Fields<'_>) -> Result<(), Untranslatable> {
        let kind: String = tool.required("type")?;
        match kind.as_str() {
            "function" => self.function(namespace, tool),
            "custom" => self.custom(namespace, tool),
            "namespace" if namespace.is_none() => {
                let name: String = tool.required("name")?;
                if name.len() > MAX_NAMESPACE_BYTES {
                    return Err(
                        tool.refuse("name", &format!("it is longer than {MAX_NAMESPACE_BYTES} bytes."))
                    );
                }
                tool.drop_hints(&["description"]);
                let inner = tool.objects("tools")?;
                tool.finish()?;
                for tool in inner {
                    self.add_one(Some(&name), tool?)?;
                }
                Ok(())
            }
            "image_generation" => {
                self.image_output = Some(super::images::tool(tool)?);
                Ok(())
            }
            "tool_search" => match tool.optional::<String>("execution")?.as_deref() {
                Some("client") => self.search(tool),
                Some(_) | None => Ok(()),
            },
            "web_search" | "web_search_2025_08_26"
                if tool.optional("external_web_access")? == Some(false) =>
            {
                tool.drop_as("web_search");
                Ok(())
            }
            kind if super::search::TYPES.contains(&kind) => {
                self.web_search = Some(super::search::decode_tool(tool)?);
                Ok(())
            }
            _ => {
                if let Some(extension) = extensions::tool(Some(&kind), &mut tool)? {
                    self.server_tools.push(extension);
                    return tool.finish_strictly();
                }
                let reason = format!("only functions and custom tools are supported, not `{kind}`.");
                Err(tool.refuse("type", &reason))
            }
        }
    }

    fn function(&mut self, namespace: Option<&str>, mut tool: Fields<'_>) -> Result<(), Untranslatable> {
        let client_tool = decode_client_tool(ToolKind::Function, namespace, &mut tool)?;
        let function = Tool {
            name: function_name(namespace, &client_tool.name),
            description: tool.optional("description")?,
            schema: tool.json("parameters")?,
            strict: tool.optional("strict")?,
            streams_input: None,
            cache: tool.json("cache_control")?,
        };
        self.register(client_tool, function, tool)
    }

    fn custom(&mut self, namespace: Option<&str>, mut tool: Fields<'_>) -> Result<(), Untranslatable> {
        let client_tool = decode_client_tool(ToolKind::Custom, namespace, &mut tool)?;
        let mut description: Option<String> = tool.optional("description")?;
        if let Some(mut format) = tool.object("format")? {
            let kind: String = format.required("type")?;
            if kind == "grammar" {
                let syntax: String = format.required("syntax")?;
                let grammar: String = format.required("definition")?;
                let before = description.map_or_default(|text| text + "\n\n");
                description = Some(format!("{before}Its input matches this {syntax} grammar:\n{grammar}"));
            }
            format.finish()?;
        }
        let schema = RawValue::from_string(CUSTOM_TOOL_SCHEMA.to_owned())
            .expect("the custom tool schema is valid JSON");
        let name = function_name(namespace, &client_tool.name);
        let function = Tool {
            name,
            description,
            schema: Some(Json(schema)),
            strict: None,
            streams_input: None,
            cache: None,
        };
        self.register(client_tool, function, tool)
    }

    fn search(&mut self, mut tool: Fields<'_>) -> Result<(), Untranslatable> {
        let client_tool = ClientTool { kind: ToolKind::Search, namespace: None, name: SEARCH.to_owned() };
        let function = Tool {
            name: SEARCH.to_owned(),
            description: tool.optional("description")?,
            schema: tool.json("parameters")?,
            strict: None,
            streams_input: None,
            cache: None,
        };
        self.register(client_tool, function, tool)
    }

    /// Registers a tool. `client_tool` is its identity for the client, `function` is what the model sees, and `rest` is
    /// the unread fields of its definition. A repeated definition, for example from a tool search, is ignored.
    fn register(
        &mut self,
        client_tool: ClientTool,
        function: Tool,
        mut rest: Fields<'_>,
    ) -> Result<(), Untranslatable> {
        rest.drop_hints(TOOL_HINTS);
        rest.allow_only("async", &["false"], "asynchronous tools are not supported.")?;
        // A plain tool is a top-level function. It needs no entry in `client_tools`, because nothing is converted.
        let is_plain = client_tool.kind == ToolKind::Function && client_tool.namespace.is_none();
        let is_name_taken = self.names.contains(&function.name);
        let is_same_tool = match self.client_tools.get(&function.name) {
            Some(earlier) => *earlier == client_tool,
            // An earlier tool without an entry was plain.
            None => is_plain,
        };
        if is_name_taken && !is_same_tool {
            let reason = format!("the tool's translated name `{}` is used by another tool.", function.name);
            return Err(rest.refuse("name", &reason));
        }
        rest.finish()?;
        if is_name_taken {
            return Ok(());
        }
        if !is_plain {
            self.client_tools.insert(function.name.clone(), client_tool);
        }
        self.names.insert(function.name.clone());
        self.tools.push(function);
        Ok(())
    }
}

/// Decodes a tool's identity. `allowed_callers` must include `direct`, because only OpenAI supports programmatic calls.
fn decode_client_tool(
    kind: ToolKind,
    namespace: Option<&str>,
    tool: &mut Fields<'_>,
) -> Result<ClientTool, Untranslatable> {
    if let Some(callers) = tool.optional::<Vec<String>>("allowed_callers")?
        && !callers.iter().any(|caller| caller == "direct")
    {
        return Err(tool.refuse("allowed_callers", "only direct tool calls are supported."));
    }
    Ok(ClientTool { kind, namespace: namespace.map(str::to_owned), name: tool.required("name")? })
}

/// The function name that the model sees for a tool: `namespace__name`, cut to its last `MAX_NAME_BYTES`.
pub(super) fn function_name(namespace: Option<&str>, name: &str) -> String {
    let Some(namespace) = namespace.filter(|namespace| !namespace.is_empty()) else { return name.to_owned() };
    let mut full_name = format!("{namespace}__{name}");
    let excess = full_name.len().saturating_sub(MAX_NAME_BYTES);
    let start = (excess..=full_name.len()).find(|index| full_name.is_char_boundary(*index)).unwrap_or(0);
    full_name.split_off(start)
}

/// The arguments of the function that represents a custom tool.
#[derive(Deserialize, Serialize)]
struct CustomToolArguments<'a> {
    #[serde(borrow)]
    input: Cow<'a, str>,
}

/// Wraps a custom tool's input as the arguments of its function.
pub(super) fn arguments(input: &str) -> String {
    let text = CustomToolArguments { input: Cow::Borrowed(input) };
    // The 0 is the expected size, which is not known here.
    String::from_utf8(crate::dialects::to_sized_json(&text, 0)).expect("JSON is UTF-8")
}

/// Parses complete arguments as JSON, falling back to an empty object.
pub(super) fn parse_arguments(arguments: &str) -> Box<RawValue> {
    RawValue::from_string(arguments.to_owned())
        .or_else(|_| RawValue::from_string("{}".to_owned()))
        .expect("an empty object is JSON")
}

/// Extracts a custom tool's input. If the model ignored the schema, the raw arguments are the input.
pub(super) fn input(arguments: &str) -> Cow<'_, str> {
    serde_json::from_str(arguments).map_or(Cow::Borrowed(arguments), |CustomToolArguments { input }| input)
}
