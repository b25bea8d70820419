//! Converts the sections of LiteLLM's `config.yaml` that apply to the whole proxy: the master key and global limits.
//!
//! `Fields` holds the unread fields of a section. Reading a field removes it, and `finish` reports the rest as not
//! imported.

use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use super::Import;
use super::access::Models;
use super::addresses::{self, InvalidAddresses};
use super::fields::Fields;
use super::limits::{self, Scope};
use super::report::{Kind, Report};

/// The three top-level sections with proxy-wide settings.
pub(super) struct Sections<'a> {
    /// `router_settings`.
    pub(super) router: Fields<'a>,
    /// `litellm_settings`.
    pub(super) library: Fields<'a>,
    /// `general_settings`.
    general: Fields<'a>,
}

/// The settings that affect keys.
pub(super) struct KeyPolicy {
    /// The hash of the master key, which the database may have too.
    pub(super) master_hash: Option<String>,
    pub(super) applies_user_budget_to_teams: bool,
    needs_authentication: bool,
    /// The addresses that all clients are limited to.
    pub(super) addresses: Option<Vec<String>>,
}

impl<'a> Sections<'a> {
    pub(super) fn take(config: &mut Fields<'a>) -> Self {
        Self {
            router: config.child("router_settings"),
            library: config.child("litellm_settings"),
            general: config.child("general_settings"),
        }
    }

    /// Reads a setting that has several names and places. The router's takes precedence.
    pub(super) fn number(&mut self, names: &[&str], report: &mut Report) -> Option<f64> {
        let mut first: Option<f64> = None;
        for section in [&mut self.router, &mut self.library] {
            for name in names {
                let Some(value) = section.number(name) else { continue };
                // The first value wins, and a later one that differs is reported.
                let winner = *first.get_or_insert(value);
                if winner.total_cmp(&value).is_ne() {
                    report.dropped(
                        section.path_of(name),
                        "Another setting with the same meaning takes precedence",
                    );
                }
            }
        }
        first
    }

    pub(super) fn finish(self, report: &mut Report) {
        for section in [self.router, self.library, self.general] {
            section.finish(report);
        }
    }
}

/// Writes the global Budgets and the master key's Consumer, and returns the settings that affect keys.
pub(super) fn write(
    import: &mut Import<'_>,
    sections: &mut Sections<'_>,
    models: &Models,
) -> Result<KeyPolicy, InvalidAddresses> {
    let Sections { library, general, .. } = sections;
    let addresses = addresses::take(import, general)?;
    // 0 is the default, and means no limit (`__init__.py`).
    if let Some(usd) = library.number("max_budget")
        && usd > 0.0
    {
        limits::write_cost(import, &Scope::new("all", &Value::Null), usd, library);
    }
    // `write_all` reads a database row, so present this one setting as a row.
    let mut per_model = Fields::new(
        library.path.clone(),
        json!({"model_max_budget": library.take("model_max_budget")}),
        import.variables,
    );
    limits::write_all(import, &Scope::new("all", &Value::Null), &mut per_model, models);
    per_model.finish(&mut import.report);

    let logins =
        ["custom_auth", "enable_jwt_auth", "enable_oauth2_auth", "enable_oauth2_proxy_auth", "master_key"];
    let has_login = logins.iter().any(|name| general.peek(name).is_some_and(|value| *value != false));
    let master_hash = write_master_key(import, general, addresses.as_deref());
    if addresses.is_some() {
        let reason = "It is set on each imported Consumer, and clients need a key. Behind a proxy, pass \
                      --trusted-proxy to the nodes";
        import.report.changed(general.path_of("allowed_ips"), reason);
    }
    Ok(KeyPolicy {
        master_hash,
        applies_user_budget_to_teams: general.flag("apply_user_budget_to_team_keys"),
        needs_authentication: has_login || import.input.database.is_some() || addresses.is_some(),
        addresses,
    })
}

/// Clients often use the master key as their API key, so it becomes a Consumer. Returns its hash, if it is known.
fn write_master_key(
    import: &mut Import<'_>,
    general: &mut Fields<'_>,
    addresses: Option<&[String]>,
) -> Option<String> {
    let key =
        general.template("master_key").or_else(|| import.variables.first_set(&["LITELLM_MASTER_KEY"]))?;
    let value = import.variables.evaluate(&key);
    let hash = value.as_ref().map(|key| hex::encode(digest(&SHA256, key.as_bytes())));
    // A literal key is written as its hash. A key from a variable stays a reference to that variable.
    let entry = match &hash {
        // `freeze` substitutes the variables, so it changes nothing if the key has none.
        Some(hash) if import.variables.freeze(&key).as_ref() == Some(&key) => {
            json!({"name": "master", "hash": format!("sha256:{hash}")})
        }
        Some(_) | None => json!({"name": "master", "key": key}),
    };

    if value.is_none() {
        // It gets no default, which would be a key that everybody knows. The report names the variable if the key is
        // exactly `${NAME}`, and otherwise the setting.
        let name = key.trim_start_matches("${").trim_end_matches('}');
        let name = if name.contains(['$', '}']) { "general_settings.master_key" } else { name };
        import.report.add(
            Kind::Unset,
            name,
            "The master key is required: without it, its Consumer is rejected and clients get 401",
        );
    }
    import.manifests.add(
        "Consumer",
        "master",
        json!({"apiKeys": [entry], "limitedTo": {"addresses": addresses}}),
    );
    let reason =
        "The master key is an API key for clients. The admin API has its own token, TOLLGATE_ADMIN_TOKEN";
    import.report.changed(general.path_of("master_key"), reason);
    hash
}

/// Tollgate serves everybody if there is no Consumer. So if LiteLLM required authentication and no key was imported,
/// this adds a Consumer without keys.
pub(super) fn require_authentication(import: &mut Import<'_>, policy: &KeyPolicy) {
    if import.manifests.of_kind("Consumer").next().is_some() {
        return;
    }
    if policy.needs_authentication {
        import.manifests.add("Consumer", "nobody", json!({}));
        import
            .report
            .changed("Consumer nobody", "No key was imported. This Consumer keeps authentication on");
    } else {
        let reason = "There is no master key, so clients need no key. If LiteLLM has LITELLM_MASTER_KEY, \
                      set it and import again";
        import.report.changed("general_settings.master_key", reason);
    }
}
