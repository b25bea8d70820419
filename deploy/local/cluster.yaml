# Configuration for the three nodes that ./up starts: one simulated model, two consumers with API keys, and three budgets.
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
        value: sim
    backendRefs:
    - name: simulator
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata:
  name: simulator
spec:
  schema:
    name: OpenAI
  backendRef:
    group: tollgate.dev
    kind: Host
    name: "127.0.0.1:1100"
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata:
  name: simulator
spec:
  targetRefs:
  - group: aigateway.envoyproxy.io
    kind: AIServiceBackend
    name: simulator
  type: APIKey
  apiKey:
    secretRef:
      name: simulator
---
apiVersion: v1
kind: Secret
metadata:
  name: simulator
stringData:
  apiKey: any-key-will-do
---
# The API keys are key-of-alice and key-of-bob. Only their hashes are stored (printf %s KEY | sha256sum).
apiVersion: tollgate.dev/v1alpha1
kind: Consumer
metadata:
  name: alice
spec:
  organization: acme
  team: search
  user: alice
  apiKeys:
  - name: laptop
    hash: sha256:d16a80956c32f3f5fb979bea408abac8c3eef6c54ecb234279e337146cf87b47
---
apiVersion: tollgate.dev/v1alpha1
kind: Consumer
metadata:
  name: bob
spec:
  organization: acme
  team: chat
  user: bob
  apiKeys:
  - name: laptop
    hash: sha256:808a1d81b5de08d72083995df738947d519d230a20c236003268f0f4b65ee475
---
# A strict daily token limit for the organization, shared by all nodes.
apiVersion: tollgate.dev/v1alpha1
kind: Budget
metadata:
  name: acme-daily
spec:
  match:
    organization: acme
  unit: totalTokens
  limit: 100k
  window:
    every: day
  enforcement: strict
---
# A rate limit per user, with a small burst.
apiVersion: tollgate.dev/v1alpha1
kind: Budget
metadata:
  name: user-rate
spec:
  match:
    organization: acme
  per: [user]
  unit: totalTokens
  limit: 5k
  window:
    rolling: 1m
    burst: 2k
---
# Tracks cost per user without refusing requests.
apiVersion: tollgate.dev/v1alpha1
kind: Budget
metadata:
  name: money
spec:
  per: [user]
  unit: cost
  limit: "10.00 USD"
  window:
    every: month
  enforcement: shadow
---
apiVersion: tollgate.dev/v1alpha1
kind: PriceList
metadata:
  name: sim
spec:
  prices:
  - models: [sim]
    perMillionTokens:
      input: "1.00"
      output: "4.00"
