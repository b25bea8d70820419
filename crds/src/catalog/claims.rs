//! What the sources claim about each model besides its price: its shutdown date, and what it accepts in a request.
//!
//! `claims.txt` has the claims of this release's sources. Its dates apply as they are. Its other claims are only compared
//! with the table of model rules, by a test. An import stores the claims that have changed since, as PriceLists.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

use serde_json::{Map, Value, json};
use tollgate_api_types::canonical::Effort;
use tollgate_api_types::endpoint::Schema;
use tollgate_api_types::model_rules::{Family, Hint, ModelRules, Samplers, Thinking};

use super::{MAX_PATTERN_BYTES, Vendor, litellm};
use crate::schema::parse_unix_day;

/// Each line has a vendor, a model, a shutdown date or `-`, and the features that the model has (`+`) or lacks (`-`).
const BUILT_IN_LINES: &str = include_str!("claims.txt");

const FORCED_TOOLS: &str = "forced-tools";
const STRICT: &str = "strict";
const SAMPLERS: &str = "samplers";
const ALWAYS_THINKS: &str = "always-thinks";
/// LiteLLM's fields for the features other than efforts.
const FEATURES: [(&str, &str); 4] = [
    ("supports_forced_tool_use", FORCED_TOOLS),
    ("bedrock_converse_supports_strict_tools", STRICT),
    ("supports_sampling_params", SAMPLERS),
    ("thinking_always_on", ALWAYS_THINKS),
];

static BUILT_IN: LazyLock<Claims> =
    LazyLock::new(|| Claims(BUILT_IN_LINES.lines().filter_map(parse).collect()));

/// The claims of a source, by vendor and model. They print as the lines of `claims.txt`.
#[derive(Debug, Default)]
pub struct Claims(BTreeMap<(Vendor, String), Claim>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Claim {
    shutdown: Option<String>,
    features: BTreeMap<&'static str, bool>,
}

impl Claims {
    /// Reads LiteLLM's JSON.
    pub fn read(text: &str) -> Result<Self, String> {
        let json: Value = serde_json::from_str(text.trim_start_matches('\u{feff}'))
            .map_err(|error| format!("not valid JSON: {error}"))?;
        let models: Vec<_> = json.as_object().into_iter().flat_map(litellm::by_vendor).collect();
        if models.is_empty() {
            return Err("expected LiteLLM's JSON, because only that has rules and shutdown dates".to_owned());
        }
        let mut claims = Self::default();
        for (vendor, key, model) in models {
            let name = litellm::model_name(key, model);
            let Some(vendor) = vendor.filter(|vendor| vendor.position().is_some()) else { continue };
            // Vertex AI has dates of its own for Gemini.
            let is_vertex =
                model["litellm_provider"].as_str().is_some_and(|name| name.starts_with("vertex_ai"));
            let vendor = if is_vertex && !name.contains("claude") { Vendor::Vertex } else { vendor };
            let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'*';
            let is_variant = name.contains('/') && !vendor.is_reseller();
            let is_name = (1..=MAX_PATTERN_BYTES).contains(&name.len()) && name.bytes().all(is_plain);
            let claim = Claim::read(vendor, model);
            if is_name && !is_variant && claim != Claim::default() {
                claims.0.entry((vendor, name.to_ascii_lowercase())).or_insert(claim);
            }
        }
        Ok(claims)
    }

    /// Adds the built-in dates before `today`, because the sources stop listing a model after its shutdown.
    #[must_use]
    pub fn with_past_shutdowns(mut self, today: &str) -> Self {
        for (key, Claim { shutdown, .. }) in
            BUILT_IN.0.iter().filter(|(_, claim)| claim.shutdown.as_deref().is_some_and(|date| date < today))
        {
            self.0
                .entry(key.clone())
                .or_insert_with(|| Claim { shutdown: shutdown.clone(), ..Claim::default() });
        }
        self
    }

    /// A PriceList entry for each model whose claims are not the built-in ones, and change anything.
    pub fn changed_entries(&self) -> Vec<Value> {
        let mut entries = Vec::new();
        for (key @ (vendor, model), claim) in &self.0 {
            let known = BUILT_IN.0.get(key).cloned().unwrap_or_default();
            let mut entry = Map::new();
            if let Some(date) = claim.shutdown.as_ref().filter(|_| claim.shutdown != known.shutdown) {
                entry.insert("shutdownDate".to_owned(), json!(date));
            }
            let rules =
                if claim.features == known.features { Map::new() } else { claim.corrections(*vendor, model) };
            if !rules.is_empty() {
                entry.insert("rules".to_owned(), rules.into());
            }
            if !entry.is_empty() {
                entry.extend([("vendor".to_owned(), json!(vendor)), ("models".to_owned(), json!([model]))]);
                entries.push(entry.into());
            }
        }
        entries
    }
}

/// The day on which a vendor shuts a model down, as of this release.
pub(crate) fn shutdown(vendor: Vendor, model: &str) -> Option<&'static str> {
    BUILT_IN.0.get(&(vendor, model.to_ascii_lowercase()))?.shutdown.as_deref()
}

/// The newest of a vendor's models that has a price and no shutdown date, and whose name is `prefix`, a version and
/// `suffix`.
pub fn newest_model(vendor: &str, prefix: &str, suffix: &str) -> Option<&'static str> {
    let vendor = Vendor::named(vendor)?;
    let version = |name: &str| {
        let numbers = name.strip_prefix(prefix)?.strip_suffix(suffix)?.split(['.', '-']);
        numbers.map(|number| number.parse::<u8>().ok()).collect::<Option<Vec<u8>>>()
    };
    let current = vendor.models().filter(|name| shutdown(vendor, name).is_none());
    current.filter_map(|name| Some((version(name)?, name))).max().map(|(_, name)| name)
}

impl Claim {
    fn read(vendor: Vendor, model: &Value) -> Self {
        let shutdown = model["deprecation_date"].as_str().filter(|date| parse_unix_day(date).is_some());
        let mut features = BTreeMap::new();
        if schema_of(vendor).is_some() {
            features
                .extend(FEATURES.iter().filter_map(|(field, name)| Some((*name, model[*field].as_bool()?))));
            let levels = model["reasoning_effort_levels"].as_array();
            for name in Effort::ALL.map(Effort::name) {
                let is_listed = levels.map(|levels| levels.iter().any(|level| level == name));
                let is_supported = is_listed.or(model[format!("supports_{name}_reasoning_effort")].as_bool());
                features.extend(is_supported.map(|is_supported| (name, is_supported)));
            }
        }
        Self { shutdown: shutdown.map(str::to_owned), features }
    }

    /// The rules that would make the built-in ones agree with the claim.
    fn corrections(&self, vendor: Vendor, model: &str) -> Map<String, Value> {
        let mut rules = Map::new();
        let Some(schema) = schema_of(vendor) else { return rules };
        let table = ModelRules::built_in(schema, model);
        let claimed = |feature: &str| self.features.get(feature).copied();
        let mut correct = |name: &str, value: Value| rules.insert(name.to_owned(), value);

        if let Some(efforts) = self.corrected_efforts(&table) {
            correct("efforts", json!(efforts));
        }
        if claimed(FORCED_TOOLS).is_some_and(|accepts| accepts != table.accepts_forced_tools.unwrap_or(true))
        {
            correct("acceptsForcedTools", json!(claimed(FORCED_TOOLS)));
        }
        let mut rejected: Vec<Hint> = table.rejected_fields.unwrap_or_default().iter().collect();
        if schema == Schema::AwsBedrock && claimed(STRICT) == Some(rejected.contains(&Hint::Strict)) {
            rejected.retain(|hint| *hint != Hint::Strict);
            rejected.extend((claimed(STRICT) == Some(false)).then_some(Hint::Strict));
            correct("rejectedFields", rejected.into_iter().map(Hint::name).collect());
        }
        // For other models, these two fields do not say that a request is rejected.
        if table.is(Family::Claude) {
            if claimed(SAMPLERS) == Some(table.samplers == Some(Samplers::None)) {
                correct(
                    "samplers",
                    json!(if claimed(SAMPLERS) == Some(true) { "TemperatureOrTopP" } else { "None" }),
                );
            }
            if claimed(ALWAYS_THINKS) == Some(table.thinking != Some(Thinking::Always)) {
                correct(
                    "thinking",
                    json!(if claimed(ALWAYS_THINKS) == Some(true) { "Always" } else { "Adaptive" }),
                );
            }
        }
        rules
    }

    /// The model's efforts, if the claim changes them. A model that thinks within a budget has none of its own.
    fn corrected_efforts(&self, table: &ModelRules) -> Option<Vec<&'static str>> {
        if table.family.is_none() || matches!(table.thinking, Some(Thinking::Budget | Thinking::Never)) {
            return None;
        }
        let in_table = |effort: &Effort| table.efforts.is_none_or(|efforts| efforts.contains(*effort));
        let is_accepted = |effort: &Effort| {
            // LiteLLM also lists efforts that it replaces: the two below `low` for Claude, and `none` for Gemini.
            let is_translated = (table.is(Family::Claude) && *effort < Effort::Low)
                || (table.thinking == Some(Thinking::Level) && *effort == Effort::None);
            let claimed = self.features.get(effort.name()).filter(|_| !is_translated);
            claimed.copied().unwrap_or_else(|| in_table(effort))
        };
        let differs = Effort::ALL.iter().any(|effort| is_accepted(effort) != in_table(effort));
        differs.then(|| Effort::ALL.into_iter().filter(is_accepted).map(Effort::name).collect())
    }
}

/// The API of a vendor whose models the table of rules describes.
fn schema_of(vendor: Vendor) -> Option<Schema> {
    let schemas = [
        (Vendor::OpenAi, Schema::OpenAi),
        (Vendor::Anthropic, Schema::Anthropic),
        (Vendor::Google, Schema::GcpVertexAi),
        (Vendor::Aws, Schema::AwsBedrock),
    ];
    schemas.into_iter().find(|(known, _)| *known == vendor).map(|(_, schema)| schema)
}

/// Reads a line of `claims.txt`. Returns `None` for a comment.
fn parse(line: &'static str) -> Option<((Vendor, String), Claim)> {
    let mut words = line.split(' ');
    let key = (Vendor::named(words.next()?)?, words.next()?.to_owned());
    let shutdown = words.next().filter(|date| *date != "-").map(str::to_owned);
    let features = words.map(|word| (&word[1..], word.starts_with('+'))).collect();
    Some((key, Claim { shutdown, features }))
}

impl fmt::Display for Claims {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for ((vendor, model), Claim { shutdown, features }) in &self.0 {
            write!(f, "{} {model} {}", vendor.name(), shutdown.as_deref().unwrap_or("-"))?;
            for (name, has) in features {
                write!(f, " {}{name}", if *has { '+' } else { '-' })?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "claims_test.rs"]
mod tests;
