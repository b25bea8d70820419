//! Listener isolation: of several listeners on one port, only the one with the most specific matching hostname handles
//! a request (Gateway API, `Gateway.spec.listeners`).

use http::HeaderMap;

use crate::{InboundPort, Protocol, compile, parse};

const GATEWAY: &str = "
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: c}
spec: {controllerName: example.com/any}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: g}
spec:
  gatewayClassName: c
  listeners:
  - {name: all, protocol: HTTP, port: 80}
  - {name: wild, protocol: HTTP, port: 80, hostname: \"*.example.com\"}
  - {name: deep, protocol: HTTP, port: 80, hostname: \"*.b.example.com\"}
  - {name: exact, protocol: HTTP, port: 80, hostname: a.example.com}
  - {name: empty, protocol: HTTP, port: 80, hostname: empty.org}
  - {name: other, protocol: HTTP, port: 81}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: x}
spec:
  schema: {name: OpenAI}
  backendRef: {group: tollgate.dev, kind: Host, name: \"x.internal:8000\"}
";

fn route(name: &str, section: &str, hostnames: &str) -> String {
    format!(
        "---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {{name: {name}}}
spec:
  parentRefs: [{{name: g, sectionName: {section}}}]
  hostnames: [{hostnames}]
  rules:
  - matches: [{{headers: [{{name: x-ai-eg-model, value: {name}}}]}}]
    backendRefs: [{{name: x}}]
"
    )
}

#[test]
fn only_the_most_specific_listener_handles_a_request() {
    let text = GATEWAY.to_owned()
        + &route("of-all", "all", "")
        + &route("of-all-hosts", "all", "\"*.org\", c.example.com")
        + &route("of-wild", "wild", "")
        + &route("of-deep", "deep", "")
        + &route("of-exact", "exact", "")
        + &route("of-other", "other", "");
    let (loaded, problems) = parse("in.yaml", &text, &|_| None);
    assert_eq!(problems, []);
    let (snapshot, problems) = compile(&loaded);
    assert_eq!(problems, []);
    let of_80 = ["of-all", "of-all-hosts", "of-wild", "of-deep", "of-exact"];
    #[rustfmt::skip]
    let rows: [(&str, &[&str], &str); 7] = [
        ("stranger.net",    &["of-all"],                 "no other listener matches"),
        ("x.org",           &["of-all-hosts", "of-all"], "both routes of the catch-all listener are candidates"),
        ("empty.org",       &[],                         "a listener without routes keeps its host for itself"),
        ("x.example.com",   &["of-wild"],                "narrower than all hosts"),
        ("c.example.com",   &["of-wild"],                "also where a route of a wider listener names the very host"),
        ("x.b.example.com", &["of-deep"],                "the longer wildcard"),
        ("a.example.com",   &["of-exact"],               "the exact name"),
    ];
    for (host, models, why) in rows {
        let inbound = |port, is_node_address| InboundPort { port, protocol: Protocol::Http, is_node_address };
        let serves = |inbound, model: &&&str| {
            let headers: HeaderMap =
                [(http::HeaderName::from_static("x-ai-eg-model"), model.parse().unwrap())]
                    .into_iter()
                    .collect();
            let listener_id = snapshot.find_listener(inbound, host).unwrap();
            snapshot.routes.find(listener_id, host, model, &headers).is_some()
        };
        let mut want = models.to_vec();
        want.sort_unstable();
        // The node's own address maps to the first listener that matches the host.
        for inbound in [inbound(80, false), inbound(80, true), inbound(1975, true)] {
            let mut got: Vec<&str> = of_80.iter().filter(|model| serves(inbound, model)).copied().collect();
            got.sort_unstable();
            assert_eq!(got, want, "{host} at {inbound:?}: {why}");
        }
        assert!(serves(inbound(81, false), &&"of-other"), "{host}: ports are isolated");
        assert!(!serves(inbound(80, false), &&"of-other"), "{host}: ports are isolated");
        let listener_id = snapshot.find_listener(inbound(80, false), host).unwrap();
        let listed: Vec<String> =
            snapshot.routes.models(listener_id, host).into_iter().map(|model| model.id).collect();
        assert_eq!(listed, models, "{host}: the list of models matches the routes");
        assert_eq!(snapshot.find_listener(inbound(82, false), host), None, "nobody listens there");
        let tls = InboundPort { protocol: Protocol::Https, ..inbound(80, true) };
        assert_eq!(snapshot.find_listener(tls, host), None, "nor by TLS");
    }
}

#[test]
fn an_unreachable_route_is_reported() {
    let (loaded, _) =
        parse("in.yaml", &(GATEWAY.to_owned() + &route("r", "all", "a.example.com")), &|_| None);
    let (snapshot, problems) = compile(&loaded);
    let messages: Vec<String> = problems.iter().map(ToString::to_string).collect();
    assert!(
        messages.len() == 1 && messages[0].contains("more specific listener on the same port"),
        "{messages:?}"
    );
    assert!(snapshot.routes.rules().is_empty());
}
