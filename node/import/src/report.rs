//! The report that an import prints: the LiteLLM settings that were dropped or changed, grouped by reason.

use std::collections::BTreeMap;
use std::fmt;

/// Explanations for settings without an equivalent. Each row has the report's section, the prefixes of the settings'
/// names separated by spaces, and the explanation. The first match applies.
#[rustfmt::skip]
const REASONS: [(Kind, &str, &str); 13] = [
    (Kind::Unenforced, "guardrail policies policy_ banned_keywords prompt_injection",
        "This check is not imported. Write a Guardrail for it"),
    (Kind::Unenforced, "custom_auth enable_jwt_auth litellm_jwtauth enable_oauth2 role_permissions",
        "Only imported API keys are accepted. For tokens, add a SecurityPolicy with jwt or extAuth"),
    (Kind::Unenforced, "allowed_routes admin_only_routes allowed_model_region blocked_user_list enforce enable_tag_filtering \
        max_parallel_requests global_max_parallel default_max_parallel max_request_size max_response_size tag_budget tag_rpm \
        reject_clientside object_permission_id max_end_user max_internal_user max_user_budget max_input_tokens_per \
        max_budget upperbound_ rpm_limit tpm_limit",
        "Tollgate does not apply this restriction"),
    (Kind::Dropped, "temperature top_ max_tokens max_completion_tokens stop seed reasoning_effort thinking frequency_penalty \
        presence_penalty repetition_penalty repeat_penalty response_format num_ctx keep_alive dimensions encoding_format",
        "Clients must send this request parameter themselves. A bodyMutation can set it, but overrides the client's value"),
    (Kind::Dropped, "modify_params allowed_openai_params",
        "Tollgate adapts parameters when it translates between APIs, and otherwise forwards them. A bodyMutation can remove one"),
    (Kind::Dropped, "database_ redis_ store_prompts disable_spend proxy_batch_write",
        "Tollgate needs no database or Redis"),
    (Kind::Dropped, "store_model_in_db", "Models that are stored in LiteLLM's database are not imported"),
    (Kind::Dropped, "cache", "Tollgate caches responses as a ResponseCache says, which is imported from litellm_settings.cache"),
    (Kind::Dropped, "callback success_callback failure_callback service_callback langfuse otel",
        "Tollgate runs no callbacks. It has an access log, Prometheus metrics and OpenTelemetry traces"),
    (Kind::Dropped, "allowed_fails cooldown_time disable_cooldowns retry_ model_group_retry background_health health_check",
        "Tollgate has its own retry rules and circuit breakers"),
    (Kind::Dropped, "alert soft_budget", "Tollgate sends budget alerts to --budget-webhook"),
    (Kind::Dropped, "content_policy_fallbacks", "Tollgate does not fail over when a provider refuses the content"),
    (Kind::Dropped, "mcp_", "Define MCP servers with an MCPRoute or --mcp-config"),
];

/// How many settings with the same difference are listed.
const MAX_DIFFERENCES: usize = 50;

/// The sections of the report, most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Unenforced,
    /// An environment variable has no value.
    Unset,
    /// A whole model or key was not imported.
    LeftOut,
    Unpriced,
    Changed,
    Dropped,
}

/// The paths of settings, grouped by what happened to them.
#[derive(Debug, Default)]
pub(super) struct Report(BTreeMap<(Kind, String), Vec<String>>);

impl Report {
    pub(super) fn add(&mut self, kind: Kind, path: impl Into<String>, reason: &str) {
        let paths = self.0.entry((kind, reason.to_owned())).or_default();
        let path = path.into();
        // An entry that expands to several deployments is read several times in a row, so it is enough to look for a
        // duplicate among the latest paths.
        if !paths.iter().rev().take(256).any(|known| *known == path) {
            paths.push(path);
        }
    }

    pub(super) fn changed(&mut self, path: impl Into<String>, reason: &str) {
        self.add(Kind::Changed, path, reason);
    }

    pub(super) fn dropped(&mut self, path: impl Into<String>, reason: &str) {
        self.add(Kind::Dropped, path, reason);
    }

    /// Reports a setting that no step has read.
    pub(super) fn unread(&mut self, path: String, name: &str) {
        if name == "drop_params" {
            return; // A translation drops unsupported parameters by default.
        }
        let applies = |names: &str| names.split_whitespace().any(|start| name.starts_with(start));
        match REASONS.iter().find(|(_, names, _)| applies(names)) {
            Some((kind, _, reason)) => self.add(*kind, path, reason),
            None => self.dropped(path, "Tollgate has no equivalent, or the value is not valid"),
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut section = None;
        for ((kind, reason), paths) in &self.0 {
            if section != Some(*kind) {
                section = Some(*kind);
                f.write_str(match kind {
                    Kind::Unenforced => "Restrictions that are NOT enforced:\n",
                    Kind::Unset => "Variables that are not set:\n",
                    Kind::LeftOut => "Models and keys that were left out:\n",
                    Kind::Unpriced => "Models without a price:\n",
                    Kind::Changed => "Carried over with a difference:\n",
                    Kind::Dropped => "Not carried over:\n",
                })?;
            }
            writeln!(f, "  {}.", printable(reason))?;
            // The same difference for each of many keys would bury the urgent sections.
            let shown = if *kind == Kind::Changed { paths.len().min(MAX_DIFFERENCES) } else { paths.len() };
            paths[..shown].iter().try_for_each(|path| writeln!(f, "    {}", printable(path)))?;
            if shown < paths.len() {
                writeln!(f, "    and {} more", paths.len() - shown)?;
            }
        }
        Ok(())
    }
}

/// Replaces control characters, because names come from the input and the report goes to a terminal.
fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_differences_are_abridged() {
        for (kind, lines) in [(Kind::Changed, 53), (Kind::Unenforced, 502)] {
            let mut report = Report::default();
            (0..500).for_each(|number| report.add(kind, format!("keys[{number}]"), "Reason"));
            assert_eq!(report.to_string().lines().count(), lines, "{kind:?}");
        }
    }
}
