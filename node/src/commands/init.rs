//! `tollgate init`: writes a starter configuration for the providers whose API keys are in the environment.

use std::fmt::Write as _;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;

use ring::digest::{SHA256, digest};
use tollgate_crds::catalog::claims;

use super::fail;

/// The JSON Schema beside the configuration. With the extension `.json`, `-f DIRECTORY` would read it as a manifest.
const SCHEMA_FILE: &str = "tollgate.schema";

/// A provider that the starter configuration can route to.
#[derive(Clone, Copy)]
struct Provider {
    name: &'static str,
    /// The environment variable with its API key.
    key_variable: &'static str,
    /// The pattern that matches its models.
    models: &'static str,
    /// Its name in the model catalog.
    vendor: &'static str,
    /// What stands before and after the version in the names of its general-purpose models.
    series: (&'static str, &'static str),
}

/// The providers, in the failover order of the `assistant` alias.
const PROVIDERS: [Provider; 3] = [
    Provider {
        name: "openai",
        key_variable: "OPENAI_API_KEY",
        models: "gpt-*",
        vendor: "openai",
        series: ("gpt-", "-sol"),
    },
    Provider {
        name: "anthropic",
        key_variable: "ANTHROPIC_API_KEY",
        models: "claude-*",
        vendor: "anthropic",
        series: ("claude-sonnet-", ""),
    },
    Provider {
        name: "gemini",
        key_variable: "GEMINI_API_KEY",
        models: "gemini-*",
        vendor: "google",
        series: ("gemini-", "-flash"),
    },
];

pub(crate) fn run(path: &Path) -> ExitCode {
    let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let key = format!("sk-{}", hex::encode(rand::random::<[u8; 24]>()));
    let text = with_schema_comments(&manifest(&is_set, &key));
    if let Err(error) = File::create_new(path).and_then(|mut file| file.write_all(text.as_bytes())) {
        return fail(&format!("{}: {error}", path.display()));
    }
    let schema = path.with_file_name(SCHEMA_FILE);
    if let Err(error) = std::fs::write(&schema, format!("{}\n", tollgate_crds::json_schema())) {
        super::report(&format!(
            "editors get no completion, because {} cannot be written: {error}",
            schema.display()
        ));
    }
    let file_name = path.display();
    println!(
        "Wrote {file_name}. Start a node with: tollgate run -f {file_name}\n\
         Clients must send this API key, which is not shown again: {key}"
    );
    if !PROVIDERS.iter().any(|provider| is_set(provider.key_variable)) {
        println!("Set OPENAI_API_KEY first: the file sends all requests to OpenAI.");
    }
    ExitCode::SUCCESS
}

/// Points yaml-language-server to the schema. It reads such a comment from each document separately.
fn with_schema_comments(text: &str) -> String {
    let comment = format!("# yaml-language-server: $schema=./{SCHEMA_FILE}\n");
    format!("{comment}{}", text.replace("---\n", &format!("---\n{comment}")))
}

fn manifest(is_set: &dyn Fn(&str) -> bool, key: &str) -> String {
    let mut available: Vec<_> =
        PROVIDERS.into_iter().filter(|provider| is_set(provider.key_variable)).collect();
    if available.is_empty() {
        available.push(PROVIDERS[0]);
    }
    let mut rules = String::new();
    let mut backends = String::new();
    for (priority, Provider { name, models, vendor, series: (prefix, suffix), .. }) in
        available.into_iter().enumerate()
    {
        let model =
            claims::newest_model(vendor, prefix, suffix).expect("a test checks that the catalog has one");
        writeln!(rules, "  - models: [\"{models}\"]\n    backendRefs: [{{name: {name}}}]")
            .and_then(|()| writeln!(backends, "    - {{name: {name}, model: {model}, priority: {priority}}}"))
            .expect("writing to a string cannot fail");
    }
    let hash = hex::encode(digest(&SHA256, key.as_bytes()));
    format!(
        "\
# Models and their backends. Provider API keys are read from the environment.
kind: AIGatewayRoute
metadata: {{name: models}}
spec:
  rules:
{rules}  - models: [assistant]         # an alias: if a backend fails, the next one is tried
    backendRefs:
{backends}---
# Client authentication. Only the hash of the key is stored.
kind: Consumer
metadata: {{name: me}}
spec:
  apiKeys:
  - {{name: first, hash: \"sha256:{hash}\"}}
---
# The spending limits of each consumer. Agents stop at status 402, but many retry the default 429.
kind: Budget
metadata: {{name: daily}}
spec: {{per: [consumer], limit: 10 USD, window: {{every: day}}, refusalStatus: 402}}
---
kind: Budget
metadata: {{name: monthly}}
spec: {{per: [consumer], limit: 200 USD, window: {{every: month}}, refusalStatus: 402}}
"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_generated_file_is_valid_and_lists_configured_providers() {
        #[rustfmt::skip]
        let rows: [(&[&str], &[&str]); 3] = [
            (&[],                                      &["openai"]),
            (&["ANTHROPIC_API_KEY"],                   &["anthropic"]),
            (&["OPENAI_API_KEY", "GEMINI_API_KEY"],    &["openai", "gemini"]),
        ];
        for (set, file_name) in rows {
            let text = manifest(&|name| set.contains(&name), "sk-1");
            let (loaded, problems) = tollgate_crds::parse("first.yaml", &text, &|_| None);
            assert_eq!((loaded.len(), problems), (4, Vec::new()), "{text}");
            assert!(text.contains("{every: month}, refusalStatus: 402}"), "{text}");
            for Provider { name, .. } in PROVIDERS {
                assert_eq!(
                    text.contains(&format!("{{name: {name}")),
                    file_name.contains(&name),
                    "{set:?} {name}"
                );
            }
            assert!(!text.contains("sk-1"));
        }
    }
}
