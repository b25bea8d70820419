# What is passed on as it is; what can't be kept whole answers with an error instead.
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: c}
spec: {controllerName: tollgate.dev/gateway}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: g, namespace: default}
spec:
  gatewayClassName: c
  listeners:
  - {name: http, protocol: HTTP, port: 80}
  - {name: models, protocol: HTTP, port: 81, allowedRoutes: {kinds: [{group: aigateway.envoyproxy.io, kind: AIGatewayRoute}]}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: app}
spec:
  parentRefs: [{name: g}]
  hostnames: [app.example.com]
  rules:
  - name: api
    matches:
    - path: {type: PathPrefix, value: /api/}
      headers: [{name: X-Tier, value: gold}]
      queryParams: [{name: v, value: "2"}]
      method: GET
    - path: {type: Exact, value: /status}
    filters:
    - {type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: x-a, value: b}], remove: [x-c]}}
    - {type: URLRewrite, urlRewrite: {hostname: inner.example.com, path: {type: ReplacePrefixMatch, replacePrefixMatch: /}}}
    timeouts: {request: 10s}
    backendRefs:
    - {name: web, port: 80, weight: 3}
    - {name: web, port: 81}
    - {name: old, port: 80, weight: 0}
  - matches: [{path: {value: /old}}]
    filters: [{type: RequestRedirect, requestRedirect: {scheme: https, statusCode: 301}}]
  - matches: [{path: {value: /mirrored}}]
    filters: [{type: RequestMirror, requestMirror: {backendRef: {name: web, port: 80}}}]
    backendRefs: [{name: web, port: 80}]
  - matches: [{path: {value: relative}}]
    backendRefs: [{name: web, namespace: other, port: 80}]
    retry: {attempts: 3}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: not-here}
spec:
  parentRefs: [{name: g, sectionName: models}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: chat}
spec:
  parentRefs: [{name: g}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {name: chat}
spec: {parentRefs: [{name: g}], rules: [{backendRefs: []}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: relative-paths}
spec:
  parentRefs: [{name: g}]
  rules:
  - matches: [{path: {value: /rewritten}}]
    filters: [{type: URLRewrite, urlRewrite: {path: {type: ReplaceFullPath, replaceFullPath: relative}}}]
    backendRefs: [{name: web, port: 80}]
  - matches: [{path: {value: /redirected}}]
    filters: [{type: RequestRedirect, requestRedirect: {path: {type: ReplaceFullPath, replaceFullPath: relative}}}]
