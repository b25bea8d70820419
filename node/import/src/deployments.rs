//! Reads `model_list`. LiteLLM calls each of its entries a deployment.
//!
//! `Fields` holds the unread fields of a YAML mapping. Reading a field removes it, `peek` does not, and `finish`
//! reports those that are left as not imported. Paths of Python files refer to LiteLLM's source. `rpm` and `tpm` are
//! requests and tokens per minute.

use serde_json::Value;

use super::backends::{self, Backends, DeploymentError, Requirements};
use super::fields::{Fields, scalar};
use super::limits::{self, Scope};
use super::mutations::{self, is_header_value};
use super::providers::{self, Api, PROVIDERS, Provider};
use super::report::Kind;
use super::settings::Sections;
use super::{Import, prices, tls};

/// The longest model name that budgets and price lists accept.
const MAX_NAME_BYTES: usize = 256;

/// One entry of `model_list`, converted.
pub(super) struct Deployment {
    /// The name or pattern that clients request.
    pub(super) name: String,
    /// Other names that a fallback may use: the model string and the ID.
    pub(super) other_names: Vec<String>,
    /// The `backendRef`, without weight and priority.
    pub(super) reference: Value,
    pub(super) shares: Shares,
    /// LiteLLM's priority. Deployments with a lower order are tried first.
    pub(super) order: Option<f64>,
    pub(super) timeout_s: Option<f64>,
    pub(super) stream_timeout_s: Option<f64>,
    pub(super) retries: Option<f64>,
    pub(super) access_groups: Vec<String>,
    /// Whether a Budget applies to its backend: its own spending or rate limit, or its provider's spending limit.
    pub(super) is_limited: bool,
}

/// The settings from which a deployment's load balancing weight may be derived.
#[derive(Clone, Copy)]
pub(super) struct Shares {
    pub(super) weight: Option<f64>,
    pub(super) rpm: Option<f64>,
    pub(super) tpm: Option<f64>,
}

#[derive(Default)]
pub(super) struct Deployments {
    pub(super) all: Vec<Deployment>,
    pub(super) backends: Backends,
}

/// The settings that apply to all entries.
struct Shared<'a> {
    /// The name and values of each entry of `credential_list`.
    credentials: Vec<(String, Fields<'a>)>,
    /// The defaults for each deployment's `litellm_params`.
    defaults: Fields<'a>,
    provider_budgets: Fields<'a>,
    /// Whether `rpm` and `tpm` are limits, and not only load balancing weights.
    enforces_rates: bool,
}

/// Reads all deployments. One that cannot be imported is reported and left out.
pub(super) fn read<'a>(
    import: &mut Import<'a>,
    config: &mut Fields<'a>,
    sections: &mut Sections<'a>,
) -> Deployments {
    let mut shared = read_shared(import, config, sections);
    let mut deployments = Deployments::default();
    let mut unused_credentials: Vec<String> =
        shared.credentials.iter().map(|(name, _)| name.clone()).collect();
    for entry in config.children("model_list", &mut import.report) {
        if let Some(params) = entry.peek("litellm_params") {
            unused_credentials.retain(|name| params["litellm_credential_name"] != *name);
        }
        for entry in expand_catch_all(import, entry) {
            let path =
                entry.peek("model_name").and_then(scalar).map(|name| format!("{} ({name})", entry.path));
            let path = path.unwrap_or_else(|| entry.path.clone());
            match read_one(import, entry, &shared, &mut deployments.backends) {
                Ok(deployment) => deployments.all.push(deployment),
                Err(reason) => import.report.add(Kind::LeftOut, path, &reason.to_string()),
            }
        }
    }

    for name in unused_credentials {
        import.report.dropped(format!("credential_list ({name})"), "No model uses these credentials");
    }
    write_provider_budgets(import, &mut shared.provider_budgets, &deployments.backends);
    shared.provider_budgets.finish(&mut import.report);
    deployments
}

/// Reads the settings that apply to all entries of `model_list`.
fn read_shared<'a>(
    import: &mut Import<'a>,
    config: &mut Fields<'a>,
    sections: &mut Sections<'a>,
) -> Shared<'a> {
    let mut credentials = Vec::new();
    for mut entry in config.children("credential_list", &mut import.report) {
        credentials
            .push((entry.text("credential_name").unwrap_or_default(), entry.child("credential_values")));
        entry.finish(&mut import.report);
    }
    let mut shared = Shared {
        credentials,
        defaults: sections.router.child("default_litellm_params"),
        provider_budgets: sections.router.child("provider_budget_config"),
        enforces_rates: enforces_rates(import, &mut sections.router),
    };
    if let Some(setting) = import.variables.first_set(&["SSL_VERIFY"]) {
        shared.defaults.set_default("ssl_verify", &setting.into());
    }
    // These fields of `litellm_settings` (`sections.library`) are defaults for every call (`main.py`).
    for name in ["api_base", "api_key", "api_version", "headers", "organization", "ssl_verify"] {
        if let Some(value) = sections.library.take(name) {
            shared.defaults.set_default(name, &value);
        }
    }
    shared
}

/// Whether `rpm` and `tpm` are limits. Otherwise they are only weights (`router_strategy/simple_shuffle.py`,
/// `router_utils/pre_call_checks/model_rate_limit_check.py`).
fn enforces_rates(import: &mut Import<'_>, router: &mut Fields<'_>) -> bool {
    let strategy = router.text("routing_strategy").filter(|name| name != "simple-shuffle");
    if strategy.is_some() {
        import
            .report
            .changed(router.path_of("routing_strategy"), "Tollgate balances by weight and backend health");
    }
    let (enforced, others): (Vec<_>, Vec<_>) = router
        .texts("optional_pre_call_checks")
        .into_iter()
        .partition(|name| name == "enforce_model_rate_limits");
    for name in others {
        import.report.unread(router.path_of(&format!("optional_pre_call_checks.{name}")), &name);
    }
    let has_checks = router.flag("enable_pre_call_checks");
    if has_checks {
        let reason = "rpm and tpm are enforced, but the length of a prompt is checked only by the provider";
        import.report.changed(router.path_of("enable_pre_call_checks"), reason);
    }
    has_checks || !enforced.is_empty() || strategy.is_some_and(|name| name.starts_with("usage-based"))
}

/// Expands an entry with `model: "*"` and no address or key, which lets clients name any provider, into one entry per
/// provider. Any other entry is returned unchanged.
fn expand_catch_all<'a>(import: &mut Import<'a>, entry: Fields<'a>) -> Vec<Fields<'a>> {
    let params = entry.peek("litellm_params").cloned().unwrap_or_default();
    let is_any = |value: Option<&Value>| value.is_some_and(|name| name == "*" || name == "*/*");
    let selectors = ["api_base", "base_url", "api_key", "custom_llm_provider", "litellm_credential_name"];
    let is_catch_all = is_any(entry.peek("model_name"))
        && is_any(params.get("model"))
        && selectors.iter().all(|name| params[name].is_null());
    if !is_catch_all {
        return vec![entry];
    }
    let reason = "`*` covers OpenAI, Anthropic, Gemini, and other providers whose key or address was set \
                  during the import";
    import.report.changed(&entry.path, reason);
    let is_wanted = |provider: &&Provider| {
        let is_set = |names: &[&str]| import.variables.first_set(names).is_some();
        ["openai", "anthropic", "gemini"].contains(&provider.name())
            || is_set(&provider.key_variables)
            || is_set(&provider.url_variables)
    };
    let prefixed = PROVIDERS.iter().filter(is_wanted).map(|provider| format!("{}/*", provider.name()));
    // Each pair is the name that clients request and the model that it stands for.
    let mut pairs: Vec<(String, String)> = prefixed.map(|name| (name.clone(), name)).collect();
    if entry.peek("model_name").is_some_and(|name| name == "*") {
        // `*` also covers names without a provider prefix.
        let bare = [("claude-*", "anthropic/claude-*"), ("gemini-*", "gemini/gemini-*"), ("*", "openai/*")];
        pairs.extend(bare.map(|(name, model)| (name.to_owned(), model.to_owned())));
    }
    let entry_for = |(name, model): (String, String)| {
        let mut entry = entry.clone();
        let mut params = params.clone();
        params["model"] = model.into();
        // Removing a field and then setting its default replaces it.
        for (field, value) in [("model_name", name.into()), ("litellm_params", params)] {
            entry.take(field);
            entry.set_default(field, &value);
        }
        entry
    };
    pairs.into_iter().map(entry_for).collect()
}

/// Converts one entry, adds its backend, and writes the Budgets for its own limits.
fn read_one<'a>(
    import: &mut Import<'a>,
    mut entry: Fields<'a>,
    shared: &Shared<'a>,
    backends: &mut Backends,
) -> Result<Deployment, DeploymentError> {
    let mut params = entry.child("litellm_params");
    let mut info = entry.child("model_info");
    add_shared(&mut params, shared)?;
    if params.peek("mock_response").is_some() {
        return Err(DeploymentError::MockResponse);
    } else if info.peek("team_id").is_some() || info.flag("blocked") {
        return Err(DeploymentError::Restricted);
    }

    let name = entry.text("model_name").filter(|name| is_name(name)).ok_or(DeploymentError::InvalidName)?;
    let written = params.text("model").ok_or(DeploymentError::NoModel)?;
    let (provider, mut model) = find_provider(import, &written, &mut params)?;
    let mut connection = backends::connect(import, provider, &mut params, &mut model)?;
    tls::apply(import, &mut params, &mut connection)?;
    if !is_name(&model) {
        return Err(DeploymentError::InvalidModel);
    }
    if let Some(key) = connection.spec["apiKey"].as_str()
        && !is_header_value(import.variables, key)
    {
        return Err(DeploymentError::InvalidKey);
    }

    let rpm = read_rate(import, "rpm", &mut params, &mut entry, shared);
    let tpm = read_rate(import, "tpm", &mut params, &mut entry, shared);
    let mut rates = Vec::new();
    for (unit, rate) in [("requests", rpm), ("totalTokens", tpm)] {
        if shared.enforces_rates
            && let Some(rate) = rate
            && rate > 0.0
        {
            rates.push((unit, rate));
        }
    }
    let max_budget = params.number("max_budget").filter(|usd| *usd > 0.0);
    let price = prices::read(&model, &mut params, &mut info);
    let has_limits = max_budget.is_some() || !rates.is_empty();
    let backend = backends.add(
        import,
        connection,
        Requirements { provider: provider.name(), model: &model, price, has_limits },
    );

    let scope = Scope::of_backends(&backend, &[&backend]);
    for (unit, rate) in rates {
        limits::write_rate(import, &scope, unit, rate);
    }
    if let Some(usd) = max_budget {
        limits::write_cost(import, &scope, usd, &mut params);
    }

    let mut reference = mutations::read(import, provider, &mut params);
    reference["name"] = backend.into();
    // The model is overridden only if the backend knows it under another name.
    reference["model"] = (model != name).then_some(model).into();
    info.take("mode"); // A backend serves every endpoint of its API.
    let deployment = Deployment {
        other_names: [Some(written), info.text("id")].into_iter().flatten().collect(),
        name,
        reference,
        shares: Shares { weight: params.number("weight"), rpm, tpm },
        order: params.number("order").or_else(|| info.number("order")), // utils.py, get_deployment_order
        timeout_s: params.number("timeout").or_else(|| params.number("request_timeout")),
        stream_timeout_s: params.number("stream_timeout"),
        retries: params.number("num_retries").or_else(|| params.number("max_retries")),
        access_groups: info.texts("access_groups"),
        is_limited: has_limits
            || provider.prefixes.iter().any(|name| shared.provider_budgets.peek(name).is_some()),
    };
    for fields in [params, info, entry] {
        fields.finish(&mut import.report);
    }
    Ok(deployment)
}

/// Reads `rpm` or `tpm`, which may also be next to `litellm_params`.
fn read_rate(
    import: &mut Import<'_>,
    name: &str,
    params: &mut Fields<'_>,
    entry: &mut Fields<'_>,
    shared: &Shared<'_>,
) -> Option<f64> {
    let (rate, path) = match params.number(name) {
        Some(rate) => (rate, params.path_of(name)),
        None => (entry.number(name)?, entry.path_of(name)),
    };
    if !shared.enforces_rates {
        let reason =
            "This is a weight, not a limit, as in LiteLLM without pre-call checks. A Budget can enforce it";
        import.report.changed(path, reason);
    }
    Some(rate)
}

fn is_name(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control)
}

/// Adds the values of the named credentials and of `default_litellm_params`.
fn add_shared(params: &mut Fields<'_>, shared: &Shared<'_>) -> Result<(), DeploymentError> {
    let mut credentials = None;
    if let Some(wanted) = params.text("litellm_credential_name") {
        let found = shared.credentials.iter().find(|(name, _)| *name == wanted);
        let (_, values) = found.ok_or(DeploymentError::UnknownCredential)?;
        credentials = Some(values);
    }
    for source in credentials.into_iter().chain([&shared.defaults]) {
        for name in source.names() {
            if let Some(value) = source.peek(&name) {
                params.set_default(&name, value);
            }
        }
    }
    Ok(())
}

/// Returns the provider and its name for the model.
fn find_provider(
    import: &mut Import<'_>,
    written: &str,
    params: &mut Fields<'_>,
) -> Result<(&'static Provider, String), DeploymentError> {
    let has_url = params.peek("api_base").is_some() || params.peek("base_url").is_some();
    let explicit = params.text("custom_llm_provider");
    let model = match &explicit {
        Some(prefix) if !written.starts_with(&format!("{prefix}/")) => format!("{prefix}/{written}"),
        Some(_) | None => written.to_owned(),
    };
    let named = |name| providers::named(name).ok_or(DeploymentError::UnknownProvider);
    // `providers::split` finds the provider from a known prefix or a well-known model name. `split_once` shows whether
    // the name has any prefix at all.
    match (providers::split(&model), model.split_once('/')) {
        // A Gemini model without a prefix normally means Vertex AI. With an API key, it can only be the Gemini API.
        (Some((provider, name)), None) if provider.api == Api::Vertex && params.peek("api_key").is_some() => {
            Ok((named("gemini")?, name.to_owned()))
        }
        (Some((provider, name)), _) => Ok((provider, name.to_owned())),
        (None, None) if has_url || model == "*" => Ok((named("openai")?, model)),
        (None, Some((prefix, name))) if has_url && !providers::is_unsupported(prefix) => {
            let reason = "The provider is unknown, so api_base is called with OpenAI's API and the name \
                          after the first slash";
            import.report.changed(params.path_of("model"), reason);
            Ok((named("openai_like")?, name.to_owned()))
        }
        (None, _) => Err(DeploymentError::UnknownProvider),
    }
}

/// `provider_budget_config` limits the spending at all deployments of a provider (`router_strategy/budget_limiter.py`).
fn write_provider_budgets(import: &mut Import<'_>, budgets: &mut Fields<'_>, Backends(backends): &Backends) {
    for name in budgets.names() {
        let provider = providers::named(&name).map(Provider::name);
        let own = backends.iter().filter(|backend| Some(backend.provider) == provider);
        let own: Vec<&str> = own.map(|backend| backend.name.as_str()).collect();
        if !own.is_empty() {
            let mut budget = budgets.child(&name);
            limits::write_entry(import, &Scope::of_backends(&format!("provider-{name}"), &own), &mut budget);
            budget.finish(&mut import.report);
        }
    }
}
