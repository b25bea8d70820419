//! What the import says and does about a provider's certificate and prices.

use tollgate_crds::Roots;

use super::tests::import;

#[test]
fn ssl_verify_becomes_the_backends_tls_settings() {
    let authority = rcgen::generate_simple_self_signed(["ca".to_owned()]).unwrap().cert.pem();
    #[rustfmt::skip]
    let rows = [
        // api_base               own        variable  module   skips   has a CA
        ("https://10.0.0.1/x/v1", "null",    None,     "false", true,   false),
        ("https://a.test/x/v1",   "true",    None,     "false", false,  false),
        ("https://a.test/x/v1",   "null",    Some("False"), "true", true, false),
        ("https://a.test/x/v1",   "/ca.pem", Some("False"), "false", false, true),
        ("https://api.x.ai/x/v1", "false",   None,     "null",  false,  false),
    ];
    for (url, own, variable, module, skips, has_authority) in rows {
        let own = if own == "null" { String::new() } else { format!(", ssl_verify: {own}") };
        let config = format!(
            "model_list: [{{model_name: m, litellm_params: {{model: openai/m, api_key: k, api_base: '{url}'{own}}}}}]\n\
             litellm_settings: {{ssl_verify: {module}}}"
        );
        let variables = Vec::from_iter(variable.map(|value| ("SSL_VERIFY", value)));
        let imported =
            import(&[("config.yaml", &config), ("/ca.pem", &authority)], &variables, None).unwrap();
        let backend = &imported.snapshot.backends[0];
        let tls = backend.tls.as_ref().unwrap();
        assert_eq!((tls.skip_verify, matches!(tls.roots, Roots::Pem(_))), (skips, has_authority), "{config}");
        assert!(backend.prefix.as_deref() == Some("/x/v1") && backend.credential.is_some(), "{config}");
        assert!(!imported.report.contains("no equivalent"), "{}", imported.report);
    }
}

#[test]
fn models_without_a_price_are_reported() {
    let config = "model_list:
- {model_name: a, litellm_params: {model: openai/gpt-4o, api_key: k}}
- {model_name: b, litellm_params: {model: groq/unheard-of, api_key: k}}
- {model_name: c, litellm_params: {model: groq/priced, api_key: k, input_cost_per_token: 0.1, output_cost_per_token: 0.1}}
- {model_name: d, litellm_params: {model: ollama/own}}
litellm_settings: {max_budget: 5}";
    let report = import(&[("config.yaml", config)], &[], None).unwrap().report;
    let section = report.split_once("Models without a price:\n").unwrap().1.lines().skip(1);
    assert_eq!(
        section.take_while(|line| line.starts_with(' ')).collect::<Vec<_>>(),
        ["    unheard-of at groq"]
    );
}
