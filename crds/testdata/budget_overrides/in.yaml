# Overrides of budgets: valid ones, and one budget for each kind of mistake.
kind: Budget
metadata: {name: teams}
spec: {per: [team], limit: 100 USD, window: {every: month}, overrides: [{for: {team: search}, limit: 500 USD}, {for: {team: ""}, limit: 0 USD}]}
---
kind: Budget
metadata: {name: names}
spec: {per: [consumer, apiKey, "header:X-App"], unit: requests, limit: 5, window: {lifetime: true}, overrides: [{for: {"header:x-app": a/b, consumer: ann, apiKey: ann/pc}, limit: 9}]}
---
kind: Budget
metadata: {name: rates}
spec: {per: [user], unit: requests, limit: 600, window: {rolling: 1m, burst: 10}, overrides: [{for: {user: ann}, limit: 1200}, {for: {user: bob}, limit: 60, burst: 30}]}
---
kind: Budget
metadata: {name: no-per}
spec: {per: [], unit: requests, limit: 5, window: {lifetime: true}, overrides: [{for: {team: a}, limit: 1}]}
---
kind: Budget
metadata: {name: missing-dimension}
spec: {per: [team, user], unit: requests, limit: 5, window: {lifetime: true}, overrides: [{for: {team: a}, limit: 1}]}
---
kind: Budget
metadata: {name: other-dimension}
spec: {per: [team], unit: requests, limit: 5, window: {lifetime: true}, overrides: [{for: {team: a, user: b}, limit: 1}]}
---
kind: Budget
metadata: {name: wildcard}
spec: {per: [team], unit: requests, limit: 5, window: {lifetime: true}, overrides: [{for: {team: "a*"}, limit: 1}]}
---
kind: Budget
metadata: {name: twice}
spec: {per: [team], unit: requests, limit: 5, window: {lifetime: true}, overrides: [{for: {team: a}, limit: 1}, {for: {team: a}, limit: 2}]}
---
kind: Budget
metadata: {name: money}
spec: {per: [team], unit: requests, limit: 5, window: {lifetime: true}, overrides: [{for: {team: a}, limit: 1 USD}]}
---
kind: Budget
metadata: {name: negative}
spec: {per: [team], unit: requests, limit: 5, window: {lifetime: true}, overrides: [{for: {team: a}, limit: -1}]}
---
kind: Budget
metadata: {name: burst}
spec: {per: [team], unit: requests, limit: 5, window: {lifetime: true}, overrides: [{for: {team: a}, limit: 1, burst: 2}]}
---
kind: Budget
metadata: {name: empty-rate}
spec: {per: [team], unit: requests, limit: 5, window: {rolling: 1m}, overrides: [{for: {team: a}, limit: 0}]}
---
kind: Budget
metadata: {name: below-reserve}
spec: {per: [team], unit: requests, limit: 5, window: {lifetime: true}, reserved: {eu: 1}, overrides: [{for: {team: a}, limit: 4}]}
