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
                description: "The routing rules. If several rules match, the most specific name in `models` wins. Among rules with `matches`, the match with the most headers wins, then the first rule. At most 15 in Kubernetes, and 1,000 in a file."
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
                            default: 0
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
                    firstOutputTimeout:
                      description: How long a stream may take to its first output while another backend is left to try. Keep-alives do not count as output. No limit when absent or 0s.
                      pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                      type: string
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
                      default: Envoy AI Gateway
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
                description: "The routing rules. If several rules match, the most specific name in `models` wins. Among rules with `matches`, the match with the most headers wins, then the first rule. At most 15 in Kubernetes, and 1,000 in a file."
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
                            default: 0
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
                    firstOutputTimeout:
                      description: How long a stream may take to its first output while another backend is left to try. Keep-alives do not count as output. No limit when absent or 0s.
                      pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                      type: string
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
                      default: Envoy AI Gateway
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
                        description: "The profile to read from the file. It has keys, or a `role_arn` to assume. Defaults to `default`."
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
                description: "Credentials for obtaining Microsoft Entra access tokens. If no source is set, the node's workload identity or managed identity is used."
                properties:
                  clientID:
                    description: The client ID of the Entra application or of the managed identity.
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
                - message: "must have at most one of clientSecretRef, oidcExchangeToken"
                  rule: "!(has(self.clientSecretRef) && has(self.oidcExchangeToken))"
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
              openAICredentials:
                description: Credentials for obtaining OpenAI access tokens by workload identity federation.
                properties:
                  organization:
                    description: Sent in the OpenAI-Organization header.
                    minLength: 1
                    type: string
                  project:
                    description: Sent in the OpenAI-Project header.
                    minLength: 1
                    type: string
                  workloadIdentityFederationConfig:
                    description: Exchanges a token of another identity provider for an OpenAI access token.
                    properties:
                      identityProviderID:
                        description: The ID of the identity provider at OpenAI.
                        minLength: 1
                        type: string
                      serviceAccountID:
                        description: The ID of the service account at OpenAI.
                        minLength: 1
                        type: string
                      subjectToken:
                        description: The token to exchange.
                        properties:
                          oidcExchangeToken:
                            description: A token from an OIDC provider.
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
                          spiffeJWTSVID:
                            description: A JWT from the SPIFFE Workload API. Not supported.
                            x-kubernetes-preserve-unknown-fields: true
                        type: object
                      tokenURL:
                        description: "The URL of the token exchange. Defaults to OpenAI's."
                        pattern: "^https?://[^/?#]+"
                        type: string
                    required:
                    - identityProviderID
                    - serviceAccountID
                    - subjectToken
                    type: object
                required:
                - workloadIdentityFederationConfig
                type: object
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
                - OpenAICredentials
                type: string
            required:
            - type
            type: object
            x-kubernetes-validations:
            - message: type APIKey requires apiKey and no other credential
              rule: "self.type != 'APIKey' || (has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey) && !has(self.openAICredentials))"
            - message: type AWSCredentials requires awsCredentials and no other credential
              rule: "self.type != 'AWSCredentials' || (has(self.awsCredentials) && !has(self.apiKey) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey) && !has(self.openAICredentials))"
            - message: type AzureAPIKey requires azureAPIKey and no other credential
              rule: "self.type != 'AzureAPIKey' || (has(self.azureAPIKey) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey) && !has(self.openAICredentials))"
            - message: type AzureCredentials requires azureCredentials and no other credential
              rule: "self.type != 'AzureCredentials' || (has(self.azureCredentials) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey) && !has(self.openAICredentials))"
            - message: type GCPCredentials requires gcpCredentials and no other credential
              rule: "self.type != 'GCPCredentials' || (has(self.gcpCredentials) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.anthropicAPIKey) && !has(self.openAICredentials))"
            - message: type AnthropicAPIKey requires anthropicAPIKey and no other credential
              rule: "self.type != 'AnthropicAPIKey' || (has(self.anthropicAPIKey) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.openAICredentials))"
            - message: type OpenAICredentials requires openAICredentials and no other credential
              rule: "self.type != 'OpenAICredentials' || (has(self.openAICredentials) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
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
                        description: "The profile to read from the file. It has keys, or a `role_arn` to assume. Defaults to `default`."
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
                description: "Credentials for obtaining Microsoft Entra access tokens. If no source is set, the node's workload identity or managed identity is used."
                properties:
                  clientID:
                    description: The client ID of the Entra application or of the managed identity.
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
                - message: "must have at most one of clientSecretRef, oidcExchangeToken"
                  rule: "!(has(self.clientSecretRef) && has(self.oidcExchangeToken))"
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
              openAICredentials:
                description: Credentials for obtaining OpenAI access tokens by workload identity federation.
                properties:
                  organization:
                    description: Sent in the OpenAI-Organization header.
                    minLength: 1
                    type: string
                  project:
                    description: Sent in the OpenAI-Project header.
                    minLength: 1
                    type: string
                  workloadIdentityFederationConfig:
                    description: Exchanges a token of another identity provider for an OpenAI access token.
                    properties:
                      identityProviderID:
                        description: The ID of the identity provider at OpenAI.
                        minLength: 1
                        type: string
                      serviceAccountID:
                        description: The ID of the service account at OpenAI.
                        minLength: 1
                        type: string
                      subjectToken:
                        description: The token to exchange.
                        properties:
                          oidcExchangeToken:
                            description: A token from an OIDC provider.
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
                          spiffeJWTSVID:
                            description: A JWT from the SPIFFE Workload API. Not supported.
                            x-kubernetes-preserve-unknown-fields: true
                        type: object
                      tokenURL:
                        description: "The URL of the token exchange. Defaults to OpenAI's."
                        pattern: "^https?://[^/?#]+"
                        type: string
                    required:
                    - identityProviderID
                    - serviceAccountID
                    - subjectToken
                    type: object
                required:
                - workloadIdentityFederationConfig
                type: object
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
                - OpenAICredentials
                type: string
            required:
            - type
            type: object
            x-kubernetes-validations:
            - message: type APIKey requires apiKey and no other credential
              rule: "self.type != 'APIKey' || (has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey) && !has(self.openAICredentials))"
            - message: type AWSCredentials requires awsCredentials and no other credential
              rule: "self.type != 'AWSCredentials' || (has(self.awsCredentials) && !has(self.apiKey) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey) && !has(self.openAICredentials))"
            - message: type AzureAPIKey requires azureAPIKey and no other credential
              rule: "self.type != 'AzureAPIKey' || (has(self.azureAPIKey) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey) && !has(self.openAICredentials))"
            - message: type AzureCredentials requires azureCredentials and no other credential
              rule: "self.type != 'AzureCredentials' || (has(self.azureCredentials) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey) && !has(self.openAICredentials))"
            - message: type GCPCredentials requires gcpCredentials and no other credential
              rule: "self.type != 'GCPCredentials' || (has(self.gcpCredentials) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.anthropicAPIKey) && !has(self.openAICredentials))"
            - message: type AnthropicAPIKey requires anthropicAPIKey and no other credential
              rule: "self.type != 'AnthropicAPIKey' || (has(self.anthropicAPIKey) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.openAICredentials))"
            - message: type OpenAICredentials requires openAICredentials and no other credential
              rule: "self.type != 'OpenAICredentials' || (has(self.openAICredentials) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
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
                      default: ""
                      description: Group of the backend. Defaults to the core group.
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      default: Service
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
                      default: "/mcp"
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
                              default: Always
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
                                  description: "The profile to read from the file. It has keys, or a `role_arn` to assume. Defaults to `default`."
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
                        userSignIn:
                          description: Has each user sign in to the server with their own account. The gateway stores and refreshes their tokens.
                          properties:
                            clientID:
                              description: "The ID of a client that you have registered at the issuer. If not set, the gateway registers itself."
                              minLength: 1
                              type: string
                            clientSecretRef:
                              description: "The Secret that holds that client's secret under the key clientSecret."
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
                            issuer:
                              description: "The authorization server's issuer URL. Defaults to the first one that the MCP server names. It must be set for a private address other than the MCP server's own, and with `clientID`."
                              type: string
                            omitResource:
                              description: "Omits the `resource` parameter (RFC 8707), for an authorization server that rejects it."
                              type: boolean
                            resource:
                              description: "The server's public URL, which tokens are issued for. Defaults to the Backend's address and `path`. It must be set for a Service."
                              type: string
                            scopes:
                              description: The scopes to request. Defaults to those that the MCP server asks for.
                              items:
                                type: string
                              type: array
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
                    default: Deny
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
                          default: Allow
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
                default: "/mcp"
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
                        default: Deny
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
                              default: Allow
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
                                            default: String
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
                    description: "External authorization, in Envoy Gateway's format."
                    properties:
                      bodyToExtAuth:
                        description: Also sends the request body.
                        properties:
                          maxRequestBytes:
                            description: A request with a larger body is refused with status 413.
                            format: int64
                            maximum: 4294967295
                            minimum: 1
                            type: integer
                        required:
                        - maxRequestBytes
                        type: object
                      contextExtensions:
                        description: Values that a gRPC service receives with each check.
                        items:
                          description: A named value for a gRPC service.
                          properties:
                            name:
                              description: The name of the value.
                              type: string
                            type:
                              description: Value or ValueRef.
                              type: string
                            value:
                              description: The value.
                              type: string
                            valueRef:
                              description: A key of a ConfigMap or Secret in the same namespace.
                              x-kubernetes-preserve-unknown-fields: true
                          required:
                          - name
                          type: object
                        maxItems: 64
                        type: array
                      failOpen:
                        description: "If true, requests are allowed when the service fails."
                        type: boolean
                      grpc:
                        description: "A service that implements Envoy's `envoy.service.auth.v3.Authorization`."
                        properties:
                          backendRef:
                            description: "A Service or Backend, as used in older manifests."
                            properties:
                              filters:
                                description: Filters for this backend only. Only header changes are supported.
                                items:
                                  description: A filter that modifies a request or its response.
                                  properties:
                                    cors:
                                      description: CORS settings. Not supported as a filter.
                                      x-kubernetes-preserve-unknown-fields: true
                                    extensionRef:
                                      description: An implementation-specific filter. Not supported.
                                      x-kubernetes-preserve-unknown-fields: true
                                    externalAuth:
                                      description: External authorization. Not supported.
                                      x-kubernetes-preserve-unknown-fields: true
                                    requestHeaderModifier:
                                      description: Changes to the request headers.
                                      properties:
                                        add:
                                          description: Headers to append to existing values. At most 16.
                                          items:
                                            description: A header name and value.
                                            properties:
                                              name:
                                                description: Name of the header.
                                                maxLength: 256
                                                minLength: 1
                                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                type: string
                                              value:
                                                description: Value of the header.
                                                maxLength: 4096
                                                minLength: 1
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 16
                                          type: array
                                        remove:
                                          description: Names of headers to remove. At most 16.
                                          items:
                                            type: string
                                          maxItems: 16
                                          type: array
                                        set:
                                          description: "Headers to set, replacing existing values. At most 16."
                                          items:
                                            description: A header name and value.
                                            properties:
                                              name:
                                                description: Name of the header.
                                                maxLength: 256
                                                minLength: 1
                                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                type: string
                                              value:
                                                description: Value of the header.
                                                maxLength: 4096
                                                minLength: 1
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 16
                                          type: array
                                      type: object
                                    requestMirror:
                                      description: Mirrors requests to a second backend. Not supported.
                                      x-kubernetes-preserve-unknown-fields: true
                                    requestRedirect:
                                      description: Responds with a redirect.
                                      properties:
                                        hostname:
                                          description: The hostname of the redirect URL.
                                          maxLength: 253
                                          minLength: 1
                                          pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                          type: string
                                        path:
                                          description: The path of the redirect URL.
                                          properties:
                                            replaceFullPath:
                                              description: The replacement for the full path.
                                              type: string
                                            replacePrefixMatch:
                                              description: The replacement for the prefix that the rule matched.
                                              type: string
                                            type:
                                              description: ReplaceFullPath or ReplacePrefixMatch.
                                              type: string
                                          required:
                                          - type
                                          type: object
                                        port:
                                          description: The port of the redirect URL.
                                          format: int32
                                          maximum: 65535
                                          minimum: 1
                                          type: integer
                                        scheme:
                                          description: "The scheme of the redirect URL: `http` or `https`."
                                          type: string
                                        statusCode:
                                          description: "The status code, from 301 to 308. Defaults to 302."
                                          format: int32
                                          maximum: 308
                                          minimum: 301
                                          type: integer
                                      type: object
                                    responseHeaderModifier:
                                      description: Changes to the response headers.
                                      properties:
                                        add:
                                          description: Headers to append to existing values. At most 16.
                                          items:
                                            description: A header name and value.
                                            properties:
                                              name:
                                                description: Name of the header.
                                                maxLength: 256
                                                minLength: 1
                                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                type: string
                                              value:
                                                description: Value of the header.
                                                maxLength: 4096
                                                minLength: 1
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 16
                                          type: array
                                        remove:
                                          description: Names of headers to remove. At most 16.
                                          items:
                                            type: string
                                          maxItems: 16
                                          type: array
                                        set:
                                          description: "Headers to set, replacing existing values. At most 16."
                                          items:
                                            description: A header name and value.
                                            properties:
                                              name:
                                                description: Name of the header.
                                                maxLength: 256
                                                minLength: 1
                                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                type: string
                                              value:
                                                description: Value of the header.
                                                maxLength: 4096
                                                minLength: 1
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 16
                                          type: array
                                      type: object
                                    type:
                                      description: "The filter type, which selects the field that configures the filter."
                                      type: string
                                    urlRewrite:
                                      description: "Rewrites the request's host or path."
                                      properties:
                                        hostname:
                                          description: The Host header to send to the backend.
                                          maxLength: 253
                                          minLength: 1
                                          pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                          type: string
                                        path:
                                          description: How to rewrite the path.
                                          properties:
                                            replaceFullPath:
                                              description: The replacement for the full path.
                                              type: string
                                            replacePrefixMatch:
                                              description: The replacement for the prefix that the rule matched.
                                              type: string
                                            type:
                                              description: ReplaceFullPath or ReplacePrefixMatch.
                                              type: string
                                          required:
                                          - type
                                          type: object
                                      type: object
                                  required:
                                  - type
                                  type: object
                                maxItems: 16
                                type: array
                              group:
                                default: ""
                                description: Group of the backend. Defaults to the core group.
                                maxLength: 253
                                pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                type: string
                              kind:
                                default: Service
                                description: "Kind of the backend. Defaults to `Service`."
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
                                description: "Namespace of the backend. Defaults to the route's namespace. Another namespace must have a ReferenceGrant."
                                maxLength: 63
                                minLength: 1
                                pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                type: string
                              port:
                                description: "The port, if the backend is a Service."
                                format: int32
                                maximum: 65535
                                minimum: 1
                                type: integer
                              weight:
                                default: 1
                                description: "Relative share of requests, from 0 to 1000000. Defaults to 1."
                                format: int64
                                maximum: 1000000
                                minimum: 0
                                type: integer
                            required:
                            - name
                            type: object
                          backendRefs:
                            description: "The Services or Backends, which are tried in order. At most 16."
                            items:
                              description: A reference to a backend of a rule.
                              properties:
                                filters:
                                  description: Filters for this backend only. Only header changes are supported.
                                  items:
                                    description: A filter that modifies a request or its response.
                                    properties:
                                      cors:
                                        description: CORS settings. Not supported as a filter.
                                        x-kubernetes-preserve-unknown-fields: true
                                      extensionRef:
                                        description: An implementation-specific filter. Not supported.
                                        x-kubernetes-preserve-unknown-fields: true
                                      externalAuth:
                                        description: External authorization. Not supported.
                                        x-kubernetes-preserve-unknown-fields: true
                                      requestHeaderModifier:
                                        description: Changes to the request headers.
                                        properties:
                                          add:
                                            description: Headers to append to existing values. At most 16.
                                            items:
                                              description: A header name and value.
                                              properties:
                                                name:
                                                  description: Name of the header.
                                                  maxLength: 256
                                                  minLength: 1
                                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                  type: string
                                                value:
                                                  description: Value of the header.
                                                  maxLength: 4096
                                                  minLength: 1
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            maxItems: 16
                                            type: array
                                          remove:
                                            description: Names of headers to remove. At most 16.
                                            items:
                                              type: string
                                            maxItems: 16
                                            type: array
                                          set:
                                            description: "Headers to set, replacing existing values. At most 16."
                                            items:
                                              description: A header name and value.
                                              properties:
                                                name:
                                                  description: Name of the header.
                                                  maxLength: 256
                                                  minLength: 1
                                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                  type: string
                                                value:
                                                  description: Value of the header.
                                                  maxLength: 4096
                                                  minLength: 1
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            maxItems: 16
                                            type: array
                                        type: object
                                      requestMirror:
                                        description: Mirrors requests to a second backend. Not supported.
                                        x-kubernetes-preserve-unknown-fields: true
                                      requestRedirect:
                                        description: Responds with a redirect.
                                        properties:
                                          hostname:
                                            description: The hostname of the redirect URL.
                                            maxLength: 253
                                            minLength: 1
                                            pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                            type: string
                                          path:
                                            description: The path of the redirect URL.
                                            properties:
                                              replaceFullPath:
                                                description: The replacement for the full path.
                                                type: string
                                              replacePrefixMatch:
                                                description: The replacement for the prefix that the rule matched.
                                                type: string
                                              type:
                                                description: ReplaceFullPath or ReplacePrefixMatch.
                                                type: string
                                            required:
                                            - type
                                            type: object
                                          port:
                                            description: The port of the redirect URL.
                                            format: int32
                                            maximum: 65535
                                            minimum: 1
                                            type: integer
                                          scheme:
                                            description: "The scheme of the redirect URL: `http` or `https`."
                                            type: string
                                          statusCode:
                                            description: "The status code, from 301 to 308. Defaults to 302."
                                            format: int32
                                            maximum: 308
                                            minimum: 301
                                            type: integer
                                        type: object
                                      responseHeaderModifier:
                                        description: Changes to the response headers.
                                        properties:
                                          add:
                                            description: Headers to append to existing values. At most 16.
                                            items:
                                              description: A header name and value.
                                              properties:
                                                name:
                                                  description: Name of the header.
                                                  maxLength: 256
                                                  minLength: 1
                                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                  type: string
                                                value:
                                                  description: Value of the header.
                                                  maxLength: 4096
                                                  minLength: 1
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            maxItems: 16
                                            type: array
                                          remove:
                                            description: Names of headers to remove. At most 16.
                                            items:
                                              type: string
                                            maxItems: 16
                                            type: array
                                          set:
                                            description: "Headers to set, replacing existing values. At most 16."
                                            items:
                                              description: A header name and value.
                                              properties:
                                                name:
                                                  description: Name of the header.
                                                  maxLength: 256
                                                  minLength: 1
                                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                  type: string
                                                value:
                                                  description: Value of the header.
                                                  maxLength: 4096
                                                  minLength: 1
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            maxItems: 16
                                            type: array
                                        type: object
                                      type:
                                        description: "The filter type, which selects the field that configures the filter."
                                        type: string
                                      urlRewrite:
                                        description: "Rewrites the request's host or path."
                                        properties:
                                          hostname:
                                            description: The Host header to send to the backend.
                                            maxLength: 253
                                            minLength: 1
                                            pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                            type: string
                                          path:
                                            description: How to rewrite the path.
                                            properties:
                                              replaceFullPath:
                                                description: The replacement for the full path.
                                                type: string
                                              replacePrefixMatch:
                                                description: The replacement for the prefix that the rule matched.
                                                type: string
                                              type:
                                                description: ReplaceFullPath or ReplacePrefixMatch.
                                                type: string
                                            required:
                                            - type
                                            type: object
                                        type: object
                                    required:
                                    - type
                                    type: object
                                  maxItems: 16
                                  type: array
                                group:
                                  default: ""
                                  description: Group of the backend. Defaults to the core group.
                                  maxLength: 253
                                  pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                  type: string
                                kind:
                                  default: Service
                                  description: "Kind of the backend. Defaults to `Service`."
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
                                  description: "Namespace of the backend. Defaults to the route's namespace. Another namespace must have a ReferenceGrant."
                                  maxLength: 63
                                  minLength: 1
                                  pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                  type: string
                                port:
                                  description: "The port, if the backend is a Service."
                                  format: int32
                                  maximum: 65535
                                  minimum: 1
                                  type: integer
                                weight:
                                  default: 1
                                  description: "Relative share of requests, from 0 to 1000000. Defaults to 1."
                                  format: int64
                                  maximum: 1000000
                                  minimum: 0
                                  type: integer
                              required:
                              - name
                              type: object
                            maxItems: 16
                            type: array
                          backendSettings:
                            description: Connection settings. Not supported.
                            x-kubernetes-preserve-unknown-fields: true
                          headersToBackend:
                            description: "For HTTP, the response headers that are set on an allowed request."
                            items:
                              maxLength: 256
                              minLength: 1
                              pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                              type: string
                            maxItems: 64
                            type: array
                          path:
                            description: "For HTTP, a prefix for the request's path."
                            type: string
                          pathOverride:
                            description: "For HTTP, a path that replaces the request's path."
                            type: string
                        type: object
                      headersToExtAuth:
                        description: "The request headers to send. By default, a gRPC service gets all, and an HTTP service gets Host and Authorization."
                        items:
                          maxLength: 256
                          minLength: 1
                          pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                          type: string
                        maxItems: 64
                        type: array
                      http:
                        description: "A service that receives the request's method and path, and allows the request with status 200."
                        properties:
                          backendRef:
                            description: "A Service or Backend, as used in older manifests."
                            properties:
                              filters:
                                description: Filters for this backend only. Only header changes are supported.
                                items:
                                  description: A filter that modifies a request or its response.
                                  properties:
                                    cors:
                                      description: CORS settings. Not supported as a filter.
                                      x-kubernetes-preserve-unknown-fields: true
                                    extensionRef:
                                      description: An implementation-specific filter. Not supported.
                                      x-kubernetes-preserve-unknown-fields: true
                                    externalAuth:
                                      description: External authorization. Not supported.
                                      x-kubernetes-preserve-unknown-fields: true
                                    requestHeaderModifier:
                                      description: Changes to the request headers.
                                      properties:
                                        add:
                                          description: Headers to append to existing values. At most 16.
                                          items:
                                            description: A header name and value.
                                            properties:
                                              name:
                                                description: Name of the header.
                                                maxLength: 256
                                                minLength: 1
                                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                type: string
                                              value:
                                                description: Value of the header.
                                                maxLength: 4096
                                                minLength: 1
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 16
                                          type: array
                                        remove:
                                          description: Names of headers to remove. At most 16.
                                          items:
                                            type: string
                                          maxItems: 16
                                          type: array
                                        set:
                                          description: "Headers to set, replacing existing values. At most 16."
                                          items:
                                            description: A header name and value.
                                            properties:
                                              name:
                                                description: Name of the header.
                                                maxLength: 256
                                                minLength: 1
                                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                type: string
                                              value:
                                                description: Value of the header.
                                                maxLength: 4096
                                                minLength: 1
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 16
                                          type: array
                                      type: object
                                    requestMirror:
                                      description: Mirrors requests to a second backend. Not supported.
                                      x-kubernetes-preserve-unknown-fields: true
                                    requestRedirect:
                                      description: Responds with a redirect.
                                      properties:
                                        hostname:
                                          description: The hostname of the redirect URL.
                                          maxLength: 253
                                          minLength: 1
                                          pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                          type: string
                                        path:
                                          description: The path of the redirect URL.
                                          properties:
                                            replaceFullPath:
                                              description: The replacement for the full path.
                                              type: string
                                            replacePrefixMatch:
                                              description: The replacement for the prefix that the rule matched.
                                              type: string
                                            type:
                                              description: ReplaceFullPath or ReplacePrefixMatch.
                                              type: string
                                          required:
                                          - type
                                          type: object
                                        port:
                                          description: The port of the redirect URL.
                                          format: int32
                                          maximum: 65535
                                          minimum: 1
                                          type: integer
                                        scheme:
                                          description: "The scheme of the redirect URL: `http` or `https`."
                                          type: string
                                        statusCode:
                                          description: "The status code, from 301 to 308. Defaults to 302."
                                          format: int32
                                          maximum: 308
                                          minimum: 301
                                          type: integer
                                      type: object
                                    responseHeaderModifier:
                                      description: Changes to the response headers.
                                      properties:
                                        add:
                                          description: Headers to append to existing values. At most 16.
                                          items:
                                            description: A header name and value.
                                            properties:
                                              name:
                                                description: Name of the header.
                                                maxLength: 256
                                                minLength: 1
                                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                type: string
                                              value:
                                                description: Value of the header.
                                                maxLength: 4096
                                                minLength: 1
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 16
                                          type: array
                                        remove:
                                          description: Names of headers to remove. At most 16.
                                          items:
                                            type: string
                                          maxItems: 16
                                          type: array
                                        set:
                                          description: "Headers to set, replacing existing values. At most 16."
                                          items:
                                            description: A header name and value.
                                            properties:
                                              name:
                                                description: Name of the header.
                                                maxLength: 256
                                                minLength: 1
                                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                type: string
                                              value:
                                                description: Value of the header.
                                                maxLength: 4096
                                                minLength: 1
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 16
                                          type: array
                                      type: object
                                    type:
                                      description: "The filter type, which selects the field that configures the filter."
                                      type: string
                                    urlRewrite:
                                      description: "Rewrites the request's host or path."
                                      properties:
                                        hostname:
                                          description: The Host header to send to the backend.
                                          maxLength: 253
                                          minLength: 1
                                          pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                          type: string
                                        path:
                                          description: How to rewrite the path.
                                          properties:
                                            replaceFullPath:
                                              description: The replacement for the full path.
                                              type: string
                                            replacePrefixMatch:
                                              description: The replacement for the prefix that the rule matched.
                                              type: string
                                            type:
                                              description: ReplaceFullPath or ReplacePrefixMatch.
                                              type: string
                                          required:
                                          - type
                                          type: object
                                      type: object
                                  required:
                                  - type
                                  type: object
                                maxItems: 16
                                type: array
                              group:
                                default: ""
                                description: Group of the backend. Defaults to the core group.
                                maxLength: 253
                                pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                type: string
                              kind:
                                default: Service
                                description: "Kind of the backend. Defaults to `Service`."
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
                                description: "Namespace of the backend. Defaults to the route's namespace. Another namespace must have a ReferenceGrant."
                                maxLength: 63
                                minLength: 1
                                pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                type: string
                              port:
                                description: "The port, if the backend is a Service."
                                format: int32
                                maximum: 65535
                                minimum: 1
                                type: integer
                              weight:
                                default: 1
                                description: "Relative share of requests, from 0 to 1000000. Defaults to 1."
                                format: int64
                                maximum: 1000000
                                minimum: 0
                                type: integer
                            required:
                            - name
                            type: object
                          backendRefs:
                            description: "The Services or Backends, which are tried in order. At most 16."
                            items:
                              description: A reference to a backend of a rule.
                              properties:
                                filters:
                                  description: Filters for this backend only. Only header changes are supported.
                                  items:
                                    description: A filter that modifies a request or its response.
                                    properties:
                                      cors:
                                        description: CORS settings. Not supported as a filter.
                                        x-kubernetes-preserve-unknown-fields: true
                                      extensionRef:
                                        description: An implementation-specific filter. Not supported.
                                        x-kubernetes-preserve-unknown-fields: true
                                      externalAuth:
                                        description: External authorization. Not supported.
                                        x-kubernetes-preserve-unknown-fields: true
                                      requestHeaderModifier:
                                        description: Changes to the request headers.
                                        properties:
                                          add:
                                            description: Headers to append to existing values. At most 16.
                                            items:
                                              description: A header name and value.
                                              properties:
                                                name:
                                                  description: Name of the header.
                                                  maxLength: 256
                                                  minLength: 1
                                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                  type: string
                                                value:
                                                  description: Value of the header.
                                                  maxLength: 4096
                                                  minLength: 1
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            maxItems: 16
                                            type: array
                                          remove:
                                            description: Names of headers to remove. At most 16.
                                            items:
                                              type: string
                                            maxItems: 16
                                            type: array
                                          set:
                                            description: "Headers to set, replacing existing values. At most 16."
                                            items:
                                              description: A header name and value.
                                              properties:
                                                name:
                                                  description: Name of the header.
                                                  maxLength: 256
                                                  minLength: 1
                                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                  type: string
                                                value:
                                                  description: Value of the header.
                                                  maxLength: 4096
                                                  minLength: 1
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            maxItems: 16
                                            type: array
                                        type: object
                                      requestMirror:
                                        description: Mirrors requests to a second backend. Not supported.
                                        x-kubernetes-preserve-unknown-fields: true
                                      requestRedirect:
                                        description: Responds with a redirect.
                                        properties:
                                          hostname:
                                            description: The hostname of the redirect URL.
                                            maxLength: 253
                                            minLength: 1
                                            pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                            type: string
                                          path:
                                            description: The path of the redirect URL.
                                            properties:
                                              replaceFullPath:
                                                description: The replacement for the full path.
                                                type: string
                                              replacePrefixMatch:
                                                description: The replacement for the prefix that the rule matched.
                                                type: string
                                              type:
                                                description: ReplaceFullPath or ReplacePrefixMatch.
                                                type: string
                                            required:
                                            - type
                                            type: object
                                          port:
                                            description: The port of the redirect URL.
                                            format: int32
                                            maximum: 65535
                                            minimum: 1
                                            type: integer
                                          scheme:
                                            description: "The scheme of the redirect URL: `http` or `https`."
                                            type: string
                                          statusCode:
                                            description: "The status code, from 301 to 308. Defaults to 302."
                                            format: int32
                                            maximum: 308
                                            minimum: 301
                                            type: integer
                                        type: object
                                      responseHeaderModifier:
                                        description: Changes to the response headers.
                                        properties:
                                          add:
                                            description: Headers to append to existing values. At most 16.
                                            items:
                                              description: A header name and value.
                                              properties:
                                                name:
                                                  description: Name of the header.
                                                  maxLength: 256
                                                  minLength: 1
                                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                  type: string
                                                value:
                                                  description: Value of the header.
                                                  maxLength: 4096
                                                  minLength: 1
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            maxItems: 16
                                            type: array
                                          remove:
                                            description: Names of headers to remove. At most 16.
                                            items:
                                              type: string
                                            maxItems: 16
                                            type: array
                                          set:
                                            description: "Headers to set, replacing existing values. At most 16."
                                            items:
                                              description: A header name and value.
                                              properties:
                                                name:
                                                  description: Name of the header.
                                                  maxLength: 256
                                                  minLength: 1
                                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                  type: string
                                                value:
                                                  description: Value of the header.
                                                  maxLength: 4096
                                                  minLength: 1
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            maxItems: 16
                                            type: array
                                        type: object
                                      type:
                                        description: "The filter type, which selects the field that configures the filter."
                                        type: string
                                      urlRewrite:
                                        description: "Rewrites the request's host or path."
                                        properties:
                                          hostname:
                                            description: The Host header to send to the backend.
                                            maxLength: 253
                                            minLength: 1
                                            pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                            type: string
                                          path:
                                            description: How to rewrite the path.
                                            properties:
                                              replaceFullPath:
                                                description: The replacement for the full path.
                                                type: string
                                              replacePrefixMatch:
                                                description: The replacement for the prefix that the rule matched.
                                                type: string
                                              type:
                                                description: ReplaceFullPath or ReplacePrefixMatch.
                                                type: string
                                            required:
                                            - type
                                            type: object
                                        type: object
                                    required:
                                    - type
                                    type: object
                                  maxItems: 16
                                  type: array
                                group:
                                  default: ""
                                  description: Group of the backend. Defaults to the core group.
                                  maxLength: 253
                                  pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                  type: string
                                kind:
                                  default: Service
                                  description: "Kind of the backend. Defaults to `Service`."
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
                                  description: "Namespace of the backend. Defaults to the route's namespace. Another namespace must have a ReferenceGrant."
                                  maxLength: 63
                                  minLength: 1
                                  pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                  type: string
                                port:
                                  description: "The port, if the backend is a Service."
                                  format: int32
                                  maximum: 65535
                                  minimum: 1
                                  type: integer
                                weight:
                                  default: 1
                                  description: "Relative share of requests, from 0 to 1000000. Defaults to 1."
                                  format: int64
                                  maximum: 1000000
                                  minimum: 0
                                  type: integer
                              required:
                              - name
                              type: object
                            maxItems: 16
                            type: array
                          backendSettings:
                            description: Connection settings. Not supported.
                            x-kubernetes-preserve-unknown-fields: true
                          headersToBackend:
                            description: "For HTTP, the response headers that are set on an allowed request."
                            items:
                              maxLength: 256
                              minLength: 1
                              pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                              type: string
                            maxItems: 64
                            type: array
                          path:
                            description: "For HTTP, a prefix for the request's path."
                            type: string
                          pathOverride:
                            description: "For HTTP, a path that replaces the request's path."
                            type: string
                        type: object
                      includeRouteMetadata:
                        description: "Whether the service receives Envoy's route metadata. Not supported."
                        type: boolean
                      recomputeRoute:
                        description: "If true, the route is matched again with the headers that the service added."
                        type: boolean
                      statusOnError:
                        description: The response status when the service fails. Defaults to 403.
                        format: int32
                        maximum: 599
                        minimum: 400
                        type: integer
                      timeout:
                        description: The timeout of a check. Defaults to 10s.
                        pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                        type: string
                    type: object
                  mergeType:
                    description: "If set, each check of the Gateway's SecurityPolicy also applies, unless this policy sets the same one."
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
                            claimPath:
                              description: "The path to the claim, as an alternative to `claim` for names that contain dots."
                              items:
                                type: string
                              maxItems: 16
                              minItems: 1
                              type: array
                            header:
                              description: Name of the header to set.
                              maxLength: 256
                              minLength: 1
                              pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                              type: string
                          required:
                          - header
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
                                default: "300s"
                                description: "How long to cache the key set. Not supported: the gateway chooses the duration."
                                x-kubernetes-preserve-unknown-fields: true
                              failedRefetchDuration:
                                description: "How long to wait after a failed fetch. Not supported: the gateway chooses the duration."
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
                            description: "The URL that identifies the resource. Defaults to the request's scheme and host, followed by the route's path."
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
                      default: ""
                      description: Group of the backend. Defaults to the core group.
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      default: Service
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
                      default: "/mcp"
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
                              default: Always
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
                                  description: "The profile to read from the file. It has keys, or a `role_arn` to assume. Defaults to `default`."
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
                        userSignIn:
                          description: Has each user sign in to the server with their own account. The gateway stores and refreshes their tokens.
                          properties:
                            clientID:
                              description: "The ID of a client that you have registered at the issuer. If not set, the gateway registers itself."
                              minLength: 1
                              type: string
                            clientSecretRef:
                              description: "The Secret that holds that client's secret under the key clientSecret."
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
                            issuer:
                              description: "The authorization server's issuer URL. Defaults to the first one that the MCP server names. It must be set for a private address other than the MCP server's own, and with `clientID`."
                              type: string
                            omitResource:
                              description: "Omits the `resource` parameter (RFC 8707), for an authorization server that rejects it."
                              type: boolean
                            resource:
                              description: "The server's public URL, which tokens are issued for. Defaults to the Backend's address and `path`. It must be set for a Service."
                              type: string
                            scopes:
                              description: The scopes to request. Defaults to those that the MCP server asks for.
                              items:
                                type: string
                              type: array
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
                    default: Deny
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
                          default: Allow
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
                default: "/mcp"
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
                        default: Deny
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
                              default: Allow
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
                                            default: String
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
                    description: "External authorization, in Envoy Gateway's format."
                    properties:
                      bodyToExtAuth:
                        description: Also sends the request body.
                        properties:
                          maxRequestBytes:
                            description: A request with a larger body is refused with status 413.
                            format: int64
                            maximum: 4294967295
                            minimum: 1
                            type: integer
                        required:
                        - maxRequestBytes
                        type: object
                      contextExtensions:
                        description: Values that a gRPC service receives with each check.
                        items:
                          description: A named value for a gRPC service.
                          properties:
                            name:
                              description: The name of the value.
                              type: string
                            type:
                              description: Value or ValueRef.
                              type: string
                            value:
                              description: The value.
                              type: string
                            valueRef:
                              description: A key of a ConfigMap or Secret in the same namespace.
                              x-kubernetes-preserve-unknown-fields: true
                          required:
                          - name
                          type: object
                        maxItems: 64
                        type: array
                      failOpen:
                        description: "If true, requests are allowed when the service fails."
                        type: boolean
                      grpc:
                        description: "A service that implements Envoy's `envoy.service.auth.v3.Authorization`."
                        properties:
                          backendRef:
                            description: "A Service or Backend, as used in older manifests."
                            properties:
                              filters:
                                description: Filters for this backend only. Only header changes are supported.
                                items:
                                  description: A filter that modifies a request or its response.
                                  properties:
                                    cors:
                                      description: CORS settings. Not supported as a filter.
                                      x-kubernetes-preserve-unknown-fields: true
                                    extensionRef:
                                      description: An implementation-specific filter. Not supported.
                                      x-kubernetes-preserve-unknown-fields: true
                                    externalAuth:
                                      description: External authorization. Not supported.
                                      x-kubernetes-preserve-unknown-fields: true
                                    requestHeaderModifier:
                                      description: Changes to the request headers.
                                      properties:
                                        add:
                                          description: Headers to append to existing values. At most 16.
                                          items:
                                            description: A header name and value.
                                            properties:
                                              name:
                                                description: Name of the header.
                                                maxLength: 256
                                                minLength: 1
                                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                type: string
                                              value:
                                                description: Value of the header.
                                                maxLength: 4096
                                                minLength: 1
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 16
                                          type: array
                                        remove:
                                          description: Names of headers to remove. At most 16.
                                          items:
                                            type: string
                                          maxItems: 16
                                          type: array
                                        set:
                                          description: "Headers to set, replacing existing values. At most 16."
                                          items:
                                            description: A header name and value.
                                            properties:
                                              name:
                                                description: Name of the header.
                                                maxLength: 256
                                                minLength: 1
                                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                type: string
                                              value:
                                                description: Value of the header.
                                                maxLength: 4096
                                                minLength: 1
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 16
                                          type: array
                                      type: object
                                    requestMirror:
                                      description: Mirrors requests to a second backend. Not supported.
                                      x-kubernetes-preserve-unknown-fields: true
                                    requestRedirect:
                                      description: Responds with a redirect.
                                      properties:
                                        hostname:
                                          description: The hostname of the redirect URL.
                                          maxLength: 253
                                          minLength: 1
                                          pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                          type: string
                                        path:
                                          description: The path of the redirect URL.
                                          properties:
                                            replaceFullPath:
                                              description: The replacement for the full path.
                                              type: string
                                            replacePrefixMatch:
                                              description: The replacement for the prefix that the rule matched.
                                              type: string
                                            type:
                                              description: ReplaceFullPath or ReplacePrefixMatch.
                                              type: string
                                          required:
                                          - type
                                          type: object
                                        port:
                                          description: The port of the redirect URL.
                                          format: int32
                                          maximum: 65535
                                          minimum: 1
                                          type: integer
                                        scheme:
                                          description: "The scheme of the redirect URL: `http` or `https`."
                                          type: string
                                        statusCode:
                                          description: "The status code, from 301 to 308. Defaults to 302."
                                          format: int32
                                          maximum: 308
                                          minimum: 301
                                          type: integer
                                      type: object
                                    responseHeaderModifier:
                                      description: Changes to the response headers.
                                      properties:
                                        add:
                                          description: Headers to append to existing values. At most 16.
                                          items:
                                            description: A header name and value.
                                            properties:
                                              name:
                                                description: Name of the header.
                                                maxLength: 256
                                                minLength: 1
                                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                type: string
                                              value:
                                                description: Value of the header.
                                                maxLength: 4096
                                                minLength: 1
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 16
                                          type: array
                                        remove:
                                          description: Names of headers to remove. At most 16.
                                          items:
                                            type: string
                                          maxItems: 16
                                          type: array
                                        set:
                                          description: "Headers to set, replacing existing values. At most 16."
                                          items:
                                            description: A header name and value.
                                            properties:
                                              name:
                                                description: Name of the header.
                                                maxLength: 256
                                                minLength: 1
                                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                type: string
                                              value:
                                                description: Value of the header.
                                                maxLength: 4096
                                                minLength: 1
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 16
                                          type: array
                                      type: object
                                    type:
                                      description: "The filter type, which selects the field that configures the filter."
                                      type: string
                                    urlRewrite:
                                      description: "Rewrites the request's host or path."
                                      properties:
                                        hostname:
                                          description: The Host header to send to the backend.
                                          maxLength: 253
                                          minLength: 1
                                          pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                          type: string
                                        path:
                                          description: How to rewrite the path.
                                          properties:
                                            replaceFullPath:
                                              description: The replacement for the full path.
                                              type: string
                                            replacePrefixMatch:
                                              description: The replacement for the prefix that the rule matched.
                                              type: string
                                            type:
                                              description: ReplaceFullPath or ReplacePrefixMatch.
                                              type: string
                                          required:
                                          - type
                                          type: object
                                      type: object
                                  required:
                                  - type
                                  type: object
                                maxItems: 16
                                type: array
                              group:
                                default: ""
                                description: Group of the backend. Defaults to the core group.
                                maxLength: 253
                                pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                type: string
                              kind:
                                default: Service
                                description: "Kind of the backend. Defaults to `Service`."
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
                                description: "Namespace of the backend. Defaults to the route's namespace. Another namespace must have a ReferenceGrant."
                                maxLength: 63
                                minLength: 1
                                pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                type: string
                              port:
                                description: "The port, if the backend is a Service."
                                format: int32
                                maximum: 65535
                                minimum: 1
                                type: integer
                              weight:
                                default: 1
                                description: "Relative share of requests, from 0 to 1000000. Defaults to 1."
                                format: int64
                                maximum: 1000000
                                minimum: 0
                                type: integer
                            required:
                            - name
                            type: object
                          backendRefs:
                            description: "The Services or Backends, which are tried in order. At most 16."
                            items:
                              description: A reference to a backend of a rule.
                              properties:
                                filters:
                                  description: Filters for this backend only. Only header changes are supported.
                                  items:
                                    description: A filter that modifies a request or its response.
                                    properties:
                                      cors:
                                        description: CORS settings. Not supported as a filter.
                                        x-kubernetes-preserve-unknown-fields: true
                                      extensionRef:
                                        description: An implementation-specific filter. Not supported.
                                        x-kubernetes-preserve-unknown-fields: true
                                      externalAuth:
                                        description: External authorization. Not supported.
                                        x-kubernetes-preserve-unknown-fields: true
                                      requestHeaderModifier:
                                        description: Changes to the request headers.
                                        properties:
                                          add:
                                            description: Headers to append to existing values. At most 16.
                                            items:
                                              description: A header name and value.
                                              properties:
                                                name:
                                                  description: Name of the header.
                                                  maxLength: 256
                                                  minLength: 1
                                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                  type: string
                                                value:
                                                  description: Value of the header.
                                                  maxLength: 4096
                                                  minLength: 1
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            maxItems: 16
                                            type: array
                                          remove:
                                            description: Names of headers to remove. At most 16.
                                            items:
                                              type: string
                                            maxItems: 16
                                            type: array
                                          set:
                                            description: "Headers to set, replacing existing values. At most 16."
                                            items:
                                              description: A header name and value.
                                              properties:
                                                name:
                                                  description: Name of the header.
                                                  maxLength: 256
                                                  minLength: 1
                                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                  type: string
                                                value:
                                                  description: Value of the header.
                                                  maxLength: 4096
                                                  minLength: 1
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            maxItems: 16
                                            type: array
                                        type: object
                                      requestMirror:
                                        description: Mirrors requests to a second backend. Not supported.
                                        x-kubernetes-preserve-unknown-fields: true
                                      requestRedirect:
                                        description: Responds with a redirect.
                                        properties:
                                          hostname:
                                            description: The hostname of the redirect URL.
                                            maxLength: 253
                                            minLength: 1
                                            pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                            type: string
                                          path:
                                            description: The path of the redirect URL.
                                            properties:
                                              replaceFullPath:
                                                description: The replacement for the full path.
                                                type: string
                                              replacePrefixMatch:
                                                description: The replacement for the prefix that the rule matched.
                                                type: string
                                              type:
                                                description: ReplaceFullPath or ReplacePrefixMatch.
                                                type: string
                                            required:
                                            - type
                                            type: object
                                          port:
                                            description: The port of the redirect URL.
                                            format: int32
                                            maximum: 65535
                                            minimum: 1
                                            type: integer
                                          scheme:
                                            description: "The scheme of the redirect URL: `http` or `https`."
                                            type: string
                                          statusCode:
                                            description: "The status code, from 301 to 308. Defaults to 302."
                                            format: int32
                                            maximum: 308
                                            minimum: 301
                                            type: integer
                                        type: object
                                      responseHeaderModifier:
                                        description: Changes to the response headers.
                                        properties:
                                          add:
                                            description: Headers to append to existing values. At most 16.
                                            items:
                                              description: A header name and value.
                                              properties:
                                                name:
                                                  description: Name of the header.
                                                  maxLength: 256
                                                  minLength: 1
                                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                  type: string
                                                value:
                                                  description: Value of the header.
                                                  maxLength: 4096
                                                  minLength: 1
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            maxItems: 16
                                            type: array
                                          remove:
                                            description: Names of headers to remove. At most 16.
                                            items:
                                              type: string
                                            maxItems: 16
                                            type: array
                                          set:
                                            description: "Headers to set, replacing existing values. At most 16."
                                            items:
                                              description: A header name and value.
                                              properties:
                                                name:
                                                  description: Name of the header.
                                                  maxLength: 256
                                                  minLength: 1
                                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                  type: string
                                                value:
                                                  description: Value of the header.
                                                  maxLength: 4096
                                                  minLength: 1
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            maxItems: 16
                                            type: array
                                        type: object
                                      type:
                                        description: "The filter type, which selects the field that configures the filter."
                                        type: string
                                      urlRewrite:
                                        description: "Rewrites the request's host or path."
                                        properties:
                                          hostname:
                                            description: The Host header to send to the backend.
                                            maxLength: 253
                                            minLength: 1
                                            pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                            type: string
                                          path:
                                            description: How to rewrite the path.
                                            properties:
                                              replaceFullPath:
                                                description: The replacement for the full path.
                                                type: string
                                              replacePrefixMatch:
                                                description: The replacement for the prefix that the rule matched.
                                                type: string
                                              type:
                                                description: ReplaceFullPath or ReplacePrefixMatch.
                                                type: string
                                            required:
                                            - type
                                            type: object
                                        type: object
                                    required:
                                    - type
                                    type: object
                                  maxItems: 16
                                  type: array
                                group:
                                  default: ""
                                  description: Group of the backend. Defaults to the core group.
                                  maxLength: 253
                                  pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                  type: string
                                kind:
                                  default: Service
                                  description: "Kind of the backend. Defaults to `Service`."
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
                                  description: "Namespace of the backend. Defaults to the route's namespace. Another namespace must have a ReferenceGrant."
                                  maxLength: 63
                                  minLength: 1
                                  pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                  type: string
                                port:
                                  description: "The port, if the backend is a Service."
                                  format: int32
                                  maximum: 65535
                                  minimum: 1
                                  type: integer
                                weight:
                                  default: 1
                                  description: "Relative share of requests, from 0 to 1000000. Defaults to 1."
                                  format: int64
                                  maximum: 1000000
                                  minimum: 0
                                  type: integer
                              required:
                              - name
                              type: object
                            maxItems: 16
                            type: array
                          backendSettings:
                            description: Connection settings. Not supported.
                            x-kubernetes-preserve-unknown-fields: true
                          headersToBackend:
                            description: "For HTTP, the response headers that are set on an allowed request."
                            items:
                              maxLength: 256
                              minLength: 1
                              pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                              type: string
                            maxItems: 64
                            type: array
                          path:
                            description: "For HTTP, a prefix for the request's path."
                            type: string
                          pathOverride:
                            description: "For HTTP, a path that replaces the request's path."
                            type: string
                        type: object
                      headersToExtAuth:
                        description: "The request headers to send. By default, a gRPC service gets all, and an HTTP service gets Host and Authorization."
                        items:
                          maxLength: 256
                          minLength: 1
                          pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                          type: string
                        maxItems: 64
                        type: array
                      http:
                        description: "A service that receives the request's method and path, and allows the request with status 200."
                        properties:
                          backendRef:
                            description: "A Service or Backend, as used in older manifests."
                            properties:
                              filters:
                                description: Filters for this backend only. Only header changes are supported.
                                items:
                                  description: A filter that modifies a request or its response.
                                  properties:
                                    cors:
                                      description: CORS settings. Not supported as a filter.
                                      x-kubernetes-preserve-unknown-fields: true
                                    extensionRef:
                                      description: An implementation-specific filter. Not supported.
                                      x-kubernetes-preserve-unknown-fields: true
                                    externalAuth:
                                      description: External authorization. Not supported.
                                      x-kubernetes-preserve-unknown-fields: true
                                    requestHeaderModifier:
                                      description: Changes to the request headers.
                                      properties:
                                        add:
                                          description: Headers to append to existing values. At most 16.
                                          items:
                                            description: A header name and value.
                                            properties:
                                              name:
                                                description: Name of the header.
                                                maxLength: 256
                                                minLength: 1
                                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                type: string
                                              value:
                                                description: Value of the header.
                                                maxLength: 4096
                                                minLength: 1
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 16
                                          type: array
                                        remove:
                                          description: Names of headers to remove. At most 16.
                                          items:
                                            type: string
                                          maxItems: 16
                                          type: array
                                        set:
                                          description: "Headers to set, replacing existing values. At most 16."
                                          items:
                                            description: A header name and value.
                                            properties:
                                              name:
                                                description: Name of the header.
                                                maxLength: 256
                                                minLength: 1
                                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                type: string
                                              value:
                                                description: Value of the header.
                                                maxLength: 4096
                                                minLength: 1
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 16
                                          type: array
                                      type: object
                                    requestMirror:
                                      description: Mirrors requests to a second backend. Not supported.
                                      x-kubernetes-preserve-unknown-fields: true
                                    requestRedirect:
                                      description: Responds with a redirect.
                                      properties:
                                        hostname:
                                          description: The hostname of the redirect URL.
                                          maxLength: 253
                                          minLength: 1
                                          pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                          type: string
                                        path:
                                          description: The path of the redirect URL.
                                          properties:
                                            replaceFullPath:
                                              description: The replacement for the full path.
                                              type: string
                                            replacePrefixMatch:
                                              description: The replacement for the prefix that the rule matched.
                                              type: string
                                            type:
                                              description: ReplaceFullPath or ReplacePrefixMatch.
                                              type: string
                                          required:
                                          - type
                                          type: object
                                        port:
                                          description: The port of the redirect URL.
                                          format: int32
                                          maximum: 65535
                                          minimum: 1
                                          type: integer
                                        scheme:
                                          description: "The scheme of the redirect URL: `http` or `https`."
                                          type: string
                                        statusCode:
                                          description: "The status code, from 301 to 308. Defaults to 302."
                                          format: int32
                                          maximum: 308
                                          minimum: 301
                                          type: integer
                                      type: object
                                    responseHeaderModifier:
                                      description: Changes to the response headers.
                                      properties:
                                        add:
                                          description: Headers to append to existing values. At most 16.
                                          items:
                                            description: A header name and value.
                                            properties:
                                              name:
                                                description: Name of the header.
                                                maxLength: 256
                                                minLength: 1
                                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                type: string
                                              value:
                                                description: Value of the header.
                                                maxLength: 4096
                                                minLength: 1
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 16
                                          type: array
                                        remove:
                                          description: Names of headers to remove. At most 16.
                                          items:
                                            type: string
                                          maxItems: 16
                                          type: array
                                        set:
                                          description: "Headers to set, replacing existing values. At most 16."
                                          items:
                                            description: A header name and value.
                                            properties:
                                              name:
                                                description: Name of the header.
                                                maxLength: 256
                                                minLength: 1
                                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                type: string
                                              value:
                                                description: Value of the header.
                                                maxLength: 4096
                                                minLength: 1
                                                type: string
                                            required:
                                            - name
                                            - value
                                            type: object
                                          maxItems: 16
                                          type: array
                                      type: object
                                    type:
                                      description: "The filter type, which selects the field that configures the filter."
                                      type: string
                                    urlRewrite:
                                      description: "Rewrites the request's host or path."
                                      properties:
                                        hostname:
                                          description: The Host header to send to the backend.
                                          maxLength: 253
                                          minLength: 1
                                          pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                          type: string
                                        path:
                                          description: How to rewrite the path.
                                          properties:
                                            replaceFullPath:
                                              description: The replacement for the full path.
                                              type: string
                                            replacePrefixMatch:
                                              description: The replacement for the prefix that the rule matched.
                                              type: string
                                            type:
                                              description: ReplaceFullPath or ReplacePrefixMatch.
                                              type: string
                                          required:
                                          - type
                                          type: object
                                      type: object
                                  required:
                                  - type
                                  type: object
                                maxItems: 16
                                type: array
                              group:
                                default: ""
                                description: Group of the backend. Defaults to the core group.
                                maxLength: 253
                                pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                type: string
                              kind:
                                default: Service
                                description: "Kind of the backend. Defaults to `Service`."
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
                                description: "Namespace of the backend. Defaults to the route's namespace. Another namespace must have a ReferenceGrant."
                                maxLength: 63
                                minLength: 1
                                pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                type: string
                              port:
                                description: "The port, if the backend is a Service."
                                format: int32
                                maximum: 65535
                                minimum: 1
                                type: integer
                              weight:
                                default: 1
                                description: "Relative share of requests, from 0 to 1000000. Defaults to 1."
                                format: int64
                                maximum: 1000000
                                minimum: 0
                                type: integer
                            required:
                            - name
                            type: object
                          backendRefs:
                            description: "The Services or Backends, which are tried in order. At most 16."
                            items:
                              description: A reference to a backend of a rule.
                              properties:
                                filters:
                                  description: Filters for this backend only. Only header changes are supported.
                                  items:
                                    description: A filter that modifies a request or its response.
                                    properties:
                                      cors:
                                        description: CORS settings. Not supported as a filter.
                                        x-kubernetes-preserve-unknown-fields: true
                                      extensionRef:
                                        description: An implementation-specific filter. Not supported.
                                        x-kubernetes-preserve-unknown-fields: true
                                      externalAuth:
                                        description: External authorization. Not supported.
                                        x-kubernetes-preserve-unknown-fields: true
                                      requestHeaderModifier:
                                        description: Changes to the request headers.
                                        properties:
                                          add:
                                            description: Headers to append to existing values. At most 16.
                                            items:
                                              description: A header name and value.
                                              properties:
                                                name:
                                                  description: Name of the header.
                                                  maxLength: 256
                                                  minLength: 1
                                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                  type: string
                                                value:
                                                  description: Value of the header.
                                                  maxLength: 4096
                                                  minLength: 1
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            maxItems: 16
                                            type: array
                                          remove:
                                            description: Names of headers to remove. At most 16.
                                            items:
                                              type: string
                                            maxItems: 16
                                            type: array
                                          set:
                                            description: "Headers to set, replacing existing values. At most 16."
                                            items:
                                              description: A header name and value.
                                              properties:
                                                name:
                                                  description: Name of the header.
                                                  maxLength: 256
                                                  minLength: 1
                                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                  type: string
                                                value:
                                                  description: Value of the header.
                                                  maxLength: 4096
                                                  minLength: 1
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            maxItems: 16
                                            type: array
                                        type: object
                                      requestMirror:
                                        description: Mirrors requests to a second backend. Not supported.
                                        x-kubernetes-preserve-unknown-fields: true
                                      requestRedirect:
                                        description: Responds with a redirect.
                                        properties:
                                          hostname:
                                            description: The hostname of the redirect URL.
                                            maxLength: 253
                                            minLength: 1
                                            pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                            type: string
                                          path:
                                            description: The path of the redirect URL.
                                            properties:
                                              replaceFullPath:
                                                description: The replacement for the full path.
                                                type: string
                                              replacePrefixMatch:
                                                description: The replacement for the prefix that the rule matched.
                                                type: string
                                              type:
                                                description: ReplaceFullPath or ReplacePrefixMatch.
                                                type: string
                                            required:
                                            - type
                                            type: object
                                          port:
                                            description: The port of the redirect URL.
                                            format: int32
                                            maximum: 65535
                                            minimum: 1
                                            type: integer
                                          scheme:
                                            description: "The scheme of the redirect URL: `http` or `https`."
                                            type: string
                                          statusCode:
                                            description: "The status code, from 301 to 308. Defaults to 302."
                                            format: int32
                                            maximum: 308
                                            minimum: 301
                                            type: integer
                                        type: object
                                      responseHeaderModifier:
                                        description: Changes to the response headers.
                                        properties:
                                          add:
                                            description: Headers to append to existing values. At most 16.
                                            items:
                                              description: A header name and value.
                                              properties:
                                                name:
                                                  description: Name of the header.
                                                  maxLength: 256
                                                  minLength: 1
                                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                  type: string
                                                value:
                                                  description: Value of the header.
                                                  maxLength: 4096
                                                  minLength: 1
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            maxItems: 16
                                            type: array
                                          remove:
                                            description: Names of headers to remove. At most 16.
                                            items:
                                              type: string
                                            maxItems: 16
                                            type: array
                                          set:
                                            description: "Headers to set, replacing existing values. At most 16."
                                            items:
                                              description: A header name and value.
                                              properties:
                                                name:
                                                  description: Name of the header.
                                                  maxLength: 256
                                                  minLength: 1
                                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                                  type: string
                                                value:
                                                  description: Value of the header.
                                                  maxLength: 4096
                                                  minLength: 1
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            maxItems: 16
                                            type: array
                                        type: object
                                      type:
                                        description: "The filter type, which selects the field that configures the filter."
                                        type: string
                                      urlRewrite:
                                        description: "Rewrites the request's host or path."
                                        properties:
                                          hostname:
                                            description: The Host header to send to the backend.
                                            maxLength: 253
                                            minLength: 1
                                            pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                            type: string
                                          path:
                                            description: How to rewrite the path.
                                            properties:
                                              replaceFullPath:
                                                description: The replacement for the full path.
                                                type: string
                                              replacePrefixMatch:
                                                description: The replacement for the prefix that the rule matched.
                                                type: string
                                              type:
                                                description: ReplaceFullPath or ReplacePrefixMatch.
                                                type: string
                                            required:
                                            - type
                                            type: object
                                        type: object
                                    required:
                                    - type
                                    type: object
                                  maxItems: 16
                                  type: array
                                group:
                                  default: ""
                                  description: Group of the backend. Defaults to the core group.
                                  maxLength: 253
                                  pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                  type: string
                                kind:
                                  default: Service
                                  description: "Kind of the backend. Defaults to `Service`."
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
                                  description: "Namespace of the backend. Defaults to the route's namespace. Another namespace must have a ReferenceGrant."
                                  maxLength: 63
                                  minLength: 1
                                  pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                  type: string
                                port:
                                  description: "The port, if the backend is a Service."
                                  format: int32
                                  maximum: 65535
                                  minimum: 1
                                  type: integer
                                weight:
                                  default: 1
                                  description: "Relative share of requests, from 0 to 1000000. Defaults to 1."
                                  format: int64
                                  maximum: 1000000
                                  minimum: 0
                                  type: integer
                              required:
                              - name
                              type: object
                            maxItems: 16
                            type: array
                          backendSettings:
                            description: Connection settings. Not supported.
                            x-kubernetes-preserve-unknown-fields: true
                          headersToBackend:
                            description: "For HTTP, the response headers that are set on an allowed request."
                            items:
                              maxLength: 256
                              minLength: 1
                              pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                              type: string
                            maxItems: 64
                            type: array
                          path:
                            description: "For HTTP, a prefix for the request's path."
                            type: string
                          pathOverride:
                            description: "For HTTP, a path that replaces the request's path."
                            type: string
                        type: object
                      includeRouteMetadata:
                        description: "Whether the service receives Envoy's route metadata. Not supported."
                        type: boolean
                      recomputeRoute:
                        description: "If true, the route is matched again with the headers that the service added."
                        type: boolean
                      statusOnError:
                        description: The response status when the service fails. Defaults to 403.
                        format: int32
                        maximum: 599
                        minimum: 400
                        type: integer
                      timeout:
                        description: The timeout of a check. Defaults to 10s.
                        pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                        type: string
                    type: object
                  mergeType:
                    description: "If set, each check of the Gateway's SecurityPolicy also applies, unless this policy sets the same one."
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
                            claimPath:
                              description: "The path to the claim, as an alternative to `claim` for names that contain dots."
                              items:
                                type: string
                              maxItems: 16
                              minItems: 1
                              type: array
                            header:
                              description: Name of the header to set.
                              maxLength: 256
                              minLength: 1
                              pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                              type: string
                          required:
                          - header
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
                                default: "300s"
                                description: "How long to cache the key set. Not supported: the gateway chooses the duration."
                                x-kubernetes-preserve-unknown-fields: true
                              failedRefetchDuration:
                                description: "How long to wait after a failed fetch. Not supported: the gateway chooses the duration."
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
                            description: "The URL that identifies the resource. Defaults to the request's scheme and host, followed by the route's path."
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
                                            default: false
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
                                            default: false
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
                                          default: false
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
                                        invert:
                                          default: false
                                          description: "If true, the selector matches the addresses outside the range."
                                          type: boolean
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
                                    - "1w"
                                    - "1mo"
                                    - "1y"
                                    type: string
                                  fromMetadata:
                                    description: "Dynamic metadata that overrides the limit. Not supported: `limit` always applies."
                                    x-kubernetes-preserve-unknown-fields: true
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
                              - "1w"
                              - "1mo"
                              - "1y"
                              type: string
                            fromMetadata:
                              description: "Dynamic metadata that overrides the limit. Not supported: `limit` always applies."
                              x-kubernetes-preserve-unknown-fields: true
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
                        - "1w"
                        - "1mo"
                        - "1y"
                        type: string
                      fromMetadata:
                        description: "Dynamic metadata that overrides the limit. Not supported: `limit` always applies."
                        x-kubernetes-preserve-unknown-fields: true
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
                  description: A reference to the AIServiceBackend that a policy applies to.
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
                    namespace:
                      description: Namespace of the target. Defaults to that of the policy. Another namespace must have a ReferenceGrant.
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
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
