//! The YAML configuration of a run. `history::Budget` describes the test budgets. Each of them has a consumer with the
//! same name.
//!
//! Every function returns YAML documents. All but those of `gateway` start with `---`, so they can be appended to it.

use super::client::PROVIDER_KEY;
use super::history::Budget;
use super::load::{AMPLE_LIMIT, BOUNDED_LIMIT, BRIEF_LIMIT, INNER_LIMIT, PER_NODE, SWING_LIMIT};

/// The consumer whose keys keep being created and revoked. The ample budget pays for it.
pub(super) const LEAKED: &str = "leaked";

/// The full configuration. `provider` is the provider's address, and `limit` is the scarce budget's initial limit.
pub(super) fn all(provider: &str, limit: u64) -> String {
    let bounded_fields = format!(
        "limit: {BOUNDED_LIMIT}, window: {{lifetime: true}}, enforcement: {{bounded: {{perNode: {PER_NODE}}}}}"
    );
    let constant_budgets = [
        budget("ample", "organization: ample", &format!("limit: {AMPLE_LIMIT}, window: {{lifetime: true}}")),
        budget("inner", "user: inner", &format!("limit: {INNER_LIMIT}, window: {{lifetime: true}}")),
        budget("brief", "user: brief", &format!("limit: {BRIEF_LIMIT}, window: {{every: minute}}")),
        budget("bounded", "user: bounded", &bounded_fields),
    ];
    let consumers = Budget::ALL.map(|payer| consumer(payer.name(), payer.organization()));
    gateway(provider)
        + &constant_budgets.concat()
        + &scarce(limit)
        + &swing(true)
        + &consumers.concat()
        + &guest()
        + &consumer(LEAKED, "ample")
}

/// The consumer that creates batches, and its budget.
pub(super) fn batches(limit: u64) -> String {
    consumer("batch", "batch")
        + &budget("batch", "user: batch", &format!("limit: {limit}, window: {{lifetime: true}}"))
}

/// The budget whose limit is raised periodically.
pub(super) fn scarce(limit: u64) -> String {
    budget("scarce", "organization: scarce", &format!("limit: {limit}, window: {{lifetime: true}}"))
}

/// The budget whose limit is periodically lowered to 1. It has its normal limit if `is_open` is true.
pub(super) fn swing(is_open: bool) -> String {
    let limit = if is_open { SWING_LIMIT } else { 1 };
    budget("swing", "user: swing", &format!("limit: {limit}, window: {{lifetime: true}}"))
}

/// The consumer whose key is periodically revoked. It is in the organization of the ample budget, which never runs out.
pub(super) fn guest() -> String {
    consumer("guest", "ample")
}

/// A gateway that routes every model to the mock provider at the address `provider`.
pub(super) fn gateway(provider: &str) -> String {
    format!(
        "apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {{name: tollgate}}
spec: {{controllerName: tollgate.dev/gateway}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {{name: tollgate}}
spec:
  gatewayClassName: tollgate
  listeners: [{{name: http, protocol: HTTP, port: 1975}}]
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {{name: provider}}
spec:
  schema: {{name: OpenAI}}
  backendRef: {{group: tollgate.dev, kind: Host, name: \"{provider}\"}}
---
apiVersion: v1
kind: Secret
metadata: {{name: provider}}
stringData: {{apiKey: {PROVIDER_KEY}}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {{name: provider}}
spec:
  type: APIKey
  apiKey: {{secretRef: {{name: provider}}}}
  targetRefs: [{{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: provider}}]
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {{name: all}}
spec:
  parentRefs: [{{name: tollgate}}]
  rules:
  - matches: [{{headers: [{{name: x-ai-eg-model, type: RegularExpression, value: \".*\"}}]}}]
    backendRefs: [{{name: provider}}]
"
    )
}

/// A token budget. `selector` is the content of its `match`, and `fields` has the rest of its `spec`.
fn budget(name: &str, selector: &str, fields: &str) -> String {
    format!(
        "---
apiVersion: tollgate.dev/v1alpha1
kind: Budget
metadata: {{name: {name}}}
spec: {{match: {{{selector}}}, unit: totalTokens, {fields}}}
"
    )
}

/// A consumer with the key `key-of-NAME`.
pub(super) fn consumer(name: &str, organization: &str) -> String {
    format!(
        "---
apiVersion: v1
kind: Secret
metadata: {{name: {name}}}
stringData: {{key: key-of-{name}}}
---
apiVersion: tollgate.dev/v1alpha1
kind: Consumer
metadata: {{name: {name}}}
spec: {{organization: {organization}, user: {name}, apiKeys: [{{name: key, secretRef: {{name: {name}, key: key}}}}]}}
"
    )
}
