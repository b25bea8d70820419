# One model name served by two providers. 75% of requests go to gpt-6-sol and 25% to gpt-6-luna.
# If OpenAI fails before its first output, the request fails over to Anthropic.
#
#   export OPENAI_API_KEY=... ANTHROPIC_API_KEY=...
#   tollgate run -f failover.yaml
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
  name: failover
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
  name: assistant
spec:
  parentRefs:
  - name: failover
  rules:
  - name: assistant
    matches:
    - headers:
      - name: x-ai-eg-model
        value: assistant
    backendRefs:
    - name: openai
      modelNameOverride: gpt-6-sol
      weight: 3
    - name: openai
      modelNameOverride: gpt-6-luna
      weight: 1
    - name: anthropic
      modelNameOverride: claude-sonnet-5
      priority: 1
    timeouts:
      request: 10m
      backendRequest: 2m
    streamIdleTimeout: 30s
---
# A tollgate.dev Host is a short form of a Backend with one address. Port 443 uses TLS.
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
  apiKey: "${OPENAI_API_KEY}"
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata:
  name: anthropic
spec:
  schema:
    name: Anthropic
  backendRef:
    group: tollgate.dev
    kind: Host
    name: api.anthropic.com:443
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
