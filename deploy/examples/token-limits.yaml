# Token rate limits per tenant, in Envoy Gateway's format. The tenant comes from the JWT: the SecurityPolicy overwrites
# the client's header with the claim.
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
kind: AIGatewayRoute
metadata:
  name: chat
spec:
  parentRefs:
  - name: front
  rules:
  - name: all
    backendRefs:
    - name: openai
      modelNameOverride: gpt-6-sol
  llmRequestCosts:
  - metadataKey: llm_total_token
    type: TotalToken
  - metadataKey: weighted
    type: CEL
    cel: input_tokens + output_tokens * 4u
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: SecurityPolicy
metadata:
  name: tenants
spec:
  targetRefs:
  - group: gateway.networking.k8s.io
    kind: Gateway
    name: front
  jwt:
    providers:
    - name: main
      issuer: https://id.example.com
      audiences: [gateway]
      remoteJWKS:
        uri: https://id.example.com/.well-known/jwks.json
      claimToHeaders:
      - claim: tenant
        header: x-tenant-id
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: BackendTrafficPolicy
metadata:
  name: tokens
spec:
  targetRefs:
  - group: gateway.networking.k8s.io
    kind: HTTPRoute
    name: chat
  rateLimit:
    type: Global
    global:
      rules:
      - clientSelectors:
        - headers:
          - name: x-tenant-id
            type: Distinct
        limit:
          requests: 100000
          unit: Hour
        cost:
          request:
            from: Number
            number: 0
          response:
            from: Metadata
            metadata:
              namespace: io.envoy.ai_gateway
              key: llm_total_token
      - clientSelectors:
        - headers:
          - name: x-tenant-id
            type: Distinct
        limit:
          requests: 1000000
          unit: Day
        cost:
          request:
            from: Number
            number: 0
          response:
            from: Metadata
            metadata:
              namespace: io.envoy.ai_gateway
              key: weighted
---
# A quota on the backend, across all clients. A request is admitted if at least one of the two buckets has capacity.
apiVersion: aigateway.envoyproxy.io/v1alpha1
kind: QuotaPolicy
metadata:
  name: openai
spec:
  targetRefs:
  - group: aigateway.envoyproxy.io
    kind: AIServiceBackend
    name: openai
  perModelQuotas:
  - modelName: gpt-6-sol
    quota:
      mode: Shared
      defaultBucket:
        limit: 1000000
        duration: 1h
      bucketRules:
      - clientSelectors:
        - headers:
          - name: x-tenant-id
            value: first
        quota:
          limit: 500000
          duration: 1h
