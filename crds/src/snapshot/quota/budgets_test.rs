//! Tests which budgets cover a request, their bucket keys, and how many budgets a lookup checks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use http::{HeaderMap, Method};
use tollgate_ratelimit::budget::{Budget, Enforcement, OnExhausted};
use tollgate_ratelimit::quota_state::regions::RegionReserves;
use tollgate_ratelimit::selector::{BudgetSelector, Matcher};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::Unit;
use tollgate_ratelimit::window::{Fixed, Period, Window};

use super::*;
use crate::snapshot::Consumer;
use crate::snapshot::{BudgetBuilder, Condition, MissingDimension, ReservationMode, Tier};

const ROUTES: &str = "
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: c}
spec: {controllerName: tollgate.dev/gateway}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: gw}
spec: {gatewayClassName: c, listeners: [{name: http, protocol: HTTP, port: 80}]}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: a}
spec: {schema: {name: OpenAI}, backendRef: {group: tollgate.dev, kind: Host, name: 'a:80'}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {name: chat}
spec:
  parentRefs: [{name: gw}]
  rules: [{name: one, backendRefs: [{name: a}]}, {name: two, backendRefs: [{name: a, modelNameOverride: house}]}]
";

fn routes() -> Snapshot {
    let (loaded, problems) = crate::load::parse("in.yaml", ROUTES, &|_| None);
    let (snapshot, more) = crate::compile(&loaded);
    assert_eq!((problems, more), (vec![], vec![]));
    snapshot
}

fn matchers(of: &[(Dimension, &[&str])]) -> Vec<Matcher> {
    let matcher = |(dimension, patterns): &(Dimension, &[&str])| Matcher {
        dimension: dimension.clone(),
        patterns: patterns.iter().map(|&pattern| pattern.to_owned()).collect(),
    };
    of.iter().map(matcher).collect()
}

fn compiled_budget(name: &str, of: &[(Dimension, &[&str])], per: &[Dimension]) -> CompiledBudget {
    let budget = Budget {
        name: name.to_owned(),
        covers: BudgetSelector { matchers: matchers(of) },
        per: per.to_vec(),
        unit: Unit::Requests,
        limit: 1,
        window: Window::Lifetime,
        enforcement: Enforcement::Strict,
        on_exhausted: OnExhausted::Refuse,
    };
    CompiledBudget {
        resource: name.to_owned(),
        budget,
        expression: None,
        alternative_group: None,
        depends_on_backend: false,
        conditions: Vec::new(),
        rules: None,
        missing_dimension: MissingDimension::SharedBucket,
        reservation_mode: ReservationMode::MaxCost,
        reserves_in_full: false,
        refusal_status: http::StatusCode::TOO_MANY_REQUESTS,
        reserved: RegionReserves::new(),
        overrides: Arc::default(),
        temporary_overrides: [].into(),
        is_invalid: false,
        rank: (Tier::Policy, 0),
    }
}

fn table(snapshot: &Snapshot, budgets: Vec<CompiledBudget>) -> BudgetTable {
    let mut builder = BudgetBuilder::default();
    for budget in budgets {
        builder.add(budget);
    }
    let mut table = BudgetTable::default();
    table.set_routing(snapshot);
    table.replace(&[], &builder.build(&Tier::Policy));
    table
}

fn alice() -> Arc<Consumer> {
    Arc::new(Consumer {
        name: ResourceName::new("default", "alice"),
        full_name: "default/alice".to_owned(),
        organization: Some("acme".to_owned()),
        team: None,
        user: Some("alice".to_owned()),
        labels: BTreeMap::from([("tier".to_owned(), "gold".to_owned())]),
        trusted_for_end_users: true,
        model_aliases: [].into(),
        key_successors: crate::KeySuccessors::default(),
        end_user: None,
        identity: 0,
        bound_by: None,
        is_tenant: false,
        allowlist: crate::Allowlist::default(),
    })
}

/// `name=key` of each budget that covers alice's request for gpt-4o by the rule.
fn covering(
    table: &BudgetTable,
    snapshot: &Snapshot,
    rule: usize,
    consumer: Option<&Arc<Consumer>>,
) -> Vec<String> {
    let rule = &snapshot.routes.rules()[rule];
    let mut headers = HeaderMap::new();
    headers.insert("x-project", "search".parse().unwrap());
    let request = BudgetRequest {
        session: None,
        consumer,
        api_key: consumer.map(|_| "default/alice/laptop"),
        model: "gpt-4o",
        rule,
        candidate: &rule.candidates[0],
        headers: &headers,
        method: &Method::POST,
        path: "/v1/chat/completions",
        source: Some("10.0.0.1".parse().unwrap()),
    };
    let mut buffer = String::new();
    let mut found = Vec::new();
    table.for_request(&request, &mut buffer, |budget, key| {
        found.push(format!("{}={}", budget.budget.name, key.unwrap_or("too long")));
    });
    found.sort();
    found
}

#[test]
#[rustfmt::skip]
fn matching_budgets_cover_a_request() {
    use Dimension::{ApiKey, Backend, Consumer, Header, Label, Model, Organization, Route, Source, Team, User};
    let snapshot = routes();
    let header = |name: &str| Header(name.to_owned());
    let label = |name: &str| Label(name.to_owned());
    let long = "x".repeat(300);
    let rows: Vec<(CompiledBudget, Option<&str>, Option<&str>, &str)> = vec![
        // budget                                                              alice's               a stranger's   why
        (compiled_budget("b", &[], &[]),                                                  Some(""),             Some(""),      "everybody"),
        (compiled_budget("b", &[(Organization, &["acme"])], &[User]),                     Some("alice"),        None,          "a bucket a user"),
        (compiled_budget("b", &[(Organization, &["other", "a*", "*"])], &[]),             Some(""),             None,          "several of its patterns fit, and it is found once"),
        (compiled_budget("b", &[(Model, &["gpt-*"])], &[Team]),                           Some(""),             Some(""),      "callers without a team share a bucket"),
        (compiled_budget("b", &[(Team, &["*"])], &[]),                                    None,                 None,          "no team is no match"),
        (compiled_budget("b", &[(Consumer, &["default/alice"])], &[Consumer]),            Some("default%2Falice"), None,       "by the resource"),
        (compiled_budget("b", &[(ApiKey, &["*/laptop"])], &[ApiKey]),                     Some("default%2Falice%2Flaptop"), None, "a key's name is its consumer's"),
        (compiled_budget("b", &[(label("tier"), &["gold"])], &[label("tier")]),           Some("gold"),         None,          "a label"),
        (compiled_budget("b", &[(header("x-project"), &["s*"])], &[header("x-none")]),    Some(""),             Some(""),      "leaving a header out opens no way around it"),
        (compiled_budget("b", &[(header("x-ai-eg-model"), &["gpt-4o"])], &[]),            Some(""),             Some(""),      "the model's header is what the gateway read"),
        (compiled_budget("b", &[(Route, &["default/chat"])], &[Route, Model]),            Some("default%2Fchat/gpt-4o"), Some("default%2Fchat/gpt-4o"), "a route"),
        (compiled_budget("b", &[(Backend, &["default/b"])], &[]),                         None,                 None,          "another backend"),
        (compiled_budget("b", &[(Source, &["10.*"])], &[Source]),                         Some("10.0.0.1"),     Some("10.0.0.1"), "where it came from"),
        (compiled_budget("b", &[(Model, &["gpt-4o"]), (User, &["bob"])], &[]),            None,                 None,          "all conditions"),
        (CompiledBudget { rules: Some([1].into()), ..compiled_budget("b", &[], &[]) },        None,                 None,          "another rule"),
        (CompiledBudget { rules: Some([0].into()), ..compiled_budget("b", &[], &[]) },        Some(""),             Some(""),      "this rule"),
        (CompiledBudget { missing_dimension: MissingDimension::Skip, ..compiled_budget("b", &[], &[User]) }, Some("alice"),       None,          "distinct values, of those who have one"),
        (CompiledBudget { conditions: vec![Condition::UpstreamModel("house".into())], ..compiled_budget("b", &[], &[]) }, None, None, "not what the upstream is asked for"),
        (CompiledBudget { rules: Some([0].into()), ..compiled_budget("b", &[(User, &["alice"])], &[]) }, Some(""), None,           "a rule and a user"),
        (compiled_budget("b", &[(User, &[&long, "alice"])], &[]),                         Some(""),             None,          "the last of its patterns"),
    ];
    for (budget, alice_key, anonymous_key, why) in rows {
        let table = table(&snapshot, vec![budget]);
        let want = |key: Option<&str>| key.map(|key| format!("b={key}")).into_iter().collect::<Vec<_>>();
        assert_eq!(covering(&table, &snapshot, 0, Some(&alice())), want(alice_key), "{why}");
        assert_eq!(covering(&table, &snapshot, 0, None), want(anonymous_key), "a stranger: {why}");
    }
    let upstream = CompiledBudget { conditions: vec![Condition::UpstreamModel("house".into())], ..compiled_budget("b", &[], &[]) };
    assert_eq!(covering(&table(&snapshot, vec![upstream]), &snapshot, 1, None), ["b="], "by its override");
}

#[test]
fn end_users_get_separate_buckets() {
    let snapshot = routes();
    let with_end_user =
        |name: &str| Arc::new(Consumer { end_user: Some(name.to_owned()), ..(*alice()).clone() });
    let long = "x".repeat(300);
    #[rustfmt::skip]
    let rows = [
        (Some(with_end_user("u-1")),  vec!["each=u-1", "one="],          "two budgets"),
        (Some(with_end_user("u-2")),  vec!["each=u-2"],                  "another one"),
        (Some(alice()),          vec!["each=default%2Falice"],      "defaults to the consumer"),
        (None,                   vec!["each="],                     "anonymous callers share a bucket"),
        (Some(with_end_user(&long)),  vec!["each=too long"],             "names are never truncated"),
    ];
    let budgets = vec![
        compiled_budget("each", &[], &[Dimension::EndUser]),
        compiled_budget("one", &[(Dimension::EndUser, &["u-1"])], &[]),
    ];
    let table = table(&snapshot, budgets);
    assert!(table.uses_end_user() && !table.uses_request_attributes());
    for (consumer, want, why) in rows {
        assert_eq!(covering(&table, &snapshot, 0, consumer.as_ref()), want, "{why}");
    }
}

#[test]
fn use_of_request_attributes_is_detected() {
    let snapshot = routes();
    let header = Dimension::Header("x-project".into());
    let of = |condition: Condition| CompiledBudget {
        conditions: vec![condition],
        ..compiled_budget("b", &[], &[])
    };
    #[rustfmt::skip]
    let rows = [
        (compiled_budget("b", &[(Dimension::User, &["a*"])], &[Dimension::Model, Dimension::Backend]), false, "user, model and backend"),
        (compiled_budget("b", &[(Dimension::Source, &["10.*"])], &[]),      true,  "where it came from"),
        (compiled_budget("b", &[(header.clone(), &["s*"])], &[]),           true,  "a header is matched"),
        (compiled_budget("b", &[], &[Dimension::User, header]),             true,  "it is divided by one"),
        (of(Condition::UpstreamModel("house".into())),           false, "the candidate's model"),
        (of(Condition::Methods(vec![(Method::POST, false)])),    true,  "the method"),
    ];
    for (budget, want, why) in rows {
        let table =
            table(&snapshot, vec![compiled_budget("a", &[], &[]), budget, compiled_budget("c", &[], &[])]);
        assert_eq!(table.uses_request_attributes(), want, "{why}");
    }
}

#[test]
fn an_overlong_key_is_reported() {
    let snapshot = routes();
    let table = table(&snapshot, vec![compiled_budget("b", &[], &[Dimension::User])]);
    let long = Arc::new(Consumer { user: Some("x".repeat(300)), ..(*alice()).clone() });
    assert_eq!(covering(&table, &snapshot, 0, Some(&long)), ["b=too long"]);
}

#[test]
fn lookup_does_not_scan_ten_thousand_budgets() {
    let snapshot = routes();
    let mut budgets: Vec<CompiledBudget> = Vec::new();
    for number in 0..2_500 {
        let user = format!("user-{number}");
        let team = format!("team-{number}*");
        let model = format!("model-{number}");
        let org = format!("org-{number}");
        budgets.push(compiled_budget("u", &[(Dimension::User, &[&user])], &[]));
        budgets.push(compiled_budget("t", &[(Dimension::Team, &[&team])], &[]));
        budgets.push(compiled_budget("m", &[(Dimension::Model, &[&model])], &[Dimension::User]));
        budgets.push(compiled_budget(
            "o",
            &[(Dimension::Organization, &[&org]), (Dimension::Model, &["*"])],
            &[],
        ));
    }
    budgets.push(compiled_budget("alice", &[(Dimension::User, &["alice"])], &[]));
    budgets.push(compiled_budget("all", &[], &[]));
    let table = table(&snapshot, budgets);
    assert_eq!(covering(&table, &snapshot, 0, Some(&alice())), ["alice=", "all="]);
    assert_eq!(table.checked_count.load(Ordering::Relaxed), 2, "those that cover her, and no other");
}

#[test]
fn a_definition_includes_window_boundaries() {
    let window =
        Window::Fixed(Fixed { every: Period::Day, zone: "Europe/Berlin".to_owned(), boundaries: Vec::new() });
    let kept = compiled_budget("b", &[], &[]);
    let daily = CompiledBudget { budget: Budget { window, ..kept.budget.clone() }, ..kept };
    let noon = Timestamp(1_795_345_200_000); // 2026-11-22T11:00:00Z, which is noon in Berlin.
    let budget = daily.definition(noon, 3).unwrap();
    assert_eq!(budget.check(), Ok(()));
    let span = budget.window.span_at(noon).unwrap();
    assert_eq!(span.start.0, noon.0 - 12 * 3_600_000, "from midnight of the zone");
}
