//! Looks up a model's built-in [`ModelRules`] in `built_in.txt`.
//!
//! Each JSON line of that file has model name patterns and some rules. Several lines can match a model. Each rule then
//! comes from the first line that sets it.

use std::sync::LazyLock;

use serde::Deserialize;

use super::ModelRules;
use crate::endpoint::Schema;

static ROWS: LazyLock<Vec<BuiltInRule>> = LazyLock::new(|| {
    let lines = include_str!("built_in.txt").lines().filter(|line| line.starts_with('{'));
    let parse = |line| {
        let mut row: BuiltInRule = serde_json::from_str(line).expect("a test parses every line");
        row.models = row.models.iter().flat_map(|pattern| expand_braces(pattern)).collect();
        row
    };
    lines.map(parse).collect()
});

/// Where a model runs.
#[derive(Clone, Copy, Debug)]
pub struct Host<'a> {
    /// The backend's API.
    pub schema: Schema,
    /// The name of the backend's `provider` preset, if it has one.
    pub preset: Option<&'a str>,
}

impl From<Schema> for Host<'_> {
    fn from(schema: Schema) -> Self {
        Self { schema, preset: None }
    }
}

/// A line of `built_in.txt`. An empty list of schemas or presets matches any.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BuiltInRule {
    models: Vec<String>,
    #[serde(default)]
    schemas: Vec<String>,
    #[serde(default)]
    presets: Vec<String>,
    rules: ModelRules,
}

impl ModelRules {
    /// The built-in rules of `model`, which is the name that the provider gets.
    pub fn built_in<'a>(host: impl Into<Host<'a>>, model: &str) -> Self {
        let host = host.into();
        let name = lookup_name(host.schema, model);
        let rows = ROWS.iter().filter(|row| row.applies_to(host, &name));
        rows.fold(Self::default(), |rules, row| rules.or(row.rules))
    }
}

impl BuiltInRule {
    fn applies_to(&self, host: Host<'_>, name: &str) -> bool {
        let allows = |listed: &[String], value: Option<&str>| {
            listed.is_empty() || listed.iter().any(|one| Some(one.as_str()) == value)
        };
        allows(&self.schemas, Some(host.schema.name()))
            && allows(&self.presets, host.preset)
            && self.models.iter().any(|pattern| matches(pattern, name))
    }
}

/// The name that the patterns are compared with. It is in lower case, and lacks what surrounds the name of one of
/// OpenAI's models: in a fine-tune (`ft:gpt-4.1:acme::id`), at Bedrock (`us.openai.gpt-6-sol`), or in the name of an
/// Azure deployment (`EU_GPT-5-Codex`).
fn lookup_name(schema: Schema, model: &str) -> String {
    let name = model.to_ascii_lowercase();
    if let Some(tuned) = name.strip_prefix("ft:") {
        return tuned.split(':').next().unwrap_or(tuned).to_owned();
    }
    if schema == Schema::AzureOpenAi {
        let start = name.replace('_', "-").find("gpt-").unwrap_or(0);
        return name[start..].replace('_', "-");
    }
    match name.split_once("openai.") {
        Some((_, base)) => base.to_owned(),
        None => name,
    }
}

/// Turns `a{b,c}` into `ab` and `ac`.
fn expand_braces(pattern: &str) -> Vec<String> {
    let Some((before, rest)) = pattern.split_once('{') else { return vec![pattern.to_owned()] };
    let (choices, after) = rest.split_once('}').expect("a test parses every line");
    choices.split(',').flat_map(|choice| expand_braces(&format!("{before}{choice}{after}"))).collect()
}

/// Whether `name` matches `pattern`, in which `*` stands for any text.
fn matches(pattern: &str, name: &str) -> bool {
    let Some((first, others)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = others.rsplit_once('*').unwrap_or(("", others));
    let Some(between) = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last)) else {
        return false;
    };
    // The pieces between the first and the last `*` must occur in order.
    middle.split('*').try_fold(between, |rest, piece| Some(rest.split_once(piece)?.1)).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model_rules::{Family, Samplers, Thinking};

    #[test]
    fn every_line_is_a_comment_or_a_valid_row() {
        let lines =
            include_str!("built_in.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        assert_eq!(lines.count(), ROWS.len());
        for row in ROWS.iter() {
            assert!(row.schemas.iter().all(|name| Schema::ALL.iter().any(|schema| schema.name() == name)));
            assert!(row.models.iter().all(|pattern| *pattern == pattern.to_ascii_lowercase()));
        }
    }

    #[test]
    fn a_model_is_recognized_under_each_providers_name_for_it() {
        use Family::{Claude, Gemini, GptOss, Nova, OpenAi};
        use Schema::{AwsBedrock, AzureOpenAi};
        #[rustfmt::skip]
        let rows = [
            (AwsBedrock,     "us.anthropic.claude-sonnet-4-5-20250929-v1:0",                               Some(Claude)),
            (AwsBedrock,     "arn:aws:bedrock:us-east-1:1:inference-profile/eu.anthropic.claude-opus-4-8", Some(Claude)),
            (AwsBedrock,     "global.amazon.nova-2-lite-v1:0",                                             Some(Nova)),
            (AwsBedrock,     "openai.gpt-oss-120b-1:0",                                                    Some(GptOss)),
            (AwsBedrock,     "us.openai.gpt-6-sol",                                                        Some(OpenAi)),
            (AwsBedrock,     "arn:aws:bedrock:us-east-1:1:application-inference-profile/a1b2c3",           None),
            (AzureOpenAi,    "our-deployment",                                                             Some(OpenAi)),
            (Schema::OpenAi, "ft:gpt-4.1:acme::claude",                                                    Some(OpenAi)),
            (Schema::OpenAi, "openai/gpt-5",                                                               None), // another gateway fits it
            (Schema::OpenAi, "google/gemini-2.5-pro",                                                      Some(Gemini)),
            (Schema::OpenAi, "olmo-3",                                                                     None),
        ];
        for (schema, model, family) in rows {
            assert_eq!(ModelRules::built_in(schema, model).family, family, "{model}");
        }
        assert_eq!(
            ModelRules::built_in(AzureOpenAi, "EU_GPT-5_Codex"),
            ModelRules::built_in(AzureOpenAi, "gpt-5-codex")
        );
    }

    #[test]
    fn each_generation_has_its_thinking_and_samplers() {
        use Samplers::{All, TemperatureOrTopP};
        use Thinking::{Adaptive, Always, Budget, BudgetOrAdaptive, Level, Never};
        #[rustfmt::skip]
        let rows = [
            ("claude-3-5-haiku-20241022",                  Some(Never),            Some(All)),
            ("claude-3-7-sonnet-20250219",                 Some(Budget),           Some(All)),
            ("claude-opus-4-20250514",                     Some(Budget),           Some(All)),
            ("claude-sonnet-4@20250514",                   Some(Budget),           Some(All)),
            ("claude-opus-4-1-20250805",                   Some(Budget),           Some(TemperatureOrTopP)),
            ("claude-haiku-4-5",                           Some(Budget),           Some(TemperatureOrTopP)),
            ("anthropic/claude-sonnet-4.5",                Some(Budget),           Some(TemperatureOrTopP)),
            ("eu.anthropic.claude-opus-4-5-20251101-v1:0", Some(Budget),           Some(TemperatureOrTopP)),
            ("claude-sonnet-4-6",                          Some(BudgetOrAdaptive), Some(TemperatureOrTopP)),
            ("claude-opus-4-8",                            Some(Adaptive),         Some(Samplers::None)),
            ("global.anthropic.claude-opus-5",             Some(Adaptive),         Some(Samplers::None)),
            ("claude-opus-5-20260724",                     Some(Adaptive),         Some(Samplers::None)),
            ("claude-sonnet-5@20260630",                   Some(Adaptive),         Some(Samplers::None)),
            ("claude-opus-5-5",                            Some(Always),           Some(Samplers::None)),
            ("claude-fable-5-1",                           Some(Always),           Some(Samplers::None)),
            ("gemini-1.5-pro-002",                         Some(Never),            None),
            ("gemini-2.0-flash",                           Some(Never),            None),
            ("gemini-2.5-flash-image",                     Some(Never),            None),
            ("gemini-2.5-flash-preview-09-25",             Some(Budget),           None),
            ("gemini-3.1-pro-preview",                     Some(Level),            None),
            ("gemini-flash-latest",                        Some(Level),            None), // whatever is newest
            ("gemma-4-31b",                                None,                   None),
            ("my-own-alias",                               None,                   None),
        ];
        for (model, thinking, samplers) in rows {
            let rules = ModelRules::built_in(Schema::OpenAi, model);
            assert_eq!((rules.thinking, rules.samplers), (thinking, samplers), "{model}");
        }
    }
}
