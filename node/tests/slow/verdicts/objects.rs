//! One valid object of each kind and version, with as many fields set as possible, plus variants for rules that span
//! several fields.

use serde_json::{Value, json};

/// Every served kind: plural, version, and its objects without metadata.
pub(crate) fn all() -> Vec<(&'static str, &'static str, Vec<Value>)> {
    let mut all = Vec::new();
    for version in ["v1beta1", "v1alpha1"] {
        all.push(("aigatewayroutes", version, routes()));
        all.push(("aiservicebackends", version, backends()));
        all.push(("backendsecuritypolicies", version, policies()));
        all.push(("gatewayconfigs", version, configs()));
        all.push(("mcproutes", version, mcp_routes()));
    }
    all.push(("quotapolicies", "v1alpha1", quotas()));
    all.push(("consumers", "v1alpha1", consumers()));
    all.push(("teams", "v1alpha1", teams()));
    all.push(("budgets", "v1alpha1", budgets()));
    all.push(("capacities", "v1alpha1", capacities()));
    all.push(("guardrails", "v1alpha1", guardrails()));
    all.push(("contentlogs", "v1alpha1", content_logs()));
    all.push(("responsecaches", "v1alpha1", response_caches()));
    all.push(("billingaccounts", "v1alpha1", billing_accounts()));
    all.push(("billmappings", "v1alpha1", bill_mappings()));
    all.push(("pricelists", "v1alpha1", prices()));
    all
}

fn routes() -> Vec<Value> {
    let costs = json!([
        {"metadataKey": "in", "type": "InputToken"},
        {"metadataKey": "own", "type": "CEL", "cel": "input_tokens + output_tokens"},
    ]);
    let pool = json!({"name": "p", "group": "inference.networking.k8s.io", "kind": "InferencePool"});
    let matches = json!([{"headers": [{"name": "x-ai-eg-model", "type": "Exact", "value": "gpt"}]}]);
    vec![
        json!({
            "hostnames": ["*.example.com", "api.example.com"],
            "parentRefs": [{"group": "gateway.networking.k8s.io", "kind": "Gateway", "name": "g", "namespace": "n", "port": 80,
                "sectionName": "http"}],
            "llmRequestCosts": costs,
            "rules": [
                {
                    "name": "first", "matches": matches, "modelsOwnedBy": "us", "modelsCreatedAt": "2026-11-23T00:00:00Z",
                    "streamIdleTimeout": "30s", "timeouts": {"request": "1m", "backendRequest": "30s"},
                    "backendRefs": [
                        {"name": "one", "namespace": "n", "modelNameOverride": "m", "priority": 0, "weight": 2,
                         "headerMutation": {"set": [{"name": "x-a", "value": "1"}], "remove": ["x-b"]},
                         "bodyMutation": {"set": [{"path": "a", "value": "1"}], "remove": ["b"]}},
                        {"name": "two", "priority": 1},
                    ],
                },
                {"name": "second", "backendRefs": [pool]},
            ],
        }),
        json!({"rules": [{"backendRefs": [pool, {"name": "two"}]}]}),
        json!({"rules": [{"backendRefs": [pool, pool]}]}),
        json!({"rules": [{"backendRefs": [{"name": "p", "group": "a.example", "kind": "Other"}]}]}),
        json!({"rules": [{"name": "route-not-found", "backendRefs": [{"name": "two"}]}]}),
        json!({"rules": [{"name": "a"}, {"name": "a"}]}),
    ]
}

fn mcp_routes() -> Vec<Value> {
    let parents = json!([{"name": "g"}]);
    let metadata = json!({"resource": "https://mcp.example.com", "resourceName": "n", "scopesSupported": ["a"],
        "resourceSigningAlgValuesSupported": ["RS256"], "resourceDocumentation": "d", "resourcePolicyUri": "p"});
    let oauth = json!({"issuer": "https://login.example.com", "audiences": ["a"], "protectedResourceMetadata": metadata,
        "jwks": {"remoteJWKS": {"uri": "https://login.example.com/keys"}}, "authorizationServerMetadataUrl": "u", "claimToHeaders": [{"claim": "c", "header": "x-c"}]});
    let keys =
        json!({"credentialRefs": [{"name": "s"}], "extractFrom": [{"headers": ["x-key"]}], "sanitize": true});
    let signed = json!({"issuer": "i", "subject": "s", "privateKeyRef": {"name": "s"}, "signingAlgorithm": "HS256", "lifetime": 60});
    let exchanges = |actor: Value| {
        let exchange = json!({"stsEndpoint": "https://sts.example.com/token", "subjectTokenType": "t", "requestedTokenType": "t",
            "audience": "a", "resource": "https://r.example.com", "scopes": ["s"], "actorToken": actor, "cache": {"ttl": "5m"},
            "clientAuth": {"clientID": "c", "clientSecretRef": {"name": "s"}}});
        json!({"parentRefs": [{"name": "g"}], "backendRefs": [{"name": "one", "securityPolicy": {"tokenExchange": exchange}}]})
    };
    let claim = json!({"name": "team", "valueType": "String", "values": ["red"]});
    let rules = json!([{"source": {"jwt": {"scopes": ["a"], "claims": [claim]}}, "cel": "true", "action": "Allow",
        "target": {"tools": [{"backend": "one", "tool": "t"}]}}]);
    let with = |backend: Value| json!({"parentRefs": parents, "backendRefs": [backend]});
    let selects = |selector: Value| with(json!({"name": "one", "toolSelector": selector}));
    let with_api_key = |key: Value| with(json!({"name": "one", "securityPolicy": {"apiKey": key}}));
    let secures = |policy: Value| json!({"parentRefs": parents, "backendRefs": [{"name": "one"}], "securityPolicy": policy});
    let signed_by = |keys: Value| {
        secures(
            json!({"oauth": {"issuer": "https://a.example", "protectedResourceMetadata": metadata, "jwks": keys}}),
        )
    };
    let with_jwt = |token: Value| {
        secures(json!({"oauth": oauth, "authorization": {"rules": [{"source": {"jwt": token}}]}}))
    };
    vec![
        json!({
            "parentRefs": parents, "path": "/mcp", "hostnames": ["api.example.com"], "prefixMode": "Always",
            "headers": [{"name": "x-a", "type": "Exact", "value": "1"}],
            "backendRefs": [
                {"name": "one", "group": "gateway.envoyproxy.io", "kind": "Backend", "namespace": "n", "port": 80, "path": "/mcp",
                 "toolSelector": {"include": ["a"], "exclude": ["b"]}, "promptSelector": {"includeRegex": ["a"], "excludeRegex": ["b"]},
                 "securityPolicy": {"apiKey": {"secretRef": {"name": "s"}, "header": "x-key", "injectionPolicy": "Always"}},
                 "forwardHeaders": [{"name": "x-a", "backendHeader": "x-b"}], "prefixMode": "Never"},
                {"name": "two"},
            ],
            "backendSelector": {"defaultAction": "Deny", "rules": [{"cel": "true", "action": "Allow"}]},
            "securityPolicy": {"oauth": oauth, "apiKeyAuth": keys, "mergeType": "JSONMerge",
                "extAuth": {"http": {"backendRefs": [{"name": "auth", "port": 80}], "path": "/check"}, "failOpen": true},
                "authorization": {"defaultAction": "Deny", "rules": rules}},
            "backendTrafficPolicy": {"mergeType": "StrategicMerge"},
        }),
        json!({"parentRefs": parents, "backendRefs": [{"name": "one"}, {"name": "one"}]}),
        with(json!({"name": "one", "group": "apps", "kind": "Deployment"})),
        selects(json!({})),
        selects(json!({"include": ["a"], "includeRegex": ["a"]})),
        selects(json!({"exclude": ["a"], "excludeRegex": ["a"]})),
        with_api_key(json!({"inline": "k", "queryParam": "key"})),
        with_api_key(json!({"inline": "k", "secretRef": {"name": "s"}})),
        with_api_key(json!({"inline": "k", "queryParam": "key", "header": "x-key"})),
        secures(json!({"authorization": {"rules": rules}})),
        exchanges(json!({"clientAssertionJWT": signed})),
        exchanges(json!({"clientAssertionJWT": signed, "secretRef": {"name": "s"}})),
        with(
            json!({"name": "one", "securityPolicy": {"awsCredentials": {"region": "r", "service": "s", "mode": "m",
            "credentialsFile": {"secretRef": {"name": "s"}, "profile": "p"}}}}),
        ),
        signed_by(json!({})),
        signed_by(json!({"localJWKS": {"type": "Inline"}})),
        with_jwt(json!({})),
        with_jwt(json!({"claims": [{"name": "scope", "values": ["a"]}]})),
    ]
}

fn backends() -> Vec<Value> {
    let backend = json!({"group": "gateway.envoyproxy.io", "kind": "Backend", "name": "b", "namespace": "n", "port": 80});
    vec![
        json!({
            "schema": {"name": "OpenAI", "version": "v1", "prefix": "/v1"}, "backendRef": backend,
            "headerMutation": {"set": [{"name": "x-a", "value": "1"}], "remove": ["x-b"]},
            "bodyMutation": {"set": [{"path": "a", "value": "1"}], "remove": ["b"]},
            "headerValueFilters": [{"name": "anthropic-beta", "mode": "Allowlist", "values": ["a"]}],
        }),
        json!({"schema": {"name": "Anthropic"}, "backendRef": {"group": "", "kind": "Service", "name": "s", "port": 80}}),
        json!({"schema": {"name": "Anthropic"}, "backendRef": {"group": "apps", "kind": "Deployment", "name": "s"}}),
        json!({"schema": {"name": "Anthropic"}, "backendRef": backend, "headerValueFilters": [{"name": "other"}]}),
    ]
}

fn policies() -> Vec<Value> {
    let targets = json!([{"group": "aigateway.envoyproxy.io", "kind": "AIServiceBackend", "name": "b"}]);
    let oidc = json!({"oidc": {
        "provider": {"issuer": "https://login.example.com", "tokenEndpoint": "https://login.example.com/token"},
        "clientID": "c", "clientSecret": {"name": "s", "namespace": "n"}, "scopes": ["a"],
    }});
    let secret = json!({"secretRef": {"name": "s", "namespace": "n"}});
    let federation = json!({"projectID": "p", "workloadIdentityPoolName": "pool", "workloadIdentityProviderName": "provider",
        "oidcExchangeToken": oidc, "serviceAccountImpersonation": {"serviceAccountName": "a"}});
    let kinds = [
        ("APIKey", "apiKey", secret.clone()),
        (
            "AWSCredentials",
            "awsCredentials",
            json!({"region": "r", "credentialsFile": {"secretRef": {"name": "s"}, "profile": "p"}}),
        ),
        (
            "AWSCredentials",
            "awsCredentials",
            json!({"region": "r", "oidcExchangeToken": {"awsRoleArn": "arn:aws:iam::1:role/a", "oidc": oidc["oidc"]}}),
        ),
        ("AzureAPIKey", "azureAPIKey", secret.clone()),
        (
            "AzureCredentials",
            "azureCredentials",
            json!({"clientID": "c", "tenantID": "t", "clientSecretRef": {"name": "s"}}),
        ),
        (
            "AzureCredentials",
            "azureCredentials",
            json!({"clientID": "c", "tenantID": "t", "oidcExchangeToken": oidc}),
        ),
        (
            "GCPCredentials",
            "gcpCredentials",
            json!({"projectName": "p", "region": "r", "credentialsFile": {"secretRef": {"name": "s"}}}),
        ),
        (
            "GCPCredentials",
            "gcpCredentials",
            json!({"projectName": "p", "region": "r", "workloadIdentityFederationConfig": federation}),
        ),
        ("AnthropicAPIKey", "anthropicAPIKey", secret),
    ];
    let mut all: Vec<Value> = kinds
        .iter()
        .map(|(kind, field, value)| json!({"targetRefs": targets, "type": kind, *field: value}))
        .collect();
    let overrides = json!({"fromRequestHeaders": {"header": "x-key"}});
    all.push(json!({"targetRefs": targets, "type": "APIKey", "apiKey": {"secretRef": {"name": "s"}}, "credentialOverride": overrides}));
    let pool = json!([{"group": "inference.networking.k8s.io", "kind": "InferencePool", "name": "p"}]);
    all.push(json!({"targetRefs": pool, "type": "APIKey", "apiKey": {"secretRef": {"name": "s"}}}));
    let other = json!([{"group": "apps", "kind": "Deployment", "name": "p"}]);
    all.push(json!({"targetRefs": other, "type": "APIKey", "apiKey": {"secretRef": {"name": "s"}}}));
    all.push(json!({"type": "GCPCredentials", "gcpCredentials": {"projectName": "p", "region": "r",
        "credentialsFile": {"secretRef": {"name": "s"}}, "workloadIdentityFederationConfig": federation}}));
    all
}

fn configs() -> Vec<Value> {
    let costs = json!([{"metadataKey": "in", "type": "InputToken"}, {"metadataKey": "own", "type": "CEL", "cel": "1"}]);
    vec![json!({
        "globalLLMRequestCosts": costs,
        "forwardProxy": {"address": "proxy.example.com:3128"},
        "extProc": {"metadataForwardingNamespaces": ["a"]},
    })]
}

fn quotas() -> Vec<Value> {
    let targets = json!([{"group": "aigateway.envoyproxy.io", "kind": "AIServiceBackend", "name": "b"}]);
    let quota = json!({"limit": 10, "duration": "1h"});
    let selectors = json!([{"headers": [{"name": "x-user", "type": "Exact", "value": "a"}, {"name": "x-team", "type": "Distinct"}]}]);
    let other = json!([{"group": "", "kind": "Service", "name": "b"}]);
    vec![
        json!({
            "targetRefs": targets,
            "serviceQuota": {"costExpression": "input_tokens", "quota": quota},
            "perModelQuotas": [{"modelName": "m", "quota": {"costExpression": "output_tokens", "mode": "Shared", "defaultBucket": quota,
                "bucketRules": [{"clientSelectors": selectors, "quota": quota, "shadowMode": true}]}}],
        }),
        json!({"targetRefs": other, "serviceQuota": {"quota": quota}}),
    ]
}

fn consumers() -> Vec<Value> {
    let hash = format!("sha256:{}", "0".repeat(64));
    vec![json!({
        "organization": "o", "team": "t", "user": "u", "labels": {"tier": "gold"}, "jwt": {"issuer": "i", "subject": "s"},
        "apiKeys": [
            {"name": "laptop", "secretRef": {"name": "s", "key": "k"}, "notAfter": "2027-01-01T00:00:00Z"},
            {"name": "server", "hash": hash},
        ],
    })]
}

fn capacities() -> Vec<Value> {
    let class =
        json!({"name": "chat", "match": {"team": "t"}, "priority": -1, "weight": 3, "minSharePercent": 10});
    vec![json!({
        "match": {"backends": ["b"], "models": ["m"]}, "per": ["model"], "tokenCounting": "Azure", "burst": "5s",
        "limits": {"requestsPerMinute": 10, "tokensPerMinute": "2M"}, "sharedBy": "team", "maxWait": "30s",
        "maxQueueSize": "1Mi", "onFull": "Spill", "classes": [class, {"objective": "gold"}],
    })]
}

fn guardrails() -> Vec<Value> {
    let own = json!({"name": "own", "detect": ["email"], "patterns": ["a+"], "words": ["w"], "except": ["aa"],
        "action": "Mask", "applyTo": "Both", "restore": true, "unreadable": "Block"});
    let service = json!({"type": "Presidio", "url": "https://a.example", "apiKeyRef": {"name": "s", "key": "k"}, "backend": "b",
        "timeout": "5s", "failOpen": true, "parameters": {"a": 1}, "language": "en", "entities": ["PERSON"],
        "scoreThresholdPercent": 40, "guardrailIdentifier": "g", "guardrailVersion": "1", "model": "m", "categories": ["hate"]});
    vec![
        json!({"match": {"team": "t"}, "rules": [own]}),
        json!({"rules": [{"name": "s", "service": service}]}),
    ]
}

fn content_logs() -> Vec<Value> {
    vec![
        json!({"match": {"team": "t"}, "samplePercent": 10, "retention": "30d", "maxSize": "1Mi", "onFull": "Refuse",
        "export": true, "spans": ["OpenTelemetry"]}),
    ]
}

fn response_caches() -> Vec<Value> {
    vec![json!({
        "match": {"team": "t"}, "ttl": "10m", "sharing": "Team", "operations": ["Chat"], "tools": true, "maxMessages": 4,
        "maxSize": "1Mi", "ignoredHeaders": ["x-trace-*"], "timeout": "1s", "maxWait": "5s", "generation": "2",
    })]
}

fn billing_accounts() -> Vec<Value> {
    vec![json!({
        "provider": "OpenAI", "adminKeyRef": {"name": "s", "key": "k"}, "backends": ["b"], "url": "https://a.example",
        "daily": {"thresholdPercent": "2", "thresholdUSD": "5"}, "excludeUsageWithoutKey": true,
    })]
}

fn teams() -> Vec<Value> {
    let limits = json!({"models": ["m"], "requestsAtOnce": 5});
    vec![
        json!({"name": "Data Science", "labels": {"a": "b"}, "modelAliases": {"fast": "m"}, "limitedTo": limits}),
    ]
}

fn bill_mappings() -> Vec<Value> {
    vec![json!({"rules": [{"contains": "a", "model": "m", "tokenType": "Input", "treatAs": "Usage"}]})]
}

fn budgets() -> Vec<Value> {
    let matches = json!({"organization": "o", "team": "t", "user": "u", "consumer": "c", "labels": {"a": "b"}, "models": ["m"],
        "routes": ["r"], "backends": ["b"], "headers": [{"name": "x-a", "value": "1"}]});
    let with = |window: Value| {
        json!({"match": matches, "per": ["user", "header:x-a"], "unit": "cost", "limit": "250.00 USD", "window": window,
            "enforcement": "strict", "reservation": "Full", "onExhausted": "Refuse"})
    };
    vec![
        with(json!({"every": "month", "timeZone": "Europe/Berlin"})),
        with(json!({"rolling": "1m", "burst": "10 USD"})),
        with(json!({"lifetime": true})),
        with(json!({"lifetime": false})),
        with(json!({"lifetime": true, "every": "day"})),
        json!({"unit": {"cel": "input_tokens"}, "limit": 10, "window": {"every": "day"}, "enforcement": {"bounded": {"perNode": 5}}}),
    ]
}

fn prices() -> Vec<Value> {
    let tokens = json!({"input": "1.25", "output": "10", "cachedInput": "0.1", "cacheCreationInput": "2", "reasoning": "10"});
    let long = json!([{"overInputTokens": 200_000, "perMillionTokens": tokens}]);
    let price = |field: &str, value: Value| {
        json!({"models": ["m"], field: value, "perMillionTokens": tokens, "perRequest": "0.01", "notBefore": "2026-01-01",
            "notAfter": "2027-01-01", "tiers": long, "perThousandCalls": {"webSearch": "10"}, "serviceTiers": [
                {"name": "flex", "factor": "0.5"}, {"name": "priority", "perMillionTokens": tokens, "tiers": long}]})
    };
    let both = {
        let mut both = price("provider", json!("OpenAI"));
        both["backends"] = json!(["b"]);
        both
    };
    vec![
        json!({"builtIn": "Keep", "currency": "USD", "prices": [price("backends", json!(["b"])), price("provider", json!("OpenAI"))]}),
        json!({"prices": [both]}),
        json!({"prices": [{"models": ["tool"], "perRequest": "0.01"}]}),
        json!({"prices": [{"models": ["tool"]}]}),
        json!({"prices": [{"models": ["*"], "discountPercent": "15"}]}),
        json!({"prices": [{"models": ["m"], "inherit": true, "perMillionTokens": {"output": "1"}, "perAudioMinute": "0.1",
            "offPeak": [{"weekdays": [6], "fromHour": 1, "untilHour": 4, "factor": "0.5"}]}]}),
        json!({"layer": "Catalog", "prices": [{"models": ["m"], "vendor": "xai", "contextWindow": 9, "maxOutputTokens": 9,
            "hiddenReasoning": false, "onDisconnect": "Stops",
            "imageTokens": {"base": 1, "tilePixels": 1, "perHundredTiles": 1, "max": 9, "lowDetail": 1}}]}),
        json!({"prices": [{"models": ["m"], "vendor": "xai", "provider": "OpenAI", "contextWindow": 9}]}),
    ]
}
