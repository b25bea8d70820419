# A small company: two teams, and a model whose first backend is down.
kind: AIGatewayRoute
metadata:
  name: chat
  annotations: {tollgate.dev/tags: env=prod, tollgate.dev/tag-headers: app=x-app}
spec:
  rules:
  - models: [assistant]
    backendRefs: [{name: openai, model: gpt-5}]
  - models: [shaky]
    backendRefs:
    - {name: anthropic, model: claude-sonnet-4-5}
    - {name: openai, model: gpt-5-mini, priority: 1}
---
kind: Consumer
metadata: {name: alice}
spec: {organization: acme, team: search, user: alice, apiKeys: [{name: laptop, key: "${ALICE_KEY}"}]}
---
kind: Consumer
metadata: {name: bob}
spec: {organization: acme, team: chat, user: bob, apiKeys: [{name: laptop, key: "${BOB_KEY}"}]}
---
kind: Budget
metadata: {name: trial}
spec: {match: {consumer: bob}, unit: requests, limit: 10, window: {lifetime: true}}
---
kind: Budget
metadata: {name: monthly}
spec: {per: [team], limit: 500 USD, window: {every: month}}
---
kind: Budget
metadata: {name: pace}
spec: {unit: requests, limit: 3000, window: {rolling: 10m}}
