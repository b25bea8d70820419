//! Converts the `guardrails` of `config.yaml` (`proxy/guardrails/guardrail_initializers.py`).
//!
//! `Fields` holds the unread fields of a YAML mapping. Reading or taking a field removes it, `peek` does not, and
//! `finish` reports the rest as not imported.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::fields::{Fields, texts};
use super::report::Kind;
use super::{Import, backends, clouds, providers};

const REQUEST_MODES: [&str; 4] = ["pre_call", "during_call", "pre_mcp_call", "during_mcp_call"];
const RESPONSE_MODES: [&str; 2] = ["post_call", "post_mcp_call"];

/// Maps LiteLLM's name of each imported guardrail to the label that a Consumer needs for it to apply. The value is
/// `None` for a guardrail that applies to all Consumers.
pub(super) type Labels = BTreeMap<String, Option<String>>;

/// Writes a Guardrail for each entry that Tollgate can run, and reports the others.
pub(super) fn write(import: &mut Import<'_>, config: &mut Fields<'_>) {
    for mut entry in config.children("guardrails", &mut import.report) {
        let own_name = entry.text("guardrail_name").unwrap_or_default();
        let mut params = entry.child("litellm_params");
        let name = import.manifests.name("Guardrail", &own_name);
        let Some(rules) = rules(import, &name, &mut params) else {
            let reason = &format!(
                "Tollgate cannot run {name}. Vendors that have the generic guardrail API work through that"
            );
            import.report.add(Kind::Unenforced, entry.path, reason);
            continue;
        };

        let label = if params.flag("default_on") { None } else { Some(format!("guardrail-{name}")) };
        if let Some(label) = &label {
            let reason =
                format!("A request cannot ask for it. It covers the Consumers that have the label {label}");
            import.report.changed(entry.path.clone(), &reason);
        }
        let labels: BTreeMap<_, _> = label.iter().map(|label| (label, "enabled")).collect();
        let spec = json!({"match": {"labels": labels}, "rules": rules});
        import.manifests.push(json!({"kind": "Guardrail", "metadata": {"name": name}, "spec": spec}));
        import.guardrails.insert(own_name, label);
        params.finish(&mut import.report);
        entry.finish(&mut import.report);
    }
}

/// Returns the Consumer labels that enable the guardrails in a key's or team's `metadata`. If one of those guardrails
/// was not imported, the field stays unread, so that it is reported.
pub(super) fn labels(import: &Import<'_>, metadata: &mut Fields<'_>) -> Vec<String> {
    let Some(names) = metadata.peek("guardrails").and_then(texts) else { return Vec::new() };
    if names.iter().all(|name| import.guardrails.contains_key(name)) {
        // Taking the field marks it as read, so that it is not reported.
        metadata.take("guardrails");
    }
    names.iter().filter_map(|name| import.guardrails.get(name)?.clone()).collect()
}

/// Builds the rules of a Guardrail. Returns `None` if Tollgate has no equivalent of it.
fn rules(import: &mut Import<'_>, name: &str, params: &mut Fields<'_>) -> Option<Vec<Value>> {
    let modes = params.texts("mode");
    if modes != ["logging_only"] {
        return enforcing_rules(import, name, params, &modes);
    }
    // A guardrail that only logs checks requests and responses, and changes neither.
    let both = ["pre_call".to_owned(), "post_call".to_owned()];
    let mut rules = enforcing_rules(import, name, params, &both)?;
    for rule in &mut rules {
        rule["action"] = "Monitor".into();
        rule["restore"] = Value::Null;
    }
    Some(rules)
}

/// The rules of a guardrail that blocks or masks in these LiteLLM `modes`.
fn enforcing_rules(
    import: &mut Import<'_>,
    name: &str,
    params: &mut Fields<'_>,
    modes: &[String],
) -> Option<Vec<Value>> {
    let has = |known: &[&str]| modes.iter().any(|mode| known.contains(&&**mode));
    let timeout = params.number("timeout");
    // A rule without `applyTo` checks requests.
    let mut rule = match (has(&REQUEST_MODES), has(&RESPONSE_MODES)) {
        (true, true) => json!({"applyTo": "Both"}),
        (true, false) => json!({}),
        (false, true) => json!({"applyTo": "Responses"}),
        (false, false) => return None,
    };
    let kind = params.text("guardrail")?;
    rule["name"] = kind.replace('_', "-").into();
    rule["action"] = "Mask".into();
    // `hide-secrets` uses a built-in detector. Every other kind calls a service.
    rule["service"] = match &*kind {
        "hide-secrets" => {
            rule["detect"] = json!(["secrets"]);
            return Some(vec![rule]);
        }
        "generic_guardrail_api" => generic(import, name, params)?,
        "presidio" => presidio(import, params)?,
        "bedrock" => bedrock(import, name, params)?,
        "openai_moderation" => {
            rule["action"] = "Block".into();
            openai_moderation(import, name, params)
        }
        _ => return None,
    };
    // The timeout is limited to between 1 ms and 60 s.
    rule["service"]["timeout"] =
        timeout.map(|seconds| format!("{:.0}ms", (seconds * 1e3).clamp(1.0, 6e4))).into();
    Some(if kind == "presidio" { presidio_rules(rule, params) } else { vec![rule] })
}

/// The `service` of a rule that calls Presidio.
fn presidio(import: &Import<'_>, params: &mut Fields<'_>) -> Option<Value> {
    let url = address(import, params, "presidio_analyzer_api_base", "PRESIDIO_ANALYZER_API_BASE")?;
    params.take("presidio_anonymizer_api_base"); // The gateway masks by itself.
    let url = if import.variables.evaluate(&url)?.contains("://") { url } else { format!("http://{url}") };

    // A rule has one threshold, so thresholds for single entities stay unread and are reported.
    let threshold = |all: &Value| if all.as_object()?.len() == 1 { all["ALL"].as_f64() } else { None };
    let percent = params.take_if("presidio_score_thresholds", threshold).map_or(0.0, |score| score * 100.0);
    // Formatting and parsing rounds the float to an integer without a cast.
    let percent = format!("{:.0}", percent.clamp(0.0, 100.0)).parse::<u8>().ok();
    let language = params.text("presidio_language");
    Some(json!({"type": "Presidio", "url": url, "language": language, "scoreThresholdPercent": percent}))
}

/// The `service` of a rule that calls a Bedrock guardrail. Also writes the backend for it.
fn bedrock(import: &mut Import<'_>, name: &str, params: &mut Fields<'_>) -> Option<Value> {
    let identifier = params.template("guardrailIdentifier")?;
    let version = params.text("guardrailVersion")?;
    // `clouds::bedrock` expects a model and may edit it. The identifier stands in, because its ARN can name the region.
    let connection =
        clouds::bedrock(import, providers::named("bedrock")?, params, &mut identifier.clone()).ok()?;
    let backend = import.manifests.name("AIServiceBackend", &format!("guardrail-{name}"));
    backends::write_connection(import, &backend, connection);
    Some(json!({
        "type": "Bedrock",
        "backend": backend,
        "guardrailIdentifier": identifier,
        "guardrailVersion": version,
    }))
}

/// The `service` of a rule that calls OpenAI's moderation API.
fn openai_moderation(import: &mut Import<'_>, name: &str, params: &mut Fields<'_>) -> Value {
    let url = params.template("api_base").unwrap_or_else(|| "https://api.openai.com/v1".to_owned());
    let key = params.template("api_key").unwrap_or_else(|| import.variables.reference("OPENAI_API_KEY"));
    let key = secret(import, name, &key);
    json!({"type": "OpenAIModeration", "url": url, "apiKeyRef": key, "model": params.text("model")})
}

/// The `service` of a rule that calls the generic guardrail API.
fn generic(import: &mut Import<'_>, name: &str, params: &mut Fields<'_>) -> Option<Value> {
    let url = address(import, params, "api_base", "GENERIC_GUARDRAIL_API_BASE")?;
    let key = params.template("api_key").map(|key| secret(import, name, &key));
    let is_lenient = params.take_if("fail_on_error", Value::as_bool) == Some(false);
    let fails_open =
        params.text("unreachable_fallback").is_some_and(|fallback| fallback == "fail_open") || is_lenient;
    let parameters =
        params.take_if("additional_provider_specific_params", |all| all.is_object().then(|| all.clone()));
    Some(json!({
        "type": "Generic",
        "url": url,
        "apiKeyRef": key,
        "failOpen": fails_open.then_some(true),
        "parameters": parameters,
    }))
}

/// One rule for the entities that are masked, and one for those that are blocked.
fn presidio_rules(mut rule: Value, params: &mut Fields<'_>) -> Vec<Value> {
    let scope = params.text("presidio_filter_scope");
    // Unless the mode covers only responses, the filter scope decides. A null `applyTo` means requests.
    if rule["applyTo"] != "Responses" {
        rule["applyTo"] = match scope.as_deref() {
            Some("input") => Value::Null,
            Some("output") => "Responses".into(),
            Some(_) | None => "Both".into(),
        };
    }
    let restores = params.flag("output_parse_pii") && rule["applyTo"] != "Responses";
    // With `restore`, masked values are put back into the response.
    let with_restore = |mut rule: Value| {
        rule["restore"] = restores.then_some(true).into();
        rule
    };
    let is_known = |action: &Value| action == "MASK" || action == "BLOCK";
    let read =
        |all: &Value| all.as_object().filter(|all| !all.is_empty() && all.values().all(is_known)).cloned();
    let Some(entities) = params.take_if("pii_entities_config", read) else { return vec![with_restore(rule)] };

    let mut rules = Vec::new();
    for (litellm_action, action) in [("BLOCK", "Block"), ("MASK", "Mask")] {
        let names: Vec<_> =
            entities.iter().filter(|(_, wanted)| *wanted == litellm_action).map(|(name, _)| name).collect();
        if names.is_empty() {
            continue;
        }
        let mut rule = if litellm_action == "MASK" { with_restore(rule.clone()) } else { rule.clone() };
        rule["name"] = litellm_action.to_lowercase().into();
        rule["action"] = action.into();
        rule["service"]["entities"] = json!(names);
        rules.push(rule);
    }
    rules
}

/// The URL in `field`, or else in the environment variable. `None` unless it has a value now.
fn address(import: &Import<'_>, params: &mut Fields<'_>, field: &str, variable: &str) -> Option<String> {
    let url = params.template(field).or_else(|| import.variables.first_set(&[variable]));
    url.filter(|url| import.variables.evaluate(url).is_some())
}

/// Writes a Secret with a guardrail's API key, and returns the reference to it.
fn secret(import: &mut Import<'_>, name: &str, key: &str) -> Value {
    let secret = import.manifests.add("Secret", &format!("guardrail-{name}"), json!({"apiKey": key}));
    json!({"name": secret, "key": "apiKey"})
}
