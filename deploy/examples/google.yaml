# Gemini and Claude on Google Cloud Vertex AI, for clients of the OpenAI, Anthropic and Gemini APIs.
#
#   export GOOGLE_KEY_FILE="$(cat key.json)" GOOGLE_PROJECT=...
#   tollgate run -f google.yaml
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
  name: google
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
  name: google
spec:
  parentRefs:
  - name: google
  rules:
  - matches:
    - headers:
      - name: x-ai-eg-model
        value: gemini-3.8-flash
    backendRefs:
    - name: gemini
  - matches:
    - headers:
      - name: x-ai-eg-model
        value: claude-sonnet-5
    backendRefs:
    - name: claude
      modelNameOverride: claude-sonnet-5@default
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata:
  name: gemini
spec:
  schema:
    name: GCPVertexAI
  backendRef:
    group: tollgate.dev
    kind: Host
    name: aiplatform.googleapis.com:443
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata:
  name: claude
spec:
  schema:
    name: GCPAnthropic
  backendRef:
    group: tollgate.dev
    kind: Host
    name: aiplatform.googleapis.com:443
---
# The project, region and service account of both backends. For a regional endpoint, use the host REGION-aiplatform.googleapis.com.
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata:
  name: google
spec:
  targetRefs:
  - group: aigateway.envoyproxy.io
    kind: AIServiceBackend
    name: gemini
  - group: aigateway.envoyproxy.io
    kind: AIServiceBackend
    name: claude
  type: GCPCredentials
  gcpCredentials:
    projectName: ${GOOGLE_PROJECT:-my-project}
    region: global
    credentialsFile:
      secretRef:
        name: google
---
apiVersion: v1
kind: Secret
metadata:
  name: google
stringData:
  service_account.json: "${GOOGLE_KEY_FILE}"
