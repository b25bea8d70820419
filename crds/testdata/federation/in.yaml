# Clouds that take an OpenID provider's tokens: what each exchange comes to, and what can't be used.
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: c}
spec: {controllerName: example.com/any}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: front}
spec:
  gatewayClassName: c
  listeners: [{name: http, protocol: HTTP, port: 8080}]
---
apiVersion: v1
kind: Secret
metadata: {name: client}
stringData: {client-secret: sk-of-the-client}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: azure}
spec:
  schema: {name: AzureOpenAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "azure.example.com:443"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: azure}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: azure}]
  type: AzureCredentials
  azureCredentials: {clientID: an-app, tenantID: t, oidcExchangeToken: {oidc: {provider: {issuer: 'https://idp.example.com/realm'}, clientID: gateway, clientSecret: {name: client}, scopes: [a, b]}, grantType: client_credentials, aud: api://AzureADTokenExchange}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: amazon}
spec:
  schema: {name: AWSBedrock}
  backendRef: {group: tollgate.dev, kind: Host, name: "amazon.example.com:443"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: amazon}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: amazon}]
  type: AWSCredentials
  awsCredentials: {region: us-east-1, oidcExchangeToken: {oidc: {provider: {issuer: 'https://idp.example.com/realm'}, clientID: gateway, clientSecret: {name: client}, codeVerifierTTL: 5m}, awsRoleArn: 'arn:aws:iam::1:role/models'}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: google}
spec:
  schema: {name: GCPVertexAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "google.example.com:443"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: google}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: google}]
  type: GCPCredentials
  gcpCredentials: {projectName: a-project, region: global, workloadIdentityFederationConfig: {projectID: '42', workloadIdentityPoolName: pool, workloadIdentityProviderName: provider, oidcExchangeToken: {oidc: {provider: {issuer: 'https://idp.example.com/realm'}, clientID: gateway, clientSecret: {name: client}}}}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: account}
spec:
  schema: {name: GCPVertexAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "account.example.com:443"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: account}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: account}]
  type: GCPCredentials
  gcpCredentials: {projectName: a-project, region: global, workloadIdentityFederationConfig: {projectID: '42', workloadIdentityPoolName: pool, workloadIdentityProviderName: provider, oidcExchangeToken: {oidc: {provider: {issuer: 'https://idp.example.com/realm'}, clientID: gateway, clientSecret: {name: client}}}, serviceAccountImpersonation: {serviceAccountName: gemini}}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: elsewhere}
spec:
  schema: {name: GCPVertexAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "elsewhere.example.com:443"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: elsewhere}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: elsewhere}]
  type: GCPCredentials
  gcpCredentials: {projectName: a-project, region: global, workloadIdentityFederationConfig: {projectID: '42', workloadIdentityPoolName: pool, workloadIdentityProviderName: provider, oidcExchangeToken: {oidc: {provider: {issuer: 'https://idp.example.com/realm', tokenEndpoint: 'https://idp.example.com/token'}, clientID: gateway, clientSecret: {name: client}}}, serviceAccountImpersonation: {serviceAccountName: gemini@other.iam.gserviceaccount.com}}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: odd-account}
spec:
  schema: {name: GCPVertexAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "odd-account.example.com:443"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: odd-account}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: odd-account}]
  type: GCPCredentials
  gcpCredentials: {projectName: a-project, region: global, workloadIdentityFederationConfig: {projectID: '42', workloadIdentityPoolName: pool, workloadIdentityProviderName: provider, oidcExchangeToken: {oidc: {provider: {issuer: 'https://idp.example.com/realm'}, clientID: gateway, clientSecret: {name: client}}}, serviceAccountImpersonation: {serviceAccountName: 'a/b'}}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: no-secret}
spec:
  schema: {name: AzureOpenAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "no-secret.example.com:443"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: no-secret}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: no-secret}]
  type: AzureCredentials
  azureCredentials: {clientID: an-app, tenantID: t, oidcExchangeToken: {oidc: {provider: {issuer: 'https://idp.example.com/realm'}, clientID: gateway, clientSecret: {name: absent}}}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: no-url}
spec:
  schema: {name: AzureOpenAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "no-url.example.com:443"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: no-url}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: no-url}]
  type: AzureCredentials
  azureCredentials: {clientID: an-app, tenantID: t, oidcExchangeToken: {oidc: {provider: {issuer: 'idp.example.com'}, clientID: gateway, clientSecret: {name: client}}}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: other-grant}
spec:
  schema: {name: AzureOpenAI}
  backendRef: {group: tollgate.dev, kind: Host, name: "other-grant.example.com:443"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: other-grant}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: other-grant}]
  type: AzureCredentials
  azureCredentials: {clientID: an-app, tenantID: t, oidcExchangeToken: {oidc: {provider: {issuer: 'https://idp.example.com/realm'}, clientID: gateway, clientSecret: {name: client}}, grantType: password}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: no-client}
spec:
  schema: {name: AWSBedrock}
  backendRef: {group: tollgate.dev, kind: Host, name: "no-client.example.com:443"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: no-client}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: no-client}]
  type: AWSCredentials
  awsCredentials: {region: us-east-1, oidcExchangeToken: {oidc: {provider: {issuer: 'https://idp.example.com/realm'}, clientIDRef: {name: client}, clientSecret: {name: client}}, awsRoleArn: r}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: two-proofs}
spec:
  schema: {name: AWSBedrock}
  backendRef: {group: tollgate.dev, kind: Host, name: "two-proofs.example.com:443"}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: two-proofs}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: two-proofs}]
  type: AWSCredentials
  awsCredentials: {region: us-east-1, credentialsFile: {secretRef: {name: client}}, oidcExchangeToken: {oidc: {provider: {issuer: 'https://idp.example.com/realm'}, clientID: gateway, clientSecret: {name: client}}, awsRoleArn: r}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {name: models}
spec:
  parentRefs: [{name: front}]
  rules:
  - backendRefs: [{name: azure}, {name: amazon}, {name: google}, {name: account}, {name: elsewhere}]
