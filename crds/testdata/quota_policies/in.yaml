# QuotaPolicies: buckets that stand for each other, a quota of the whole backend, and policies that come second or limit nothing.
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: c}
spec: {controllerName: tollgate.dev/gateway}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: front}
spec:
  gatewayClassName: c
  listeners: [{name: http, protocol: HTTP, port: 80}]
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: a}
spec:
  schema: {name: OpenAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "a.internal:8000"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: b}
spec:
  schema: {name: OpenAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "b.internal:8000"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {name: chat}
spec:
  parentRefs: [{name: front}]
  rules:
  - name: one
    matches: [{headers: [{name: x-ai-eg-model, value: house}]}]
    backendRefs: [{name: a, modelNameOverride: gpt-5}, {name: b, priority: 1}]
---
apiVersion: aigateway.envoyproxy.io/v1alpha1
kind: QuotaPolicy
metadata: {name: first}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: a}]
  serviceQuota:
    costExpression: input_tokens + output_tokens * 6u
    quota: {limit: 1000000, duration: 1d}
  perModelQuotas:
  - modelName: gpt-5
    quota:
      mode: Shared
      defaultBucket: {limit: 100, duration: 1h}
      bucketRules:
      - clientSelectors: [{headers: [{name: x-user-id, type: Distinct}]}]
        quota: {limit: 10, duration: 1m}
      - clientSelectors: [{headers: [{name: x-tier, value: gold}]}]
        quota: {limit: 50, duration: 1h}
        shadowMode: true
---
apiVersion: aigateway.envoyproxy.io/v1alpha1
kind: QuotaPolicy
metadata: {name: second}
spec:
  targetRefs:
  - {group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: a}
  - {group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: absent}
  perModelQuotas:
  - {modelName: gpt-5, quota: {defaultBucket: {limit: 1, duration: 1s}}}
  - {modelName: house, quota: {defaultBucket: {limit: 2, duration: 1s}}}
  - {modelName: wrong, quota: {costExpression: "input_tokens * 0.5", defaultBucket: {limit: 2, duration: 1s}}}
---
apiVersion: aigateway.envoyproxy.io/v1alpha1
kind: QuotaPolicy
metadata: {name: third}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: b}]
  perModelQuotas:
  - {modelName: house, quota: {bucketRules: [{quota: {limit: 7, duration: 1m}}]}}
  - {modelName: empty, quota: {}}
---
apiVersion: aigateway.envoyproxy.io/v1alpha1
kind: QuotaPolicy
metadata: {name: unit}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: b}]
  serviceQuota: {quota: {limit: 1, duration: 2w}}
