//! Starts a gateway that has one backend for each API schema. One mock provider serves all the backends.

use super::google::TokenEndpoint;
use super::manifest::{GATEWAY, KeyKind, anthropic, backend, key, openai, route, rule};
use super::{Gateway, MockProvider};

/// The AWS access key that signs Bedrock requests, as `ID:SECRET`.
const AWS_KEY: &str = "AKIATEST:a+secret/that=signs";

/// The processes of a test.
pub struct TestBed {
    pub mock_provider: MockProvider,
    pub gateway: Gateway,
    _tokens: TokenEndpoint,
}

/// Starts a test bed. `models` maps each model to a space-separated list of backends, in priority order. The backends
/// are `openai`, `azure`, `anthropic`, `vertex`, `gemini` (with an API key), `claude-gcp`, `bedrock`, `claude-aws`,
/// `openai-aws`, `cohere` and `typesafe`. `more` holds additional resources.
pub async fn bed(models: &[(&str, &str)], more: &str) -> TestBed {
    let mock_provider = MockProvider::start(&["--aws-key", AWS_KEY]).await;
    let tokens = TokenEndpoint::start(3_600).await;
    let address = mock_provider.address();
    // `KeyKind::OpenAi` is the generic `APIKey` policy, which other providers use too.
    let keyed = |name, schema, kind| backend(name, schema, &address) + &key(name, kind, "key-of-the-backend");
    let rules = models.iter().map(|(model, backends)| {
        let names = backends.split(' ').enumerate();
        let backends: Vec<_> =
            names.map(|(priority, name)| format!("{{name: {name}, priority: {priority}}}")).collect();
        rule(model, &backends.join(", "), "")
    });
    let rules: String = rules.collect();
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &address)
        + &anthropic("anthropic", &address)
        + &keyed("azure", "{name: AzureOpenAI, version: \"2025-01-01\"}", KeyKind::Azure)
        + &keyed("gemini", "{name: GCPVertexAI, prefix: v1beta}", KeyKind::OpenAi)
        + &keyed("cohere", "{name: Cohere}", KeyKind::OpenAi)
        + &keyed("typesafe", "{name: TypeSafe}", KeyKind::OpenAi)
        + &backend("vertex", "{name: GCPVertexAI}", &address)
        + &backend("claude-gcp", "{name: GCPAnthropic}", &address)
        + &backend("bedrock", "{name: AWSBedrock}", &address)
        + &backend("claude-aws", "{name: AWSAnthropic}", &address)
        + &backend("openai-aws", "{name: AWSOpenAI}", &address)
        + &tokens.policy(&["vertex", "claude-gcp"], "")
        + &aws_policy(&["bedrock", "claude-aws", "openai-aws"])
        + more
        + &route("all", "", &rules);
    let gateway = Gateway::start(&manifest).await;
    TestBed { mock_provider, gateway, _tokens: tokens }
}

fn aws_policy(backends: &[&str]) -> String {
    let (id, secret) = AWS_KEY.split_once(':').unwrap();
    let target =
        |name| format!("  - {{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: {name}}}\n");
    let targets = backends.iter().map(target).collect::<Vec<_>>().concat();
    format!(
        "---
apiVersion: v1
kind: Secret
metadata: {{name: amazon}}
stringData:
  credentials: |
    [default]
    aws_access_key_id = {id}
    aws_secret_access_key = {secret}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {{name: amazon}}
spec:
  type: AWSCredentials
  awsCredentials: {{region: us-east-1, credentialsFile: {{secretRef: {{name: amazon}}}}}}
  targetRefs:
{targets}"
    )
}
