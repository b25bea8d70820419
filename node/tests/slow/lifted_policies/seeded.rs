//! After each random action, the policies that bind a caller at a real model are no fewer than before. A new model,
//! alias or key has those of what it extends. The only excuse is that both the action and its dry run name the policy.

use serde_json::json;
use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tollgate_harness::python::Venv;
use tollgate_harness::skip::{PYTHON, skip};

use super::actions::{Action, Chooser, Extends, Request};
use super::site::{MODEL_POLICIES, PERSONAL_POLICIES, Site, secret_in};
use super::survey::{Access, Policies, RealModel, Survey, survey};
use crate::every_route::post;
use crate::readme_application::Application;

const STEPS: usize = 25;
/// The number of policies that the site starts with.
const POLICIES: usize = 14;

/// A policy that no longer binds a key.
#[derive(Debug)]
struct Loss {
    /// The output must contain one of these names.
    names: Vec<String>,
    what: String,
}

/// `TOLLGATE_POLICY_SEEDS=10..50` selects other seeds.
#[tokio::test]
async fn random_actions_lift_no_policy_without_naming_it() {
    let seeds = std::env::var("TOLLGATE_POLICY_SEEDS").unwrap_or_else(|_| "1..2".to_owned());
    let (start, end) = seeds.split_once("..").expect("TOLLGATE_POLICY_SEEDS is a range, such as 10..50");
    for seed in start.parse().unwrap()..end.parse().unwrap() {
        Box::pin(play(&mut Site::start().await, seed)).await;
    }
}

#[tokio::test]
async fn the_sdks_are_served_during_random_actions() {
    let venv = match Venv::prepare("published") {
        Ok(venv) => venv,
        Err(reason) => return skip(&reason, PYTHON),
    };
    let mut site = Site::start().await;
    let mut application = Application::start(&venv, site.cluster.running().last().unwrap().client.address);
    application.complete_rounds(1).await;
    Box::pin(play(&mut site, 0)).await;
    application.complete_rounds(1).await;
}

async fn play(site: &mut Site, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut before = survey(site).await;
    let paths = before.values().flat_map(|access| access.served.values());
    let found: BTreeSet<&String> = paths.flat_map(|(_, policies)| policies).collect();
    assert_eq!(found.len(), POLICIES, "the survey must find every policy: {found:?}");

    let mut history = Vec::new();
    let mut accepted = 0;
    for step in 0..STEPS {
        site.node = rng.random_range(0..site.cluster.nodes.len());
        let action = Chooser { rng: &mut rng, site, survey: &before, step }.choose();
        let preview = preview(site, &action).await;
        let (is_accepted, output) = send(site, &action.request, "").await;
        history.push(format!("{:?}\n{output}", action.request));
        accepted += usize::from(is_accepted);
        if action.new_key.is_some() {
            assert!(is_accepted, "seed {seed}:\n{}", history.join("\n"));
            add_key(site, &output).await;
        }

        let after = survey(site).await;
        for Loss { names, what } in losses(&before, &after, action.new_key.as_ref()) {
            let is_named = |text: &String| names.iter().any(|name| text.contains(name));
            let is_replacement = matches!(action.new_key, Some(Extends::Key(_)));
            let is_excused = !is_replacement && is_named(&output) && preview.as_ref().is_none_or(is_named);
            assert!(
                is_excused,
                "seed {seed}: {names:?} {what}\n{}\nthe dry run: {preview:?}",
                history.join("\n")
            );
        }
        before = after;
    }
    assert!(accepted >= STEPS / 2, "seed {seed}: most actions were refused:\n{}", history.join("\n"));
}

/// The output of the action's dry run. Commands for keys have none.
async fn preview(site: &Site, action: &Action) -> Option<String> {
    let option = match &action.request {
        Request::Command(arguments) if arguments[0] == "key" => return None,
        Request::Form(path, _) if path.contains("/key") => return None,
        Request::Command(_) => "--dry-run",
        Request::Form(..) => "?dry-run=true",
    };
    Some(send(site, &action.request, option).await.1)
}

/// Returns whether the request has succeeded, and its output. `option` is appended to it.
async fn send(site: &Site, request: &Request, option: &str) -> (bool, String) {
    match request {
        Request::Command(arguments) => {
            let arguments = arguments.iter().map(String::as_str).chain(option.split_whitespace());
            let (code, output) = site.command(&arguments.collect::<Vec<_>>()).await;
            (code == 0, output)
        }
        Request::Form(path, body) if path.starts_with("/key/") => {
            let token = json!({"name": format!("script-{}", rand::random::<u32>()), "role": "admin"});
            let token = site.gateway().admin.send(&post("/v1/tokens", &token)).await.expect(200).json();
            let bearer = format!("Bearer {}", token["token"].as_str().unwrap());
            let response = site.gateway().send(&post(path, body).header("authorization", &bearer)).await;
            (response.status == 200, response.text().to_owned())
        }
        Request::Form(path, body) => {
            let response = site.gateway().admin.send(&post(&format!("{path}{option}"), body)).await;
            (response.status == 200, response.text().to_owned())
        }
    }
}

/// Adds the key that `output` shows to the site's keys.
async fn add_key(site: &mut Site, output: &str) {
    let secret = secret_in(output).unwrap_or_else(|| panic!("no key in {output}"));
    let request = post("/v1/explain", &json!({"model": "assistant", "key": secret}));
    let explained = site.gateway().admin.send(&request).await.expect(200).json();
    let name = explained["key"].as_str().unwrap_or_else(|| panic!("{explained}"));
    site.keys.insert(name.trim_start_matches("default/").to_owned(), secret.to_owned());
}

fn losses(before: &Survey, after: &Survey, new_key: Option<&Extends>) -> Vec<Loss> {
    let mut losses = Vec::new();
    for (key, access) in after {
        let (origins, uninherited) = origins(key, before, new_key);
        for (name, (real, policies)) in &access.served {
            // Requests show a fallback only once it takes over, but it was open to the caller before.
            if origins.iter().any(|origin| origin.fallbacks.contains(&(*name, real.clone()))) {
                continue;
            }
            let what = format!("does not bind {key} at {name}, which is {real:?}");
            let expected = origins.iter().filter_map(|origin| expected_policies(origin, real, before));
            let expected = expected.reduce(|common, next| &common & &next).unwrap_or_default();
            for policy in
                expected.difference(policies).filter(|policy| !uninherited.contains(&policy.as_str()))
            {
                losses.push(Loss { names: vec![format!("default/{policy}")], what: what.clone() });
            }
            if let Some(origin) = origins.first()
                && origins.iter().all(|origin| was_forbidden(origin, real, before))
            {
                let names =
                    vec![format!("Team default/{}", origin.team), format!("Consumer {}", origin.consumer)];
                losses.push(Loss { names, what });
            }
        }
    }
    losses
}

/// The earlier keys whose policies `key` must have, and the policies that it need not inherit from them.
fn origins<'a>(
    key: &str,
    before: &'a Survey,
    new_key: Option<&Extends>,
) -> (Vec<&'a Access>, &'static [&'static str]) {
    match (before.get(key), new_key) {
        (Some(same), _) => (vec![same], &[]),
        (None, Some(Extends::Key(replaced))) => (vec![&before[replaced]], &[]),
        (None, Some(Extends::Consumer(name))) => {
            (before.values().filter(|one| one.consumer == *name).collect(), &[])
        }
        (None, Some(Extends::Team(name))) => {
            (before.values().filter(|one| one.team == *name).collect(), &PERSONAL_POLICIES)
        }
        // The key could not reach any model before.
        (None, None) => (Vec::new(), &[]),
    }
}

/// The policies that bound the caller at a real model. A model that nobody could reach extends its provider.
fn expected_policies(origin: &Access, real: &RealModel, before: &Survey) -> Option<Policies> {
    if before.values().any(|access| access.binding(|one| one == real).is_some()) {
        return origin.binding(|one| one == real);
    }
    let mut policies = origin.binding(|one| one.backend == real.backend)?;
    policies.retain(|policy| !MODEL_POLICIES.contains(&policy.as_str()));
    Some(policies)
}

/// Whether a `limitedTo` kept the caller from a real model that others could reach.
fn was_forbidden(origin: &Access, real: &RealModel, before: &Survey) -> bool {
    let mut paths = before.values().flat_map(|access| &access.served);
    origin.binding(|one| one == real).is_none()
        && paths.any(|(name, (one, _))| one == real && origin.forbidden.contains(name))
}
