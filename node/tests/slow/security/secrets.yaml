---
# PLANTED stands in every secret field. The port 9999 is replaced by that of a backend that fails.
kind: Consumer
metadata: {name: client}
spec: {apiKeys: [{key: sk-PLANTED-client}]}
---
kind: Secret
metadata:
  name: keys
  annotations: {kubectl.kubernetes.io/last-applied-configuration: '{"stringData": {"apiKey": "sk-PLANTED-secret"}}'}
stringData: {apiKey: sk-PLANTED-secret, client-secret: PLANTED-client-secret, token: PLANTED-subject-token}
data: {other: PLANTEDA}
---
kind: Backend
metadata: {name: server}
spec: {endpoints: [{ip: {address: 127.0.0.1, port: 9999}}]}
---
kind: AIServiceBackend
metadata: {name: keyed}
spec:
  url: http://127.0.0.1:9999/v1
  apiKey: sk-PLANTED-inline
  headerMutation: {set: [{name: x-gateway-token, value: PLANTED-backend-header}]}
  bodyMutation: {set: [{path: token, value: '"PLANTED-backend-body"'}]}
---
kind: AIServiceBackend
metadata: {name: exchanged}
spec:
  schema: {name: AzureOpenAI, version: "2024-10-21"}
  backendRef: {group: gateway.envoyproxy.io, kind: Backend, name: server}
---
kind: BackendSecurityPolicy
metadata: {name: exchanged}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: exchanged}]
  type: AzureCredentials
  azureCredentials:
    clientID: a
    tenantID: b
    oidcExchangeToken:
      oidc:
        provider: {issuer: "http://127.0.0.1:9999", tokenEndpoint: "http://127.0.0.1:9999/token?key=PLANTED-token-endpoint"}
        clientID: a
        clientSecret: {name: keys}
---
kind: AIServiceBackend
metadata: {name: federated}
spec:
  schema: {name: OpenAI, prefix: /0123456789-PLANTED-prefix/v1}
  backendRef: {group: gateway.envoyproxy.io, kind: Backend, name: server}
---
kind: BackendSecurityPolicy
metadata: {name: federated}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: federated}]
  type: OpenAICredentials
  openAICredentials:
    workloadIdentityFederationConfig:
      identityProviderID: provider
      serviceAccountID: account
      tokenURL: "http://127.0.0.1:9999/exchange?key=PLANTED-token-url"
      subjectToken:
        oidcExchangeToken:
          oidc:
            provider: {issuer: "http://127.0.0.1:9999", tokenEndpoint: "http://127.0.0.1:9999/token?key=PLANTED-subject-url"}
            clientID: client
            clientSecret: {name: keys}
---
kind: AIGatewayRoute
metadata:
  name: models
  annotations: {kubectl.kubernetes.io/last-applied-configuration: '{"value": "PLANTED-last-applied"}'}
spec:
  parentRefs: [{name: tollgate}]
  rules:
  - models: [gpt, checked]
    backendRefs: [{name: keyed, headerMutation: {set: [{name: x-route-token, value: Bearer PLANTED-route-header}]}}]
  - {models: [exchanged], backendRefs: [{name: exchanged}]}
  - {models: [federated], backendRefs: [{name: federated}]}
---
kind: HTTPRoute
metadata: {name: plain}
spec:
  parentRefs: [{name: tollgate}]
  rules:
  - matches: [{path: {value: /plain}}]
    filters:
    - type: RequestHeaderModifier
      requestHeaderModifier: {set: [{name: x-api-key, value: PLANTED-set}], add: [{name: x-other, value: PLANTED-added}]}
    backendRefs: &server [{group: gateway.envoyproxy.io, kind: Backend, name: server}]
  - {name: guarded, matches: [{path: {value: /guarded}}], backendRefs: *server}
  - {name: asked, matches: [{path: {value: /asked}}], backendRefs: *server}
---
kind: SecurityPolicy
metadata: {name: guarded}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: plain, sectionName: guarded}]
  jwt:
    providers:
    - {name: remote, remoteJWKS: {uri: "http://127.0.0.1:9999/keys?key=PLANTED-jwks"}, extractFrom: {headers: [{name: x-token}]}}
    - {name: local, localJWKS: {inline: '{"keys": [{"kty": "oct", "k": "PLANTED-symmetric"}]}'}}
  authorization: {rules: [{action: Allow, principal: {headers: [{name: x-pass, values: [PLANTED-pass]}]}}]}
---
kind: SecurityPolicy
metadata: {name: asked}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: plain, sectionName: asked}]
  extAuth:
    http: {backendRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: server}], path: /0123456789-PLANTED-auth}
    contextExtensions: [{name: a, type: Value, value: PLANTED-extension}]
---
kind: SecurityPolicy
metadata: {name: without-target}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: absent}]
  extAuth:
    http: {pathOverride: "/check?key=PLANTED-override"}
    grpc: {path: "/check?key=PLANTED-grpc", pathOverride: "/check?key=PLANTED-grpc-override"}
---
kind: MCPRoute
metadata: {name: tools}
spec:
  parentRefs: [{name: tollgate}]
  backendRefs:
  - group: gateway.envoyproxy.io
    kind: Backend
    name: server
    path: /mcp?key=PLANTED-mcp-path
    securityPolicy: {apiKey: {inline: PLANTED-mcp-inline}}
---
kind: SecurityPolicy
metadata: {name: without-target}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: absent}]
  extAuth:
    http: {pathOverride: "/check?key=PLANTED-override"}
    grpc: {path: "/check?key=PLANTED-grpc", pathOverride: "/check?key=PLANTED-grpc-override"}
---
kind: MCPRoute
metadata: {name: exchanged-tools}
spec:
  parentRefs: [{name: tollgate}]
  path: /exchanged
  securityPolicy:
    oauth:
      issuer: http://127.0.0.1:9999
      authorizationServerMetadataUrl: http://127.0.0.1:9999/metadata?key=PLANTED-metadata
      protectedResourceMetadata: {resource: "http://127.0.0.1/exchanged"}
  backendRefs:
  - group: gateway.envoyproxy.io
    kind: Backend
    name: server
    securityPolicy: {tokenExchange: {stsEndpoint: "http://127.0.0.1:9999/sts?key=PLANTED-sts"}}
---
kind: Guardrail
metadata: {name: checked}
spec:
  match: {models: [checked]}
  rules:
  - name: check
    service:
      type: Generic
      url: http://127.0.0.1:9999/0123456789-PLANTED-hook
      parameters: {api_key: PLANTED-parameter, nested: [{token: PLANTED-nested}]}
---
kind: BillingAccount
metadata: {name: bills}
spec: {provider: OpenAI, adminKeyRef: {name: keys, key: token}, url: "http://127.0.0.1:9999/0123456789-PLANTED-bills"}
---
# An invalid resource keeps its secret too.
kind: AIServiceBackend
metadata: {name: invalid}
spec: {url: "http://127.0.0.1:9999/v1", headerMutation: {set: [{name: a, value: "PLANTED\n"}]}}
