//! Decodes vLLM's output constraints: `guided_json`, `guided_choice` and `guided_regex`, and their successors in
//! `structured_outputs`. Envoy AI Gateway takes them too.

use crate::canonical::{JsonSchema, OutputFormat, Request, TextConstraint, TextRule};
use crate::dialects::fields::Fields;
use crate::error::Untranslatable;
use crate::scan::unescape;

/// The field names of the three kinds of constraint.
#[derive(Clone, Copy)]
struct Names {
    json: &'static str,
    choice: &'static str,
    regex: &'static str,
}

const TOP_LEVEL: Names = Names { json: "guided_json", choice: "guided_choice", regex: "guided_regex" };
const IN_STRUCTURED_OUTPUTS: Names = Names { json: "json", choice: "choice", regex: "regex" };

/// Sets the request's format or constraint. A request may have only one constraint on its output.
pub(super) fn decode(fields: &mut Fields<'_>, request: &mut Request) -> Result<(), Untranslatable> {
    decode_named(fields, TOP_LEVEL, request)?;
    let Some(mut outputs) = fields.object("structured_outputs")? else { return Ok(()) };
    decode_named(&mut outputs, IN_STRUCTURED_OUTPUTS, request)?;
    outputs.finish_strictly()
}

fn decode_named(fields: &mut Fields<'_>, names: Names, request: &mut Request) -> Result<(), Untranslatable> {
    let Names { json, choice, regex } = names;
    let is_constrained = request.format.is_some() || request.constraint.is_some();
    // At most one of the three fields may be set, and none if the request already has a constraint.
    let allowed_count = usize::from(!is_constrained);
    let first_excess = [json, choice, regex].into_iter().filter(|name| fields.has(name)).nth(allowed_count);
    if let Some(name) = first_excess {
        return Err(fields.refuse(name, "the request has another constraint on the output."));
    }

    // The schema can also be written as a string.
    let schema =
        fields.json_as(json, |value| unescape::string(value.json).unwrap_or(value.json.into()).into())?;
    if let Some(schema) = schema {
        let schema = JsonSchema { name: None, description: None, schema, strict: None };
        request.format = Some(OutputFormat::JsonSchema(schema));
    }

    let one_of = fields.optional(choice)?.map(|choices| (choice, TextRule::OneOf(choices)));
    let pattern = fields.optional(regex)?.map(|pattern| (regex, TextRule::Regex(pattern)));
    if let Some((name, rule)) = one_of.or(pattern) {
        request.constraint = Some(TextConstraint { rule, path: fields.path_of(name) });
    }
    Ok(())
}
