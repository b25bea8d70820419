//! Budget and API key lookups against the compiled golden cases.

use std::collections::BTreeSet;
use std::sync::Arc;

use http::{HeaderMap, Method};
use tollgate_ratelimit::budget::Enforcement;
use tollgate_ratelimit::time::Timestamp;

use super::tests::{directory, read, variables};
use super::*;
use crate::snapshot::{BudgetRequest, KeyRejection};

fn snapshot(case: &str) -> Snapshot {
    let text = read(&directory("testdata").join(case).join("in.yaml"));
    let (loaded, _) = crate::load::parse("in.yaml", &text, &variables);
    compile(&loaded).0
}

/// Returns `name=key` for each budget that covers a request to the given rule and candidate.
fn covering(snapshot: &Snapshot, rule: usize, at: usize, headers: &[(&'static str, &str)]) -> Vec<String> {
    let rule = &snapshot.routes.rules()[rule];
    let headers: HeaderMap =
        headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
    let request = BudgetRequest {
        session: None,
        consumer: None,
        api_key: None,
        model: "house",
        rule,
        candidate: &rule.candidates[at],
        headers: &headers,
        method: &Method::POST,
        path: "/v1/chat/completions",
        source: None,
    };
    let mut found = Vec::new();
    snapshot.quota.budgets.for_request(&request, &mut String::new(), |budget, key| {
        found.push(format!("{}={}", budget.budget.name, key.unwrap()));
    });
    found.sort();
    found
}

#[test]
fn five_rules_for_every_tenant_are_five_budgets() {
    let snapshot = snapshot("traffic_limits");
    let tokens = covering(&snapshot, 0, 0, &[("x-tenant-id", "t1")]);
    let want: Vec<String> =
        (0..5).map(|at| format!("BackendTrafficPolicy/default/tokens/{at}/route/chat=t1")).collect();
    assert_eq!(tokens, want);
    assert_eq!(covering(&snapshot, 0, 0, &[]), [""; 0], "no tenant, no descriptor");
    let special = covering(&snapshot, 2, 0, &[("x-tenant-id", "t1")]);
    assert_eq!(special, ["BackendTrafficPolicy/default/of-a-rule/0/shared="], "a rule's own policy alone");
    let usual = covering(&snapshot, 3, 0, &[]);
    assert_eq!(
        usual,
        ["BackendTrafficPolicy/default/by-gateway/1/gateway/front=default%2Fother"],
        "a route of the Gateway"
    );
    let strict = snapshot.quota.budgets.all().filter(|one| one.budget.enforcement == Enforcement::Strict);
    assert_eq!(strict.count(), 7, "all but the one in shadow");
}

#[test]
fn buckets_of_a_model_are_alternatives() {
    let snapshot = snapshot("quota_policies");
    let a = "QuotaPolicy/default/first/a";
    #[rustfmt::skip]
    let rows = [
        ((0, 0), vec![],                      vec![format!("{a}/gpt-5/default="), format!("{a}/service=")], "the default bucket, and the backend's"),
        ((0, 0), vec![("x-user-id", "u1")],   vec![format!("{a}/gpt-5/0=u1"), format!("{a}/gpt-5/default="), format!("{a}/service=")], "each user has one beside it"),
        ((0, 0), vec![("x-tier", "gold")],    vec![format!("{a}/gpt-5/1="), format!("{a}/gpt-5/default="), format!("{a}/service=")], "in shadow"),
        ((0, 1), vec![("x-user-id", "u1")],   vec!["QuotaPolicy/default/third/b/house/0=".to_owned()], "another backend, asked for the model itself"),
    ];
    for ((rule, at), headers, want, why) in rows {
        assert_eq!(covering(&snapshot, rule, at, &headers), want, "{why}");
    }
    let group = |name: &str| {
        let all = &snapshot.quota.budgets;
        let compiled = all.get(&format!("{a}/{name}")).unwrap();
        (compiled.alternative_group, compiled.depends_on_backend)
    };
    assert_eq!(group("gpt-5/default"), (Some(1), true));
    assert_eq!(group("gpt-5/0"), (Some(1), true), "one of them must have capacity");
    assert_eq!(group("gpt-5/1"), (None, true), "a shadow bucket is not an alternative");
    assert_eq!(group("service"), (None, true), "needed in any case");
}

#[test]
fn a_quota_policy_needs_a_grant_to_target_another_namespace() {
    let policy = "
---
apiVersion: aigateway.envoyproxy.io/v1alpha1
kind: QuotaPolicy
metadata: {name: central, namespace: ops}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: b, namespace: default}]
  serviceQuota: {quota: {limit: 5, duration: 1mo, fromMetadata: {namespace: auth, key: limit}}}";
    let grant = "
---
apiVersion: gateway.networking.k8s.io/v1beta1
kind: ReferenceGrant
metadata: {name: quotas}
spec:
  from: [{group: aigateway.envoyproxy.io, kind: QuotaPolicy, namespace: ops}]
  to: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend}]";
    let base = read(&directory("testdata").join("quota_policies/in.yaml")) + policy;
    for (grant, is_enforced, problem) in [("", false, "ReferenceGrant"), (grant, true, "no fromMetadata")] {
        let (loaded, _) = crate::load::parse("in.yaml", &(base.clone() + grant), &variables);
        let (snapshot, problems) = compile(&loaded);
        let name = "QuotaPolicy/ops/central/default/b/service=".to_owned();
        assert_eq!(covering(&snapshot, 0, 1, &[]).contains(&name), is_enforced, "{problems:?}");
        assert!(problems.iter().any(|one| one.expected.contains(problem)), "{problems:?}");
    }
}

#[test]
fn every_budget_is_valid_and_has_a_unique_name() {
    let mut seen = 0;
    for case in std::fs::read_dir(directory("testdata")).unwrap() {
        let snapshot = snapshot(case.unwrap().file_name().to_str().unwrap());
        let mut names = BTreeSet::new();
        for compiled in snapshot.quota.budgets.all() {
            let definition = compiled.definition(Timestamp(1_795_345_200_000), 4).unwrap();
            assert_eq!(definition.check(), Ok(()), "{compiled}");
            assert!(names.insert(&compiled.budget.name), "{compiled}");
            seen += 1;
        }
    }
    assert!(seen > 15, "{seen} budgets");
}

#[test]
fn keys_are_found_and_protected_rules_need_an_explicit_lookup() {
    let own = snapshot("own_quota").consumers;
    assert_eq!(own.find(b"sk-alice", 0).unwrap().key.as_ref(), "default/alice/laptop");
    assert_eq!(own.find(b"abc", 1_798_761_599).unwrap().consumer.full_name, "default/service");
    let key = own.find(b"abc", 0).unwrap();
    assert_eq!(&*key.key, "default/service/by-hash");
    let expired = KeyRejection::Expired(key.clone());
    assert_eq!(own.find(b"abc", 1_798_761_600), Err(expired), "2027-01-01T00:00:00Z");

    let access = snapshot("access");
    let headers = HeaderMap::new();
    assert!(access.routes.find(1, "h", "m", &headers).is_none(), "`find` skips protected rules");
    let rule = access.routes.find_including_protected(1, "h", "m", &headers).unwrap();
    assert_eq!(rule.access.as_ref().unwrap().policy, "default/tokens");
    let keys = access.routes.rules()[1].access.as_ref().unwrap().api_keys.as_ref().unwrap();
    assert_eq!(keys.clients.find(b"sk-b", 0).unwrap().consumer.user.as_deref(), Some("bob"));
    let alice = access.consumers.by_subject("https://id.example.com", "a1").unwrap();
    assert!(Arc::ptr_eq(alice, access.consumers.all().next().unwrap()), "the first who has the subject");
    assert_eq!(access.issuers.find("https://id.example.com").len(), 1);
}

#[test]
fn only_a_budget_that_asks_for_it_reserves_in_full() {
    for (field, is_full) in [("", false), ("reservation: Adaptive", false), ("reservation: Full", true)] {
        let spec = format!("{{unit: requests, limit: 1, window: {{lifetime: true}}, {field}}}");
        let text =
            format!("apiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {{name: b}}\nspec: {spec}\n");
        let (snapshot, _) = compile(&crate::load::parse("in.yaml", &text, &variables).0);
        let found: Vec<bool> = snapshot.quota.budgets.all().map(|one| one.reserves_in_full).collect();
        assert_eq!(found, [is_full], "{field}");
    }
}
