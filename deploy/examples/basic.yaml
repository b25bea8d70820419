# One endpoint for two providers: gpt-* models are routed to OpenAI, and claude-* models to Anthropic.
#
#   export OPENAI_API_KEY=... ANTHROPIC_API_KEY=...
#   tollgate run -f basic.yaml
---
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
  name: basic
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
  name: basic
spec:
  parentRefs:
  - name: basic
  rules:
  - name: openai
    matches:
    - headers:
      - name: x-ai-eg-model
        value: gpt-6-sol
    - headers:
      - name: x-ai-eg-model
        value: gpt-6-luna
    - headers:
      - name: x-ai-eg-model
        type: RegularExpression
        value: gpt-.*
    backendRefs:
    - name: openai
    modelsOwnedBy: openai
    timeouts:
      request: 10m
    streamIdleTimeout: 60s
  - name: anthropic
    matches:
    - headers:
      - name: x-ai-eg-model
        value: claude-sonnet-5
    - headers:
      - name: x-ai-eg-model
        type: RegularExpression
        value: claude-.*
    backendRefs:
    - name: anthropic
    modelsOwnedBy: anthropic
    timeouts:
      request: 10m
    streamIdleTimeout: 60s
  llmRequestCosts:
  - metadataKey: input
    type: InputToken
  - metadataKey: output
    type: OutputToken
  - metadataKey: total
    type: TotalToken
---
# OpenAI
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata:
  name: openai
spec:
  schema:
    name: OpenAI
  backendRef:
    group: gateway.envoyproxy.io
    kind: Backend
    name: openai
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: Backend
metadata:
  name: openai
spec:
  endpoints:
  - fqdn:
      hostname: api.openai.com
      port: 443
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata:
  name: openai
spec:
  targetRefs:
  - group: gateway.envoyproxy.io
    kind: Backend
    name: openai
  validation:
    wellKnownCACertificates: System
    hostname: api.openai.com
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
  apiKey: "${OPENAI_API_KEY}"
---
# Anthropic
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata:
  name: anthropic
spec:
  schema:
    name: Anthropic
  backendRef:
    group: gateway.envoyproxy.io
    kind: Backend
    name: anthropic
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: Backend
metadata:
  name: anthropic
spec:
  endpoints:
  - fqdn:
      hostname: api.anthropic.com
      port: 443
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata:
  name: anthropic
spec:
  targetRefs:
  - group: gateway.envoyproxy.io
    kind: Backend
    name: anthropic
  validation:
    wellKnownCACertificates: System
    hostname: api.anthropic.com
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata:
  name: anthropic
spec:
  targetRefs:
  - group: aigateway.envoyproxy.io
    kind: AIServiceBackend
    name: anthropic
  type: AnthropicAPIKey
  anthropicAPIKey:
    secretRef:
      name: anthropic
---
apiVersion: v1
kind: Secret
metadata:
  name: anthropic
stringData:
  apiKey: "${ANTHROPIC_API_KEY}"
