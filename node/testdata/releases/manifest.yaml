# Applied by `record`. Written in full, since the first release has no defaults.
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: tollgate}
spec: {controllerName: tollgate.dev/gateway}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: tollgate}
spec:
  gatewayClassName: tollgate
  listeners: [{name: http, protocol: HTTP, port: 1975}]
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: provider}
spec:
  schema: {name: OpenAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "127.0.0.1:19100"}
---
apiVersion: v1
kind: Secret
metadata: {name: provider}
stringData: {apiKey: key-of-the-backend}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: provider}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: provider}]
  type: APIKey
  apiKey: {secretRef: {name: provider}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {name: chat}
spec:
  parentRefs: [{name: tollgate}]
  rules:
  - matches: [{headers: [{name: x-ai-eg-model, value: gpt-5}]}]
    backendRefs: [{name: provider}]
---
apiVersion: tollgate.dev/v1alpha1
kind: Consumer
metadata: {name: alice}
spec:
  organization: acme
  team: search
  user: alice
  # The key is "abc".
  apiKeys: [{name: laptop, hash: "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"}]
---
apiVersion: tollgate.dev/v1alpha1
kind: Budget
metadata: {name: each}
spec: {per: [user], unit: requests, limit: 24, window: {lifetime: true}, enforcement: strict}
