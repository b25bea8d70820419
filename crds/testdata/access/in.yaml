# What SecurityPolicies ask of callers, by Gateway, route and rule; and the consumers that tokens belong to.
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
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: back}
spec:
  gatewayClassName: c
  listeners: [{name: http, protocol: HTTP, port: 81}]
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: a}
spec:
  schema: {name: OpenAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "a.internal:8000"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {name: chat}
spec:
  parentRefs: [{name: front}]
  rules:
  - {name: one, backendRefs: [{name: a}]}
  - {name: two, backendRefs: [{name: a}]}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {name: broken}
spec:
  parentRefs: [{name: front}]
  rules: [{backendRefs: [{name: a}]}]
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {name: disputed}
spec:
  parentRefs: [{name: front}, {name: back}]
  rules: [{backendRefs: [{name: a}]}]
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: SecurityPolicy
metadata: {name: tokens}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: front}]
  cors: {allowOrigins: ["*"]}
  jwt:
    optional: true
    providers:
    - name: main
      issuer: https://id.example.com
      audiences: [gateway]
      remoteJWKS: {uri: "https://id.example.com/jwks.json", cacheDuration: 60s}
      claimToHeaders: [{header: x-team, claim: org.team}, {header: x-user, claim: sub}]
    - name: unusable
      localJWKS: {inline: "{}"}
    - name: mapped
      localJWKS: {type: ValueRef, valueRef: {group: "", kind: ConfigMap, name: keys}}
      extractFrom: {headers: [{name: x-token, valuePrefix: "JWT "}], cookies: [token]}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: keys}
data: {jwks: '{"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}'}
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: SecurityPolicy
metadata: {name: keys}
spec:
  targetRefs:
  - {group: gateway.networking.k8s.io, kind: HTTPRoute, name: chat, sectionName: two}
  - {group: gateway.networking.k8s.io, kind: Gateway, name: back}
  apiKeyAuth:
    credentialRefs: [{name: clients}]
    extractFrom: [{headers: [Authorization, x-api-key]}, {params: [key]}]
    forwardClientIDHeader: x-client
    sanitize: true
---
apiVersion: v1
kind: Secret
metadata: {name: clients}
stringData: {alice: sk-a, bob: sk-b}
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: SecurityPolicy
metadata: {name: absent-secret}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: broken}]
  apiKeyAuth: {credentialRefs: [{name: absent}], extractFrom: [{headers: [x-api-key]}]}
---
apiVersion: tollgate.dev/v1alpha1
kind: Consumer
metadata: {name: alice}
spec: {user: alice, jwt: {issuer: "https://id.example.com", subject: a1}}
---
apiVersion: tollgate.dev/v1alpha1
kind: Consumer
metadata: {name: bob}
spec: {user: bob, jwt: {issuer: "https://elsewhere.example.com", subject: b1}}
---
apiVersion: tollgate.dev/v1alpha1
kind: Consumer
metadata: {name: eve}
spec: {user: eve, jwt: {issuer: "https://id.example.com", subject: a1}}
