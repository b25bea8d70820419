//! Three nodes with the README's configuration, two more providers, two teams and a policy of every kind.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use tempfile::TempDir;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::price_list;
use tollgate_harness::{Gateway, MockProvider, Process};

use crate::every_route::resource;
use crate::readme_application::{readme_configuration, readme_variables};

pub(super) const TEAMS: [&str; 2] = ["ads", "research"];

/// The name and the `match` of each Budget. It refuses every request that has the header `x-NAME`.
pub(super) const BUDGETS: [(&str, &str); 8] = [
    ("route-budget", "routes: [house]"),
    ("file-route-budget", "routes: [assistant]"),
    ("model-budget", "models: [m-large]"),
    ("backend-budget", "backends: [spare]"),
    ("team-budget", "team: ads"),
    ("label-budget", "labels: {tier: gold}"),
    ("user-budget", "user: cy@example.com"),
    ("consumer-budget", "consumer: bot"),
];
/// It refuses every request to the route `house` that has the header `x-office`.
pub(super) const SECURITY_POLICY: &str = "office";
pub(super) const CONTENT_LOG: &str = "route-log";
pub(super) const CAPACITY: &str = "model-capacity";
/// The policies that single out models, so that another model of the same provider does not inherit them.
pub(super) const MODEL_POLICIES: [&str; 3] = ["model-budget", "model-guardrail", CAPACITY];
/// The policies that single out a person or a Consumer, so that a new member of the team does not inherit them.
pub(super) const PERSONAL_POLICIES: [&str; 2] = ["user-budget", "consumer-budget"];

pub(super) struct Site {
    pub(super) cluster: Cluster,
    /// The node that gets the commands and the requests.
    pub(super) node: usize,
    /// The value of each key, by `CONSUMER/KEY`.
    pub(super) keys: BTreeMap<String, String>,
    provider: MockProvider,
    directory: TempDir,
}

impl Site {
    pub(super) async fn start() -> Self {
        let provider = MockProvider::start(&["--strict"]).await;
        let variables = readme_variables(&format!("http://{}", provider.address()));
        let variables = variables.iter().map(|(name, value)| (*name, value.as_str()));
        let variables: Vec<_> = variables.chain([("TOLLGATE_LITELLM_API", "true")]).collect();
        let cluster = Cluster::with(readme_configuration(), &variables).await;
        let keys = [("alice/key-1".to_owned(), "sk-alice".to_owned())].into();
        let mut site = Self { cluster, node: 0, keys, provider, directory: tempfile::tempdir().unwrap() };

        let prices = price_list("own", "{models: ['m-*'], perMillionTokens: {input: '1', output: '1'}}");
        site.must(&["apply", "-f", &site.write("prices.yaml", &prices)]).await;
        site.must(&site.add_provider("house", &["m-small", "m-large"])).await;
        site.must(&site.add_provider("spare", &["m-other"])).await;
        site.must(&["team", "set", "ads", "--models", "m-small,m-new,a-*", "--alias", "t-pick=m-small"])
            .await;
        site.must(&["team", "set", "research", "--label", "tier=gold"]).await;
        for (name, arguments) in [
            ("ann-at-example.com/key-1", ["ann@example.com", "--team", "ads"]),
            ("cy-at-example.com/key-1", ["cy@example.com", "--team", "research"]),
            ("bot/key-1", ["bot", "--model", "*-small"]),
        ] {
            let output = site.must(&[&["key", "create"], &arguments[..]].concat()).await;
            site.keys.insert(name.to_owned(), secret_in(&output).unwrap().to_owned());
        }
        site.must(&["apply", "-f", &site.write("policies.yaml", &policies())]).await;
        site
    }

    pub(super) fn gateway(&self) -> &Gateway {
        self.cluster.nodes[self.node].as_ref().unwrap()
    }

    /// Runs `tollgate`, and returns its exit code and output.
    pub(super) async fn command(&self, arguments: &[impl AsRef<str>]) -> (i32, String) {
        let admin = self.gateway().admin.address.to_string();
        let arguments: Vec<&str> = arguments.iter().map(AsRef::as_ref).chain(["--admin", &admin]).collect();
        Process::run(&arguments, &[("PROVIDER_KEY", "any")]).await
    }

    pub(super) async fn must(&self, arguments: &[impl AsRef<str>]) -> String {
        let (code, output) = self.command(arguments).await;
        assert_eq!(code, 0, "{output}");
        output
    }

    /// The arguments that add a provider.
    pub(super) fn add_provider(&self, name: &str, models: &[&str]) -> Vec<String> {
        let address = self.provider.address();
        let mut words = format!(
            "backend add {name} --preset url --url http://{address}/v1 --secret-env PROVIDER_KEY --no-test"
        );
        for model in models {
            write!(words, " --model {model}").unwrap();
        }
        words.split(' ').map(str::to_owned).collect()
    }

    /// Returns the file's path.
    pub(super) fn write(&self, name: &str, text: &str) -> String {
        let path = self.directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    }
}

/// The new API key that a text shows.
pub(super) fn secret_in(text: &str) -> Option<&str> {
    let key = &text[text.find("sk-tollgate-")?..];
    key.split(|character: char| !character.is_ascii_alphanumeric() && character != '-').next()
}

pub(super) fn budget(name: &str, selection: &str) -> String {
    let header = format!("headers: [{{name: x-{name}, value: '1'}}]");
    resource(
        "Budget",
        name,
        &format!("match: {{{selection}, {header}}}, unit: requests, limit: 0, window: {{every: day}}"),
    )
}

fn policies() -> String {
    let guardrail = |name, selection| {
        resource(
            "Guardrail",
            name,
            &format!("match: {{{selection}}}, rules: [{{name: mail, detect: [email]}}]"),
        )
    };
    let target = "targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: house}]";
    let denial =
        format!("{{action: Deny, principal: {{headers: [{{name: x-{SECURITY_POLICY}, values: ['1']}}]}}}}");
    [
        BUDGETS.map(|(name, selection)| budget(name, selection)).concat(),
        guardrail("route-guardrail", "routes: [house]"),
        guardrail("model-guardrail", "models: [m-small]"),
        guardrail("team-guardrail", "team: research"),
        resource("ContentLog", CONTENT_LOG, "match: {routes: [house]}"),
        resource(
            "Capacity",
            CAPACITY,
            "match: {backends: [house], models: [m-large]}, limits: {concurrency: 1000}",
        ),
        resource(
            "SecurityPolicy",
            SECURITY_POLICY,
            &format!("{target}, authorization: {{defaultAction: Allow, rules: [{denial}]}}"),
        ),
    ]
    .concat()
}
