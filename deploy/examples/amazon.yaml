# Amazon Bedrock: any model through the Converse API, and Claude through Anthropic's Messages API.
#
# Set the credentials in the environment variables AWS_KEY_ID and AWS_SECRET. If the node has an IAM role (IRSA, Pod Identity,
# ECS, EC2), omit credentialsFile instead.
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
kind: AIGatewayRoute
metadata: {name: amazon}
spec:
  parentRefs: [{name: tollgate, kind: Gateway, group: gateway.networking.k8s.io}]
  rules:
  - matches:
    - headers: [{type: Exact, name: x-ai-eg-model, value: nova-pro}]
    backendRefs: [{name: bedrock, modelNameOverride: "us.amazon.nova-pro-v1:0"}]
  - matches:
    - headers: [{type: Exact, name: x-ai-eg-model, value: claude-sonnet}]
    backendRefs:
    - {name: claude-at-bedrock, modelNameOverride: "us.anthropic.claude-sonnet-5"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: bedrock}
spec:
  schema: {name: AWSBedrock}
  backendRef: {group: gateway.envoyproxy.io, kind: Backend, name: bedrock}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: claude-at-bedrock}
spec:
  schema: {name: AWSAnthropic}
  backendRef: {group: gateway.envoyproxy.io, kind: Backend, name: bedrock}
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: Backend
metadata: {name: bedrock}
spec:
  endpoints: [{fqdn: {hostname: bedrock-runtime.us-east-1.amazonaws.com, port: 443}}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {name: bedrock}
spec:
  targetRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: bedrock}]
  validation: {wellKnownCACertificates: System, hostname: bedrock-runtime.us-east-1.amazonaws.com}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: amazon}
spec:
  targetRefs:
  - {group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: bedrock}
  - {group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: claude-at-bedrock}
  type: AWSCredentials
  awsCredentials:
    region: us-east-1
    credentialsFile: {secretRef: {name: amazon}}
---
apiVersion: v1
kind: Secret
metadata: {name: amazon}
stringData:
  credentials: |
    [default]
    aws_access_key_id = ${AWS_KEY_ID:-AKIAEXAMPLE}
    aws_secret_access_key = ${AWS_SECRET:-example}
