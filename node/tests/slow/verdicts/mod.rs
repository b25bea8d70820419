//! Checks that `tollgate validate` agrees with a Kubernetes API server on thousands of objects, each a valid one with a
//! single change. Every validation rule in the CRDs must also reject at least one object.

mod mutants;
mod objects;
use tollgate_harness::skip;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};
use tollgate_crds::Severity;

use mutants::Mutant;
use tollgate_harness::Process;
use tollgate_harness::kubernetes::{Kubernetes, NEEDS};

/// The API server wrongly accepts an empty list for a string field with a format, and the value is unusable.
const API_SERVER_QUIRKS: [&str; 2] = ["/spec/rules/0/modelsCreatedAt: []", "/spec/apiKeys/0/notAfter: []"];
/// Number of concurrent requests.
const CONCURRENCY: usize = 16;

#[tokio::test]
async fn we_take_what_an_api_server_takes_and_nothing_else() {
    let kubernetes = match Kubernetes::start().await {
        Ok(kubernetes) => kubernetes,
        Err(reason) => return skip::skip(&reason, NEEDS),
    };
    let client = kubernetes.client().await;
    let mut mismatches = Vec::new();
    let mut known = BTreeMap::new();
    let definitions: Value =
        serde_json::from_str(&kubernetes.kubectl(&["get", "crd", "-o", "json"], "")).unwrap();
    for (plural, version, bases) in objects::all() {
        let mut specs = definitions["items"].as_array().unwrap().iter().map(|one| &one["spec"]);
        let spec = specs.find(|spec| spec["names"]["plural"] == plural).unwrap();
        let schema = (spec["versions"].as_array().unwrap().iter())
            .find(|one| one["name"] == version)
            .map(|one| &one["schema"]["openAPIV3Schema"])
            .unwrap();
        let group = spec["group"].as_str().unwrap();
        let path =
            format!("/apis/{group}/{version}/namespaces/default/{plural}?dryRun=All&fieldValidation=Strict");
        let object = |spec_of: &Value| {
            json!({"apiVersion": format!("{group}/{version}"), "kind": spec["names"]["kind"],
                "metadata": {"name": "one", "namespace": "default"}, "spec": spec_of})
        };
        let mut wrong_types = BTreeSet::new();
        let all: Vec<Mutant> =
            bases.iter().flat_map(|base| mutants::mutants(&object(base), schema, &mut wrong_types)).collect();
        // Two versions with the same schema get the same verdicts from the server.
        let theirs: &mut Vec<Result<(), String>> =
            known.entry(json!([schema, bases]).to_string()).or_default();
        if theirs.is_empty() {
            let requests = stream::iter(&all).map(|one| verdict(&client, &path, &one.object));
            *theirs = requests.buffered(CONCURRENCY).collect().await;
        }

        let accepted = theirs.iter().filter(|verdict| verdict.is_ok()).count();
        println!("{plural} {version}: {} objects, {accepted} accepted", all.len());
        assert!(accepted > 5 && theirs[0].is_ok(), "{plural} {version}: {:?}", theirs[0]);
        let other = all
            .iter()
            .zip(&*theirs)
            .filter(|(mutant, _)| !API_SERVER_QUIRKS.contains(&mutant.description.as_str()));
        for (mutant, theirs) in other {
            let ours = our_verdict(&mutant.object);
            if ours.is_ok() != theirs.is_ok() {
                mismatches.push(format!(
                    "{plural} {version} {}\n  they: {theirs:?}\n  we:   {ours:?}",
                    mutant.description
                ));
            }
        }
        let output: String = theirs.iter().filter_map(|verdict| verdict.as_ref().err().cloned()).collect();
        for message in messages(schema) {
            assert!(output.contains(&message), "{plural} {version}: no object broke the rule `{message}`");
        }
    }
    assert!(mismatches.is_empty(), "{} verdicts differ:\n{}", mismatches.len(), mismatches.join("\n"));
}

/// The CLI reports the same verdicts as the library.
#[tokio::test]
async fn the_command_refuses_what_a_rule_forbids() {
    let directory = tempfile::tempdir().unwrap();
    let budget = |window: &str| {
        format!(
            "apiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {{name: b}}\nspec: {{unit: requests, limit: 1, \
             window: {window}}}\n"
        )
    };
    for (window, code, expected) in [
        ("{every: day}", 0, ""),
        ("{every: day, lifetime: true}", 1, "spec.window"),
        ("{every: dya}", 1, "dya"),
    ] {
        let file = directory.path().join("budget.yaml");
        std::fs::write(&file, budget(window)).unwrap();
        let (exit_code, output) = Process::run(&["validate", "-f", file.to_str().unwrap()], &[]).await;
        assert!(exit_code == code && output.contains(expected), "{window}: {exit_code} {output}");
    }
}

/// Returns the API server's verdict. An error holds the reason for the rejection.
async fn verdict(client: &kube::Client, path: &str, object: &Value) -> Result<(), String> {
    tollgate_harness::kubernetes::create(client, path, object).await
}

fn our_verdict(object: &Value) -> Result<(), String> {
    let (_, problems) = tollgate_crds::parse_as_is("mutant", &object.to_string());
    let refused: Vec<String> = (problems.iter())
        .filter(|problem| problem.severity == Severity::Rejected)
        .map(|problem| format!("{}: expected {}, got {}", problem.field, problem.expected, problem.value))
        .collect();
    if refused.is_empty() { Ok(()) } else { Err(refused.join("; ")) }
}

/// Collects the messages of all validation rules in a schema.
fn messages(schema: &Value) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    let rules = schema["x-kubernetes-validations"].as_array();
    all.extend(rules.into_iter().flatten().map(|rule| rule["message"].as_str().unwrap().to_owned()));
    let inner = schema["properties"].as_object().into_iter().flatten().map(|(_, inner)| inner);
    for inner in
        inner.chain([&schema["items"], &schema["additionalProperties"]]).filter(|inner| inner.is_object())
    {
        all.extend(messages(inner));
    }
    all
}
