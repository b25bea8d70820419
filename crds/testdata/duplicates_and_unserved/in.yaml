apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: c}
spec: {controllerName: example.com/any}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: c}
spec: {controllerName: example.com/any}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: gw
  namespace: default
  annotations: {aigateway.envoyproxy.io/gateway-config: absent}
spec:
  gatewayClassName: c
  listeners:
  - {name: http, protocol: HTTP, port: 80}
  addresses: [{value: 10.0.0.1}]
  infrastructure: {labels: {a: b}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: stray
  namespace: default
spec:
  gatewayClassName: absent
  listeners:
  - {name: http, protocol: HTTP, port: 80}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: checked
  namespace: default
spec:
  gatewayClassName: c
  listeners:
  - {name: http, protocol: HTTP, port: 81}
  tls: {frontend: {default: {}}, backend: {}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: a, namespace: default}
spec:
  schema: {name: OpenAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "a.internal:8000"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: a, namespace: default}
spec:
  schema: {name: OpenAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "z.internal:8000"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: cohere, namespace: default}
spec:
  schema: {name: Cohere}
  backendRef: {group: tollgate.dev, kind: Host, name: "cohere.internal:8000"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: awsbedrock, namespace: default}
spec:
  schema: {name: AWSBedrock}
  backendRef: {group: tollgate.dev, kind: Host, name: "awsbedrock.internal:8000"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: gcpvertexai, namespace: default}
spec:
  schema: {name: GCPVertexAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "gcpvertexai.internal:8000"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: gcpanthropic, namespace: default}
spec:
  schema: {name: GCPAnthropic}
  backendRef: {group: tollgate.dev, kind: Host, name: "gcpanthropic.internal:8000"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: awsanthropic, namespace: default}
spec:
  schema: {name: AWSAnthropic}
  backendRef: {group: tollgate.dev, kind: Host, name: "awsanthropic.internal:8000"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: awsopenai, namespace: default}
spec:
  schema: {name: AWSOpenAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "awsopenai.internal:8000"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: typesafe, namespace: default}
spec:
  schema: {name: TypeSafe}
  backendRef: {group: tollgate.dev, kind: Host, name: "typesafe.internal:8000"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: versioned, namespace: default}
spec:
  schema: {name: OpenAI, version: v1}
  backendRef: {group: tollgate.dev, kind: Host, name: "versioned.internal:8000"}
  headerValueFilters: [{name: anthropic-beta, values: [x]}]
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {name: r, namespace: default}
spec:
  parentRefs:
  - {name: gw}
  - {name: stray}
  rules:
  - backendRefs: [{name: cohere}, {name: absent}]
  - backendRefs: [{group: inference.networking.k8s.io, kind: InferencePool, name: pool}]
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: MCPRoute
metadata: {name: tools, namespace: default}
spec:
  parentRefs: [{name: gw}]
  backendRefs: [{name: tools, port: 8080}]
