//! Tests the status of Gateways and their listeners.

use super::*;

#[test]
fn each_listener_has_its_own_conditions() {
    let tls =
        json!({"certificateRefs": [{"name": "nowhere", "group": "", "kind": "Secret"}], "mode": "Terminate"});
    let world = fixture(&[
        ours(),
        gateway(&json!([
            {"name": "good", "port": 80, "protocol": "HTTP"},
            {"name": "odd", "port": 81, "protocol": "UDP"},
            {"name": "tls", "port": 443, "protocol": "HTTPS", "tls": tls},
            {"name": "twice", "port": 80, "protocol": "HTTP"},
        ])),
        route("all", &to_gateway(), "b"),
        route(
            "one",
            &json!({"name": "g", "kind": "Gateway", "group": "gateway.networking.k8s.io", "sectionName": "good"}),
            "b",
        ),
        route(
            "odd",
            &json!({"name": "g", "kind": "Gateway", "group": "gateway.networking.k8s.io", "sectionName": "odd"}),
            "b",
        ),
        backend("b"),
    ]);
    assert_eq!(
        world.conditions("Gateway", "g"),
        [
            "Accepted=True ListenersNotValid",
            "Programmed=True Programmed",
            "good: Conflicted=False NoConflicts",
            "good: Accepted=True Accepted",
            "good: Programmed=True Programmed",
            "good: ResolvedRefs=True ResolvedRefs",
            "odd: Conflicted=False NoConflicts",
            "odd: Accepted=False UnsupportedProtocol",
            "odd: Programmed=False Invalid",
            "odd: ResolvedRefs=True ResolvedRefs",
            "tls: Conflicted=False NoConflicts",
            "tls: Accepted=True Accepted",
            "tls: Programmed=False Invalid",
            "tls: ResolvedRefs=False InvalidCertificateRef",
            "twice: Conflicted=True HostnameConflict",
            "twice: Accepted=False Invalid",
            "twice: Programmed=False Invalid",
            "twice: ResolvedRefs=True ResolvedRefs",
        ]
    );
    let listeners = world.status("Gateway")["listeners"].take();
    let attached: Vec<_> = listeners.as_array().unwrap().iter().map(|one| &one["attachedRoutes"]).collect();
    assert_eq!(attached, [2, 1, 1, 1], "a route whose only listener is not served is not attached");
}

#[test]
fn a_gateway_without_a_valid_listener_is_not_accepted() {
    let fixture = fixture(&[ours(), gateway(&json!([{"name": "tcp", "port": 80, "protocol": "TCP"}]))]);
    assert_eq!(
        fixture.conditions("Gateway", "g")[..2],
        ["Accepted=False ListenersNotValid", "Programmed=False Invalid"]
    );
    assert_eq!(fixture.status("Gateway")["listeners"][0]["supportedKinds"], json!([]));
}

#[test]
fn a_listener_is_programmed_only_if_the_service_forwards_to_it() {
    #[rustfmt::skip]
    let rows: [(&[u16], _, &[bool], &str); 5] = [
        (&[80],       (80, None),         &[true],        "through the node's own address"),
        (&[8080],     (80, None),         &[false],       "the Service refuses connections to 8080"),
        (&[8080],     (8080, Some(8080)), &[true],        "through the listener's own port"),
        (&[1975],     (80, None),         &[true],        "the node's own port is published as another"),
        (&[80, 1975], (80, None),         &[false, true], "which the listener on 80 then loses"),
    ];
    for (ports, service_port, expected, why) in rows {
        let listener = |port: &u16| json!({"name": format!("p{port}"), "port": port, "protocol": "HTTP"});
        let mut fixture = fixture(&[ours(), gateway(&ports.iter().map(listener).collect())]);
        fixture.exposure.shared.ports = Some([service_port].into());
        fixture.exposure.check(&revise(&fixture.resources, CompileContext::empty()).snapshot, Some(1975));
        let conditions = fixture.conditions("Gateway", "g");
        let is_programmed = |prefix: String| conditions.contains(&(prefix + "Programmed=True Programmed"));
        assert_eq!(
            ports.iter().map(|port| is_programmed(format!("p{port}: "))).collect::<Vec<_>>(),
            expected,
            "{why}"
        );
        assert_eq!(is_programmed(String::new()), expected.contains(&true), "{why}");
    }
}

#[test]
fn a_route_is_counted_only_on_the_listeners_that_accept_it() {
    let listener = |name: &str| json!({"name": name, "port": 80, "protocol": "HTTP", "hostname": format!("{name}.example")});
    let mut listeners = json!([listener("a"), listener("b"), listener("c")]);
    listeners[2]["allowedRoutes"] =
        json!({"kinds": [{"group": "aigateway.envoyproxy.io", "kind": "MCPRoute"}]});
    let mut route = route("r", &to_gateway(), "b");
    route["spec"]["hostnames"] = json!(["a.example", "c.example"]);
    let status = fixture(&[ours(), gateway(&listeners), route, backend("b")]).status("Gateway");
    assert_eq!([0, 1, 2].map(|index| &status["listeners"][index]["attachedRoutes"]), [1, 0, 0]);
}

#[test]
fn an_invalid_client_ca_affects_only_the_listeners_that_use_it() {
    let key = rcgen::generate_simple_self_signed(["a.example".to_owned()]).unwrap();
    let data = json!({"tls.crt": key.cert.pem(), "tls.key": key.signing_key.serialize_pem()});
    let secret = object(("v1", "Secret"), "s", &json!({"type": "kubernetes.io/tls", "stringData": data}));
    let https = |port: u16| json!({"name": format!("p{port}"), "port": port, "protocol": "HTTPS", "tls": {"certificateRefs": [{"name": "s"}]}});
    let trusting = |kind: &str, namespace: &str| json!({"validation": {"caCertificateRefs": [{"group": "", "kind": kind, "name": "x", "namespace": namespace}]}});
    let mut gateway = gateway(&json!([plain()[0], https(1), https(2), https(3), https(4)]));
    gateway["spec"]["tls"] = json!({"frontend": {"default": trusting("ConfigMap", "d"), "perPort": [
        {"port": 2, "tls": trusting("Service", "d")},
        {"port": 3, "tls": trusting("ConfigMap", "other")},
        {"port": 4, "tls": {}},
    ]}});
    let mut conditions = fixture(&[ours(), gateway, secret]).conditions("Gateway", "g");
    conditions.retain(|condition| condition.contains("=False") && !condition.contains("Conflicted"));
    let expected =
        [("p1", "InvalidCACertificateRef"), ("p2", "InvalidCACertificateKind"), ("p3", "RefNotPermitted")]
            .map(|(name, reason)| {
                [
                    "Accepted=False NoValidCACertificate",
                    "Programmed=False Invalid",
                    &format!("ResolvedRefs=False {reason}"),
                ]
                .map(|condition| format!("{name}: {condition}"))
            });
    assert_eq!(conditions, expected.concat());
}

#[test]
fn insecure_fallback_is_reported_while_it_is_set() {
    let mut gateway = gateway(&plain());
    gateway["spec"]["tls"] =
        json!({"frontend": {"default": {"validation": {"mode": "AllowInsecureFallback"}}}});
    let insecure = fixture(&[ours(), gateway.clone()]);
    assert_eq!(
        insecure.conditions("Gateway", "g")[2],
        "InsecureFrontendValidationMode=True ConfigurationChanged"
    );
    gateway["status"] = insecure.status("Gateway");
    gateway["spec"]["tls"] = json!({});
    assert_eq!(fixture(&[ours(), gateway]).status("Gateway")["conditions"].as_array().unwrap().len(), 2);
}
