//! Decodes vLLM's output constraints: `guided_json`, `guided_choice` and `guided_regex`, and their successors in
//! `structured_outputs`. Envoy AI Gateway takes them too.

use crate::canonical::{JsonSchema, OutputFormat, Request, TextConstraint, TextRule};
use crate::dialects::fields::Fields;
use crate::error::Untranslatable;
use crate::scan::unescape;

pub(super) fn decode(fields: &mut Fields<'_>, request: &mut Request) -> Result<(), Untranslatable> {
    decode_named(fields, ["guided_json", "guided_choice", "guided_regex"], request)?;
    let Some(mut outputs) = fields.object("structured_outputs")? else { return Ok(()) };
    decode_named(&mut outputs, ["json", "choice", "regex"], request)?;
    outputs.finish_strictly()
}

fn decode_named(
    fields: &mut Fields<'_>,
    names @ [json, choice, regex]: [&str; 3],
    request: &mut Request,
) -> Result<(), Untranslatable> {
    let earlier = usize::from(request.format.is_some() || request.constraint.is_some());
    if let Some(name) = names.into_iter().filter(|name| fields.has(name)).nth(1 - earlier) {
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
