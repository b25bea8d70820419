//! Groups the commands, and the options of `tollgate run`, by topic.

use std::fmt::Write as _;

use clap::{Command, CommandFactory as _};

use super::{Cli, examples};

/// Each topic with its commands.
#[rustfmt::skip]
pub(super) const COMMANDS: [(&str, &[&str]); 7] = [
    ("Get started",   &["run", "init", "import", "simulate-provider"]),
    ("Configuration", &["validate", "schema", "diff", "apply", "get", "export", "delete", "history", "rollback",
                        "guardrail", "backend"]),
    ("Access",        &["team", "key", "login", "logout", "token", "offboard"]),
    ("Cost",          &["budget", "prices", "ledger", "segment", "reconcile", "statement", "pseudonymize"]),
    ("Diagnostics",   &["status", "top", "doctor", "requests", "refusals", "explain", "audit"]),
    ("Cluster",       &["node", "region", "kubernetes", "rotate", "snapshot", "backup", "restore"]),
    ("Packaging",     &["crds", "completions", "man"]),
];

/// Each topic with the prefixes of its options. The longest prefix decides.
#[rustfmt::skip]
const RUN_OPTIONS: [(&str, &[&str]); 12] = [
    ("Configuration",     &["file", "mcp-config", "data", "prices-"]),
    ("Client port",       &["listen", "host", "port", "gateway-ports", "trusted-proxy", "path-prefix", "client-url"]),
    ("Admin port",        &["admin"]),
    ("Cluster",           &["cluster", "advertise", "join", "voters", "learner", "node", "keep-format", "leave-on-stop",
                            "remove-after"]),
    ("Regions",           &["region", "zone", "no-region-quota", "partition-timeout"]),
    ("Kubernetes",        &["kubernetes", "controller-name", "platform-namespaces", "gateway-service", "service-per-gateway",
                            "pod", "join-secret", "bootstrap-node", "admin-token-secret"]),
    ("Limits",            &["max-", "workers", "body-memory", "client-timeout", "backend-ack-timeout",
                            "admission-wait", "drain-timeout", "kept-turns-size", "response-cache-size"]),
    ("API keys",          &["delete-expired-keys", "litellm-api"]),
    ("Logs and metrics",  &["access-log", "metric-", "trace-", "request-log", "content-"]),
    ("Ledger and alerts", &["ledger-", "budget-webhook", "spend-alert", "health-alerts"]),
    ("Wrapping key",      &["wrapping-", "previous-wrapping-"]),
    ("Backups",           &["backup-"]),
];

/// The command-line interface.
pub(crate) fn command() -> Command {
    let command = examples::add(Cli::command(), "").mut_subcommand("run", |run| {
        run.mut_args(|option| {
            let topic = option.get_long().and_then(option_topic);
            option.help_heading(topic)
        })
    });
    // clap would list all subcommands under one heading, so a custom help template lists them by topic.
    let heading = command.get_styles().get_header();
    let mut list = String::new();
    for (topic, names) in COMMANDS {
        let _infallible = writeln!(list, "\n{heading}{topic}:{heading:#}");
        for (name, about) in
            names.iter().filter_map(|name| Some((name, command.find_subcommand(name)?.get_about()?)))
        {
            let _infallible = writeln!(list, "  {name:<19}{about}");
        }
    }
    let template = format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n{list}\n{heading}Options:{heading:#}\n{{options}}"
    );
    command.help_template(template)
}

fn option_topic(name: &str) -> Option<&'static str> {
    let prefixes =
        RUN_OPTIONS.iter().flat_map(|(topic, prefixes)| prefixes.iter().map(|prefix| (*topic, *prefix)));
    prefixes
        .filter(|(_, prefix)| name.starts_with(prefix))
        .max_by_key(|(_, prefix)| prefix.len())
        .map(|(topic, _)| topic)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_and_every_option_of_run_has_a_topic() {
        let command = command();
        let mut listed: Vec<&str> = COMMANDS.iter().flat_map(|(_, names)| *names).copied().collect();
        let mut all: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
        listed.sort_unstable();
        all.sort_unstable();
        assert_eq!(listed, all);
        for option in command.find_subcommand("run").unwrap().get_arguments() {
            assert!(option.get_help_heading().is_some(), "{option:?}");
        }
    }

    #[test]
    fn released_and_common_names_are_aliases() {
        #[rustfmt::skip]
        let rows = [
            ("run --join a --join-secret s NAME n",  "--founder",     "--bootstrap-node"),
            ("run NAME 1",                           "--max-running", "--max-concurrent-requests"),
            ("key create c NAME 1",                  "--at-once",     "--max-concurrent-requests"),
            ("apply -f a NAME",                      "--take-over",   "--force"),
            ("delete -f a NAME",                     "--take-over",   "--force"),
            ("budget NAME b 1 --reason r",           "give",          "credit"),
            ("node NAME 1",                          "forget",        "remove"),
            ("kubernetes NAME eu",                   "forget",        "remove"),
            ("NAME list",                            "volume",        "segment"),
            ("key NAME c/k",                         "delete",        "revoke"),
            ("NAME list",                            "provider",      "backend"),
        ];
        for (line, old, new) in rows {
            let parse = |name| {
                command()
                    .try_get_matches_from(format!("tollgate {line}").replace("NAME", name).split(' '))
                    .unwrap()
            };
            assert_eq!(parse(old), parse(new), "{line}");
        }
    }
}
