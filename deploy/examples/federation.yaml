# Workload identity federation for Azure, Google Cloud and AWS. Each cloud accepts tokens from your OIDC provider,
# so Tollgate stores no cloud secrets.
#
#   export IDP=https://idp.example.com/realms/acme IDP_SECRET=...
#   tollgate run -f federation.yaml
#
# In the OIDC provider, create a client `gateway` with the client credentials grant. Then configure each cloud:
# - Azure: add a federated credential with the issuer and subject to the application.
# - Google Cloud: add the OIDC provider to a workload identity pool.
# - AWS: create a role that trusts the OIDC provider.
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
apiVersion: v1
kind: Secret
metadata: {name: idp}
stringData: {client-secret: "${IDP_SECRET:-example}"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {name: clouds}
spec:
  parentRefs: [{name: tollgate, kind: Gateway, group: gateway.networking.k8s.io}]
  rules:
  - matches:
    - headers: [{type: Exact, name: x-ai-eg-model, value: gpt-6-sol}]
    backendRefs: [{name: azure}]
  - matches:
    - headers: [{type: Exact, name: x-ai-eg-model, value: gemini-3.8-flash}]
    backendRefs: [{name: google}]
  - matches:
    - headers: [{type: Exact, name: x-ai-eg-model, value: nova-pro}]
    backendRefs: [{name: amazon, modelNameOverride: "us.amazon.nova-pro-v1:0"}]
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: azure}
spec:
  schema: {name: AzureOpenAI, version: "2024-10-21"}
  backendRef: {group: tollgate.dev, kind: Host, name: "acme.openai.azure.com:443"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: azure}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: azure}]
  type: AzureCredentials
  azureCredentials:
    tenantID: 00000000-0000-0000-0000-000000000000
    clientID: 11111111-1111-1111-1111-111111111111
    oidcExchangeToken:
      aud: api://AzureADTokenExchange
      oidc:
        provider: {issuer: "${IDP:-https://idp.example.com/realms/acme}"}
        clientID: gateway
        clientSecret: {name: idp}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: google}
spec:
  schema: {name: GCPVertexAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "aiplatform.googleapis.com:443"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: google}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: google}]
  type: GCPCredentials
  gcpCredentials:
    projectName: acme-models
    region: global
    workloadIdentityFederationConfig:
      projectID: "123456789012"   # the number of the pool's project
      workloadIdentityPoolName: gateways
      workloadIdentityProviderName: idp
      oidcExchangeToken:
        oidc:
          provider: {issuer: "${IDP:-https://idp.example.com/realms/acme}"}
          clientID: gateway
          clientSecret: {name: idp}
      serviceAccountImpersonation: {serviceAccountName: gateway}   # omit to use the federated principal directly
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: amazon}
spec:
  schema: {name: AWSBedrock}
  backendRef: {group: tollgate.dev, kind: Host, name: "bedrock-runtime.us-east-1.amazonaws.com:443"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: amazon}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: amazon}]
  type: AWSCredentials
  awsCredentials:
    region: us-east-1
    oidcExchangeToken:
      awsRoleArn: arn:aws:iam::123456789012:role/models
      oidc:
        provider: {issuer: "${IDP:-https://idp.example.com/realms/acme}"}
        clientID: gateway
        clientSecret: {name: idp}
