---
kind: Consumer
metadata: {name: alice}
spec: {team: search, apiKeys: [{name: k, key: sk-alice}, {name: other, key: sk-alice-2, limitedTo: {models: [other]}}]}
---
kind: Consumer
metadata: {name: bob}
spec: {team: chat, apiKeys: [{name: k, key: sk-bob}]}
---
kind: Consumer
metadata: {name: narrow}
spec: {limitedTo: {models: [other]}, apiKeys: [{name: k, key: sk-narrow}]}
---
kind: Consumer
metadata: {name: expired}
spec: {apiKeys: [{name: k, key: sk-expired, notAfter: 2020-01-01T00:00:00Z}]}
---
kind: Consumer
metadata: {name: keyless}
spec: {team: idle}
---
kind: Consumer
metadata: {name: tina}
spec: {team: tools, jwt: {issuer: "https://id.test", subject: t1}}
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: SecurityPolicy
metadata: {name: tokens}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIGatewayRoute, name: tokens}]
  jwt: {providers: [{name: main, issuer: "https://id.test", remoteJWKS: {uri: "ISSUER/keys"}}]}
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: SecurityPolicy
metadata: {name: listed}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIGatewayRoute, name: listed}]
  apiKeyAuth: {credentialRefs: [{name: clients}], extractFrom: [{headers: [Authorization]}]}
---
apiVersion: v1
kind: Secret
metadata: {name: clients}
stringData: {carol: sk-carol, robert: sk-bob}
---
kind: Budget
metadata: {name: money}
spec: {match: {models: [gpt]}, per: [team], limit: 100 USD, overrides: [{for: {team: search}, limit: 200 USD}], window: {every: year}}
---
kind: Budget
metadata: {name: bobs}
spec: {match: {consumer: bob}, unit: requests, limit: 1000, window: {lifetime: true}}
---
kind: Budget
metadata: {name: others}
spec: {match: {models: [other]}, unit: requests, limit: 1000, window: {lifetime: true}}
---
kind: Budget
metadata: {name: subjects}
spec: {match: {models: [tokens]}, per: [user], unit: requests, limit: 50, window: {lifetime: true}}
---
kind: Budget
metadata: {name: dry}
spec: {match: {models: [dry]}, unit: requests, limit: 1, window: {lifetime: true}}
---
kind: Budget
metadata: {name: tiny}
spec: {match: {models: [tiny]}, unit: totalTokens, limit: 5, window: {lifetime: true}}
---
kind: Budget
metadata: {name: unpriced}
spec: {match: {models: [unpriced]}, limit: 1 USD, window: {lifetime: true}}
---
kind: Budget
metadata: {name: shadow}
spec: {match: {models: [shadow]}, unit: requests, limit: 0, enforcement: shadow, window: {lifetime: true}}
---
kind: Budget
metadata: {name: first-choice}
spec: {match: {models: [cheaper], backends: [openai]}, unit: requests, limit: 0, onExhausted: NextPriority, window: {lifetime: true}}
