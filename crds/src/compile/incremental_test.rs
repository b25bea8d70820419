//! Applies seeded random changes, and compares each update with a full compilation of the same resources.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;
use std::thread;

use http::{HeaderMap, Method};
use tollgate_ratelimit::selector::Dimension;

use super::*;
use crate::snapshot::{BudgetRequest, Spellings};
use crate::{API_SERVER, compile_with, parse_as_is};

const NAMESPACES: [&str; 3] = ["default", "apps", "labs"];
const NAMES: [&str; 4] = ["a", "ab", "b", "c"];
const KEYS: [&str; 4] = ["k1", "k2", "k3", "k4"];
const GATEWAY: &str = "
{apiVersion: gateway.networking.k8s.io/v1, kind: GatewayClass, metadata: {name: c}, spec: {controllerName: x.dev/y}}
---
{apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {name: g}, spec: {gatewayClassName: c,
 listeners: [{name: http, protocol: HTTP, port: 80, allowedRoutes: {namespaces: {from: All}}}]}}
---
{apiVersion: aigateway.envoyproxy.io/v1beta1, kind: AIServiceBackend, metadata: {name: a},
 spec: {schema: {name: OpenAI}, backendRef: {group: tollgate.dev, kind: Host, name: 'a:80'}}}
";

/// SplitMix64.
struct Rng(u64);

impl Rng {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ (mixed >> 31)) % bound as u64).unwrap()
    }

    fn pick<'a>(&mut self, all: &[&'a str]) -> &'a str {
        all[self.below(all.len())]
    }

    /// The text, one time in `times`.
    fn sometimes(&mut self, times: usize, text: &str) -> String {
        if self.below(times) == 0 { text.replace('$', self.pick(&NAMES)) } else { String::new() }
    }
}

fn consumer(rng: &mut Rng) -> String {
    let hash = hex::encode(ring::digest::digest(&ring::digest::SHA256, rng.pick(&KEYS).as_bytes()));
    let keys = rng.sometimes(2, &format!("{{name: one, hash: 'sha256:{hash}'}},"))
        + &rng.sometimes(3, "{name: two, secretRef: {name: $, key: k}, limitedTo: {requestsAtOnce: 2}},");
    let fields = [
        (2, "team: $,"),
        (3, "user: $,"),
        (4, "labels: {l: $},"),
        (4, "jwt: {issuer: 'https://i', subject: $},"),
        (12, "typo: 1,"),
    ];
    format!(
        "spec: {{apiKeys: [{keys}], {}}}",
        fields.map(|(times, field)| rng.sometimes(times, field)).concat()
    )
}

fn team(rng: &mut Rng) -> String {
    let fields = [
        (2, "name: $,"),
        (2, "labels: {l: $},"),
        (3, "modelAliases: {$: own},"),
        (3, "limitedTo: {models: [$], requestsAtOnce: 3},"),
        (8, "typo: 1,"),
    ];
    format!("spec: {{{}}}", fields.map(|(times, field)| rng.sometimes(times, field)).concat())
}

fn budget(rng: &mut Rng) -> String {
    let matchers = [
        (3, "consumer: $,"),
        (3, "team: $,"),
        (6, "user: '$*',"),
        (8, "labels: {l: '*$'},"),
        (8, "routes: [$],"),
        (8, "models: [own],"),
    ];
    let covers = matchers.map(|(times, matcher)| rng.sometimes(times, matcher)).concat();
    let limit = rng.pick(&["unit: cost, limit: 1 USD", "unit: requests, limit: 5", "unit: cost, limit: 5"]);
    let fields = [
        (6, "onExhausted: NextPriority,"),
        (6, "per: [endUser],"),
        (
            4,
            "per: [apiKey], overrides: [{for: {apiKey: $/two}, limit: 3}, {for: {apiKey: $/one}, limit: 4}],",
        ),
        (6, "per: ['header:h'],"),
        (6, "enforcement: shadow,"),
        (12, "typo: 1,"),
    ];
    let fields = fields.map(|(times, field)| rng.sometimes(times, field)).concat();
    format!("spec: {{match: {{{covers}}}, {limit}, window: {{every: day}}, {fields}}}")
}

fn resource(rng: &mut Rng) -> Arc<Loaded> {
    let own = "tollgate.dev/v1alpha1";
    let envoy = "gateway.envoyproxy.io/v1alpha1";
    let target = "targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: g}]";
    let (version, kind, content) = match rng.below(23) {
        20.. => (own, "Team", team(rng)),
        0..7 => (own, "Consumer", consumer(rng)),
        7..13 => (own, "Budget", budget(rng)),
        13..15 => (
            "v1",
            "Secret",
            format!("stringData: {{{}: {}}}", rng.pick(&["k", "k", "other"]), rng.pick(&KEYS)),
        ),
        15..17 => {
            let matches = format!(
                "[{{headers: [{{name: x-ai-eg-model, value: {}}}]}}]",
                rng.pick(&["gpt-4o", "gpt-4.1", "own"])
            );
            let rules = format!("[{{matches: {matches}, backendRefs: [{{name: a}}]}}]");
            (
                "aigateway.envoyproxy.io/v1beta1",
                "AIGatewayRoute",
                format!("spec: {{parentRefs: [{{name: g, namespace: default}}], rules: {rules}}}"),
            )
        }
        17 => {
            let jwt =
                "jwt: {providers: [{name: p, issuer: 'https://i', remoteJWKS: {uri: 'https://i/keys'}}]}";
            let keys = "apiKeyAuth: {credentialRefs: [{name: a}], extractFrom: [{headers: [x-key]}]}";
            (envoy, "SecurityPolicy", format!("spec: {{{target}, {}}}", rng.pick(&[jwt, keys])))
        }
        18 => (
            envoy,
            "BackendTrafficPolicy",
            format!("spec: {{{target}, circuitBreaker: {{maxParallelRequests: 3}}}}"),
        ),
        _ => (
            own,
            "SignIn",
            "spec: {issuer: 'https://i', clientID: c, rules: [{role: admin, group: g}]}".to_owned(),
        ),
    };
    let is_common = ["Consumer", "Budget", "Secret"].contains(&kind);
    let namespace = NAMESPACES[rng.below(5) % 3 * rng.below(2)];
    let name = rng.pick(&NAMES[..if is_common { 4 } else { 2 }]);
    let successors = rng.pick(&["", "two=one", "two=old", "one=old,two=old", "two=old,one=old"]);
    let annotations = format!("annotations: {{tollgate.dev/key-successors: '{successors}'}}");
    let metadata = format!(
        "{{namespace: {namespace}, name: {name}, {annotations}, creationTimestamp: '2026-01-0{}T00:00:00Z'}}",
        1 + rng.below(2)
    );
    let text = format!("{{apiVersion: {version}, kind: {kind}, metadata: {metadata}, {content}}}");
    let mut loaded = parse_as_is(rng.pick(&[API_SERVER, API_SERVER, "a.yaml"]), &text).0;
    loaded.pop().map_or_else(|| resource(rng), Arc::new)
}

/// All that requests and operators can see of a compilation.
fn describe(snapshot: &Snapshot, problems: &[Problem]) -> String {
    let consumers = &snapshot.consumers;
    let budgets = &snapshot.quota.budgets;
    let flags = (consumers.allows_anonymous(), budgets.uses_end_user(), budgets.uses_request_attributes());
    let mut text = format!("{snapshot}{problems:#?}\n{:?}\n{flags:?}\n", snapshot.references);
    for budget in budgets.all() {
        writeln!(text, "{:?}", budget.overrides).unwrap();
    }
    for dimension in [Dimension::Team, Dimension::User] {
        let of_consumers: Vec<_> = consumers.names(dimension.clone(), Spellings::All).collect();
        let of_policies: Vec<_> = snapshot.names_in_policies(dimension, Spellings::All).collect();
        writeln!(text, "{of_consumers:?} {of_policies:?}").unwrap();
    }
    for (key, subject) in KEYS.iter().zip(NAMES) {
        writeln!(
            text,
            "{:?} {:?}",
            consumers.find(key.as_bytes(), 0),
            consumers.by_subject("https://i", subject)
        )
        .unwrap();
    }
    let rules = snapshot.routes.rules().iter().filter(|rule| !rule.candidates.is_empty());
    for (rule, consumer) in rules.flat_map(|rule| consumers.all().map(move |consumer| (rule, consumer))) {
        let api_key = format!("{}/two", consumer.full_name);
        let request = BudgetRequest {
            session: None,
            consumer: Some(consumer),
            api_key: Some(&api_key),
            model: "own",
            rule,
            candidate: &rule.candidates[0],
            headers: &HeaderMap::new(),
            source: None,
            method: &Method::POST,
            path: "/",
        };
        budgets.for_request(&request, &mut String::new(), |budget, _| text.push_str(&budget.budget.name));
        writeln!(text, " {:?} {:?}", budgets.find_invalid(&request), consumers.hash_of(&api_key)).unwrap();
    }
    text
}

/// Applies random changes, and compares each update with a full compilation. Returns a sample of the results.
fn compare_updates(seeds: Range<u64>) -> String {
    let tenants =
        CompileSettings { platform_namespaces: ["default".to_owned()].into(), ..CompileSettings::NONE };
    let mut seen = String::new();
    for seed in seeds {
        let rng = &mut Rng(seed);
        let mut all = BTreeMap::new();
        let mut compilation = Compilation::default();
        let mut new: Vec<_> = parse_as_is("gateway.yaml", GATEWAY).0.into_iter().map(Arc::new).collect();
        for step in 0..60 {
            let before = all.clone();
            new.extend((0..=rng.below(3)).map(|_| resource(rng)));
            for (loaded, key) in
                new.drain(..).map(|loaded| (Arc::clone(&loaded), (loaded.kind, loaded.name.clone())))
            {
                if step > 0 && rng.below(3) == 0 {
                    all.remove(&key)
                } else {
                    all.insert(key, loaded)
                };
            }
            let keys: HashSet<_> = before.keys().chain(all.keys()).collect();
            let changes = keys
                .into_iter()
                .map(|key| Replacement { old: before.get(key).cloned(), new: all.get(key).cloned() });
            let changes: Vec<_> = changes
                .filter(|change| change.old.as_ref().map(Arc::as_ptr) != change.new.as_ref().map(Arc::as_ptr))
                .collect();
            let settings = if (seed + step / 50) % 2 == 0 { &tenants } else { &CompileSettings::NONE };
            compilation = compilation.update(&changes, settings);

            let mut resources: Vec<_> = all.values().cloned().collect();
            resources.sort_by_key(|loaded| Position(Arc::clone(loaded)));
            let (snapshot, problems) = compile_with(&resources, settings);
            let expected = describe(&snapshot, &problems);
            assert_eq!(
                describe(&compilation.snapshot(), &compilation.problems()),
                expected,
                "seed {seed}, step {step}"
            );
            seen.push_str(if step % 20 == 19 { &expected } else { "" });
        }
    }
    seen
}

#[test]
fn an_update_equals_a_full_compilation() {
    let seen = thread::scope(|scope| {
        let halves = [0..30, 30..60].map(|seeds| scope.spawn(|| compare_updates(seeds)));
        halves.map(|half| half.join().expect("no comparison fails")).concat()
    });
    let cases = [
        "a unique key",
        "a unique subject",
        "matches nothing",
        "a price for",
        "single priority",
        "an existing Secret",
        "platformNamespaces",
        "at-once",
    ];
    assert_eq!(cases.iter().find(|case| !seen.contains(**case)), None, "a case never occurred");
}

#[test]
fn a_new_key_compiles_nothing_else() {
    let key = |number: usize| {
        let head = |kind| {
            format!("---\n{{apiVersion: tollgate.dev/v1alpha1, kind: {kind}, metadata: {{name: n{number}}}")
        };
        let budget = format!(
            "match: {{consumer: n{number}, team: t}}, unit: cost, limit: 1 USD, window: {{every: day}}"
        );
        format!("{}, spec: {{team: t}}}}\n{}, spec: {{{budget}}}}}\n", head("Consumer"), head("Budget"))
    };
    let add = |compilation: &Compilation, text: &str| {
        let loaded = parse_as_is("a.yaml", text).0.into_iter();
        let changes: Vec<_> =
            loaded.map(|loaded| Replacement { old: None, new: Some(Arc::new(loaded)) }).collect();
        compilation.update(&changes, &CompileSettings::NONE)
    };
    let before = add(&Compilation::default(), &(GATEWAY.to_owned() + &(0..100).map(key).collect::<String>()));
    let after = add(&before, &key(100));
    assert_eq!(after.budgets().changed_since(before.budgets()).collect::<Vec<_>>(), ["default/n100"]);
    assert!(Arc::ptr_eq(&before.base, &after.base) && after.problems().is_empty());
    let [before, after] = [before, after].map(|compilation| compilation.snapshot().consumers);
    assert!(before.all().all(|consumer| Arc::ptr_eq(consumer, after.by_name(&consumer.full_name).unwrap())));
}
