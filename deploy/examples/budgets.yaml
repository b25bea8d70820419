# Consumers, budgets, and prices for a self-hosted model. This file includes a minimal Gateway and route.
# The same resources work with those of basic.yaml or your own.
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata:
  name: tollgate
spec:
  controllerName: tollgate.dev/gateway
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: front
spec:
  gatewayClassName: tollgate
  listeners:
  - name: http
    protocol: HTTP
    port: 1975
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata:
  name: chat
spec:
  parentRefs:
  - name: front
  rules:
  - name: all
    matches:
    - headers:
      - name: x-ai-eg-model
        value: gpt-6-sol
    backendRefs:
    - name: openai
    # Used when a budget with `onExhausted: NextPriority` is exhausted.
    - name: house
      modelNameOverride: house-small
      priority: 1
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata:
  name: openai
spec:
  schema:
    name: OpenAI
  backendRef:
    group: tollgate.dev
    kind: Host
    name: api.openai.com:443
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata:
  name: openai
spec:
  targetRefs:
  - group: aigateway.envoyproxy.io
    kind: AIServiceBackend
    name: openai
  type: APIKey
  apiKey:
    secretRef:
      name: openai
---
apiVersion: v1
kind: Secret
metadata:
  name: openai
stringData:
  apiKey: ${OPENAI_API_KEY}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata:
  name: house
spec:
  schema:
    name: OpenAI
  backendRef:
    group: tollgate.dev
    kind: Host
    name: house.internal:8000
---
apiVersion: tollgate.dev/v1alpha1
kind: Consumer
metadata:
  name: alice
spec:
  organization: acme
  team: search
  user: alice
  labels:
    tier: gold
  apiKeys:
  # Only the key's hash is stored here: printf %s "$KEY" | sha256sum
  - name: laptop
    hash: sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad
    notAfter: "2030-01-01T00:00:00Z"
---
# A cost limit per user, in a calendar window with a time zone. When it is exhausted, requests go to the cheaper backend.
apiVersion: tollgate.dev/v1alpha1
kind: Budget
metadata:
  name: acme-monthly
spec:
  match:
    organization: acme
    models: ["gpt-*"]
  per: [user]
  unit: cost
  limit: "250.00 USD"
  window:
    every: month
    timeZone: Europe/Berlin
  enforcement: strict
  onExhausted: NextPriority
---
# A token rate limit.
apiVersion: tollgate.dev/v1alpha1
kind: Budget
metadata:
  name: team-rate
spec:
  match:
    team: "*"
  per: [team]
  unit: totalTokens
  limit: 1M
  window:
    rolling: 1m
    burst: 200k
---
# Counts all requests without refusing any.
apiVersion: tollgate.dev/v1alpha1
kind: Budget
metadata:
  name: all-requests
spec:
  unit: requests
  limit: 100000
  window:
    every: day
  enforcement: shadow
---
apiVersion: tollgate.dev/v1alpha1
kind: PriceList
metadata:
  name: house
spec:
  prices:
  - models: [house-small]
    backends: [house]
    notBefore: "2026-01-01"
    perMillionTokens:
      input: "0.05"
      output: "0.20"
