//! The client's address comes only from the socket or from a trusted proxy, and allow-lists apply to it.

use tollgate_harness::gateway::Settings;
use tollgate_harness::{Gateway, TestRequest};

use super::{consumer, provider, routes, signed};

fn policy(kind: &str, fields: &str) -> String {
    let target = "{group: gateway.networking.k8s.io, kind: Gateway, name: tollgate}";
    format!("---\nkind: {kind}\nmetadata: {{name: one}}\nspec: {{targetRefs: [{target}], {fields}}}\n")
}

fn forwarded(addresses: &str) -> TestRequest {
    signed("app", TestRequest::chat("gpt")).header("x-forwarded-for", addresses)
}

#[tokio::test]
async fn only_trusted_proxies_name_the_client() {
    let provider = provider().await;
    let detection = |fields| {
        policy("ClientTrafficPolicy", &format!("clientIPDetection: {{xForwardedFor: {{{fields}}}}}"))
    };
    let headers = ["10.1.1.1", "10.1.1.1, 192.0.2.1", "192.0.2.1, 10.1.1.1", "10.1.1.1, junk"];
    #[rustfmt::skip]
    let rows: [(&[&str], String, [u16; 4]); 5] = [
        (&[],                                          String::new(),                             [403, 403, 403, 403]),
        (&["--trusted-proxy", "192.0.2.1"],            String::new(),                             [403, 403, 403, 403]),
        (&["--trusted-proxy", "127.0.0.0/8"],          String::new(),                             [200, 403, 200, 403]),
        (&[], detection("trustedCIDRs: [127.0.0.1/32, 192.0.2.0/24]"),                            [200, 200, 200, 403]),
        (&[], detection("numTrustedHops: 2"),                                                     [403, 200, 403, 200]),
    ];
    for (arguments, policy, want) in rows {
        let manifest = routes(&provider) + &consumer("app", "limitedTo: {addresses: [10.0.0.0/8]}") + &policy;
        let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;
        for (header, want) in headers.into_iter().zip(want) {
            let response = gateway.send(&forwarded(header)).await;
            assert_eq!(response.status, want, "{arguments:?} {policy} {header}: {}", response.text());
            if want == 200 {
                assert_eq!(gateway.logged(&response).await["client"], "10.1.1.1");
            }
        }
    }
}

#[tokio::test]
async fn the_first_matching_rule_of_a_security_policy_decides() {
    let provider = provider().await;
    let rule = |action, range| format!("{{action: {action}, principal: {{clientCIDRs: [{range}]}}}}");
    let rules = format!(
        "authorization: {{rules: [{}, {}]}}",
        rule("Deny", "10.9.0.0/16"),
        rule("Allow", "10.0.0.0/8")
    );
    let manifest = routes(&provider) + &consumer("app", "") + &policy("SecurityPolicy", &rules);
    let arguments = &["--trusted-proxy", "127.0.0.1"];
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;
    for (address, status) in
        [("10.1.1.1", 200), ("::ffff:10.1.1.1", 200), ("10.9.1.1", 403), ("192.0.2.1", 403)]
    {
        assert_eq!(gateway.send(&forwarded(address)).await.status, status, "{address}");
    }
    let without_key = TestRequest::chat("gpt").header("x-forwarded-for", "10.1.1.1");
    gateway.send(&without_key).await.expect(401);
}

#[tokio::test]
async fn load_balancers_need_no_credential() {
    let provider = provider().await;
    let manifest =
        routes(&provider) + &consumer("app", "") + &policy("ClientTrafficPolicy", "healthCheck: {path: /up}");
    let arguments = &["--path-prefix", "/ai"];
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;
    gateway.send(&signed("app", TestRequest::chat("gpt"))).await.expect(200);
    for (path, status) in [("/readyz", 200), ("/ai/readyz", 200), ("/up", 200), ("/ai/v1/models", 401)] {
        assert_eq!(gateway.send(&TestRequest::get(path)).await.status, status, "{path}");
    }
}
