# Capacities with their defaults, one of each mistake that leaves the resource readable, and a budget per session.
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: c}
spec: {controllerName: tollgate.dev/gateway}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: g, namespace: default}
spec: {gatewayClassName: c, listeners: [{name: http, protocol: HTTP, port: 80}]}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: openai}
spec: {schema: {name: OpenAI}, backendRef: {group: tollgate.dev, kind: Host, name: "api.openai.com:443"}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: azure}
spec: {schema: {name: AzureOpenAI, version: "2024-10-21"}, backendRef: {group: tollgate.dev, kind: Host, name: "acme.openai.azure.com:443"}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata:
  name: all
  annotations: {tollgate.dev/on-capacity-full: later, tollgate.dev/on-capacity-full.frist: wait}
spec:
  parentRefs: [{name: g}]
  rules:
  - name: first
    matches: [{headers: [{name: x-ai-eg-model, value: smart}]}]
    backendRefs: [{name: openai, modelNameOverride: gpt-5}, {name: azure, priority: 1}]
---
apiVersion: llm-d.ai/v1alpha2
kind: InferenceObjective
metadata: {name: gold}
spec: {priority: 7, poolRef: {name: models}}
---
kind: Capacity
metadata: {name: declared}
spec:
  match: {backends: [openai], models: ["gpt-5*"]}
  limits: {requestsPerMinute: 1200, tokensPerMinute: 2M, concurrency: 8}
  sharedBy: team
  classes:
  - {name: gold, match: {models: [smart]}, objective: gold}
  - {match: {team: nobody}, weight: 3, minSharePercent: 10}
---
kind: Capacity
metadata: {name: learned}
spec: {match: {backends: [azure]}}
---
kind: Capacity
metadata: {name: unmatched}
spec: {match: {backends: [openai, opnai], models: [smart]}}
---
kind: Capacity
metadata: {name: long-burst}
spec: {match: {backends: [openai]}, burst: 2m}
---
kind: Capacity
metadata: {name: two-priorities}
spec: {match: {backends: [openai]}, classes: [{objective: gold, priority: 1}]}
---
kind: Budget
metadata: {name: run}
spec: {per: [session], sessions: {idleTimeout: 10m}, unit: requests, limit: 5, window: {lifetime: true}}
---
kind: Budget
metadata: {name: no-sessions}
spec: {per: [user], sessions: {withoutSession: Refuse}, unit: requests, limit: 5, window: {lifetime: true}}
