---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: aigatewayroutes.aigateway.envoyproxy.io
spec:
  group: aigateway.envoyproxy.io
  names:
    kind: AIGatewayRoute
    listKind: AIGatewayRouteList
    plural: aigatewayroutes
    singular: aigatewayroute
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Type of the latest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: Routes model requests to backends.
        properties:
          apiVersion:
            description: API group and version of this object.
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: Routes model requests to backends.
            properties:
              hostnames:
                description: "The hostnames that the route serves. If empty, the route serves all hostnames of its listeners. At most 16."
                items:
                  maxLength: 253
                  minLength: 1
                  pattern: "^(\\*\\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                  type: string
                maxItems: 16
                type: array
              llmRequestCosts:
                description: "The costs to calculate for each completed request. An entry overrides the entry with the same key in the Gateway's GatewayConfig. At most 36."
                items:
                  description: A cost that is calculated for every completed request.
                  properties:
                    cel:
                      description: "The expression, required for type CEL. Its variables are model, backend and route_name (string), and input_tokens, cached_input_tokens, cache_creation_input_tokens, output_tokens, total_tokens and reasoning_tokens (uint). The result must be a non-negative integer. Integer literals need the suffix u. At most 4096 bytes."
                      maxLength: 4096
                      type: string
                    metadataKey:
                      description: The key by which rate limits refer to this cost.
                      minLength: 1
                      type: string
                    type:
                      description: "The token count to use as the cost, or CEL to calculate the cost with an expression."
                      enum:
                      - InputToken
                      - CachedInputToken
                      - CacheCreationInputToken
                      - OutputToken
                      - TotalToken
                      - ReasoningToken
                      - CEL
                      type: string
                  required:
                  - metadataKey
                  - type
                  type: object
                  x-kubernetes-validations:
                  - message: cel is required when type is CEL
                    rule: "self.type != 'CEL' || has(self.cel)"
                maxItems: 36
                type: array
              parentRefs:
                description: The Gateways that the route attaches to. At most 16.
                items:
                  description: A reference to the Gateway that a route attaches to.
                  properties:
                    group:
                      default: gateway.networking.k8s.io
                      description: "Group of the parent. Defaults to `gateway.networking.k8s.io`."
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      default: Gateway
                      description: "Kind of the parent. Defaults to `Gateway`."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                      type: string
                    name:
                      description: Name of the parent.
                      maxLength: 253
                      minLength: 1
                      type: string
                    namespace:
                      description: "Namespace of the parent. Defaults to the route's namespace."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                      type: string
                    port:
                      description: Attaches the route only to listeners on this port. Defaults to all ports.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    sectionName:
                      description: Name of the listener to attach to. Defaults to all listeners.
                      maxLength: 253
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-validations:
                - message: the kind of a parent must be Gateway
                  rule: "self.all(parent, parent.kind == 'Gateway')"
              rules:
                description: "The routing rules. If several rules match, the most specific name in `models` wins. Among rules with `matches`, the match with the most headers wins, then the first rule. At most 15."
                items:
                  description: "A routing rule: match conditions and the backends for matching requests."
                  properties:
                    backendRefs:
                      description: "The backends for matching requests: up to 128 AIServiceBackends, or one InferencePool."
                      items:
                        description: A reference to a backend of a rule.
                        properties:
                          bodyMutation:
                            description: Changes to the request body for this backend. They take precedence over those of the AIServiceBackend.
                            properties:
                              remove:
                                description: Names of top-level fields to remove. At most 16.
                                items:
                                  type: string
                                maxItems: 16
                                type: array
                                x-kubernetes-list-type: set
                              set:
                                description: "Top-level fields to set, replacing existing values. At most 16."
                                items:
                                  description: A top-level field of the body and its value.
                                  properties:
                                    path:
                                      description: Name of the top-level field.
                                      minLength: 1
                                      type: string
                                    value:
                                      description: "The value as a JSON literal: `\"\\\"text\\\"\"`, `\"42\"`, `\"{\\\"a\\\": 1}\"`."
                                      minLength: 1
                                      type: string
                                  required:
                                  - path
                                  - value
                                  type: object
                                maxItems: 16
                                type: array
                                x-kubernetes-list-map-keys:
                                - path
                                x-kubernetes-list-type: map
                            type: object
                          contextWindowFallback:
                            description: "If true, this backend is used only after another backend has rejected the prompt as too long for its context window."
                            type: boolean
                          group:
                            description: "`inference.networking.k8s.io` for an InferencePool. Omit for an AIServiceBackend."
                            maxLength: 253
                            pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                            type: string
                          headerMutation:
                            description: Changes to the request headers for this backend. They take precedence over those of the AIServiceBackend.
                            properties:
                              remove:
                                description: Names of headers to remove. At most 16.
                                items:
                                  maxLength: 256
                                  minLength: 1
                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                  type: string
                                maxItems: 16
                                type: array
                                x-kubernetes-list-type: set
                              set:
                                description: "Headers to set, replacing existing values. At most 16."
                                items:
                                  description: A header and its value.
                                  properties:
                                    name:
                                      description: Name of the header.
                                      maxLength: 256
                                      minLength: 1
                                      pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                      type: string
                                    value:
                                      description: Value of the header. At most 4096 characters.
                                      maxLength: 4096
                                      minLength: 1
                                      type: string
                                  required:
                                  - name
                                  - value
                                  type: object
                                maxItems: 16
                                type: array
                                x-kubernetes-list-map-keys:
                                - name
                                x-kubernetes-list-type: map
                            type: object
                          kind:
                            description: "`InferencePool` for an InferencePool. Omit for an AIServiceBackend."
                            maxLength: 63
                            minLength: 1
                            pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                            type: string
                          modelNameOverride:
                            description: "The model name to send to this backend. A `*` is replaced by the text that the rule's wildcard matched."
                            type: string
                          name:
                            description: Name of the AIServiceBackend or InferencePool.
                            maxLength: 253
                            minLength: 1
                            type: string
                          namespace:
                            description: "Namespace of the backend. Defaults to the route's namespace. Another namespace must have a ReferenceGrant."
                            maxLength: 63
                            minLength: 1
                            pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                            type: string
                          priority:
                            description: "Backends with a lower number are tried first. Defaults to 0, or to 1 if the Backend sets `fallback`."
                            format: int64
                            maximum: 4294967295
                            minimum: 0
                            type: integer
                          weight:
                            default: 1
                            description: "Relative share of requests among backends of the same priority, from 0 to 1000000. Defaults to 1."
                            format: int64
                            maximum: 1000000
                            minimum: 0
                            type: integer
                        required:
                        - name
                        type: object
                        x-kubernetes-validations:
                        - message: group and kind must be set together
                          rule: "has(self.group) == has(self.kind)"
                        - message: group and kind can only refer to an InferencePool of inference.networking.k8s.io
                          rule: "!has(self.kind) || (self.group == 'inference.networking.k8s.io' && self.kind == 'InferencePool')"
                      maxItems: 128
                      type: array
                      x-kubernetes-validations:
                      - message: AIServiceBackend and InferencePool cannot be mixed in one rule
                        rule: "self.all(ref, has(ref.kind)) || self.all(ref, !has(ref.kind))"
                      - message: a rule can have at most one InferencePool
                        rule: "self.filter(ref, has(ref.kind)).size() <= 1"
                    excludeFromModelsEndpoint:
                      description: "If true, this rule's models are omitted from the model list."
                      type: boolean
                    matches:
                      description: "The rule applies to a request that satisfies any of these matches. If empty, it applies to all requests. At most 128."
                      items:
                        description: A set of conditions that must all match.
                        properties:
                          headers:
                            description: "Header conditions, which must all match. `x-ai-eg-model` matches the model in the request body. At most 16."
                            items:
                              description: A header condition.
                              properties:
                                name:
                                  description: Name of the header. Case-insensitive.
                                  maxLength: 256
                                  minLength: 1
                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                  type: string
                                type:
                                  default: Exact
                                  description: How the value is compared. Defaults to Exact.
                                  enum:
                                  - Exact
                                  - RegularExpression
                                  type: string
                                value:
                                  description: "The exact value, or a regular expression that must match the entire value. At most 4096 characters."
                                  maxLength: 4096
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              - value
                              type: object
                            maxItems: 16
                            type: array
                            x-kubernetes-list-map-keys:
                            - name
                            x-kubernetes-list-type: map
                        type: object
                      maxItems: 128
                      type: array
                    modelsCreatedAt:
                      description: "The `created` time (RFC 3339) of this rule's models in the model list. Defaults to the route's creation time."
                      format: date-time
                      type: string
                    modelsOwnedBy:
                      description: "The `owned_by` value of this rule's models in the model list. Defaults to `tollgate`."
                      type: string
                    name:
                      description: "Name of the rule, used by policies and in metrics. `route-not-found` is reserved."
                      maxLength: 253
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                      x-kubernetes-validations:
                      - message: "the name must not be route-not-found, which is reserved"
                        rule: "self != 'route-not-found'"
                    streamIdleTimeout:
                      description: "The max time without data from the backend; 0s disables it. Defaults to 10m, unless `timeouts.request` is set."
                      pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                      type: string
                    timeouts:
                      description: Timeouts for matching requests.
                      properties:
                        backendRequest:
                          description: "The max wait for one backend to respond; 0s disables it. Defaults to 10m, unless `request` is set."
                          pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                          type: string
                        request:
                          description: "The max duration of the request, including retries and the stream. No limit when absent or 0s."
                          pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                          type: string
                      type: object
                  type: object
                maxItems: 15
                type: array
                x-kubernetes-validations:
                - message: rule names must be unique
                  rule: "self.all(a, !has(a.name) || self.exists_one(b, has(b.name) && b.name == a.name))"
            required:
            - rules
            type: object
          status:
            description: "The status of the resource, set by the gateway."
            properties:
              conditions:
                description: "The conditions of the resource, with the latest one last."
                items:
                  description: "One aspect of the resource's current state."
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: A human-readable explanation.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation that the condition is based on.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: A machine-readable reason.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "Type of the condition: Accepted or NotAccepted."
                      maxLength: 316
                      pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
  - additionalPrinterColumns:
    - description: Type of the latest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    deprecated: true
    deprecationWarning: "aigateway.envoyproxy.io/v1alpha1 AIGatewayRoute is deprecated; use v1beta1"
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Routes model requests to backends.
        properties:
          apiVersion:
            description: API group and version of this object.
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: Routes model requests to backends.
            properties:
              hostnames:
                description: "The hostnames that the route serves. If empty, the route serves all hostnames of its listeners. At most 16."
                items:
                  maxLength: 253
                  minLength: 1
                  pattern: "^(\\*\\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                  type: string
                maxItems: 16
                type: array
              llmRequestCosts:
                description: "The costs to calculate for each completed request. An entry overrides the entry with the same key in the Gateway's GatewayConfig. At most 36."
                items:
                  description: A cost that is calculated for every completed request.
                  properties:
                    cel:
                      description: "The expression, required for type CEL. Its variables are model, backend and route_name (string), and input_tokens, cached_input_tokens, cache_creation_input_tokens, output_tokens, total_tokens and reasoning_tokens (uint). The result must be a non-negative integer. Integer literals need the suffix u. At most 4096 bytes."
                      maxLength: 4096
                      type: string
                    metadataKey:
                      description: The key by which rate limits refer to this cost.
                      minLength: 1
                      type: string
                    type:
                      description: "The token count to use as the cost, or CEL to calculate the cost with an expression."
                      enum:
                      - InputToken
                      - CachedInputToken
                      - CacheCreationInputToken
                      - OutputToken
                      - TotalToken
                      - ReasoningToken
                      - CEL
                      type: string
                  required:
                  - metadataKey
                  - type
                  type: object
                  x-kubernetes-validations:
                  - message: cel is required when type is CEL
                    rule: "self.type != 'CEL' || has(self.cel)"
                maxItems: 36
                type: array
              parentRefs:
                description: The Gateways that the route attaches to. At most 16.
                items:
                  description: A reference to the Gateway that a route attaches to.
                  properties:
                    group:
                      default: gateway.networking.k8s.io
                      description: "Group of the parent. Defaults to `gateway.networking.k8s.io`."
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      default: Gateway
                      description: "Kind of the parent. Defaults to `Gateway`."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                      type: string
                    name:
                      description: Name of the parent.
                      maxLength: 253
                      minLength: 1
                      type: string
                    namespace:
                      description: "Namespace of the parent. Defaults to the route's namespace."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                      type: string
                    port:
                      description: Attaches the route only to listeners on this port. Defaults to all ports.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    sectionName:
                      description: Name of the listener to attach to. Defaults to all listeners.
                      maxLength: 253
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-validations:
                - message: the kind of a parent must be Gateway
                  rule: "self.all(parent, parent.kind == 'Gateway')"
              rules:
                description: "The routing rules. If several rules match, the most specific name in `models` wins. Among rules with `matches`, the match with the most headers wins, then the first rule. At most 15."
                items:
                  description: "A routing rule: match conditions and the backends for matching requests."
                  properties:
                    backendRefs:
                      description: "The backends for matching requests: up to 128 AIServiceBackends, or one InferencePool."
                      items:
                        description: A reference to a backend of a rule.
                        properties:
                          bodyMutation:
                            description: Changes to the request body for this backend. They take precedence over those of the AIServiceBackend.
                            properties:
                              remove:
                                description: Names of top-level fields to remove. At most 16.
                                items:
                                  type: string
                                maxItems: 16
                                type: array
                                x-kubernetes-list-type: set
                              set:
                                description: "Top-level fields to set, replacing existing values. At most 16."
                                items:
                                  description: A top-level field of the body and its value.
                                  properties:
                                    path:
                                      description: Name of the top-level field.
                                      minLength: 1
                                      type: string
                                    value:
                                      description: "The value as a JSON literal: `\"\\\"text\\\"\"`, `\"42\"`, `\"{\\\"a\\\": 1}\"`."
                                      minLength: 1
                                      type: string
                                  required:
                                  - path
                                  - value
                                  type: object
                                maxItems: 16
                                type: array
                                x-kubernetes-list-map-keys:
                                - path
                                x-kubernetes-list-type: map
                            type: object
                          contextWindowFallback:
                            description: "If true, this backend is used only after another backend has rejected the prompt as too long for its context window."
                            type: boolean
                          group:
                            description: "`inference.networking.k8s.io` for an InferencePool. Omit for an AIServiceBackend."
                            maxLength: 253
                            pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                            type: string
                          headerMutation:
                            description: Changes to the request headers for this backend. They take precedence over those of the AIServiceBackend.
                            properties:
                              remove:
                                description: Names of headers to remove. At most 16.
                                items:
                                  maxLength: 256
                                  minLength: 1
                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                  type: string
                                maxItems: 16
                                type: array
                                x-kubernetes-list-type: set
                              set:
                                description: "Headers to set, replacing existing values. At most 16."
                                items:
                                  description: A header and its value.
                                  properties:
                                    name:
                                      description: Name of the header.
                                      maxLength: 256
                                      minLength: 1
                                      pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                      type: string
                                    value:
                                      description: Value of the header. At most 4096 characters.
                                      maxLength: 4096
                                      minLength: 1
                                      type: string
                                  required:
                                  - name
                                  - value
                                  type: object
                                maxItems: 16
                                type: array
                                x-kubernetes-list-map-keys:
                                - name
                                x-kubernetes-list-type: map
                            type: object
                          kind:
                            description: "`InferencePool` for an InferencePool. Omit for an AIServiceBackend."
                            maxLength: 63
                            minLength: 1
                            pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                            type: string
                          modelNameOverride:
                            description: "The model name to send to this backend. A `*` is replaced by the text that the rule's wildcard matched."
                            type: string
                          name:
                            description: Name of the AIServiceBackend or InferencePool.
                            maxLength: 253
                            minLength: 1
                            type: string
                          namespace:
                            description: "Namespace of the backend. Defaults to the route's namespace. Another namespace must have a ReferenceGrant."
                            maxLength: 63
                            minLength: 1
                            pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                            type: string
                          priority:
                            description: "Backends with a lower number are tried first. Defaults to 0, or to 1 if the Backend sets `fallback`."
                            format: int64
                            maximum: 4294967295
                            minimum: 0
                            type: integer
                          weight:
                            default: 1
                            description: "Relative share of requests among backends of the same priority, from 0 to 1000000. Defaults to 1."
                            format: int64
                            maximum: 1000000
                            minimum: 0
                            type: integer
                        required:
                        - name
                        type: object
                        x-kubernetes-validations:
                        - message: group and kind must be set together
                          rule: "has(self.group) == has(self.kind)"
                        - message: group and kind can only refer to an InferencePool of inference.networking.k8s.io
                          rule: "!has(self.kind) || (self.group == 'inference.networking.k8s.io' && self.kind == 'InferencePool')"
                      maxItems: 128
                      type: array
                      x-kubernetes-validations:
                      - message: AIServiceBackend and InferencePool cannot be mixed in one rule
                        rule: "self.all(ref, has(ref.kind)) || self.all(ref, !has(ref.kind))"
                      - message: a rule can have at most one InferencePool
                        rule: "self.filter(ref, has(ref.kind)).size() <= 1"
                    excludeFromModelsEndpoint:
                      description: "If true, this rule's models are omitted from the model list."
                      type: boolean
                    matches:
                      description: "The rule applies to a request that satisfies any of these matches. If empty, it applies to all requests. At most 128."
                      items:
                        description: A set of conditions that must all match.
                        properties:
                          headers:
                            description: "Header conditions, which must all match. `x-ai-eg-model` matches the model in the request body. At most 16."
                            items:
                              description: A header condition.
                              properties:
                                name:
                                  description: Name of the header. Case-insensitive.
                                  maxLength: 256
                                  minLength: 1
                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                  type: string
                                type:
                                  default: Exact
                                  description: How the value is compared. Defaults to Exact.
                                  enum:
                                  - Exact
                                  - RegularExpression
                                  type: string
                                value:
                                  description: "The exact value, or a regular expression that must match the entire value. At most 4096 characters."
                                  maxLength: 4096
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              - value
                              type: object
                            maxItems: 16
                            type: array
                            x-kubernetes-list-map-keys:
                            - name
                            x-kubernetes-list-type: map
                        type: object
                      maxItems: 128
                      type: array
                    modelsCreatedAt:
                      description: "The `created` time (RFC 3339) of this rule's models in the model list. Defaults to the route's creation time."
                      format: date-time
                      type: string
                    modelsOwnedBy:
                      description: "The `owned_by` value of this rule's models in the model list. Defaults to `tollgate`."
                      type: string
                    name:
                      description: "Name of the rule, used by policies and in metrics. `route-not-found` is reserved."
                      maxLength: 253
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                      x-kubernetes-validations:
                      - message: "the name must not be route-not-found, which is reserved"
                        rule: "self != 'route-not-found'"
                    streamIdleTimeout:
                      description: "The max time without data from the backend; 0s disables it. Defaults to 10m, unless `timeouts.request` is set."
                      pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                      type: string
                    timeouts:
                      description: Timeouts for matching requests.
                      properties:
                        backendRequest:
                          description: "The max wait for one backend to respond; 0s disables it. Defaults to 10m, unless `request` is set."
                          pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                          type: string
                        request:
                          description: "The max duration of the request, including retries and the stream. No limit when absent or 0s."
                          pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                          type: string
                      type: object
                  type: object
                maxItems: 15
                type: array
                x-kubernetes-validations:
                - message: rule names must be unique
                  rule: "self.all(a, !has(a.name) || self.exists_one(b, has(b.name) && b.name == a.name))"
            required:
            - rules
            type: object
          status:
            description: "The status of the resource, set by the gateway."
            properties:
              conditions:
                description: "The conditions of the resource, with the latest one last."
                items:
                  description: "One aspect of the resource's current state."
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: A human-readable explanation.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation that the condition is based on.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: A machine-readable reason.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "Type of the condition: Accepted or NotAccepted."
                      maxLength: 316
                      pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
            type: object
        required:
        - spec
        type: object
    served: true
    storage: false
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: aiservicebackends.aigateway.envoyproxy.io
spec:
  group: aigateway.envoyproxy.io
  names:
    kind: AIServiceBackend
    listKind: AIServiceBackendList
    plural: aiservicebackends
    singular: aiservicebackend
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Type of the latest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: An upstream service and the API that it implements.
        properties:
          apiVersion:
            description: API group and version of this object.
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: An upstream service and the API that it implements.
            properties:
              backendRef:
                description: "The address of the upstream: a Backend of gateway.envoyproxy.io, a Service, or a Host of tollgate.dev."
                properties:
                  group:
                    default: ""
                    description: "Group of the object. Defaults to the core group (empty)."
                    maxLength: 253
                    pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                    type: string
                  kind:
                    default: Service
                    description: "Kind of the object: Backend, Service or Host. Defaults to Service."
                    maxLength: 63
                    minLength: 1
                    pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                    type: string
                  name:
                    description: "Name of the object. For a Host, its address as host:port."
                    maxLength: 253
                    minLength: 1
                    type: string
                  namespace:
                    description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                    maxLength: 63
                    minLength: 1
                    pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                    type: string
                  port:
                    description: "The port, if the object is a Service."
                    format: int32
                    maximum: 65535
                    minimum: 1
                    type: integer
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: "must be a Backend of gateway.envoyproxy.io, a Service of the core group, or a Host of tollgate.dev"
                  rule: "(self.group == 'gateway.envoyproxy.io' && self.kind == 'Backend') || (self.group == '' && self.kind == 'Service') || (self.group == 'tollgate.dev' && self.kind == 'Host')"
              bodyMutation:
                description: "Changes to the request body. A route's changes take precedence."
                properties:
                  remove:
                    description: Names of top-level fields to remove. At most 16.
                    items:
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                  set:
                    description: "Top-level fields to set, replacing existing values. At most 16."
                    items:
                      description: A top-level field of the body and its value.
                      properties:
                        path:
                          description: Name of the top-level field.
                          minLength: 1
                          type: string
                        value:
                          description: "The value as a JSON literal: `\"\\\"text\\\"\"`, `\"42\"`, `\"{\\\"a\\\": 1}\"`."
                          minLength: 1
                          type: string
                      required:
                      - path
                      - value
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - path
                    x-kubernetes-list-type: map
                type: object
              headerMutation:
                description: "Changes to the request headers. A route's changes take precedence."
                properties:
                  remove:
                    description: Names of headers to remove. At most 16.
                    items:
                      maxLength: 256
                      minLength: 1
                      pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                  set:
                    description: "Headers to set, replacing existing values. At most 16."
                    items:
                      description: A header and its value.
                      properties:
                        name:
                          description: Name of the header.
                          maxLength: 256
                          minLength: 1
                          pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                          type: string
                        value:
                          description: Value of the header. At most 4096 characters.
                          maxLength: 4096
                          minLength: 1
                          type: string
                      required:
                      - name
                      - value
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                type: object
              headerValueFilters:
                description: Filters for header values that must not reach the upstream. At most 16.
                items:
                  description: Removes header values that an upstream rejects.
                  properties:
                    mode:
                      default: Denylist
                      description: "Denylist removes the listed values, and Allowlist removes all others. Defaults to Denylist."
                      enum:
                      - Denylist
                      - Allowlist
                      type: string
                    name:
                      description: "Name of the header. Only `anthropic-beta` is supported."
                      type: string
                    values:
                      description: The header values to deny or allow. At most 64.
                      items:
                        type: string
                      maxItems: 64
                      type: array
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-validations:
                - message: only the header anthropic-beta can be filtered
                  rule: "self.all(filter, filter.name == 'anthropic-beta')"
              schema:
                description: The API of the upstream.
                properties:
                  name:
                    description: Name of the API.
                    enum:
                    - OpenAI
                    - Cohere
                    - AWSBedrock
                    - AzureOpenAI
                    - GCPVertexAI
                    - GCPAnthropic
                    - Anthropic
                    - AWSAnthropic
                    - AWSOpenAI
                    - TypeSafe
                    type: string
                  prefix:
                    description: "The path prefix, with or without a leading slash. Defaults to /v1 for OpenAI and Anthropic."
                    type: string
                  version:
                    description: "The API version, if the API has one: `api-version` for Azure, `anthropic_version` for Anthropic models on other clouds."
                    type: string
                required:
                - name
                type: object
            required:
            - schema
            - backendRef
            type: object
          status:
            description: "The status of the resource, set by the gateway."
            properties:
              conditions:
                description: "The conditions of the resource, with the latest one last."
                items:
                  description: "One aspect of the resource's current state."
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: A human-readable explanation.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation that the condition is based on.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: A machine-readable reason.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "Type of the condition: Accepted or NotAccepted."
                      maxLength: 316
                      pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
  - additionalPrinterColumns:
    - description: Type of the latest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    deprecated: true
    deprecationWarning: "aigateway.envoyproxy.io/v1alpha1 AIServiceBackend is deprecated; use v1beta1"
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: An upstream service and the API that it implements.
        properties:
          apiVersion:
            description: API group and version of this object.
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: An upstream service and the API that it implements.
            properties:
              backendRef:
                description: "The address of the upstream: a Backend of gateway.envoyproxy.io, a Service, or a Host of tollgate.dev."
                properties:
                  group:
                    default: ""
                    description: "Group of the object. Defaults to the core group (empty)."
                    maxLength: 253
                    pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                    type: string
                  kind:
                    default: Service
                    description: "Kind of the object: Backend, Service or Host. Defaults to Service."
                    maxLength: 63
                    minLength: 1
                    pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                    type: string
                  name:
                    description: "Name of the object. For a Host, its address as host:port."
                    maxLength: 253
                    minLength: 1
                    type: string
                  namespace:
                    description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                    maxLength: 63
                    minLength: 1
                    pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                    type: string
                  port:
                    description: "The port, if the object is a Service."
                    format: int32
                    maximum: 65535
                    minimum: 1
                    type: integer
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: "must be a Backend of gateway.envoyproxy.io, a Service of the core group, or a Host of tollgate.dev"
                  rule: "(self.group == 'gateway.envoyproxy.io' && self.kind == 'Backend') || (self.group == '' && self.kind == 'Service') || (self.group == 'tollgate.dev' && self.kind == 'Host')"
              bodyMutation:
                description: "Changes to the request body. A route's changes take precedence."
                properties:
                  remove:
                    description: Names of top-level fields to remove. At most 16.
                    items:
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                  set:
                    description: "Top-level fields to set, replacing existing values. At most 16."
                    items:
                      description: A top-level field of the body and its value.
                      properties:
                        path:
                          description: Name of the top-level field.
                          minLength: 1
                          type: string
                        value:
                          description: "The value as a JSON literal: `\"\\\"text\\\"\"`, `\"42\"`, `\"{\\\"a\\\": 1}\"`."
                          minLength: 1
                          type: string
                      required:
                      - path
                      - value
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - path
                    x-kubernetes-list-type: map
                type: object
              headerMutation:
                description: "Changes to the request headers. A route's changes take precedence."
                properties:
                  remove:
                    description: Names of headers to remove. At most 16.
                    items:
                      maxLength: 256
                      minLength: 1
                      pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                  set:
                    description: "Headers to set, replacing existing values. At most 16."
                    items:
                      description: A header and its value.
                      properties:
                        name:
                          description: Name of the header.
                          maxLength: 256
                          minLength: 1
                          pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                          type: string
                        value:
                          description: Value of the header. At most 4096 characters.
                          maxLength: 4096
                          minLength: 1
                          type: string
                      required:
                      - name
                      - value
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                type: object
              headerValueFilters:
                description: Filters for header values that must not reach the upstream. At most 16.
                items:
                  description: Removes header values that an upstream rejects.
                  properties:
                    mode:
                      default: Denylist
                      description: "Denylist removes the listed values, and Allowlist removes all others. Defaults to Denylist."
                      enum:
                      - Denylist
                      - Allowlist
                      type: string
                    name:
                      description: "Name of the header. Only `anthropic-beta` is supported."
                      type: string
                    values:
                      description: The header values to deny or allow. At most 64.
                      items:
                        type: string
                      maxItems: 64
                      type: array
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-validations:
                - message: only the header anthropic-beta can be filtered
                  rule: "self.all(filter, filter.name == 'anthropic-beta')"
              schema:
                description: The API of the upstream.
                properties:
                  name:
                    description: Name of the API.
                    enum:
                    - OpenAI
                    - Cohere
                    - AWSBedrock
                    - AzureOpenAI
                    - GCPVertexAI
                    - GCPAnthropic
                    - Anthropic
                    - AWSAnthropic
                    - AWSOpenAI
                    - TypeSafe
                    type: string
                  prefix:
                    description: "The path prefix, with or without a leading slash. Defaults to /v1 for OpenAI and Anthropic."
                    type: string
                  version:
                    description: "The API version, if the API has one: `api-version` for Azure, `anthropic_version` for Anthropic models on other clouds."
                    type: string
                required:
                - name
                type: object
            required:
            - schema
            - backendRef
            type: object
          status:
            description: "The status of the resource, set by the gateway."
            properties:
              conditions:
                description: "The conditions of the resource, with the latest one last."
                items:
                  description: "One aspect of the resource's current state."
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: A human-readable explanation.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation that the condition is based on.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: A machine-readable reason.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "Type of the condition: Accepted or NotAccepted."
                      maxLength: 316
                      pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
            type: object
        required:
        - spec
        type: object
    served: true
    storage: false
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: backendsecuritypolicies.aigateway.envoyproxy.io
spec:
  group: aigateway.envoyproxy.io
  names:
    kind: BackendSecurityPolicy
    listKind: BackendSecurityPolicyList
    plural: backendsecuritypolicies
    singular: backendsecuritypolicy
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Type of the latest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: The credential that the gateway uses to authenticate to one or more backends.
        properties:
          apiVersion:
            description: API group and version of this object.
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: The credential that the gateway uses to authenticate to one or more backends.
            maxProperties: 4
            properties:
              anthropicAPIKey:
                description: "An Anthropic API key, sent in the x-api-key header."
                properties:
                  secretRef:
                    description: The Secret that holds the API key under the key apiKey.
                    properties:
                      group:
                        default: ""
                        description: "Group of the object. Defaults to the core group (empty)."
                        maxLength: 253
                        pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                        type: string
                      kind:
                        default: Secret
                        description: "Kind of the object. Defaults to `Secret`."
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                        type: string
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                      namespace:
                        description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                        type: string
                    required:
                    - name
                    type: object
                required:
                - secretRef
                type: object
              apiKey:
                description: "An API key, sent as a bearer token in the Authorization header."
                properties:
                  secretRef:
                    description: The Secret that holds the API key under the key apiKey.
                    properties:
                      group:
                        default: ""
                        description: "Group of the object. Defaults to the core group (empty)."
                        maxLength: 253
                        pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                        type: string
                      kind:
                        default: Secret
                        description: "Kind of the object. Defaults to `Secret`."
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                        type: string
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                      namespace:
                        description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                        type: string
                    required:
                    - name
                    type: object
                required:
                - secretRef
                type: object
              awsCredentials:
                description: "AWS credentials for signing requests (SigV4). If no source is set, the default credential chain is used."
                properties:
                  credentialsFile:
                    description: Reads the credentials from an AWS credentials file in a Secret.
                    properties:
                      profile:
                        default: default
                        description: "The profile to read from the file. Defaults to `default`."
                        type: string
                      secretRef:
                        description: The Secret that holds the file under the key credentials.
                        properties:
                          group:
                            default: ""
                            description: "Group of the object. Defaults to the core group (empty)."
                            maxLength: 253
                            pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                            type: string
                          kind:
                            default: Secret
                            description: "Kind of the object. Defaults to `Secret`."
                            maxLength: 63
                            minLength: 1
                            pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                            type: string
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                          namespace:
                            description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                            maxLength: 63
                            minLength: 1
                            pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                            type: string
                        required:
                        - name
                        type: object
                    required:
                    - secretRef
                    type: object
                  oidcExchangeToken:
                    description: Exchanges an OIDC token for temporary AWS credentials.
                    properties:
                      aud:
                        description: The audience to request for the token.
                        type: string
                      awsRoleArn:
                        description: ARN of the IAM role to assume.
                        minLength: 1
                        type: string
                      grantType:
                        description: "The OAuth grant type. Only `client_credentials`, the default, is supported."
                        type: string
                      oidc:
                        description: The OIDC provider and client.
                        properties:
                          clientID:
                            description: "The OAuth client ID. Required, because `clientIDRef` is not supported."
                            type: string
                          clientSecret:
                            description: The Secret that holds the client secret under the key client-secret.
                            properties:
                              group:
                                default: ""
                                description: "Group of the object. Defaults to the core group (empty)."
                                maxLength: 253
                                pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                type: string
                              kind:
                                default: Secret
                                description: "Kind of the object. Defaults to `Secret`."
                                maxLength: 63
                                minLength: 1
                                pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                                type: string
                              name:
                                description: Name of the object.
                                maxLength: 253
                                minLength: 1
                                type: string
                              namespace:
                                description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                                maxLength: 63
                                minLength: 1
                                pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                type: string
                            required:
                            - name
                            type: object
                          provider:
                            description: "The OIDC provider's issuer and token endpoint."
                            properties:
                              issuer:
                                description: "The issuer URL, used to discover the provider's endpoints."
                                minLength: 1
                                type: string
                              tokenEndpoint:
                                description: URL of the token endpoint. Defaults to the one found by OIDC discovery.
                                type: string
                            required:
                            - issuer
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          scopes:
                            description: The OAuth scopes to request.
                            items:
                              type: string
                            type: array
                        required:
                        - provider
                        - clientSecret
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                    required:
                    - oidc
                    - awsRoleArn
                    type: object
                  region:
                    description: The AWS region to sign requests for.
                    minLength: 1
                    type: string
                required:
                - region
                type: object
              azureAPIKey:
                description: "An Azure API key, sent in the api-key header."
                properties:
                  secretRef:
                    description: The Secret that holds the API key under the key apiKey.
                    properties:
                      group:
                        default: ""
                        description: "Group of the object. Defaults to the core group (empty)."
                        maxLength: 253
                        pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                        type: string
                      kind:
                        default: Secret
                        description: "Kind of the object. Defaults to `Secret`."
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                        type: string
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                      namespace:
                        description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                        type: string
                    required:
                    - name
                    type: object
                required:
                - secretRef
                type: object
              azureCredentials:
                description: "Credentials for obtaining Microsoft Entra access tokens. Exactly one of `clientSecretRef` and `oidcExchangeToken` must be set."
                properties:
                  clientID:
                    description: The client ID of the Entra application.
                    minLength: 1
                    type: string
                  clientSecretRef:
                    description: The Secret that holds the client secret under the key client-secret.
                    properties:
                      group:
                        default: ""
                        description: "Group of the object. Defaults to the core group (empty)."
                        maxLength: 253
                        pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                        type: string
                      kind:
                        default: Secret
                        description: "Kind of the object. Defaults to `Secret`."
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                        type: string
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                      namespace:
                        description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                        type: string
                    required:
                    - name
                    type: object
                  oidcExchangeToken:
                    description: Exchanges an OIDC token for an Entra access token.
                    properties:
                      aud:
                        description: The audience to request for the token.
                        type: string
                      grantType:
                        description: "The OAuth grant type. Only `client_credentials`, the default, is supported."
                        type: string
                      oidc:
                        description: The OIDC provider and client.
                        properties:
                          clientID:
                            description: "The OAuth client ID. Required, because `clientIDRef` is not supported."
                            type: string
                          clientSecret:
                            description: The Secret that holds the client secret under the key client-secret.
                            properties:
                              group:
                                default: ""
                                description: "Group of the object. Defaults to the core group (empty)."
                                maxLength: 253
                                pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                type: string
                              kind:
                                default: Secret
                                description: "Kind of the object. Defaults to `Secret`."
                                maxLength: 63
                                minLength: 1
                                pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                                type: string
                              name:
                                description: Name of the object.
                                maxLength: 253
                                minLength: 1
                                type: string
                              namespace:
                                description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                                maxLength: 63
                                minLength: 1
                                pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                type: string
                            required:
                            - name
                            type: object
                          provider:
                            description: "The OIDC provider's issuer and token endpoint."
                            properties:
                              issuer:
                                description: "The issuer URL, used to discover the provider's endpoints."
                                minLength: 1
                                type: string
                              tokenEndpoint:
                                description: URL of the token endpoint. Defaults to the one found by OIDC discovery.
                                type: string
                            required:
                            - issuer
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          scopes:
                            description: The OAuth scopes to request.
                            items:
                              type: string
                            type: array
                        required:
                        - provider
                        - clientSecret
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                    required:
                    - oidc
                    type: object
                  tenantID:
                    description: The Entra tenant ID.
                    minLength: 1
                    type: string
                required:
                - clientID
                - tenantID
                type: object
                x-kubernetes-validations:
                - message: "must have exactly one of clientSecretRef, oidcExchangeToken"
                  rule: "has(self.clientSecretRef) != has(self.oidcExchangeToken)"
              credentialOverride:
                description: Lets a request supply its own upstream credential. Exactly one source must be set.
                maxProperties: 1
                minProperties: 1
                properties:
                  fromDynamicMetadata:
                    description: Reads the credential from Envoy dynamic metadata. Not supported.
                    properties:
                      fallbackToConfigured:
                        default: true
                        description: "If true, the configured credential is used. If false, the policy is rejected. Defaults to true."
                        type: boolean
                      key:
                        description: "Key in the metadata namespace. The default depends on the policy's type."
                        type: string
                      namespace:
                        description: Namespace of the metadata.
                        minLength: 1
                        type: string
                    required:
                    - namespace
                    type: object
                  fromRequestHeaders:
                    description: Reads the credential from a request header.
                    properties:
                      fallbackToConfigured:
                        default: true
                        description: "If true, a request without the header uses the configured credential. If false, it is refused. Defaults to true."
                        type: boolean
                      header:
                        description: "Name of the header. The default depends on the policy's type, for example `x-aigw-api-key` for APIKey."
                        maxLength: 256
                        minLength: 1
                        pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                        type: string
                    type: object
                type: object
              gcpCredentials:
                description: "Credentials for obtaining Google Cloud access tokens. If no source is set, Application Default Credentials are used."
                properties:
                  credentialsFile:
                    description: "Reads a service account key file from a Secret. Mutually exclusive with `workloadIdentityFederationConfig`."
                    properties:
                      secretRef:
                        description: The Secret that holds the file under the key service_account.json.
                        properties:
                          group:
                            default: ""
                            description: "Group of the object. Defaults to the core group (empty)."
                            maxLength: 253
                            pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                            type: string
                          kind:
                            default: Secret
                            description: "Kind of the object. Defaults to `Secret`."
                            maxLength: 63
                            minLength: 1
                            pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                            type: string
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                          namespace:
                            description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                            maxLength: 63
                            minLength: 1
                            pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                            type: string
                        required:
                        - name
                        type: object
                    required:
                    - secretRef
                    type: object
                  projectName:
                    description: The Google Cloud project in which models are called.
                    minLength: 1
                    type: string
                  region:
                    description: "The Google Cloud region, or `global`."
                    minLength: 1
                    type: string
                  workloadIdentityFederationConfig:
                    description: Exchanges an OIDC token for a Google Cloud access token.
                    properties:
                      oidcExchangeToken:
                        description: The OIDC token to exchange.
                        properties:
                          aud:
                            description: The audience to request for the token.
                            type: string
                          grantType:
                            description: "The OAuth grant type. Only `client_credentials`, the default, is supported."
                            type: string
                          oidc:
                            description: The OIDC provider and client.
                            properties:
                              clientID:
                                description: "The OAuth client ID. Required, because `clientIDRef` is not supported."
                                type: string
                              clientSecret:
                                description: The Secret that holds the client secret under the key client-secret.
                                properties:
                                  group:
                                    default: ""
                                    description: "Group of the object. Defaults to the core group (empty)."
                                    maxLength: 253
                                    pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                    type: string
                                  kind:
                                    default: Secret
                                    description: "Kind of the object. Defaults to `Secret`."
                                    maxLength: 63
                                    minLength: 1
                                    pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                                    type: string
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                  namespace:
                                    description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                                    maxLength: 63
                                    minLength: 1
                                    pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                    type: string
                                required:
                                - name
                                type: object
                              provider:
                                description: "The OIDC provider's issuer and token endpoint."
                                properties:
                                  issuer:
                                    description: "The issuer URL, used to discover the provider's endpoints."
                                    minLength: 1
                                    type: string
                                  tokenEndpoint:
                                    description: URL of the token endpoint. Defaults to the one found by OIDC discovery.
                                    type: string
                                required:
                                - issuer
                                type: object
                                x-kubernetes-preserve-unknown-fields: true
                              scopes:
                                description: The OAuth scopes to request.
                                items:
                                  type: string
                                type: array
                            required:
                            - provider
                            - clientSecret
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                        required:
                        - oidc
                        type: object
                      projectID:
                        description: The project that contains the workload identity pool.
                        minLength: 1
                        type: string
                      serviceAccountImpersonation:
                        description: "The service account to impersonate. If not set, the pool's principal is used directly."
                        properties:
                          serviceAccountName:
                            description: Name of the service account.
                            minLength: 1
                            type: string
                        required:
                        - serviceAccountName
                        type: object
                      workloadIdentityPoolName:
                        description: Name of the workload identity pool.
                        minLength: 1
                        type: string
                      workloadIdentityProviderName:
                        description: Name of the provider in the workload identity pool.
                        minLength: 1
                        type: string
                    required:
                    - projectID
                    - workloadIdentityProviderName
                    - workloadIdentityPoolName
                    - oidcExchangeToken
                    type: object
                required:
                - projectName
                - region
                type: object
                x-kubernetes-validations:
                - message: credentialsFile and workloadIdentityFederationConfig are mutually exclusive
                  rule: "!(has(self.credentialsFile) && has(self.workloadIdentityFederationConfig))"
              targetRefs:
                description: "The AIServiceBackends or InferencePools that the policy applies to, in the same namespace. At most 16."
                items:
                  description: "The target of a policy, in the policy's namespace."
                  properties:
                    group:
                      description: Group of the target.
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      description: Kind of the target.
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                      type: string
                    name:
                      description: Name of the target.
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                  - group
                  - kind
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-validations:
                - message: must be an AIServiceBackend of aigateway.envoyproxy.io or an InferencePool of inference.networking.k8s.io
                  rule: "self.all(ref, (ref.group == 'aigateway.envoyproxy.io' && ref.kind == 'AIServiceBackend') || (ref.group == 'inference.networking.k8s.io' && ref.kind == 'InferencePool'))"
              type:
                description: "The type of credential. The corresponding field must be set, and no other credential field."
                enum:
                - APIKey
                - AWSCredentials
                - AzureAPIKey
                - AzureCredentials
                - GCPCredentials
                - AnthropicAPIKey
                type: string
            required:
            - type
            type: object
            x-kubernetes-validations:
            - message: type APIKey requires apiKey and no other credential
              rule: "self.type != 'APIKey' || (has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
            - message: type AWSCredentials requires awsCredentials and no other credential
              rule: "self.type != 'AWSCredentials' || (has(self.awsCredentials) && !has(self.apiKey) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
            - message: type AzureAPIKey requires azureAPIKey and no other credential
              rule: "self.type != 'AzureAPIKey' || (has(self.azureAPIKey) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
            - message: type AzureCredentials requires azureCredentials and no other credential
              rule: "self.type != 'AzureCredentials' || (has(self.azureCredentials) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
            - message: type GCPCredentials requires gcpCredentials and no other credential
              rule: "self.type != 'GCPCredentials' || (has(self.gcpCredentials) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.anthropicAPIKey))"
            - message: type AnthropicAPIKey requires anthropicAPIKey and no other credential
              rule: "self.type != 'AnthropicAPIKey' || (has(self.anthropicAPIKey) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials))"
          status:
            description: "The status of the resource, set by the gateway."
            properties:
              conditions:
                description: "The conditions of the resource, with the latest one last."
                items:
                  description: "One aspect of the resource's current state."
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: A human-readable explanation.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation that the condition is based on.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: A machine-readable reason.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "Type of the condition: Accepted or NotAccepted."
                      maxLength: 316
                      pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
  - additionalPrinterColumns:
    - description: Type of the latest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    deprecated: true
    deprecationWarning: "aigateway.envoyproxy.io/v1alpha1 BackendSecurityPolicy is deprecated; use v1beta1"
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: The credential that the gateway uses to authenticate to one or more backends.
        properties:
          apiVersion:
            description: API group and version of this object.
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: The credential that the gateway uses to authenticate to one or more backends.
            maxProperties: 3
            properties:
              anthropicAPIKey:
                description: "An Anthropic API key, sent in the x-api-key header."
                properties:
                  secretRef:
                    description: The Secret that holds the API key under the key apiKey.
                    properties:
                      group:
                        default: ""
                        description: "Group of the object. Defaults to the core group (empty)."
                        maxLength: 253
                        pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                        type: string
                      kind:
                        default: Secret
                        description: "Kind of the object. Defaults to `Secret`."
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                        type: string
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                      namespace:
                        description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                        type: string
                    required:
                    - name
                    type: object
                required:
                - secretRef
                type: object
              apiKey:
                description: "An API key, sent as a bearer token in the Authorization header."
                properties:
                  secretRef:
                    description: The Secret that holds the API key under the key apiKey.
                    properties:
                      group:
                        default: ""
                        description: "Group of the object. Defaults to the core group (empty)."
                        maxLength: 253
                        pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                        type: string
                      kind:
                        default: Secret
                        description: "Kind of the object. Defaults to `Secret`."
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                        type: string
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                      namespace:
                        description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                        type: string
                    required:
                    - name
                    type: object
                required:
                - secretRef
                type: object
              awsCredentials:
                description: "AWS credentials for signing requests (SigV4). If no source is set, the default credential chain is used."
                properties:
                  credentialsFile:
                    description: Reads the credentials from an AWS credentials file in a Secret.
                    properties:
                      profile:
                        default: default
                        description: "The profile to read from the file. Defaults to `default`."
                        type: string
                      secretRef:
                        description: The Secret that holds the file under the key credentials.
                        properties:
                          group:
                            default: ""
                            description: "Group of the object. Defaults to the core group (empty)."
                            maxLength: 253
                            pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                            type: string
                          kind:
                            default: Secret
                            description: "Kind of the object. Defaults to `Secret`."
                            maxLength: 63
                            minLength: 1
                            pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                            type: string
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                          namespace:
                            description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                            maxLength: 63
                            minLength: 1
                            pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                            type: string
                        required:
                        - name
                        type: object
                    required:
                    - secretRef
                    type: object
                  oidcExchangeToken:
                    description: Exchanges an OIDC token for temporary AWS credentials.
                    properties:
                      aud:
                        description: The audience to request for the token.
                        type: string
                      awsRoleArn:
                        description: ARN of the IAM role to assume.
                        minLength: 1
                        type: string
                      grantType:
                        description: "The OAuth grant type. Only `client_credentials`, the default, is supported."
                        type: string
                      oidc:
                        description: The OIDC provider and client.
                        properties:
                          clientID:
                            description: "The OAuth client ID. Required, because `clientIDRef` is not supported."
                            type: string
                          clientSecret:
                            description: The Secret that holds the client secret under the key client-secret.
                            properties:
                              group:
                                default: ""
                                description: "Group of the object. Defaults to the core group (empty)."
                                maxLength: 253
                                pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                type: string
                              kind:
                                default: Secret
                                description: "Kind of the object. Defaults to `Secret`."
                                maxLength: 63
                                minLength: 1
                                pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                                type: string
                              name:
                                description: Name of the object.
                                maxLength: 253
                                minLength: 1
                                type: string
                              namespace:
                                description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                                maxLength: 63
                                minLength: 1
                                pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                type: string
                            required:
                            - name
                            type: object
                          provider:
                            description: "The OIDC provider's issuer and token endpoint."
                            properties:
                              issuer:
                                description: "The issuer URL, used to discover the provider's endpoints."
                                minLength: 1
                                type: string
                              tokenEndpoint:
                                description: URL of the token endpoint. Defaults to the one found by OIDC discovery.
                                type: string
                            required:
                            - issuer
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          scopes:
                            description: The OAuth scopes to request.
                            items:
                              type: string
                            type: array
                        required:
                        - provider
                        - clientSecret
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                    required:
                    - oidc
                    - awsRoleArn
                    type: object
                  region:
                    description: The AWS region to sign requests for.
                    minLength: 1
                    type: string
                required:
                - region
                type: object
              azureAPIKey:
                description: "An Azure API key, sent in the api-key header."
                properties:
                  secretRef:
                    description: The Secret that holds the API key under the key apiKey.
                    properties:
                      group:
                        default: ""
                        description: "Group of the object. Defaults to the core group (empty)."
                        maxLength: 253
                        pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                        type: string
                      kind:
                        default: Secret
                        description: "Kind of the object. Defaults to `Secret`."
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                        type: string
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                      namespace:
                        description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                        type: string
                    required:
                    - name
                    type: object
                required:
                - secretRef
                type: object
              azureCredentials:
                description: "Credentials for obtaining Microsoft Entra access tokens. Exactly one of `clientSecretRef` and `oidcExchangeToken` must be set."
                properties:
                  clientID:
                    description: The client ID of the Entra application.
                    minLength: 1
                    type: string
                  clientSecretRef:
                    description: The Secret that holds the client secret under the key client-secret.
                    properties:
                      group:
                        default: ""
                        description: "Group of the object. Defaults to the core group (empty)."
                        maxLength: 253
                        pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                        type: string
                      kind:
                        default: Secret
                        description: "Kind of the object. Defaults to `Secret`."
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                        type: string
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                      namespace:
                        description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                        type: string
                    required:
                    - name
                    type: object
                  oidcExchangeToken:
                    description: Exchanges an OIDC token for an Entra access token.
                    properties:
                      aud:
                        description: The audience to request for the token.
                        type: string
                      grantType:
                        description: "The OAuth grant type. Only `client_credentials`, the default, is supported."
                        type: string
                      oidc:
                        description: The OIDC provider and client.
                        properties:
                          clientID:
                            description: "The OAuth client ID. Required, because `clientIDRef` is not supported."
                            type: string
                          clientSecret:
                            description: The Secret that holds the client secret under the key client-secret.
                            properties:
                              group:
                                default: ""
                                description: "Group of the object. Defaults to the core group (empty)."
                                maxLength: 253
                                pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                type: string
                              kind:
                                default: Secret
                                description: "Kind of the object. Defaults to `Secret`."
                                maxLength: 63
                                minLength: 1
                                pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                                type: string
                              name:
                                description: Name of the object.
                                maxLength: 253
                                minLength: 1
                                type: string
                              namespace:
                                description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                                maxLength: 63
                                minLength: 1
                                pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                type: string
                            required:
                            - name
                            type: object
                          provider:
                            description: "The OIDC provider's issuer and token endpoint."
                            properties:
                              issuer:
                                description: "The issuer URL, used to discover the provider's endpoints."
                                minLength: 1
                                type: string
                              tokenEndpoint:
                                description: URL of the token endpoint. Defaults to the one found by OIDC discovery.
                                type: string
                            required:
                            - issuer
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          scopes:
                            description: The OAuth scopes to request.
                            items:
                              type: string
                            type: array
                        required:
                        - provider
                        - clientSecret
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                    required:
                    - oidc
                    type: object
                  tenantID:
                    description: The Entra tenant ID.
                    minLength: 1
                    type: string
                required:
                - clientID
                - tenantID
                type: object
                x-kubernetes-validations:
                - message: "must have exactly one of clientSecretRef, oidcExchangeToken"
                  rule: "has(self.clientSecretRef) != has(self.oidcExchangeToken)"
              credentialOverride:
                description: Lets a request supply its own upstream credential. Exactly one source must be set.
                maxProperties: 1
                minProperties: 1
                properties:
                  fromDynamicMetadata:
                    description: Reads the credential from Envoy dynamic metadata. Not supported.
                    properties:
                      fallbackToConfigured:
                        default: true
                        description: "If true, the configured credential is used. If false, the policy is rejected. Defaults to true."
                        type: boolean
                      key:
                        description: "Key in the metadata namespace. The default depends on the policy's type."
                        type: string
                      namespace:
                        description: Namespace of the metadata.
                        minLength: 1
                        type: string
                    required:
                    - namespace
                    type: object
                  fromRequestHeaders:
                    description: Reads the credential from a request header.
                    properties:
                      fallbackToConfigured:
                        default: true
                        description: "If true, a request without the header uses the configured credential. If false, it is refused. Defaults to true."
                        type: boolean
                      header:
                        description: "Name of the header. The default depends on the policy's type, for example `x-aigw-api-key` for APIKey."
                        maxLength: 256
                        minLength: 1
                        pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                        type: string
                    type: object
                type: object
              gcpCredentials:
                description: "Credentials for obtaining Google Cloud access tokens. If no source is set, Application Default Credentials are used."
                properties:
                  credentialsFile:
                    description: "Reads a service account key file from a Secret. Mutually exclusive with `workloadIdentityFederationConfig`."
                    properties:
                      secretRef:
                        description: The Secret that holds the file under the key service_account.json.
                        properties:
                          group:
                            default: ""
                            description: "Group of the object. Defaults to the core group (empty)."
                            maxLength: 253
                            pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                            type: string
                          kind:
                            default: Secret
                            description: "Kind of the object. Defaults to `Secret`."
                            maxLength: 63
                            minLength: 1
                            pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                            type: string
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                          namespace:
                            description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                            maxLength: 63
                            minLength: 1
                            pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                            type: string
                        required:
                        - name
                        type: object
                    required:
                    - secretRef
                    type: object
                  projectName:
                    description: The Google Cloud project in which models are called.
                    minLength: 1
                    type: string
                  region:
                    description: "The Google Cloud region, or `global`."
                    minLength: 1
                    type: string
                  workloadIdentityFederationConfig:
                    description: Exchanges an OIDC token for a Google Cloud access token.
                    properties:
                      oidcExchangeToken:
                        description: The OIDC token to exchange.
                        properties:
                          aud:
                            description: The audience to request for the token.
                            type: string
                          grantType:
                            description: "The OAuth grant type. Only `client_credentials`, the default, is supported."
                            type: string
                          oidc:
                            description: The OIDC provider and client.
                            properties:
                              clientID:
                                description: "The OAuth client ID. Required, because `clientIDRef` is not supported."
                                type: string
                              clientSecret:
                                description: The Secret that holds the client secret under the key client-secret.
                                properties:
                                  group:
                                    default: ""
                                    description: "Group of the object. Defaults to the core group (empty)."
                                    maxLength: 253
                                    pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                    type: string
                                  kind:
                                    default: Secret
                                    description: "Kind of the object. Defaults to `Secret`."
                                    maxLength: 63
                                    minLength: 1
                                    pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                                    type: string
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                  namespace:
                                    description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                                    maxLength: 63
                                    minLength: 1
                                    pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                    type: string
                                required:
                                - name
                                type: object
                              provider:
                                description: "The OIDC provider's issuer and token endpoint."
                                properties:
                                  issuer:
                                    description: "The issuer URL, used to discover the provider's endpoints."
                                    minLength: 1
                                    type: string
                                  tokenEndpoint:
                                    description: URL of the token endpoint. Defaults to the one found by OIDC discovery.
                                    type: string
                                required:
                                - issuer
                                type: object
                                x-kubernetes-preserve-unknown-fields: true
                              scopes:
                                description: The OAuth scopes to request.
                                items:
                                  type: string
                                type: array
                            required:
                            - provider
                            - clientSecret
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                        required:
                        - oidc
                        type: object
                      projectID:
                        description: The project that contains the workload identity pool.
                        minLength: 1
                        type: string
                      serviceAccountImpersonation:
                        description: "The service account to impersonate. If not set, the pool's principal is used directly."
                        properties:
                          serviceAccountName:
                            description: Name of the service account.
                            minLength: 1
                            type: string
                        required:
                        - serviceAccountName
                        type: object
                      workloadIdentityPoolName:
                        description: Name of the workload identity pool.
                        minLength: 1
                        type: string
                      workloadIdentityProviderName:
                        description: Name of the provider in the workload identity pool.
                        minLength: 1
                        type: string
                    required:
                    - projectID
                    - workloadIdentityProviderName
                    - workloadIdentityPoolName
                    - oidcExchangeToken
                    type: object
                required:
                - projectName
                - region
                type: object
                x-kubernetes-validations:
                - message: credentialsFile and workloadIdentityFederationConfig are mutually exclusive
                  rule: "!(has(self.credentialsFile) && has(self.workloadIdentityFederationConfig))"
              targetRefs:
                description: "The AIServiceBackends or InferencePools that the policy applies to, in the same namespace. At most 16."
                items:
                  description: "The target of a policy, in the policy's namespace."
                  properties:
                    group:
                      description: Group of the target.
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      description: Kind of the target.
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                      type: string
                    name:
                      description: Name of the target.
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                  - group
                  - kind
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-validations:
                - message: must be an AIServiceBackend of aigateway.envoyproxy.io or an InferencePool of inference.networking.k8s.io
                  rule: "self.all(ref, (ref.group == 'aigateway.envoyproxy.io' && ref.kind == 'AIServiceBackend') || (ref.group == 'inference.networking.k8s.io' && ref.kind == 'InferencePool'))"
              type:
                description: "The type of credential. The corresponding field must be set, and no other credential field."
                enum:
                - APIKey
                - AWSCredentials
                - AzureAPIKey
                - AzureCredentials
                - GCPCredentials
                - AnthropicAPIKey
                type: string
            required:
            - type
            type: object
            x-kubernetes-validations:
            - message: type APIKey requires apiKey and no other credential
              rule: "self.type != 'APIKey' || (has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
            - message: type AWSCredentials requires awsCredentials and no other credential
              rule: "self.type != 'AWSCredentials' || (has(self.awsCredentials) && !has(self.apiKey) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
            - message: type AzureAPIKey requires azureAPIKey and no other credential
              rule: "self.type != 'AzureAPIKey' || (has(self.azureAPIKey) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
            - message: type AzureCredentials requires azureCredentials and no other credential
              rule: "self.type != 'AzureCredentials' || (has(self.azureCredentials) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
            - message: type GCPCredentials requires gcpCredentials and no other credential
              rule: "self.type != 'GCPCredentials' || (has(self.gcpCredentials) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.anthropicAPIKey))"
            - message: type AnthropicAPIKey requires anthropicAPIKey and no other credential
              rule: "self.type != 'AnthropicAPIKey' || (has(self.anthropicAPIKey) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials))"
          status:
            description: "The status of the resource, set by the gateway."
            properties:
              conditions:
                description: "The conditions of the resource, with the latest one last."
                items:
                  description: "One aspect of the resource's current state."
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: A human-readable explanation.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation that the condition is based on.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: A machine-readable reason.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "Type of the condition: Accepted or NotAccepted."
                      maxLength: 316
                      pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
            type: object
        required:
        - spec
        type: object
    served: true
    storage: false
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: gatewayconfigs.aigateway.envoyproxy.io
spec:
  group: aigateway.envoyproxy.io
  names:
    kind: GatewayConfig
    listKind: GatewayConfigList
    plural: gatewayconfigs
    shortNames:
    - gwconfig
    singular: gatewayconfig
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Type of the latest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: Settings that apply to all routes of a Gateway.
        properties:
          apiVersion:
            description: API group and version of this object.
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: Settings that apply to all routes of a Gateway.
            properties:
              extProc:
                description: "Settings for Envoy AI Gateway's external processor sidecar. Not supported: Tollgate has no sidecar."
                properties:
                  kubernetes:
                    description: "The sidecar's container settings. Not supported."
                    properties:
                      env:
                        description: Environment variables.
                        items:
                          x-kubernetes-preserve-unknown-fields: true
                        type: array
                      image:
                        description: The container image.
                        type: string
                      imageRepository:
                        description: "The container image, without a tag."
                        type: string
                      resources:
                        description: CPU and memory requests and limits.
                        x-kubernetes-preserve-unknown-fields: true
                      securityContext:
                        description: "The container's security context."
                        x-kubernetes-preserve-unknown-fields: true
                      volumeMounts:
                        description: Volumes to mount.
                        items:
                          x-kubernetes-preserve-unknown-fields: true
                        type: array
                    type: object
                  metadataForwardingNamespaces:
                    description: The metadata namespaces to forward to the sidecar. Not supported.
                    items:
                      type: string
                    maxItems: 32
                    type: array
                type: object
              forwardProxy:
                description: An HTTP CONNECT proxy for all upstream traffic.
                properties:
                  address:
                    description: "The proxy's address, as host:port."
                    maxLength: 261
                    minLength: 3
                    pattern: "^(\\[[0-9a-fA-F:.]+\\]|[A-Za-z0-9._-]+):[0-9]{1,5}$"
                    type: string
                required:
                - address
                type: object
              globalLLMRequestCosts:
                description: "The costs to calculate for each completed request, on all routes. A route can override an entry by using the same key."
                items:
                  description: A cost that is calculated for every completed request.
                  properties:
                    cel:
                      description: "The expression, required for type CEL. Its variables are model, backend and route_name (string), and input_tokens, cached_input_tokens, cache_creation_input_tokens, output_tokens, total_tokens and reasoning_tokens (uint). The result must be a non-negative integer. Integer literals need the suffix u. At most 4096 bytes."
                      maxLength: 4096
                      type: string
                    metadataKey:
                      description: The key by which rate limits refer to this cost.
                      minLength: 1
                      type: string
                    type:
                      description: "The token count to use as the cost, or CEL to calculate the cost with an expression."
                      enum:
                      - InputToken
                      - CachedInputToken
                      - CacheCreationInputToken
                      - OutputToken
                      - TotalToken
                      - ReasoningToken
                      - CEL
                      type: string
                  required:
                  - metadataKey
                  - type
                  type: object
                  x-kubernetes-validations:
                  - message: cel is required when type is CEL
                    rule: "self.type != 'CEL' || has(self.cel)"
                type: array
                x-kubernetes-list-map-keys:
                - metadataKey
                x-kubernetes-list-type: map
            type: object
          status:
            description: "The status of the resource, set by the gateway."
            properties:
              conditions:
                description: "The conditions of the resource, with the latest one last."
                items:
                  description: "One aspect of the resource's current state."
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: A human-readable explanation.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation that the condition is based on.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: A machine-readable reason.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "Type of the condition: Accepted or NotAccepted."
                      maxLength: 316
                      pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
  - additionalPrinterColumns:
    - description: Type of the latest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    deprecated: true
    deprecationWarning: "aigateway.envoyproxy.io/v1alpha1 GatewayConfig is deprecated; use v1beta1"
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Settings that apply to all routes of a Gateway.
        properties:
          apiVersion:
            description: API group and version of this object.
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: Settings that apply to all routes of a Gateway.
            properties:
              extProc:
                description: "Settings for Envoy AI Gateway's external processor sidecar. Not supported: Tollgate has no sidecar."
                properties:
                  kubernetes:
                    description: "The sidecar's container settings. Not supported."
                    properties:
                      env:
                        description: Environment variables.
                        items:
                          x-kubernetes-preserve-unknown-fields: true
                        type: array
                      image:
                        description: The container image.
                        type: string
                      imageRepository:
                        description: "The container image, without a tag."
                        type: string
                      resources:
                        description: CPU and memory requests and limits.
                        x-kubernetes-preserve-unknown-fields: true
                      securityContext:
                        description: "The container's security context."
                        x-kubernetes-preserve-unknown-fields: true
                      volumeMounts:
                        description: Volumes to mount.
                        items:
                          x-kubernetes-preserve-unknown-fields: true
                        type: array
                    type: object
                  metadataForwardingNamespaces:
                    description: The metadata namespaces to forward to the sidecar. Not supported.
                    items:
                      type: string
                    maxItems: 32
                    type: array
                type: object
              forwardProxy:
                description: An HTTP CONNECT proxy for all upstream traffic.
                properties:
                  address:
                    description: "The proxy's address, as host:port."
                    maxLength: 261
                    minLength: 3
                    pattern: "^(\\[[0-9a-fA-F:.]+\\]|[A-Za-z0-9._-]+):[0-9]{1,5}$"
                    type: string
                required:
                - address
                type: object
              globalLLMRequestCosts:
                description: "The costs to calculate for each completed request, on all routes. A route can override an entry by using the same key."
                items:
                  description: A cost that is calculated for every completed request.
                  properties:
                    cel:
                      description: "The expression, required for type CEL. Its variables are model, backend and route_name (string), and input_tokens, cached_input_tokens, cache_creation_input_tokens, output_tokens, total_tokens and reasoning_tokens (uint). The result must be a non-negative integer. Integer literals need the suffix u. At most 4096 bytes."
                      maxLength: 4096
                      type: string
                    metadataKey:
                      description: The key by which rate limits refer to this cost.
                      minLength: 1
                      type: string
                    type:
                      description: "The token count to use as the cost, or CEL to calculate the cost with an expression."
                      enum:
                      - InputToken
                      - CachedInputToken
                      - CacheCreationInputToken
                      - OutputToken
                      - TotalToken
                      - ReasoningToken
                      - CEL
                      type: string
                  required:
                  - metadataKey
                  - type
                  type: object
                  x-kubernetes-validations:
                  - message: cel is required when type is CEL
                    rule: "self.type != 'CEL' || has(self.cel)"
                type: array
                x-kubernetes-list-map-keys:
                - metadataKey
                x-kubernetes-list-type: map
            type: object
          status:
            description: "The status of the resource, set by the gateway."
            properties:
              conditions:
                description: "The conditions of the resource, with the latest one last."
                items:
                  description: "One aspect of the resource's current state."
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: A human-readable explanation.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation that the condition is based on.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: A machine-readable reason.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "Type of the condition: Accepted or NotAccepted."
                      maxLength: 316
                      pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
            type: object
        required:
        - spec
        type: object
    served: true
    storage: false
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mcproutes.aigateway.envoyproxy.io
spec:
  group: aigateway.envoyproxy.io
  names:
    kind: MCPRoute
    listKind: MCPRouteList
    plural: mcproutes
    singular: mcproute
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Type of the latest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: Exposes one or more MCP servers to clients as a single server.
        properties:
          apiVersion:
            description: API group and version of this object.
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: Exposes one or more MCP servers to clients as a single server.
            properties:
              backendRefs:
                description: The MCP servers. Their names must be unique. From 1 to 256 entries.
                items:
                  description: A reference to an MCP server.
                  properties:
                    forwardHeaders:
                      description: Client request headers to forward to the server. At most 32.
                      items:
                        description: A client request header that is forwarded to an MCP server.
                        properties:
                          backendHeader:
                            description: "Name of the header in the request to the server. Defaults to `name`."
                            type: string
                          name:
                            description: "Name of the header in the client's request."
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      maxItems: 32
                      type: array
                    group:
                      description: Group of the backend. Defaults to the core group.
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      description: "Kind of the backend: Service or Backend. Defaults to Service."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                      type: string
                    name:
                      description: Name of the backend.
                      maxLength: 253
                      minLength: 1
                      type: string
                    namespace:
                      description: "Namespace of the backend. Defaults to the route's namespace."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                      type: string
                    path:
                      description: "The HTTP path of the server's MCP endpoint. Defaults to /mcp."
                      maxLength: 1024
                      type: string
                    port:
                      description: "The port, if the backend is a Service."
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    prefixMode:
                      description: "Whether this server's tool names are prefixed with its name. Defaults to the route's `prefixMode`."
                      enum:
                      - Always
                      - Never
                      type: string
                    promptSelector:
                      description: Selects the prompts to expose. Exclusions take precedence over inclusions. Defaults to all prompts.
                      properties:
                        exclude:
                          description: "The names to exclude. Mutually exclusive with `excludeRegex`. At most 32."
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        excludeRegex:
                          description: Regular expressions for the names to exclude. At most 32.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        include:
                          description: "The names to include. Mutually exclusive with `includeRegex`. At most 32."
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        includeRegex:
                          description: Regular expressions for the names to include. At most 32.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                      type: object
                      x-kubernetes-validations:
                      - message: "must have at least one of include, includeRegex, exclude, excludeRegex"
                        rule: "has(self.include) || has(self.includeRegex) || has(self.exclude) || has(self.excludeRegex)"
                      - message: include and includeRegex are mutually exclusive
                        rule: "!(has(self.include) && has(self.includeRegex))"
                      - message: exclude and excludeRegex are mutually exclusive
                        rule: "!(has(self.exclude) && has(self.excludeRegex))"
                    securityPolicy:
                      description: How the gateway authenticates to the server.
                      properties:
                        apiKey:
                          description: "Authenticates with an API key. Exactly one of `secretRef` and `inline` must be set."
                          properties:
                            header:
                              description: "The header that carries the key. Defaults to Authorization, with the key as a bearer token."
                              minLength: 1
                              type: string
                            injectionPolicy:
                              description: "With Always, the default, the configured key replaces a key that the client sends. With IfNotPresent, it is added only if the client sends no key."
                              enum:
                              - Always
                              - IfNotPresent
                              type: string
                            inline:
                              description: The API key in plain text.
                              type: string
                            queryParam:
                              description: "The query parameter that carries the key. Mutually exclusive with `header`."
                              minLength: 1
                              type: string
                            secretRef:
                              description: The Secret that holds the API key.
                              properties:
                                group:
                                  default: ""
                                  description: "Group of the object. Defaults to the core group (empty)."
                                  maxLength: 253
                                  pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                  type: string
                                kind:
                                  default: Secret
                                  description: "Kind of the object. Defaults to `Secret`."
                                  maxLength: 63
                                  minLength: 1
                                  pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                                  type: string
                                name:
                                  description: Name of the object.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                                namespace:
                                  description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                                  maxLength: 63
                                  minLength: 1
                                  pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                  type: string
                              required:
                              - name
                              type: object
                          type: object
                          x-kubernetes-validations:
                          - message: "must have exactly one of secretRef, inline"
                            rule: "has(self.secretRef) != has(self.inline)"
                          - message: header and queryParam are mutually exclusive
                            rule: "!(has(self.header) && has(self.queryParam))"
                        awsCredentials:
                          description: Signs requests with AWS Signature Version 4.
                          properties:
                            credentialsFile:
                              description: "An AWS credentials file in a Secret. If not set, the default credential chain is used."
                              properties:
                                profile:
                                  default: default
                                  description: "The profile to read from the file. Defaults to `default`."
                                  type: string
                                secretRef:
                                  description: The Secret that holds the file under the key credentials.
                                  properties:
                                    group:
                                      default: ""
                                      description: "Group of the object. Defaults to the core group (empty)."
                                      maxLength: 253
                                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                      type: string
                                    kind:
                                      default: Secret
                                      description: "Kind of the object. Defaults to `Secret`."
                                      maxLength: 63
                                      minLength: 1
                                      pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                                      type: string
                                    name:
                                      description: Name of the object.
                                      maxLength: 253
                                      minLength: 1
                                      type: string
                                    namespace:
                                      description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                                      maxLength: 63
                                      minLength: 1
                                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                      type: string
                                  required:
                                  - name
                                  type: object
                              required:
                              - secretRef
                              type: object
                            mode:
                              description: "The identity that signs requests. Ignored: the gateway's identity is always used."
                              type: string
                            region:
                              description: The AWS region to sign requests for.
                              minLength: 1
                              type: string
                            service:
                              description: "The AWS service name in the signature. Defaults to the first label of the server's hostname."
                              type: string
                          required:
                          - region
                          type: object
                        tokenExchange:
                          description: "Exchanges the client's token for a token that the server accepts for the same user (RFC 8693)."
                          properties:
                            actorToken:
                              description: A token that identifies the gateway as acting for the user. Exactly one source must be set.
                              properties:
                                clientAssertionJWT:
                                  description: A JWT that the gateway creates and signs.
                                  properties:
                                    issuer:
                                      description: "The `iss` claim."
                                      type: string
                                    lifetime:
                                      description: "The token's lifetime in seconds, from 1 to 86400. Defaults to 300."
                                      format: int64
                                      maximum: 86400
                                      minimum: 1
                                      type: integer
                                    privateKeyRef:
                                      description: "The Secret that holds the signing key under the key privateKey: a PEM private key, or the shared secret for HS256, HS384 and HS512."
                                      properties:
                                        group:
                                          default: ""
                                          description: "Group of the object. Defaults to the core group (empty)."
                                          maxLength: 253
                                          pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                          type: string
                                        kind:
                                          default: Secret
                                          description: "Kind of the object. Defaults to `Secret`."
                                          maxLength: 63
                                          minLength: 1
                                          pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                                          type: string
                                        name:
                                          description: Name of the object.
                                          maxLength: 253
                                          minLength: 1
                                          type: string
                                        namespace:
                                          description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                                          maxLength: 63
                                          minLength: 1
                                          pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                          type: string
                                      required:
                                      - name
                                      type: object
                                    signingAlgorithm:
                                      description: The signing algorithm. Defaults to RS256.
                                      enum:
                                      - RS256
                                      - RS384
                                      - RS512
                                      - ES256
                                      - ES384
                                      - ES512
                                      - PS256
                                      - PS384
                                      - PS512
                                      - HS256
                                      - HS384
                                      - HS512
                                      type: string
                                    subject:
                                      description: "The `sub` claim."
                                      type: string
                                  required:
                                  - issuer
                                  - subject
                                  - privateKeyRef
                                  type: object
                                secretRef:
                                  description: The Secret that holds the actor token under the key token.
                                  properties:
                                    group:
                                      default: ""
                                      description: "Group of the object. Defaults to the core group (empty)."
                                      maxLength: 253
                                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                      type: string
                                    kind:
                                      default: Secret
                                      description: "Kind of the object. Defaults to `Secret`."
                                      maxLength: 63
                                      minLength: 1
                                      pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                                      type: string
                                    name:
                                      description: Name of the object.
                                      maxLength: 253
                                      minLength: 1
                                      type: string
                                    namespace:
                                      description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                                      maxLength: 63
                                      minLength: 1
                                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                      type: string
                                  required:
                                  - name
                                  type: object
                              type: object
                              x-kubernetes-validations:
                              - message: "must have exactly one of secretRef, clientAssertionJWT"
                                rule: "has(self.secretRef) != has(self.clientAssertionJWT)"
                            audience:
                              description: The audience of the requested token.
                              type: string
                            cache:
                              description: Caching of exchanged tokens.
                              properties:
                                ttl:
                                  description: The max time to cache a token. A token is never cached past its expiry.
                                  pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                                  type: string
                              required:
                              - ttl
                              type: object
                            clientAuth:
                              description: The client credentials with which the gateway authenticates to the token endpoint.
                              properties:
                                clientID:
                                  description: The OAuth client ID.
                                  type: string
                                clientSecretRef:
                                  description: The Secret that holds the client secret under the key clientSecret.
                                  properties:
                                    group:
                                      default: ""
                                      description: "Group of the object. Defaults to the core group (empty)."
                                      maxLength: 253
                                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                      type: string
                                    kind:
                                      default: Secret
                                      description: "Kind of the object. Defaults to `Secret`."
                                      maxLength: 63
                                      minLength: 1
                                      pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                                      type: string
                                    name:
                                      description: Name of the object.
                                      maxLength: 253
                                      minLength: 1
                                      type: string
                                    namespace:
                                      description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                                      maxLength: 63
                                      minLength: 1
                                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                      type: string
                                  required:
                                  - name
                                  type: object
                              required:
                              - clientID
                              - clientSecretRef
                              type: object
                            requestedTokenType:
                              description: The type of token to request. Defaults to an access token.
                              type: string
                            resource:
                              description: URI of the resource that the requested token is for.
                              type: string
                            scopes:
                              description: The scopes to request.
                              items:
                                type: string
                              type: array
                            stsEndpoint:
                              description: URL of the token endpoint that performs the exchange.
                              pattern: "^https?://[^/?#]+"
                              type: string
                            subjectTokenType:
                              description: "The type of the client's token. Defaults to an access token."
                              type: string
                          required:
                          - stsEndpoint
                          type: object
                      type: object
                    toolSelector:
                      description: Selects the tools to expose. Exclusions take precedence over inclusions. Defaults to all tools.
                      properties:
                        exclude:
                          description: "The names to exclude. Mutually exclusive with `excludeRegex`. At most 32."
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        excludeRegex:
                          description: Regular expressions for the names to exclude. At most 32.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        include:
                          description: "The names to include. Mutually exclusive with `includeRegex`. At most 32."
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        includeRegex:
                          description: Regular expressions for the names to include. At most 32.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                      type: object
                      x-kubernetes-validations:
                      - message: "must have at least one of include, includeRegex, exclude, excludeRegex"
                        rule: "has(self.include) || has(self.includeRegex) || has(self.exclude) || has(self.excludeRegex)"
                      - message: include and includeRegex are mutually exclusive
                        rule: "!(has(self.include) && has(self.includeRegex))"
                      - message: exclude and excludeRegex are mutually exclusive
                        rule: "!(has(self.exclude) && has(self.excludeRegex))"
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: must be a Service of the core group or a Backend of gateway.envoyproxy.io
                    rule: "(!has(self.group) || self.group == '') && (!has(self.kind) || self.kind == 'Service') || has(self.group) && self.group == 'gateway.envoyproxy.io' && has(self.kind) && self.kind == 'Backend'"
                maxItems: 256
                minItems: 1
                type: array
                x-kubernetes-validations:
                - message: backend names must be unique
                  rule: "self.all(a, self.exists_one(b, b.name == a.name))"
              backendSelector:
                description: Rules that select the servers that are visible to a client.
                properties:
                  defaultAction:
                    description: The action if no rule matches. Defaults to Deny.
                    enum:
                    - Allow
                    - Deny
                    type: string
                  rules:
                    description: "The rules, in order. The first match applies. At most 32."
                    items:
                      description: A rule that allows or denies access to MCP servers.
                      properties:
                        action:
                          description: The action if the rule matches. Defaults to Allow.
                          enum:
                          - Allow
                          - Deny
                          type: string
                        cel:
                          description: A CEL expression that must be true for the rule to match. At most 4096 characters.
                          maxLength: 4096
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                type: object
              backendTrafficPolicy:
                description: "How the route's traffic policy is merged with the Gateway's. Not supported: use a Budget to set limits."
                properties:
                  mergeType:
                    description: The merge strategy. Has no effect.
                    enum:
                    - StrategicMerge
                    - JSONMerge
                    type: string
                type: object
              headers:
                description: "Header conditions, which must all match. At most 16."
                items:
                  description: A header condition.
                  properties:
                    name:
                      description: Name of the header. Case-insensitive.
                      maxLength: 256
                      minLength: 1
                      pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                      type: string
                    type:
                      default: Exact
                      description: How the value is compared. Defaults to Exact.
                      enum:
                      - Exact
                      - RegularExpression
                      type: string
                    value:
                      description: "The exact value, or a regular expression that must match the entire value. At most 4096 characters."
                      maxLength: 4096
                      minLength: 1
                      type: string
                  required:
                  - name
                  - value
                  type: object
                maxItems: 16
                type: array
              hostnames:
                description: "The hostnames that the route serves. If empty, the route serves all hostnames of its listeners. At most 16."
                items:
                  maxLength: 253
                  minLength: 1
                  pattern: "^(\\*\\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                  type: string
                maxItems: 16
                type: array
              parentRefs:
                description: The Gateways that the route attaches to. At most 16.
                items:
                  description: A reference to the Gateway that a route attaches to.
                  properties:
                    group:
                      default: gateway.networking.k8s.io
                      description: "Group of the parent. Defaults to `gateway.networking.k8s.io`."
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      default: Gateway
                      description: "Kind of the parent. Defaults to `Gateway`."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                      type: string
                    name:
                      description: Name of the parent.
                      maxLength: 253
                      minLength: 1
                      type: string
                    namespace:
                      description: "Namespace of the parent. Defaults to the route's namespace."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                      type: string
                    port:
                      description: Attaches the route only to listeners on this port. Defaults to all ports.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    sectionName:
                      description: Name of the listener to attach to. Defaults to all listeners.
                      maxLength: 253
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-validations:
                - message: the kind of a parent must be Gateway
                  rule: "self.all(parent, parent.kind == 'Gateway')"
              path:
                description: The HTTP path of the MCP endpoint for clients. Defaults to /mcp.
                maxLength: 1024
                type: string
              prefixMode:
                description: Whether tool names are prefixed with the name of their server. Defaults to Always.
                enum:
                - Always
                - Never
                type: string
              securityPolicy:
                description: Authentication and authorization of clients.
                properties:
                  apiKeyAuth:
                    description: "Authenticates clients with API keys, in Envoy Gateway's format."
                    properties:
                      credentialRefs:
                        description: "Secrets that hold the API keys. In each entry, the key is a client ID and the value is that client's API key. From 1 to 64."
                        items:
                          description: A reference to a Secret.
                          properties:
                            group:
                              default: ""
                              description: "Group of the object. Defaults to the core group (empty)."
                              maxLength: 253
                              pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                              type: string
                            kind:
                              default: Secret
                              description: "Kind of the object. Defaults to `Secret`."
                              maxLength: 63
                              minLength: 1
                              pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                              type: string
                            name:
                              description: Name of the object.
                              maxLength: 253
                              minLength: 1
                              type: string
                            namespace:
                              description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                              maxLength: 63
                              minLength: 1
                              pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                              type: string
                          required:
                          - name
                          type: object
                        maxItems: 64
                        minItems: 1
                        type: array
                      extractFrom:
                        description: Where to look for the API key. The first location that contains a key is used. Each item sets exactly one field. From 1 to 16 entries.
                        items:
                          description: The locations of an API key in a request. Exactly one field must be set.
                          maxProperties: 1
                          minProperties: 1
                          properties:
                            cookies:
                              description: Cookies that may carry the key. At most 16.
                              items:
                                type: string
                              maxItems: 16
                              type: array
                            headers:
                              description: Headers that may carry the key. At most 16.
                              items:
                                maxLength: 256
                                minLength: 1
                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                type: string
                              maxItems: 16
                              type: array
                            params:
                              description: Query parameters that may carry the key. At most 16.
                              items:
                                type: string
                              maxItems: 16
                              type: array
                          type: object
                        maxItems: 16
                        minItems: 1
                        type: array
                      forwardClientIDHeader:
                        description: Name of a header in which to send the client ID to the upstream.
                        maxLength: 256
                        minLength: 1
                        pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                        type: string
                      sanitize:
                        description: "If true, the API key is removed before the request is forwarded."
                        type: boolean
                    required:
                    - credentialRefs
                    - extractFrom
                    type: object
                  authorization:
                    description: Authorization rules for tool calls.
                    properties:
                      defaultAction:
                        description: The action if no rule matches. Defaults to Deny.
                        enum:
                        - Allow
                        - Deny
                        type: string
                      rules:
                        description: "The rules, in order. The first match applies. At most 32."
                        items:
                          description: An authorization rule.
                          properties:
                            action:
                              description: The action if the rule matches. Defaults to Allow.
                              enum:
                              - Allow
                              - Deny
                              type: string
                            cel:
                              description: A CEL expression that must be true for the rule to match. At most 4096 characters.
                              maxLength: 4096
                              type: string
                            source:
                              description: "The clients that the rule applies to. Requires `oauth`. Defaults to all clients."
                              properties:
                                jwt:
                                  description: "Conditions on the client's JWT. At least one of `scopes` and `claims` must be set."
                                  properties:
                                    claims:
                                      description: Claims that must all match. At most 16.
                                      items:
                                        description: A condition on a JWT claim.
                                        properties:
                                          name:
                                            description: "Name of the claim, with dots between nested names. Must not be `scope`: use `scopes` instead."
                                            maxLength: 253
                                            minLength: 1
                                            type: string
                                            x-kubernetes-validations:
                                            - message: use scopes instead of a claim named scope
                                              rule: "self != 'scope'"
                                          valueType:
                                            description: "The type of the claim. Has no effect: both strings and string arrays are matched."
                                            enum:
                                            - String
                                            - StringArray
                                            type: string
                                          values:
                                            description: The claim must contain at least one of these values. From 1 to 128.
                                            items:
                                              type: string
                                            maxItems: 128
                                            minItems: 1
                                            type: array
                                        required:
                                        - name
                                        - values
                                        type: object
                                      maxItems: 16
                                      type: array
                                    scopes:
                                      description: Scopes that the token must all have. At most 16.
                                      items:
                                        type: string
                                      maxItems: 16
                                      type: array
                                  type: object
                                  x-kubernetes-validations:
                                  - message: "must have at least one of scopes, claims"
                                    rule: "has(self.scopes) || has(self.claims)"
                              required:
                              - jwt
                              type: object
                            target:
                              description: The tools that the rule applies to. Defaults to all tools.
                              properties:
                                tools:
                                  description: The rule applies to any of these tools. From 1 to 16.
                                  items:
                                    description: A tool of an MCP server.
                                    properties:
                                      backend:
                                        description: "Name of the server in `backendRefs`."
                                        type: string
                                      tool:
                                        description: "Name of the tool, without the server prefix."
                                        type: string
                                    required:
                                    - backend
                                    - tool
                                    type: object
                                  maxItems: 16
                                  minItems: 1
                                  type: array
                              required:
                              - tools
                              type: object
                          type: object
                        maxItems: 32
                        type: array
                    type: object
                  extAuth:
                    description: "External authorization, in Envoy Gateway's format. Not supported: a route that sets it is disabled."
                    x-kubernetes-preserve-unknown-fields: true
                  mergeType:
                    description: "How this policy is merged with the Gateway's. Not supported: the route's policy takes precedence."
                    enum:
                    - StrategicMerge
                    - JSONMerge
                    type: string
                  oauth:
                    description: Authenticates clients with OAuth access tokens.
                    properties:
                      audiences:
                        description: "The accepted audiences (`aud`). At most 32."
                        items:
                          type: string
                        maxItems: 32
                        type: array
                      authorizationServerMetadataUrl:
                        description: "URL of the authorization server's metadata. Defaults to the issuer's well-known location."
                        maxLength: 1024
                        type: string
                      claimToHeaders:
                        description: Token claims to send to the servers as headers. At most 16.
                        items:
                          description: Copies a JWT claim to a request header.
                          properties:
                            claim:
                              description: "Name of the claim, with dots between nested names."
                              maxLength: 253
                              minLength: 1
                              type: string
                            header:
                              description: Name of the header to set.
                              maxLength: 256
                              minLength: 1
                              pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                              type: string
                          required:
                          - header
                          - claim
                          type: object
                        maxItems: 16
                        type: array
                      issuer:
                        description: The issuer URL of the authorization server.
                        pattern: "^https?://[^/?#]+"
                        type: string
                      jwks:
                        description: "The keys that verify token signatures. By default, they are discovered from the issuer's metadata."
                        properties:
                          localJWKS:
                            description: A key set that is given inline or in a ConfigMap.
                            properties:
                              inline:
                                description: "The key set as JSON, for type Inline."
                                type: string
                              type:
                                default: Inline
                                description: The source of the key set. Defaults to Inline.
                                enum:
                                - Inline
                                - ValueRef
                                type: string
                              valueRef:
                                description: "The ConfigMap that holds the key set under the key `jwks`, or as its first value. For type ValueRef."
                                properties:
                                  group:
                                    description: "Group of the object: the core group (empty)."
                                    type: string
                                  kind:
                                    description: "Kind of the object: `ConfigMap`."
                                    type: string
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                            type: object
                            x-kubernetes-validations:
                            - message: "Inline requires only inline, and ValueRef requires only valueRef"
                              rule: "self.type == 'Inline' ? has(self.inline) && !has(self.valueRef) : has(self.valueRef) && !has(self.inline)"
                          remoteJWKS:
                            description: "A key set that is fetched from a URL. Exactly one of `remoteJWKS` and `localJWKS` must be set."
                            properties:
                              backendRef:
                                description: A backend to fetch the key set from. Not supported.
                                x-kubernetes-preserve-unknown-fields: true
                              backendRefs:
                                description: Backends to fetch the key set from. Not supported.
                                x-kubernetes-preserve-unknown-fields: true
                              backendSettings:
                                description: Connection settings for those backends. Not supported.
                                x-kubernetes-preserve-unknown-fields: true
                              cacheDuration:
                                description: "How long to cache the key set. Not supported: the gateway chooses the duration."
                                x-kubernetes-preserve-unknown-fields: true
                              uri:
                                description: The HTTP or HTTPS URL of the key set.
                                maxLength: 253
                                minLength: 1
                                pattern: "^https?://[^/?#]+"
                                type: string
                            required:
                            - uri
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: "must have exactly one of remoteJWKS, localJWKS"
                          rule: "has(self.remoteJWKS) != has(self.localJWKS)"
                      protectedResourceMetadata:
                        description: "The protected resource metadata to publish to clients (RFC 9728)."
                        properties:
                          resource:
                            description: The URL that identifies the resource.
                            pattern: "^https?://[^/?#]+"
                            type: string
                          resourceDocumentation:
                            description: "URL of the resource's documentation."
                            type: string
                          resourceName:
                            description: A human-readable name of the resource. At most 256 characters.
                            maxLength: 256
                            type: string
                          resourcePolicyUri:
                            description: "URL of the resource's usage policy."
                            type: string
                          resourceSigningAlgValuesSupported:
                            description: The signing algorithms that the resource supports. From 1 to 16.
                            items:
                              type: string
                            maxItems: 16
                            minItems: 1
                            type: array
                          scopesSupported:
                            description: The scopes that the resource supports. At most 32.
                            items:
                              type: string
                            maxItems: 32
                            type: array
                        required:
                        - resource
                        type: object
                    required:
                    - issuer
                    - protectedResourceMetadata
                    type: object
                type: object
                x-kubernetes-validations:
                - message: authorization rules with a source require oauth
                  rule: "has(self.oauth) || !has(self.authorization) || !has(self.authorization.rules) || !self.authorization.rules.exists(rule, has(rule.source))"
            required:
            - backendRefs
            type: object
          status:
            description: "The status of the resource, set by the gateway."
            properties:
              conditions:
                description: "The conditions of the resource, with the latest one last."
                items:
                  description: "One aspect of the resource's current state."
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: A human-readable explanation.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation that the condition is based on.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: A machine-readable reason.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "Type of the condition: Accepted or NotAccepted."
                      maxLength: 316
                      pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
  - additionalPrinterColumns:
    - description: Type of the latest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    deprecated: true
    deprecationWarning: "aigateway.envoyproxy.io/v1alpha1 MCPRoute is deprecated; use v1beta1"
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Exposes one or more MCP servers to clients as a single server.
        properties:
          apiVersion:
            description: API group and version of this object.
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: Exposes one or more MCP servers to clients as a single server.
            properties:
              backendRefs:
                description: The MCP servers. Their names must be unique. From 1 to 256 entries.
                items:
                  description: A reference to an MCP server.
                  properties:
                    forwardHeaders:
                      description: Client request headers to forward to the server. At most 32.
                      items:
                        description: A client request header that is forwarded to an MCP server.
                        properties:
                          backendHeader:
                            description: "Name of the header in the request to the server. Defaults to `name`."
                            type: string
                          name:
                            description: "Name of the header in the client's request."
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      maxItems: 32
                      type: array
                    group:
                      description: Group of the backend. Defaults to the core group.
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      description: "Kind of the backend: Service or Backend. Defaults to Service."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                      type: string
                    name:
                      description: Name of the backend.
                      maxLength: 253
                      minLength: 1
                      type: string
                    namespace:
                      description: "Namespace of the backend. Defaults to the route's namespace."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                      type: string
                    path:
                      description: "The HTTP path of the server's MCP endpoint. Defaults to /mcp."
                      maxLength: 1024
                      type: string
                    port:
                      description: "The port, if the backend is a Service."
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    prefixMode:
                      description: "Whether this server's tool names are prefixed with its name. Defaults to the route's `prefixMode`."
                      enum:
                      - Always
                      - Never
                      type: string
                    promptSelector:
                      description: Selects the prompts to expose. Exclusions take precedence over inclusions. Defaults to all prompts.
                      properties:
                        exclude:
                          description: "The names to exclude. Mutually exclusive with `excludeRegex`. At most 32."
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        excludeRegex:
                          description: Regular expressions for the names to exclude. At most 32.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        include:
                          description: "The names to include. Mutually exclusive with `includeRegex`. At most 32."
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        includeRegex:
                          description: Regular expressions for the names to include. At most 32.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                      type: object
                      x-kubernetes-validations:
                      - message: "must have at least one of include, includeRegex, exclude, excludeRegex"
                        rule: "has(self.include) || has(self.includeRegex) || has(self.exclude) || has(self.excludeRegex)"
                      - message: include and includeRegex are mutually exclusive
                        rule: "!(has(self.include) && has(self.includeRegex))"
                      - message: exclude and excludeRegex are mutually exclusive
                        rule: "!(has(self.exclude) && has(self.excludeRegex))"
                    securityPolicy:
                      description: How the gateway authenticates to the server.
                      properties:
                        apiKey:
                          description: "Authenticates with an API key. Exactly one of `secretRef` and `inline` must be set."
                          properties:
                            header:
                              description: "The header that carries the key. Defaults to Authorization, with the key as a bearer token."
                              minLength: 1
                              type: string
                            injectionPolicy:
                              description: "With Always, the default, the configured key replaces a key that the client sends. With IfNotPresent, it is added only if the client sends no key."
                              enum:
                              - Always
                              - IfNotPresent
                              type: string
                            inline:
                              description: The API key in plain text.
                              type: string
                            queryParam:
                              description: "The query parameter that carries the key. Mutually exclusive with `header`."
                              minLength: 1
                              type: string
                            secretRef:
                              description: The Secret that holds the API key.
                              properties:
                                group:
                                  default: ""
                                  description: "Group of the object. Defaults to the core group (empty)."
                                  maxLength: 253
                                  pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                  type: string
                                kind:
                                  default: Secret
                                  description: "Kind of the object. Defaults to `Secret`."
                                  maxLength: 63
                                  minLength: 1
                                  pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                                  type: string
                                name:
                                  description: Name of the object.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                                namespace:
                                  description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                                  maxLength: 63
                                  minLength: 1
                                  pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                  type: string
                              required:
                              - name
                              type: object
                          type: object
                          x-kubernetes-validations:
                          - message: "must have exactly one of secretRef, inline"
                            rule: "has(self.secretRef) != has(self.inline)"
                          - message: header and queryParam are mutually exclusive
                            rule: "!(has(self.header) && has(self.queryParam))"
                        awsCredentials:
                          description: Signs requests with AWS Signature Version 4.
                          properties:
                            credentialsFile:
                              description: "An AWS credentials file in a Secret. If not set, the default credential chain is used."
                              properties:
                                profile:
                                  default: default
                                  description: "The profile to read from the file. Defaults to `default`."
                                  type: string
                                secretRef:
                                  description: The Secret that holds the file under the key credentials.
                                  properties:
                                    group:
                                      default: ""
                                      description: "Group of the object. Defaults to the core group (empty)."
                                      maxLength: 253
                                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                      type: string
                                    kind:
                                      default: Secret
                                      description: "Kind of the object. Defaults to `Secret`."
                                      maxLength: 63
                                      minLength: 1
                                      pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                                      type: string
                                    name:
                                      description: Name of the object.
                                      maxLength: 253
                                      minLength: 1
                                      type: string
                                    namespace:
                                      description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                                      maxLength: 63
                                      minLength: 1
                                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                      type: string
                                  required:
                                  - name
                                  type: object
                              required:
                              - secretRef
                              type: object
                            mode:
                              description: "The identity that signs requests. Ignored: the gateway's identity is always used."
                              type: string
                            region:
                              description: The AWS region to sign requests for.
                              minLength: 1
                              type: string
                            service:
                              description: "The AWS service name in the signature. Defaults to the first label of the server's hostname."
                              type: string
                          required:
                          - region
                          type: object
                        tokenExchange:
                          description: "Exchanges the client's token for a token that the server accepts for the same user (RFC 8693)."
                          properties:
                            actorToken:
                              description: A token that identifies the gateway as acting for the user. Exactly one source must be set.
                              properties:
                                clientAssertionJWT:
                                  description: A JWT that the gateway creates and signs.
                                  properties:
                                    issuer:
                                      description: "The `iss` claim."
                                      type: string
                                    lifetime:
                                      description: "The token's lifetime in seconds, from 1 to 86400. Defaults to 300."
                                      format: int64
                                      maximum: 86400
                                      minimum: 1
                                      type: integer
                                    privateKeyRef:
                                      description: "The Secret that holds the signing key under the key privateKey: a PEM private key, or the shared secret for HS256, HS384 and HS512."
                                      properties:
                                        group:
                                          default: ""
                                          description: "Group of the object. Defaults to the core group (empty)."
                                          maxLength: 253
                                          pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                          type: string
                                        kind:
                                          default: Secret
                                          description: "Kind of the object. Defaults to `Secret`."
                                          maxLength: 63
                                          minLength: 1
                                          pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                                          type: string
                                        name:
                                          description: Name of the object.
                                          maxLength: 253
                                          minLength: 1
                                          type: string
                                        namespace:
                                          description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                                          maxLength: 63
                                          minLength: 1
                                          pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                          type: string
                                      required:
                                      - name
                                      type: object
                                    signingAlgorithm:
                                      description: The signing algorithm. Defaults to RS256.
                                      enum:
                                      - RS256
                                      - RS384
                                      - RS512
                                      - ES256
                                      - ES384
                                      - ES512
                                      - PS256
                                      - PS384
                                      - PS512
                                      - HS256
                                      - HS384
                                      - HS512
                                      type: string
                                    subject:
                                      description: "The `sub` claim."
                                      type: string
                                  required:
                                  - issuer
                                  - subject
                                  - privateKeyRef
                                  type: object
                                secretRef:
                                  description: The Secret that holds the actor token under the key token.
                                  properties:
                                    group:
                                      default: ""
                                      description: "Group of the object. Defaults to the core group (empty)."
                                      maxLength: 253
                                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                      type: string
                                    kind:
                                      default: Secret
                                      description: "Kind of the object. Defaults to `Secret`."
                                      maxLength: 63
                                      minLength: 1
                                      pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                                      type: string
                                    name:
                                      description: Name of the object.
                                      maxLength: 253
                                      minLength: 1
                                      type: string
                                    namespace:
                                      description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                                      maxLength: 63
                                      minLength: 1
                                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                      type: string
                                  required:
                                  - name
                                  type: object
                              type: object
                              x-kubernetes-validations:
                              - message: "must have exactly one of secretRef, clientAssertionJWT"
                                rule: "has(self.secretRef) != has(self.clientAssertionJWT)"
                            audience:
                              description: The audience of the requested token.
                              type: string
                            cache:
                              description: Caching of exchanged tokens.
                              properties:
                                ttl:
                                  description: The max time to cache a token. A token is never cached past its expiry.
                                  pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                                  type: string
                              required:
                              - ttl
                              type: object
                            clientAuth:
                              description: The client credentials with which the gateway authenticates to the token endpoint.
                              properties:
                                clientID:
                                  description: The OAuth client ID.
                                  type: string
                                clientSecretRef:
                                  description: The Secret that holds the client secret under the key clientSecret.
                                  properties:
                                    group:
                                      default: ""
                                      description: "Group of the object. Defaults to the core group (empty)."
                                      maxLength: 253
                                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                      type: string
                                    kind:
                                      default: Secret
                                      description: "Kind of the object. Defaults to `Secret`."
                                      maxLength: 63
                                      minLength: 1
                                      pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                                      type: string
                                    name:
                                      description: Name of the object.
                                      maxLength: 253
                                      minLength: 1
                                      type: string
                                    namespace:
                                      description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                                      maxLength: 63
                                      minLength: 1
                                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                      type: string
                                  required:
                                  - name
                                  type: object
                              required:
                              - clientID
                              - clientSecretRef
                              type: object
                            requestedTokenType:
                              description: The type of token to request. Defaults to an access token.
                              type: string
                            resource:
                              description: URI of the resource that the requested token is for.
                              type: string
                            scopes:
                              description: The scopes to request.
                              items:
                                type: string
                              type: array
                            stsEndpoint:
                              description: URL of the token endpoint that performs the exchange.
                              pattern: "^https?://[^/?#]+"
                              type: string
                            subjectTokenType:
                              description: "The type of the client's token. Defaults to an access token."
                              type: string
                          required:
                          - stsEndpoint
                          type: object
                      type: object
                    toolSelector:
                      description: Selects the tools to expose. Exclusions take precedence over inclusions. Defaults to all tools.
                      properties:
                        exclude:
                          description: "The names to exclude. Mutually exclusive with `excludeRegex`. At most 32."
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        excludeRegex:
                          description: Regular expressions for the names to exclude. At most 32.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        include:
                          description: "The names to include. Mutually exclusive with `includeRegex`. At most 32."
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        includeRegex:
                          description: Regular expressions for the names to include. At most 32.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                      type: object
                      x-kubernetes-validations:
                      - message: "must have at least one of include, includeRegex, exclude, excludeRegex"
                        rule: "has(self.include) || has(self.includeRegex) || has(self.exclude) || has(self.excludeRegex)"
                      - message: include and includeRegex are mutually exclusive
                        rule: "!(has(self.include) && has(self.includeRegex))"
                      - message: exclude and excludeRegex are mutually exclusive
                        rule: "!(has(self.exclude) && has(self.excludeRegex))"
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: must be a Service of the core group or a Backend of gateway.envoyproxy.io
                    rule: "(!has(self.group) || self.group == '') && (!has(self.kind) || self.kind == 'Service') || has(self.group) && self.group == 'gateway.envoyproxy.io' && has(self.kind) && self.kind == 'Backend'"
                maxItems: 256
                minItems: 1
                type: array
                x-kubernetes-validations:
                - message: backend names must be unique
                  rule: "self.all(a, self.exists_one(b, b.name == a.name))"
              backendSelector:
                description: Rules that select the servers that are visible to a client.
                properties:
                  defaultAction:
                    description: The action if no rule matches. Defaults to Deny.
                    enum:
                    - Allow
                    - Deny
                    type: string
                  rules:
                    description: "The rules, in order. The first match applies. At most 32."
                    items:
                      description: A rule that allows or denies access to MCP servers.
                      properties:
                        action:
                          description: The action if the rule matches. Defaults to Allow.
                          enum:
                          - Allow
                          - Deny
                          type: string
                        cel:
                          description: A CEL expression that must be true for the rule to match. At most 4096 characters.
                          maxLength: 4096
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                type: object
              backendTrafficPolicy:
                description: "How the route's traffic policy is merged with the Gateway's. Not supported: use a Budget to set limits."
                properties:
                  mergeType:
                    description: The merge strategy. Has no effect.
                    enum:
                    - StrategicMerge
                    - JSONMerge
                    type: string
                type: object
              headers:
                description: "Header conditions, which must all match. At most 16."
                items:
                  description: A header condition.
                  properties:
                    name:
                      description: Name of the header. Case-insensitive.
                      maxLength: 256
                      minLength: 1
                      pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                      type: string
                    type:
                      default: Exact
                      description: How the value is compared. Defaults to Exact.
                      enum:
                      - Exact
                      - RegularExpression
                      type: string
                    value:
                      description: "The exact value, or a regular expression that must match the entire value. At most 4096 characters."
                      maxLength: 4096
                      minLength: 1
                      type: string
                  required:
                  - name
                  - value
                  type: object
                maxItems: 16
                type: array
              hostnames:
                description: "The hostnames that the route serves. If empty, the route serves all hostnames of its listeners. At most 16."
                items:
                  maxLength: 253
                  minLength: 1
                  pattern: "^(\\*\\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                  type: string
                maxItems: 16
                type: array
              parentRefs:
                description: The Gateways that the route attaches to. At most 16.
                items:
                  description: A reference to the Gateway that a route attaches to.
                  properties:
                    group:
                      default: gateway.networking.k8s.io
                      description: "Group of the parent. Defaults to `gateway.networking.k8s.io`."
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      default: Gateway
                      description: "Kind of the parent. Defaults to `Gateway`."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                      type: string
                    name:
                      description: Name of the parent.
                      maxLength: 253
                      minLength: 1
                      type: string
                    namespace:
                      description: "Namespace of the parent. Defaults to the route's namespace."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                      type: string
                    port:
                      description: Attaches the route only to listeners on this port. Defaults to all ports.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    sectionName:
                      description: Name of the listener to attach to. Defaults to all listeners.
                      maxLength: 253
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-validations:
                - message: the kind of a parent must be Gateway
                  rule: "self.all(parent, parent.kind == 'Gateway')"
              path:
                description: The HTTP path of the MCP endpoint for clients. Defaults to /mcp.
                maxLength: 1024
                type: string
              prefixMode:
                description: Whether tool names are prefixed with the name of their server. Defaults to Always.
                enum:
                - Always
                - Never
                type: string
              securityPolicy:
                description: Authentication and authorization of clients.
                properties:
                  apiKeyAuth:
                    description: "Authenticates clients with API keys, in Envoy Gateway's format."
                    properties:
                      credentialRefs:
                        description: "Secrets that hold the API keys. In each entry, the key is a client ID and the value is that client's API key. From 1 to 64."
                        items:
                          description: A reference to a Secret.
                          properties:
                            group:
                              default: ""
                              description: "Group of the object. Defaults to the core group (empty)."
                              maxLength: 253
                              pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                              type: string
                            kind:
                              default: Secret
                              description: "Kind of the object. Defaults to `Secret`."
                              maxLength: 63
                              minLength: 1
                              pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                              type: string
                            name:
                              description: Name of the object.
                              maxLength: 253
                              minLength: 1
                              type: string
                            namespace:
                              description: Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
                              maxLength: 63
                              minLength: 1
                              pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                              type: string
                          required:
                          - name
                          type: object
                        maxItems: 64
                        minItems: 1
                        type: array
                      extractFrom:
                        description: Where to look for the API key. The first location that contains a key is used. Each item sets exactly one field. From 1 to 16 entries.
                        items:
                          description: The locations of an API key in a request. Exactly one field must be set.
                          maxProperties: 1
                          minProperties: 1
                          properties:
                            cookies:
                              description: Cookies that may carry the key. At most 16.
                              items:
                                type: string
                              maxItems: 16
                              type: array
                            headers:
                              description: Headers that may carry the key. At most 16.
                              items:
                                maxLength: 256
                                minLength: 1
                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                type: string
                              maxItems: 16
                              type: array
                            params:
                              description: Query parameters that may carry the key. At most 16.
                              items:
                                type: string
                              maxItems: 16
                              type: array
                          type: object
                        maxItems: 16
                        minItems: 1
                        type: array
                      forwardClientIDHeader:
                        description: Name of a header in which to send the client ID to the upstream.
                        maxLength: 256
                        minLength: 1
                        pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                        type: string
                      sanitize:
                        description: "If true, the API key is removed before the request is forwarded."
                        type: boolean
                    required:
                    - credentialRefs
                    - extractFrom
                    type: object
                  authorization:
                    description: Authorization rules for tool calls.
                    properties:
                      defaultAction:
                        description: The action if no rule matches. Defaults to Deny.
                        enum:
                        - Allow
                        - Deny
                        type: string
                      rules:
                        description: "The rules, in order. The first match applies. At most 32."
                        items:
                          description: An authorization rule.
                          properties:
                            action:
                              description: The action if the rule matches. Defaults to Allow.
                              enum:
                              - Allow
                              - Deny
                              type: string
                            cel:
                              description: A CEL expression that must be true for the rule to match. At most 4096 characters.
                              maxLength: 4096
                              type: string
                            source:
                              description: "The clients that the rule applies to. Requires `oauth`. Defaults to all clients."
                              properties:
                                jwt:
                                  description: "Conditions on the client's JWT. At least one of `scopes` and `claims` must be set."
                                  properties:
                                    claims:
                                      description: Claims that must all match. At most 16.
                                      items:
                                        description: A condition on a JWT claim.
                                        properties:
                                          name:
                                            description: "Name of the claim, with dots between nested names. Must not be `scope`: use `scopes` instead."
                                            maxLength: 253
                                            minLength: 1
                                            type: string
                                            x-kubernetes-validations:
                                            - message: use scopes instead of a claim named scope
                                              rule: "self != 'scope'"
                                          valueType:
                                            description: "The type of the claim. Has no effect: both strings and string arrays are matched."
                                            enum:
                                            - String
                                            - StringArray
                                            type: string
                                          values:
                                            description: The claim must contain at least one of these values. From 1 to 128.
                                            items:
                                              type: string
                                            maxItems: 128
                                            minItems: 1
                                            type: array
                                        required:
                                        - name
                                        - values
                                        type: object
                                      maxItems: 16
                                      type: array
                                    scopes:
                                      description: Scopes that the token must all have. At most 16.
                                      items:
                                        type: string
                                      maxItems: 16
                                      type: array
                                  type: object
                                  x-kubernetes-validations:
                                  - message: "must have at least one of scopes, claims"
                                    rule: "has(self.scopes) || has(self.claims)"
                              required:
                              - jwt
                              type: object
                            target:
                              description: The tools that the rule applies to. Defaults to all tools.
                              properties:
                                tools:
                                  description: The rule applies to any of these tools. From 1 to 16.
                                  items:
                                    description: A tool of an MCP server.
                                    properties:
                                      backend:
                                        description: "Name of the server in `backendRefs`."
                                        type: string
                                      tool:
                                        description: "Name of the tool, without the server prefix."
                                        type: string
                                    required:
                                    - backend
                                    - tool
                                    type: object
                                  maxItems: 16
                                  minItems: 1
                                  type: array
                              required:
                              - tools
                              type: object
                          type: object
                        maxItems: 32
                        type: array
                    type: object
                  extAuth:
                    description: "External authorization, in Envoy Gateway's format. Not supported: a route that sets it is disabled."
                    x-kubernetes-preserve-unknown-fields: true
                  mergeType:
                    description: "How this policy is merged with the Gateway's. Not supported: the route's policy takes precedence."
                    enum:
                    - StrategicMerge
                    - JSONMerge
                    type: string
                  oauth:
                    description: Authenticates clients with OAuth access tokens.
                    properties:
                      audiences:
                        description: "The accepted audiences (`aud`). At most 32."
                        items:
                          type: string
                        maxItems: 32
                        type: array
                      authorizationServerMetadataUrl:
                        description: "URL of the authorization server's metadata. Defaults to the issuer's well-known location."
                        maxLength: 1024
                        type: string
                      claimToHeaders:
                        description: Token claims to send to the servers as headers. At most 16.
                        items:
                          description: Copies a JWT claim to a request header.
                          properties:
                            claim:
                              description: "Name of the claim, with dots between nested names."
                              maxLength: 253
                              minLength: 1
                              type: string
                            header:
                              description: Name of the header to set.
                              maxLength: 256
                              minLength: 1
                              pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                              type: string
                          required:
                          - header
                          - claim
                          type: object
                        maxItems: 16
                        type: array
                      issuer:
                        description: The issuer URL of the authorization server.
                        pattern: "^https?://[^/?#]+"
                        type: string
                      jwks:
                        description: "The keys that verify token signatures. By default, they are discovered from the issuer's metadata."
                        properties:
                          localJWKS:
                            description: A key set that is given inline or in a ConfigMap.
                            properties:
                              inline:
                                description: "The key set as JSON, for type Inline."
                                type: string
                              type:
                                default: Inline
                                description: The source of the key set. Defaults to Inline.
                                enum:
                                - Inline
                                - ValueRef
                                type: string
                              valueRef:
                                description: "The ConfigMap that holds the key set under the key `jwks`, or as its first value. For type ValueRef."
                                properties:
                                  group:
                                    description: "Group of the object: the core group (empty)."
                                    type: string
                                  kind:
                                    description: "Kind of the object: `ConfigMap`."
                                    type: string
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                            type: object
                            x-kubernetes-validations:
                            - message: "Inline requires only inline, and ValueRef requires only valueRef"
                              rule: "self.type == 'Inline' ? has(self.inline) && !has(self.valueRef) : has(self.valueRef) && !has(self.inline)"
                          remoteJWKS:
                            description: "A key set that is fetched from a URL. Exactly one of `remoteJWKS` and `localJWKS` must be set."
                            properties:
                              backendRef:
                                description: A backend to fetch the key set from. Not supported.
                                x-kubernetes-preserve-unknown-fields: true
                              backendRefs:
                                description: Backends to fetch the key set from. Not supported.
                                x-kubernetes-preserve-unknown-fields: true
                              backendSettings:
                                description: Connection settings for those backends. Not supported.
                                x-kubernetes-preserve-unknown-fields: true
                              cacheDuration:
                                description: "How long to cache the key set. Not supported: the gateway chooses the duration."
                                x-kubernetes-preserve-unknown-fields: true
                              uri:
                                description: The HTTP or HTTPS URL of the key set.
                                maxLength: 253
                                minLength: 1
                                pattern: "^https?://[^/?#]+"
                                type: string
                            required:
                            - uri
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: "must have exactly one of remoteJWKS, localJWKS"
                          rule: "has(self.remoteJWKS) != has(self.localJWKS)"
                      protectedResourceMetadata:
                        description: "The protected resource metadata to publish to clients (RFC 9728)."
                        properties:
                          resource:
                            description: The URL that identifies the resource.
                            pattern: "^https?://[^/?#]+"
                            type: string
                          resourceDocumentation:
                            description: "URL of the resource's documentation."
                            type: string
                          resourceName:
                            description: A human-readable name of the resource. At most 256 characters.
                            maxLength: 256
                            type: string
                          resourcePolicyUri:
                            description: "URL of the resource's usage policy."
                            type: string
                          resourceSigningAlgValuesSupported:
                            description: The signing algorithms that the resource supports. From 1 to 16.
                            items:
                              type: string
                            maxItems: 16
                            minItems: 1
                            type: array
                          scopesSupported:
                            description: The scopes that the resource supports. At most 32.
                            items:
                              type: string
                            maxItems: 32
                            type: array
                        required:
                        - resource
                        type: object
                    required:
                    - issuer
                    - protectedResourceMetadata
                    type: object
                type: object
                x-kubernetes-validations:
                - message: authorization rules with a source require oauth
                  rule: "has(self.oauth) || !has(self.authorization) || !has(self.authorization.rules) || !self.authorization.rules.exists(rule, has(rule.source))"
            required:
            - backendRefs
            type: object
          status:
            description: "The status of the resource, set by the gateway."
            properties:
              conditions:
                description: "The conditions of the resource, with the latest one last."
                items:
                  description: "One aspect of the resource's current state."
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: A human-readable explanation.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation that the condition is based on.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: A machine-readable reason.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "Type of the condition: Accepted or NotAccepted."
                      maxLength: 316
                      pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
            type: object
        required:
        - spec
        type: object
    served: true
    storage: false
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: quotapolicies.aigateway.envoyproxy.io
spec:
  group: aigateway.envoyproxy.io
  names:
    kind: QuotaPolicy
    listKind: QuotaPolicyList
    plural: quotapolicies
    singular: quotapolicy
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Type of the latest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Usage quotas for backends.
        properties:
          apiVersion:
            description: API group and version of this object.
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: Usage quotas for backends.
            properties:
              perModelQuotas:
                description: Quotas for individual models. At most 128.
                items:
                  description: The quota of one model.
                  properties:
                    modelName:
                      description: "The model name, as sent to the backend."
                      maxLength: 256
                      minLength: 1
                      type: string
                    quota:
                      description: "The model's quota. A request is admitted if at least one matching bucket has capacity."
                      properties:
                        bucketRules:
                          description: Buckets for selected requests. At most 128.
                          items:
                            description: A bucket for selected requests.
                            properties:
                              clientSelectors:
                                description: "Selects the requests that the bucket applies to. If empty, it applies to all requests. At most 8."
                                items:
                                  description: "Conditions on a request, which must all match."
                                  minProperties: 1
                                  properties:
                                    headers:
                                      description: "Header conditions, which must all match. At most 16."
                                      items:
                                        description: A header condition.
                                        properties:
                                          invert:
                                            description: "If true, the condition matches when the header does not match `value`. It also matches when the header is missing, so that clients cannot avoid a limit by omitting the header."
                                            type: boolean
                                          name:
                                            description: Name of the header.
                                            maxLength: 256
                                            minLength: 1
                                            pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                            type: string
                                          type:
                                            default: Exact
                                            description: How the value is compared. Distinct matches any value and gives each value its own bucket. Defaults to Exact.
                                            enum:
                                            - Exact
                                            - RegularExpression
                                            - Distinct
                                            type: string
                                          value:
                                            description: The value or regular expression to match. Omit for Distinct. At most 1024 characters.
                                            maxLength: 1024
                                            type: string
                                        required:
                                        - name
                                        type: object
                                      maxItems: 16
                                      type: array
                                    methods:
                                      description: The request method must match one of these. At most 16.
                                      items:
                                        description: A condition on the request method.
                                        properties:
                                          invert:
                                            description: "If true, all other methods match instead."
                                            type: boolean
                                          value:
                                            description: "The HTTP method, in upper case."
                                            maxLength: 16
                                            minLength: 1
                                            pattern: "^[A-Z]+$"
                                            type: string
                                        required:
                                        - value
                                        type: object
                                      maxItems: 16
                                      type: array
                                    path:
                                      description: A condition on the request path.
                                      properties:
                                        invert:
                                          description: "If true, all other paths match instead."
                                          type: boolean
                                        type:
                                          default: PathPrefix
                                          description: How the path is compared. PathPrefix matches complete segments. Defaults to PathPrefix.
                                          enum:
                                          - Exact
                                          - PathPrefix
                                          - RegularExpression
                                          type: string
                                        value:
                                          default: "/"
                                          description: "The path, prefix or regular expression. Defaults to `/`. At most 1024 characters."
                                          maxLength: 1024
                                          type: string
                                      type: object
                                    queryParams:
                                      description: Conditions on query parameters. Not supported.
                                      items:
                                        x-kubernetes-preserve-unknown-fields: true
                                      type: array
                                    sourceCIDR:
                                      description: "A condition on the client's IP address."
                                      properties:
                                        type:
                                          default: Exact
                                          description: "With Exact, all addresses in the range share one bucket. With Distinct, each has its own. Defaults to Exact."
                                          enum:
                                          - Exact
                                          - Distinct
                                          type: string
                                        value:
                                          description: "The address range in CIDR notation, such as `192.168.0.0/24`."
                                          maxLength: 256
                                          minLength: 1
                                          type: string
                                      required:
                                      - value
                                      type: object
                                  type: object
                                maxItems: 8
                                type: array
                              quota:
                                description: The allowed amount per window.
                                properties:
                                  duration:
                                    description: The length of the window.
                                    enum:
                                    - "1s"
                                    - "1m"
                                    - "1h"
                                    - "1d"
                                    type: string
                                  limit:
                                    description: The amount allowed in each window.
                                    format: int64
                                    minimum: 0
                                    type: integer
                                required:
                                - limit
                                - duration
                                type: object
                              shadowMode:
                                description: "If true, requests are counted but never refused."
                                type: boolean
                            required:
                            - quota
                            type: object
                          maxItems: 128
                          type: array
                        costExpression:
                          description: "A CEL expression for the amount that a request consumes, as in llmRequestCosts. Defaults to total_tokens."
                          maxLength: 4096
                          type: string
                        defaultBucket:
                          description: The bucket that applies to every request.
                          properties:
                            duration:
                              description: The length of the window.
                              enum:
                              - "1s"
                              - "1m"
                              - "1h"
                              - "1d"
                              type: string
                            limit:
                              description: The amount allowed in each window.
                              format: int64
                              minimum: 0
                              type: integer
                          required:
                          - limit
                          - duration
                          type: object
                        mode:
                          default: Shared
                          description: "How matching buckets are combined. Shared, the only mode, charges all of them and admits a request while one has capacity."
                          enum:
                          - Shared
                          type: string
                      type: object
                  required:
                  - modelName
                  - quota
                  type: object
                maxItems: 128
                type: array
              serviceQuota:
                description: A quota for all requests to the backend.
                properties:
                  costExpression:
                    description: "A CEL expression for the amount that a request consumes, as in llmRequestCosts. Defaults to total_tokens."
                    maxLength: 4096
                    type: string
                  quota:
                    description: The allowed amount per window.
                    properties:
                      duration:
                        description: The length of the window.
                        enum:
                        - "1s"
                        - "1m"
                        - "1h"
                        - "1d"
                        type: string
                      limit:
                        description: The amount allowed in each window.
                        format: int64
                        minimum: 0
                        type: integer
                    required:
                    - limit
                    - duration
                    type: object
                required:
                - quota
                type: object
              targetRefs:
                description: The AIServiceBackends that the policy applies to. Each has its own buckets. At most 16.
                items:
                  description: "The target of a policy, in the policy's namespace."
                  properties:
                    group:
                      description: Group of the target.
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      description: Kind of the target.
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                      type: string
                    name:
                      description: Name of the target.
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                  - group
                  - kind
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-validations:
                - message: targetRefs must reference AIServiceBackend resources
                  rule: "self.all(ref, ref.group == 'aigateway.envoyproxy.io' && ref.kind == 'AIServiceBackend')"
            type: object
          status:
            description: "The status of the resource, set by the gateway."
            properties:
              conditions:
                description: "The conditions of the resource, with the latest one last."
                items:
                  description: "One aspect of the resource's current state."
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: A human-readable explanation.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation that the condition is based on.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: A machine-readable reason.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "Type of the condition: Accepted or NotAccepted."
                      maxLength: 316
                      pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: consumers.tollgate.dev
spec:
  group: tollgate.dev
  names:
    kind: Consumer
    listKind: ConsumerList
    plural: consumers
    singular: consumer
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Type of the latest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "A client of the gateway: its credentials, and its identity in budgets and in the ledger."
        properties:
          apiVersion:
            description: API group and version of this object.
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: "A client of the gateway: its credentials, and its identity in budgets and in the ledger."
            properties:
              apiKeys:
                description: "The consumer's API keys. A key is valid until it is removed or its notAfter time is reached. At most 32."
                items:
                  description: "An API key, given as a Secret reference or as a hash."
                  properties:
                    hash:
                      description: "The SHA-256 hash of the key, as `sha256:` followed by 64 lowercase hex digits."
                      pattern: "^sha256:[0-9a-f]{64}$"
                      type: string
                    limitedTo:
                      description: "Restrictions for this key, in addition to those of the Consumer."
                      properties:
                        gateways:
                          description: "The allowed Gateways, in the same format as `routes`. If empty, all are allowed. At most 64."
                          items:
                            maxLength: 256
                            minLength: 1
                            type: string
                          maxItems: 64
                          type: array
                        models:
                          description: "The allowed models. If empty, all are allowed. At most 256."
                          items:
                            maxLength: 256
                            minLength: 1
                            type: string
                          maxItems: 256
                          type: array
                        requestsAtOnce:
                          description: "The max number of concurrent requests across all nodes, from 1 to 1000000. Unlimited by default."
                          format: int64
                          maximum: 1000000
                          minimum: 1
                          type: integer
                        routes:
                          description: "The allowed routes, as `namespace/name` or as names in the Consumer's namespace. If empty, all are allowed. At most 256."
                          items:
                            maxLength: 256
                            minLength: 1
                            type: string
                          maxItems: 256
                          type: array
                      type: object
                    name:
                      description: The name of the key in budgets and in the ledger. Must be a DNS label of at most 63 characters.
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                      type: string
                    notAfter:
                      description: "The time (RFC 3339) at which the key expires. By default, it never expires."
                      format: date-time
                      type: string
                    secretRef:
                      description: "The Secret that holds the key. Exactly one of `secretRef` and `hash` must be set."
                      properties:
                        key:
                          description: The key of the entry in the Secret.
                          maxLength: 253
                          minLength: 1
                          type: string
                        name:
                          description: Name of the Secret.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      - key
                      type: object
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: "must have exactly one of secretRef, hash"
                    rule: "has(self.secretRef) != has(self.hash)"
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              jwt:
                description: Identifies the consumer by the issuer and subject of a JWT.
                properties:
                  issuer:
                    description: "The token's `iss` claim. Must equal the issuer of a JWT provider in a SecurityPolicy."
                    maxLength: 253
                    minLength: 1
                    type: string
                  subject:
                    description: "The token's `sub` claim."
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - issuer
                - subject
                type: object
              labels:
                additionalProperties:
                  maxLength: 128
                  minLength: 1
                  type: string
                description: Additional attributes that budgets can match or be split by. At most 32.
                maxProperties: 32
                type: object
              limitedTo:
                description: "Restricts the consumer's models, routes, Gateways and concurrency. `*` in a name matches any sequence of characters. Unrestricted by default."
                properties:
                  gateways:
                    description: "The allowed Gateways, in the same format as `routes`. If empty, all are allowed. At most 64."
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                  models:
                    description: "The allowed models. If empty, all are allowed. At most 256."
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                  requestsAtOnce:
                    description: "The max number of concurrent requests across all nodes, from 1 to 1000000. Unlimited by default."
                    format: int64
                    maximum: 1000000
                    minimum: 1
                    type: integer
                  routes:
                    description: "The allowed routes, as `namespace/name` or as names in the Consumer's namespace. If empty, all are allowed. At most 256."
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                type: object
              organization:
                description: "The consumer's organization. At most 128 characters."
                maxLength: 128
                minLength: 1
                type: string
              team:
                description: "The consumer's team. At most 128 characters."
                maxLength: 128
                minLength: 1
                type: string
              trustedForEndUsers:
                description: "If true, the gateway trusts the end user named in this consumer's requests (`user`, `safety_identifier`, or Anthropic's `metadata.user_id`), and budgets per endUser count each one separately. Otherwise the consumer itself counts as the end user."
                type: boolean
              user:
                description: The user that the consumer represents. At most 128 characters.
                maxLength: 128
                minLength: 1
                type: string
            type: object
          status:
            description: "The status of the resource, set by the gateway."
            properties:
              conditions:
                description: "The conditions of the resource, with the latest one last."
                items:
                  description: "One aspect of the resource's current state."
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: A human-readable explanation.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation that the condition is based on.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: A machine-readable reason.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "Type of the condition: Accepted or NotAccepted."
                      maxLength: 316
                      pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: budgets.tollgate.dev
spec:
  group: tollgate.dev
  names:
    kind: Budget
    listKind: BudgetList
    plural: budgets
    singular: budget
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Type of the latest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "Limits requests, tokens or cost in a time window, in total or separately per team, user, model or other dimension."
        properties:
          apiVersion:
            description: API group and version of this object.
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: "Limits requests, tokens or cost in a time window, in total or separately per team, user, model or other dimension."
            properties:
              enforcement:
                description: "How the limit is enforced. `strict`, the default, reserves a request's cost before admitting it. `{bounded: {perNode: amount}}` lets each node exceed the limit by that amount. `shadow` only counts."
                x-kubernetes-preserve-unknown-fields: true
              limit:
                description: "The limit of each bucket: an integer with an optional suffix k, M or G. For the unit cost, an amount of money such as `250.00 USD`."
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: must be a non-negative integer or a non-empty string
                  rule: "string(self) != '' && !string(self).startsWith('-')"
              match:
                description: "Selects the requests that the budget applies to. All conditions must match, and `*` in a value matches any sequence of characters. Defaults to all requests."
                properties:
                  backends:
                    description: "The selected AIServiceBackend must match one of these, in the same format as `routes`. At most 256."
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                  consumer:
                    description: "The Consumer, as `namespace/name`, or as a name in the Budget's namespace."
                    maxLength: 256
                    minLength: 1
                    type: string
                  endUser:
                    description: "The end user named in a request from a Consumer with trustedForEndUsers. For other Consumers, the Consumer's name is used as the end user."
                    maxLength: 256
                    minLength: 1
                    type: string
                  headers:
                    description: Request headers that must all match. At most 16.
                    items:
                      description: A header condition.
                      properties:
                        name:
                          description: Name of the header.
                          maxLength: 256
                          minLength: 1
                          pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                          type: string
                        value:
                          description: "The value to match. `*` matches any sequence of characters."
                          maxLength: 256
                          minLength: 1
                          type: string
                      required:
                      - name
                      - value
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  labels:
                    additionalProperties:
                      maxLength: 256
                      minLength: 1
                      type: string
                    description: Labels that the consumer must have. At most 8.
                    maxProperties: 8
                    type: object
                  models:
                    description: The requested model must match one of these. At most 256.
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                  organization:
                    description: "The consumer's organization."
                    maxLength: 256
                    minLength: 1
                    type: string
                  routes:
                    description: "The selected AIGatewayRoute must match one of these, given as `namespace/name` or as a name in the Budget's namespace. At most 256."
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                  team:
                    description: "The consumer's team."
                    maxLength: 256
                    minLength: 1
                    type: string
                  user:
                    description: "The consumer's user."
                    maxLength: 256
                    minLength: 1
                    type: string
                type: object
              onExhausted:
                default: Refuse
                description: "The action for a request that exceeds the budget. Refuse, the default, refuses it. NextPriority sends it to the backends of the next priority."
                enum:
                - Refuse
                - NextPriority
                type: string
              per:
                description: "The dimensions that split the budget into separate buckets: organization, team, user, consumer, endUser, apiKey, model, route, backend, header:NAME or label:NAME. If empty, all requests share one bucket. At most 8."
                items:
                  description: A dimension that splits a budget into buckets.
                  maxLength: 264
                  pattern: "^(organization|team|user|consumer|endUser|apiKey|model|route|backend|header:[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+|label:[!-~]+)$"
                  type: string
                maxItems: 8
                type: array
                x-kubernetes-list-type: set
              reservation:
                default: Adaptive
                description: "How much a request reserves. With Adaptive, the default, a request reserves an estimate of its usage when little budget remains. With Full, it always reserves the worst case, so that the provider's bill cannot exceed the reservation."
                enum:
                - Adaptive
                - Full
                type: string
              reserved:
                additionalProperties:
                  x-kubernetes-int-or-string: true
                description: "The part of each bucket that only one region may spend, keyed by region name (the --region flag of the nodes). The amounts have the same format as `limit`, and their sum must not exceed `limit`. Not supported for rolling windows. At most 64 regions."
                maxProperties: 64
                type: object
              unit:
                description: "The unit to count: requests, inputTokens, outputTokens, totalTokens, cachedInputTokens, reasoningTokens, cost, or {cel: expression}. An expression has the same variables as an AIGatewayRoute's llmRequestCosts."
                x-kubernetes-preserve-unknown-fields: true
              window:
                description: "When the budget resets. Exactly one of `every`, `rolling` and `lifetime` must be set."
                properties:
                  burst:
                    description: "The max amount that can be spent at once. Requires `rolling`. Defaults to `limit`."
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a non-negative integer or a non-empty string
                      rule: "string(self) != '' && !string(self).startsWith('-')"
                  day:
                    description: "The day on which the window starts: a name such as Wednesday for a week, or 1 to 31 for a month or year. In a shorter month, the last day is used. Defaults to Monday or 1."
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: "must be a day of the month from 1 to 31, or a weekday name such as Monday"
                      rule: "string(self).matches('^([1-9]|[12][0-9]|3[01]|(Mon|Tues|Wednes|Thurs|Fri|Satur|Sun)day)$')"
                  every:
                    description: "Resets the budget at the start of each second, minute, hour, day, week, month or year."
                    enum:
                    - second
                    - minute
                    - hour
                    - day
                    - week
                    - month
                    - year
                    type: string
                  hour:
                    description: "The hour at which a day, week, month or year starts, from 0 to 23. Defaults to 0."
                    format: int64
                    maximum: 23
                    minimum: 0
                    type: integer
                  lifetime:
                    description: The budget never resets. Must be true if set.
                    type: boolean
                    x-kubernetes-validations:
                    - message: lifetime must be true if set
                      rule: self
                  month:
                    description: "The month in which a year starts, from 1 to 12. Defaults to 1."
                    format: int64
                    maximum: 12
                    minimum: 1
                    type: integer
                  rolling:
                    description: "Refills the budget continuously, at a rate of `limit` per this duration."
                    pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                    type: string
                  timeZone:
                    description: "The IANA time zone of the calendar. Requires `every`. Defaults to UTC."
                    maxLength: 64
                    minLength: 1
                    type: string
                type: object
                x-kubernetes-validations:
                - message: "must have exactly one of every, rolling, lifetime"
                  rule: "[has(self.every), has(self.rolling), has(self.lifetime)].filter(present, present).size() == 1"
                - message: "timeZone requires the field 'every'"
                  rule: "!has(self.timeZone) || has(self.every)"
                - message: "burst requires the field 'rolling'"
                  rule: "!has(self.burst) || has(self.rolling)"
                - fieldPath: ".hour"
                  message: "hour can only be set with every: day, week, month or year"
                  rule: "!has(self.hour) || has(self.every) && self.every in ['day', 'week', 'month', 'year']"
                - fieldPath: ".day"
                  message: "day must be a weekday name with every: week, or a number with every: month or year"
                  rule: "!has(self.day) || has(self.every) && (string(self.day).endsWith('day') ? self.every == 'week' : self.every in ['month', 'year'])"
                - fieldPath: ".month"
                  message: "month can only be set with every: year"
                  rule: "!has(self.month) || has(self.every) && self.every == 'year'"
            required:
            - unit
            - limit
            - window
            type: object
          status:
            description: "The status of the resource, set by the gateway."
            properties:
              conditions:
                description: "The conditions of the resource, with the latest one last."
                items:
                  description: "One aspect of the resource's current state."
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: A human-readable explanation.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation that the condition is based on.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: A machine-readable reason.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "Type of the condition: Accepted or NotAccepted."
                      maxLength: 316
                      pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: pricelists.tollgate.dev
spec:
  group: tollgate.dev
  names:
    kind: PriceList
    listKind: PriceListList
    plural: pricelists
    singular: pricelist
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Type of the latest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "Model prices, limits and capabilities. The most specific entry in effect applies: first an entry that sets `backends`, then `vendor`, then `provider`, then none of these. At each level, an exact model name takes precedence over a pattern, and a longer pattern over a shorter pattern."
        properties:
          apiVersion:
            description: API group and version of this object.
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: "Model prices, limits and capabilities. The most specific entry in effect applies: first an entry that sets `backends`, then `vendor`, then `provider`, then none of these. At each level, an exact model name takes precedence over a pattern, and a longer pattern over a shorter pattern."
            properties:
              builtIn:
                default: Keep
                description: "Whether the built-in prices apply to models that no PriceList covers. If any PriceList sets Drop, the built-in prices are disabled for all models. Defaults to Keep."
                enum:
                - Keep
                - Drop
                type: string
              currency:
                default: USD
                description: "The currency of all prices. Only USD, the default, is supported."
                enum:
                - USD
                type: string
              layer:
                default: Override
                description: "The list's precedence. An Override list, the default, takes precedence over the model catalog. A Catalog list extends the built-in catalog, and is written by `tollgate prices import`. A Fallback list applies to models that have no other price, and their ledger rows are marked as provisional."
                enum:
                - Override
                - Catalog
                - Fallback
                type: string
              prices:
                description: "The price entries. Each price is a decimal string, such as `\"1.25\"`. From 1 to 1024 entries."
                items:
                  description: "The prices, limits and capabilities of one or more models. A limit or capability that is not set comes from the next matching entry."
                  properties:
                    backends:
                      description: "The AIServiceBackends, as `namespace/name` or as names in the PriceList's namespace. Mutually exclusive with `provider`. Defaults to all backends. From 1 to 64."
                      items:
                        maxLength: 256
                        minLength: 1
                        type: string
                      maxItems: 64
                      minItems: 1
                      type: array
                    contextWindow:
                      description: "The max input tokens. Budgets reserve this for input of unknown size. Defaults to 1,048,576."
                      format: int64
                      maximum: 4294967295
                      minimum: 1
                      type: integer
                    hiddenReasoning:
                      description: Whether the model can bill reasoning that it does not stream. Defaults to true.
                      type: boolean
                    imageTokens:
                      description: How many tokens an input image costs.
                      properties:
                        base:
                          description: Tokens for any image.
                          format: int64
                          maximum: 4294967295
                          minimum: 0
                          type: integer
                        lowDetail:
                          description: "Tokens of an image with `detail: low`, if that is a fixed amount."
                          format: int64
                          maximum: 4294967295
                          minimum: 0
                          type: integer
                        max:
                          description: "Tokens of the largest image, which are reserved for an image of unknown size."
                          format: int64
                          maximum: 4294967295
                          minimum: 0
                          type: integer
                        perHundredTiles:
                          description: Tokens per hundred tiles. Defaults to 0.
                          format: int64
                          maximum: 4294967295
                          minimum: 0
                          type: integer
                        tilePixels:
                          description: "The side of a tile, in pixels. Defaults to 1."
                          format: int64
                          maximum: 4294967295
                          minimum: 1
                          type: integer
                      required:
                      - base
                      - max
                      type: object
                    maxOutputTokens:
                      description: "The max output tokens. Budgets reserve this for a request without an output cap. Defaults to 131,072."
                      format: int64
                      maximum: 4294967295
                      minimum: 1
                      type: integer
                    models:
                      description: "The model names, as sent to the upstream. `*` matches any sequence of characters. From 1 to 64."
                      items:
                        maxLength: 256
                        minLength: 1
                        type: string
                      maxItems: 64
                      minItems: 1
                      type: array
                    notAfter:
                      description: "The last day on which the prices apply (YYYY-MM-DD, UTC)."
                      pattern: "^[0-9]{4}-[0-9]{2}-[0-9]{2}$"
                      type: string
                    notBefore:
                      description: "The first day on which the prices apply (YYYY-MM-DD, UTC)."
                      pattern: "^[0-9]{4}-[0-9]{2}-[0-9]{2}$"
                      type: string
                    onDisconnect:
                      description: "Whether the provider keeps generating and billing after the gateway disconnects. With Stops and no hidden reasoning, a reservation can start small and grow. With Continues, Tollgate reads the rest of an abandoned response to record its usage. If not set, Tollgate reads the rest when a budget limits the output."
                      enum:
                      - Stops
                      - Continues
                      type: string
                    perMillionTokens:
                      description: "Prices per million tokens. If only `perRequest` is set, tokens are free, as for MCP tools."
                      properties:
                        audioInput:
                          description: "The price of audio input tokens. Defaults to `input`."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        audioOutput:
                          description: "The price of audio output tokens. Defaults to `output`."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        cacheCreationInput:
                          description: "The price of input tokens written to the provider's cache. Defaults to `input`."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        cachedAudioInput:
                          description: "The price of audio input tokens read from the provider's cache. Defaults to `audioInput`."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        cachedImageInput:
                          description: "The price of image input tokens read from the provider's cache. Defaults to `imageInput`."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        cachedInput:
                          description: "The price of input tokens read from the provider's cache. Defaults to `input`."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        hourCacheInput:
                          description: "The price of input tokens that are cached for an hour or more instead of minutes. Defaults to `cacheCreationInput`."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        imageInput:
                          description: "The price of image input tokens. Defaults to `input`."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        imageOutput:
                          description: "The price of image output tokens. Defaults to `output`."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        input:
                          description: The price of input tokens.
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        output:
                          description: "The price of output tokens. Defaults to 0, as for embeddings."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        reasoning:
                          description: "The price of reasoning tokens. Defaults to `output`."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                      required:
                      - input
                      type: object
                    perRequest:
                      description: "The price per request or MCP tool call, in addition to token prices."
                      maxLength: 32
                      minLength: 1
                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                      type: string
                    perThousandCalls:
                      description: "Prices per thousand calls of provider-hosted tools, in addition to token prices. A tool without a price costs only its tokens."
                      properties:
                        fileSearch:
                          description: "The price of OpenAI's file searches."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        webSearch:
                          description: "The price of web searches (Anthropic, OpenAI) and of Google's grounding. Gemini 2.5 and earlier count one call for each request that searched."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                      type: object
                    provider:
                      description: Restricts the entry to backends with this API schema. Defaults to all schemas.
                      enum:
                      - OpenAI
                      - Cohere
                      - AWSBedrock
                      - AzureOpenAI
                      - GCPVertexAI
                      - GCPAnthropic
                      - Anthropic
                      - AWSAnthropic
                      - AWSOpenAI
                      - TypeSafe
                      type: string
                    serviceTiers:
                      description: Prices for responses that the provider bills under another service tier. Unlisted tiers use the standard prices. At most 16.
                      items:
                        description: "The prices of a provider's service tier."
                        properties:
                          factor:
                            description: "A multiplier for the standard token prices, such as 0.5. Exactly one of `factor` and `perMillionTokens` must be set."
                            maxLength: 32
                            minLength: 1
                            pattern: "^[0-9]+(\\.[0-9]+)?$"
                            type: string
                          name:
                            description: "The tier's name in the provider's responses: `priority`, `flex`, `fast` or `batch`. For Anthropic's US-only inference, `us`."
                            maxLength: 15
                            minLength: 1
                            pattern: "^[a-z0-9_-]+$"
                            type: string
                          perMillionTokens:
                            description: Prices per million tokens in this service tier.
                            properties:
                              audioInput:
                                description: "The price of audio input tokens. Defaults to `input`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              audioOutput:
                                description: "The price of audio output tokens. Defaults to `output`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              cacheCreationInput:
                                description: "The price of input tokens written to the provider's cache. Defaults to `input`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              cachedAudioInput:
                                description: "The price of audio input tokens read from the provider's cache. Defaults to `audioInput`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              cachedImageInput:
                                description: "The price of image input tokens read from the provider's cache. Defaults to `imageInput`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              cachedInput:
                                description: "The price of input tokens read from the provider's cache. Defaults to `input`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              hourCacheInput:
                                description: "The price of input tokens that are cached for an hour or more instead of minutes. Defaults to `cacheCreationInput`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              imageInput:
                                description: "The price of image input tokens. Defaults to `input`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              imageOutput:
                                description: "The price of image output tokens. Defaults to `output`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              input:
                                description: The price of input tokens.
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              output:
                                description: "The price of output tokens. Defaults to 0, as for embeddings."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              reasoning:
                                description: "The price of reasoning tokens. Defaults to `output`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                            required:
                            - input
                            type: object
                          tiers:
                            description: "Prices for requests with long inputs, in ascending order of length. Requires `perMillionTokens`. At most 16."
                            items:
                              description: Prices for requests with long inputs.
                              properties:
                                overInputTokens:
                                  description: The tier applies to requests with more input tokens than this.
                                  format: int64
                                  maximum: 4294967295
                                  minimum: 1
                                  type: integer
                                perMillionTokens:
                                  description: Prices per million tokens in this tier.
                                  properties:
                                    audioInput:
                                      description: "The price of audio input tokens. Defaults to `input`."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    audioOutput:
                                      description: "The price of audio output tokens. Defaults to `output`."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    cacheCreationInput:
                                      description: "The price of input tokens written to the provider's cache. Defaults to `input`."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    cachedAudioInput:
                                      description: "The price of audio input tokens read from the provider's cache. Defaults to `audioInput`."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    cachedImageInput:
                                      description: "The price of image input tokens read from the provider's cache. Defaults to `imageInput`."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    cachedInput:
                                      description: "The price of input tokens read from the provider's cache. Defaults to `input`."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    hourCacheInput:
                                      description: "The price of input tokens that are cached for an hour or more instead of minutes. Defaults to `cacheCreationInput`."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    imageInput:
                                      description: "The price of image input tokens. Defaults to `input`."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    imageOutput:
                                      description: "The price of image output tokens. Defaults to `output`."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    input:
                                      description: The price of input tokens.
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    output:
                                      description: "The price of output tokens. Defaults to 0, as for embeddings."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    reasoning:
                                      description: "The price of reasoning tokens. Defaults to `output`."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                  required:
                                  - input
                                  type: object
                              required:
                              - overInputTokens
                              - perMillionTokens
                              type: object
                            maxItems: 16
                            type: array
                        required:
                        - name
                        type: object
                        x-kubernetes-validations:
                        - message: "must have exactly one of factor, perMillionTokens"
                          rule: "has(self.factor) != has(self.perMillionTokens)"
                        - message: tiers requires perMillionTokens
                          rule: "!has(self.tiers) || has(self.perMillionTokens)"
                      maxItems: 16
                      type: array
                      x-kubernetes-list-map-keys:
                      - name
                      x-kubernetes-list-type: map
                    tiers:
                      description: "Prices for requests with long inputs, in ascending order of length. A tier applies to all tokens of the request. At most 16."
                      items:
                        description: Prices for requests with long inputs.
                        properties:
                          overInputTokens:
                            description: The tier applies to requests with more input tokens than this.
                            format: int64
                            maximum: 4294967295
                            minimum: 1
                            type: integer
                          perMillionTokens:
                            description: Prices per million tokens in this tier.
                            properties:
                              audioInput:
                                description: "The price of audio input tokens. Defaults to `input`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              audioOutput:
                                description: "The price of audio output tokens. Defaults to `output`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              cacheCreationInput:
                                description: "The price of input tokens written to the provider's cache. Defaults to `input`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              cachedAudioInput:
                                description: "The price of audio input tokens read from the provider's cache. Defaults to `audioInput`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              cachedImageInput:
                                description: "The price of image input tokens read from the provider's cache. Defaults to `imageInput`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              cachedInput:
                                description: "The price of input tokens read from the provider's cache. Defaults to `input`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              hourCacheInput:
                                description: "The price of input tokens that are cached for an hour or more instead of minutes. Defaults to `cacheCreationInput`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              imageInput:
                                description: "The price of image input tokens. Defaults to `input`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              imageOutput:
                                description: "The price of image output tokens. Defaults to `output`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              input:
                                description: The price of input tokens.
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              output:
                                description: "The price of output tokens. Defaults to 0, as for embeddings."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              reasoning:
                                description: "The price of reasoning tokens. Defaults to `output`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                            required:
                            - input
                            type: object
                        required:
                        - overInputTokens
                        - perMillionTokens
                        type: object
                      maxItems: 16
                      type: array
                    vendor:
                      description: "Restricts the entry to backends of this vendor, which is recognized by the backend's host, name or schema."
                      enum:
                      - openai
                      - azure
                      - anthropic
                      - google
                      - vertex
                      - aws
                      - cohere
                      - typesafe
                      - xai
                      - deepseek
                      - mistral
                      - groq
                      - together
                      - openrouter
                      type: string
                  required:
                  - models
                  type: object
                  x-kubernetes-validations:
                  - message: backends and provider are mutually exclusive
                    rule: "!(has(self.backends) && has(self.provider))"
                  - message: vendor cannot be combined with backends or provider
                    rule: "!has(self.vendor) || !(has(self.backends) || has(self.provider))"
                  - message: perMillionTokens or perRequest is required
                    rule: "has(self.perMillionTokens) || has(self.perRequest) || !has(self.perThousandCalls) && (has(self.contextWindow) || has(self.maxOutputTokens) || has(self.hiddenReasoning) || has(self.onDisconnect) || has(self.imageTokens))"
                maxItems: 1024
                minItems: 1
                type: array
            required:
            - prices
            type: object
          status:
            description: "The status of the resource, set by the gateway."
            properties:
              conditions:
                description: "The conditions of the resource, with the latest one last."
                items:
                  description: "One aspect of the resource's current state."
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: A human-readable explanation.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation that the condition is based on.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: A machine-readable reason.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "Type of the condition: Accepted or NotAccepted."
                      maxLength: 316
                      pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
