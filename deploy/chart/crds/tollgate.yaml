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
    - description: Type of the newest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: Routes requests for models to backends.
        properties:
          apiVersion:
            description: "Group and version of this object's form."
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: Routes requests for models to backends.
            properties:
              hostnames:
                description: "The hosts to answer for; all that the listeners allow when empty."
                items:
                  maxLength: 253
                  minLength: 1
                  pattern: "^(\\*\\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                  type: string
                maxItems: 16
                type: array
              llmRequestCosts:
                description: "What finished requests are charged; each key here replaces the same key of the Gateway's GatewayConfig."
                items:
                  description: One number that every finished request is charged.
                  properties:
                    cel:
                      description: "The expression for the type CEL. Variables: model, backend, route_name (text); input_tokens, cached_input_tokens, cache_creation_input_tokens, output_tokens, total_tokens, reasoning_tokens (uint). The result must be a whole number that is not negative. Whole-number literals need the suffix u."
                      maxLength: 4096
                      type: string
                    metadataKey:
                      description: The key under which limits find the number.
                      minLength: 1
                      type: string
                    type:
                      description: How the number is found.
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
                description: The Gateways to attach to.
                items:
                  description: Where a route attaches.
                  properties:
                    group:
                      default: gateway.networking.k8s.io
                      description: "Group of the parent; `gateway.networking.k8s.io`."
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      default: Gateway
                      description: "Kind of the parent; `Gateway`."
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
                      description: "Namespace of the parent; the route's own when absent."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                      type: string
                    port:
                      description: "The one port to attach to; all when absent."
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    sectionName:
                      description: "The one listener to attach to; all when absent."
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
                - message: only Gateway is a parent
                  rule: "self.all(parent, parent.kind == 'Gateway')"
              rules:
                description: "The rules. The most specific name in `models` wins; among `matches`, the one with the most headers, then the first."
                items:
                  description: "One rule: what it matches and whom it asks."
                  properties:
                    backendRefs:
                      description: Whom to ask.
                      items:
                        description: A backend of a rule.
                        properties:
                          bodyMutation:
                            description: "Changes to the request's body for this backend."
                            properties:
                              remove:
                                description: Names of top-level fields to take away.
                                items:
                                  type: string
                                maxItems: 16
                                type: array
                                x-kubernetes-list-type: set
                              set:
                                description: Top-level fields to write over what is there.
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
                            description: Use this backend only after another one has rejected the prompt as too long for its context window.
                            type: boolean
                          group:
                            description: "Group of an InferencePool; absent for an AIServiceBackend."
                            maxLength: 253
                            pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                            type: string
                          headerMutation:
                            description: "Changes to the request's headers for this backend."
                            properties:
                              remove:
                                description: Names of headers to take away.
                                items:
                                  maxLength: 256
                                  minLength: 1
                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                  type: string
                                maxItems: 16
                                type: array
                                x-kubernetes-list-type: set
                              set:
                                description: Headers to write over what is there.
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
                                x-kubernetes-list-map-keys:
                                - name
                                x-kubernetes-list-type: map
                            type: object
                          kind:
                            description: "Kind of an InferencePool; absent for an AIServiceBackend."
                            maxLength: 63
                            minLength: 1
                            pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                            type: string
                          modelNameOverride:
                            description: "The model to ask this backend for. A `*` stands for the text that the rule's wildcard matched."
                            type: string
                          name:
                            description: Name of the AIServiceBackend or InferencePool.
                            maxLength: 253
                            minLength: 1
                            type: string
                          namespace:
                            description: "Its namespace; the route's own when absent. Another one needs a ReferenceGrant there."
                            maxLength: 63
                            minLength: 1
                            pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                            type: string
                          priority:
                            description: "Lower numbers are tried first; 0 when absent, unless the Backend is a fallback."
                            format: int64
                            maximum: 4294967295
                            minimum: 0
                            type: integer
                          weight:
                            default: 1
                            description: Share of the requests among backends of one priority.
                            format: int64
                            maximum: 1000000
                            minimum: 0
                            type: integer
                        required:
                        - name
                        type: object
                        x-kubernetes-validations:
                        - message: group and kind go together
                          rule: "has(self.group) == has(self.kind)"
                        - message: only InferencePool of inference.networking.k8s.io is referred to by group and kind
                          rule: "!has(self.kind) || (self.group == 'inference.networking.k8s.io' && self.kind == 'InferencePool')"
                      maxItems: 128
                      type: array
                      x-kubernetes-validations:
                      - message: "AIServiceBackend and InferencePool can't be mixed in one rule"
                        rule: "self.all(ref, has(ref.kind)) || self.all(ref, !has(ref.kind))"
                      - message: at most one InferencePool in a rule
                        rule: "self.filter(ref, has(ref.kind)).size() <= 1"
                    excludeFromModelsEndpoint:
                      description: "Leave the rule's models out of the list of models."
                      type: boolean
                    matches:
                      description: "What the rule answers for: any one of these, or everything when empty."
                      items:
                        description: One conjunction of conditions.
                        properties:
                          headers:
                            description: "Conditions on headers; all must hold. `x-ai-eg-model` is the model that the body asks for."
                            items:
                              description: A condition on a header.
                              properties:
                                name:
                                  description: "Name of the header, in any case."
                                  maxLength: 256
                                  minLength: 1
                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                  type: string
                                type:
                                  default: Exact
                                  description: How the value is compared.
                                  enum:
                                  - Exact
                                  - RegularExpression
                                  type: string
                                value:
                                  description: "The value, or the pattern that the whole value must fit."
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
                      description: "`created` of the rule's models in the list of models; the route's own age when absent."
                      format: date-time
                      type: string
                    modelsOwnedBy:
                      description: "`owned_by` of the rule's models in the list of models."
                      type: string
                    name:
                      description: "Name of the rule, for policies and metrics."
                      maxLength: 253
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                      x-kubernetes-validations:
                      - message: "the name must not be route-not-found, which is reserved"
                        rule: "self != 'route-not-found'"
                    streamIdleTimeout:
                      description: "The max time without data from the backend; 0s disables it. Default: 10m, unless `timeouts.request` is set."
                      pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                      type: string
                    timeouts:
                      description: Bounds on time.
                      properties:
                        backendRequest:
                          description: "The max wait for one backend to respond; 0s disables it. Default: 10m, unless `request` is set."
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
                - message: names of rules must differ
                  rule: "self.all(a, !has(a.name) || self.exists_one(b, has(b.name) && b.name == a.name))"
            required:
            - rules
            type: object
          status:
            description: Written by the gateway.
            properties:
              conditions:
                description: "What became of the resource; the newest last."
                items:
                  description: One statement about the resource.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The reason for people.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: Generation that the statement is about.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: The reason for programs.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Whether the statement holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "What is stated: Accepted or NotAccepted."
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
    - description: Type of the newest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    deprecated: true
    deprecationWarning: "aigateway.envoyproxy.io/v1alpha1 AIGatewayRoute is deprecated; use v1beta1"
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Routes requests for models to backends.
        properties:
          apiVersion:
            description: "Group and version of this object's form."
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: Routes requests for models to backends.
            properties:
              hostnames:
                description: "The hosts to answer for; all that the listeners allow when empty."
                items:
                  maxLength: 253
                  minLength: 1
                  pattern: "^(\\*\\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                  type: string
                maxItems: 16
                type: array
              llmRequestCosts:
                description: "What finished requests are charged; each key here replaces the same key of the Gateway's GatewayConfig."
                items:
                  description: One number that every finished request is charged.
                  properties:
                    cel:
                      description: "The expression for the type CEL. Variables: model, backend, route_name (text); input_tokens, cached_input_tokens, cache_creation_input_tokens, output_tokens, total_tokens, reasoning_tokens (uint). The result must be a whole number that is not negative. Whole-number literals need the suffix u."
                      maxLength: 4096
                      type: string
                    metadataKey:
                      description: The key under which limits find the number.
                      minLength: 1
                      type: string
                    type:
                      description: How the number is found.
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
                description: The Gateways to attach to.
                items:
                  description: Where a route attaches.
                  properties:
                    group:
                      default: gateway.networking.k8s.io
                      description: "Group of the parent; `gateway.networking.k8s.io`."
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      default: Gateway
                      description: "Kind of the parent; `Gateway`."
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
                      description: "Namespace of the parent; the route's own when absent."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                      type: string
                    port:
                      description: "The one port to attach to; all when absent."
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    sectionName:
                      description: "The one listener to attach to; all when absent."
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
                - message: only Gateway is a parent
                  rule: "self.all(parent, parent.kind == 'Gateway')"
              rules:
                description: "The rules. The most specific name in `models` wins; among `matches`, the one with the most headers, then the first."
                items:
                  description: "One rule: what it matches and whom it asks."
                  properties:
                    backendRefs:
                      description: Whom to ask.
                      items:
                        description: A backend of a rule.
                        properties:
                          bodyMutation:
                            description: "Changes to the request's body for this backend."
                            properties:
                              remove:
                                description: Names of top-level fields to take away.
                                items:
                                  type: string
                                maxItems: 16
                                type: array
                                x-kubernetes-list-type: set
                              set:
                                description: Top-level fields to write over what is there.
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
                            description: Use this backend only after another one has rejected the prompt as too long for its context window.
                            type: boolean
                          group:
                            description: "Group of an InferencePool; absent for an AIServiceBackend."
                            maxLength: 253
                            pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                            type: string
                          headerMutation:
                            description: "Changes to the request's headers for this backend."
                            properties:
                              remove:
                                description: Names of headers to take away.
                                items:
                                  maxLength: 256
                                  minLength: 1
                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                  type: string
                                maxItems: 16
                                type: array
                                x-kubernetes-list-type: set
                              set:
                                description: Headers to write over what is there.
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
                                x-kubernetes-list-map-keys:
                                - name
                                x-kubernetes-list-type: map
                            type: object
                          kind:
                            description: "Kind of an InferencePool; absent for an AIServiceBackend."
                            maxLength: 63
                            minLength: 1
                            pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                            type: string
                          modelNameOverride:
                            description: "The model to ask this backend for. A `*` stands for the text that the rule's wildcard matched."
                            type: string
                          name:
                            description: Name of the AIServiceBackend or InferencePool.
                            maxLength: 253
                            minLength: 1
                            type: string
                          namespace:
                            description: "Its namespace; the route's own when absent. Another one needs a ReferenceGrant there."
                            maxLength: 63
                            minLength: 1
                            pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                            type: string
                          priority:
                            description: "Lower numbers are tried first; 0 when absent, unless the Backend is a fallback."
                            format: int64
                            maximum: 4294967295
                            minimum: 0
                            type: integer
                          weight:
                            default: 1
                            description: Share of the requests among backends of one priority.
                            format: int64
                            maximum: 1000000
                            minimum: 0
                            type: integer
                        required:
                        - name
                        type: object
                        x-kubernetes-validations:
                        - message: group and kind go together
                          rule: "has(self.group) == has(self.kind)"
                        - message: only InferencePool of inference.networking.k8s.io is referred to by group and kind
                          rule: "!has(self.kind) || (self.group == 'inference.networking.k8s.io' && self.kind == 'InferencePool')"
                      maxItems: 128
                      type: array
                      x-kubernetes-validations:
                      - message: "AIServiceBackend and InferencePool can't be mixed in one rule"
                        rule: "self.all(ref, has(ref.kind)) || self.all(ref, !has(ref.kind))"
                      - message: at most one InferencePool in a rule
                        rule: "self.filter(ref, has(ref.kind)).size() <= 1"
                    excludeFromModelsEndpoint:
                      description: "Leave the rule's models out of the list of models."
                      type: boolean
                    matches:
                      description: "What the rule answers for: any one of these, or everything when empty."
                      items:
                        description: One conjunction of conditions.
                        properties:
                          headers:
                            description: "Conditions on headers; all must hold. `x-ai-eg-model` is the model that the body asks for."
                            items:
                              description: A condition on a header.
                              properties:
                                name:
                                  description: "Name of the header, in any case."
                                  maxLength: 256
                                  minLength: 1
                                  pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                  type: string
                                type:
                                  default: Exact
                                  description: How the value is compared.
                                  enum:
                                  - Exact
                                  - RegularExpression
                                  type: string
                                value:
                                  description: "The value, or the pattern that the whole value must fit."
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
                      description: "`created` of the rule's models in the list of models; the route's own age when absent."
                      format: date-time
                      type: string
                    modelsOwnedBy:
                      description: "`owned_by` of the rule's models in the list of models."
                      type: string
                    name:
                      description: "Name of the rule, for policies and metrics."
                      maxLength: 253
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                      x-kubernetes-validations:
                      - message: "the name must not be route-not-found, which is reserved"
                        rule: "self != 'route-not-found'"
                    streamIdleTimeout:
                      description: "The max time without data from the backend; 0s disables it. Default: 10m, unless `timeouts.request` is set."
                      pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                      type: string
                    timeouts:
                      description: Bounds on time.
                      properties:
                        backendRequest:
                          description: "The max wait for one backend to respond; 0s disables it. Default: 10m, unless `request` is set."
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
                - message: names of rules must differ
                  rule: "self.all(a, !has(a.name) || self.exists_one(b, has(b.name) && b.name == a.name))"
            required:
            - rules
            type: object
          status:
            description: Written by the gateway.
            properties:
              conditions:
                description: "What became of the resource; the newest last."
                items:
                  description: One statement about the resource.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The reason for people.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: Generation that the statement is about.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: The reason for programs.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Whether the statement holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "What is stated: Accepted or NotAccepted."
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
    - description: Type of the newest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: An upstream and the wire format that it speaks.
        properties:
          apiVersion:
            description: "Group and version of this object's form."
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: An upstream and the wire format that it speaks.
            properties:
              backendRef:
                description: Where the upstream is.
                properties:
                  group:
                    default: ""
                    description: "Group of the object; empty for the core group."
                    maxLength: 253
                    pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                    type: string
                  kind:
                    default: Service
                    description: Kind of the object.
                    maxLength: 63
                    minLength: 1
                    pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                    type: string
                  name:
                    description: "Name of the object; for a Host its address, host:port."
                    maxLength: 253
                    minLength: 1
                    type: string
                  namespace:
                    description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
                    maxLength: 63
                    minLength: 1
                    pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                    type: string
                  port:
                    description: Port of a Service.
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
                description: "Changes to the request's body."
                properties:
                  remove:
                    description: Names of top-level fields to take away.
                    items:
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                  set:
                    description: Top-level fields to write over what is there.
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
                description: "Changes to the request's headers."
                properties:
                  remove:
                    description: Names of headers to take away.
                    items:
                      maxLength: 256
                      minLength: 1
                      pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                  set:
                    description: Headers to write over what is there.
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
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                type: object
              headerValueFilters:
                description: Values to keep away from the upstream.
                items:
                  description: Values of a header to keep away from an upstream that refuses them.
                  properties:
                    mode:
                      default: Denylist
                      description: Whether the values are the ones to drop or the ones to keep.
                      enum:
                      - Denylist
                      - Allowlist
                      type: string
                    name:
                      description: Name of the header.
                      type: string
                    values:
                      description: The values.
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
                description: The wire format.
                properties:
                  name:
                    description: Name of the wire format.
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
                    description: "First part of the path, with or without a slash in front; /v1 for OpenAI and Anthropic when absent."
                    type: string
                  version:
                    description: "Its version, where it has one: Azure's api-version, Anthropic's anthropic_version on other clouds."
                    type: string
                required:
                - name
                type: object
            required:
            - schema
            - backendRef
            type: object
          status:
            description: Written by the gateway.
            properties:
              conditions:
                description: "What became of the resource; the newest last."
                items:
                  description: One statement about the resource.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The reason for people.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: Generation that the statement is about.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: The reason for programs.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Whether the statement holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "What is stated: Accepted or NotAccepted."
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
    - description: Type of the newest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    deprecated: true
    deprecationWarning: "aigateway.envoyproxy.io/v1alpha1 AIServiceBackend is deprecated; use v1beta1"
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: An upstream and the wire format that it speaks.
        properties:
          apiVersion:
            description: "Group and version of this object's form."
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: An upstream and the wire format that it speaks.
            properties:
              backendRef:
                description: Where the upstream is.
                properties:
                  group:
                    default: ""
                    description: "Group of the object; empty for the core group."
                    maxLength: 253
                    pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                    type: string
                  kind:
                    default: Service
                    description: Kind of the object.
                    maxLength: 63
                    minLength: 1
                    pattern: "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"
                    type: string
                  name:
                    description: "Name of the object; for a Host its address, host:port."
                    maxLength: 253
                    minLength: 1
                    type: string
                  namespace:
                    description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
                    maxLength: 63
                    minLength: 1
                    pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                    type: string
                  port:
                    description: Port of a Service.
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
                description: "Changes to the request's body."
                properties:
                  remove:
                    description: Names of top-level fields to take away.
                    items:
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                  set:
                    description: Top-level fields to write over what is there.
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
                description: "Changes to the request's headers."
                properties:
                  remove:
                    description: Names of headers to take away.
                    items:
                      maxLength: 256
                      minLength: 1
                      pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                  set:
                    description: Headers to write over what is there.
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
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                type: object
              headerValueFilters:
                description: Values to keep away from the upstream.
                items:
                  description: Values of a header to keep away from an upstream that refuses them.
                  properties:
                    mode:
                      default: Denylist
                      description: Whether the values are the ones to drop or the ones to keep.
                      enum:
                      - Denylist
                      - Allowlist
                      type: string
                    name:
                      description: Name of the header.
                      type: string
                    values:
                      description: The values.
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
                description: The wire format.
                properties:
                  name:
                    description: Name of the wire format.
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
                    description: "First part of the path, with or without a slash in front; /v1 for OpenAI and Anthropic when absent."
                    type: string
                  version:
                    description: "Its version, where it has one: Azure's api-version, Anthropic's anthropic_version on other clouds."
                    type: string
                required:
                - name
                type: object
            required:
            - schema
            - backendRef
            type: object
          status:
            description: Written by the gateway.
            properties:
              conditions:
                description: "What became of the resource; the newest last."
                items:
                  description: One statement about the resource.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The reason for people.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: Generation that the statement is about.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: The reason for programs.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Whether the statement holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "What is stated: Accepted or NotAccepted."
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
    - description: Type of the newest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: The credential of one or more backends.
        properties:
          apiVersion:
            description: "Group and version of this object's form."
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: The credential of one or more backends.
            maxProperties: 4
            properties:
              anthropicAPIKey:
                description: A key that goes in the header x-api-key.
                properties:
                  secretRef:
                    description: "The Secret; its key apiKey holds the credential."
                    properties:
                      group:
                        default: ""
                        description: "Group of the object; empty for the core group."
                        maxLength: 253
                        pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                        type: string
                      kind:
                        default: Secret
                        description: "Kind of the object; `Secret`."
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
                        description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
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
                description: "A key that goes in the header Authorization, after Bearer."
                properties:
                  secretRef:
                    description: "The Secret; its key apiKey holds the credential."
                    properties:
                      group:
                        default: ""
                        description: "Group of the object; empty for the core group."
                        maxLength: 253
                        pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                        type: string
                      kind:
                        default: Secret
                        description: "Kind of the object; `Secret`."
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
                        description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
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
                description: How requests to AWS are signed.
                properties:
                  credentialsFile:
                    description: A file of credentials.
                    properties:
                      profile:
                        default: default
                        description: The profile in the file.
                        type: string
                      secretRef:
                        description: "The Secret; its key credentials holds the file."
                        properties:
                          group:
                            default: ""
                            description: "Group of the object; empty for the core group."
                            maxLength: 253
                            pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                            type: string
                          kind:
                            default: Secret
                            description: "Kind of the object; `Secret`."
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
                            description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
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
                    description: A token that is exchanged for credentials.
                    properties:
                      aud:
                        description: The audience to ask for.
                        type: string
                      awsRoleArn:
                        description: The role to take.
                        minLength: 1
                        type: string
                      grantType:
                        description: The grant to ask for.
                        type: string
                      oidc:
                        description: The OpenID provider and client.
                        properties:
                          clientID:
                            description: "The client's name."
                            type: string
                          clientSecret:
                            description: "The Secret with the client's secret."
                            properties:
                              group:
                                default: ""
                                description: "Group of the object; empty for the core group."
                                maxLength: 253
                                pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                type: string
                              kind:
                                default: Secret
                                description: "Kind of the object; `Secret`."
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
                                description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
                                maxLength: 63
                                minLength: 1
                                pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                type: string
                            required:
                            - name
                            type: object
                          provider:
                            description: "The provider: its issuer and endpoints."
                            properties:
                              issuer:
                                description: "Its name, a URL, below which it says where its endpoints are."
                                minLength: 1
                                type: string
                              tokenEndpoint:
                                description: "Where it gives out tokens, if it does not say so itself."
                                type: string
                            required:
                            - issuer
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          scopes:
                            description: Scopes to ask for.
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
                    description: The region to sign for.
                    minLength: 1
                    type: string
                required:
                - region
                type: object
              azureAPIKey:
                description: A key that goes in the header api-key.
                properties:
                  secretRef:
                    description: "The Secret; its key apiKey holds the credential."
                    properties:
                      group:
                        default: ""
                        description: "Group of the object; empty for the core group."
                        maxLength: 253
                        pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                        type: string
                      kind:
                        default: Secret
                        description: "Kind of the object; `Secret`."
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
                        description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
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
                description: How a token of Entra is had.
                properties:
                  clientID:
                    description: The client.
                    minLength: 1
                    type: string
                  clientSecretRef:
                    description: "The Secret; its key client-secret holds the client's secret."
                    properties:
                      group:
                        default: ""
                        description: "Group of the object; empty for the core group."
                        maxLength: 253
                        pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                        type: string
                      kind:
                        default: Secret
                        description: "Kind of the object; `Secret`."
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
                        description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                        type: string
                    required:
                    - name
                    type: object
                  oidcExchangeToken:
                    description: A token that is exchanged.
                    properties:
                      aud:
                        description: The audience to ask for.
                        type: string
                      grantType:
                        description: The grant to ask for.
                        type: string
                      oidc:
                        description: The OpenID provider and client.
                        properties:
                          clientID:
                            description: "The client's name."
                            type: string
                          clientSecret:
                            description: "The Secret with the client's secret."
                            properties:
                              group:
                                default: ""
                                description: "Group of the object; empty for the core group."
                                maxLength: 253
                                pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                type: string
                              kind:
                                default: Secret
                                description: "Kind of the object; `Secret`."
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
                                description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
                                maxLength: 63
                                minLength: 1
                                pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                type: string
                            required:
                            - name
                            type: object
                          provider:
                            description: "The provider: its issuer and endpoints."
                            properties:
                              issuer:
                                description: "Its name, a URL, below which it says where its endpoints are."
                                minLength: 1
                                type: string
                              tokenEndpoint:
                                description: "Where it gives out tokens, if it does not say so itself."
                                type: string
                            required:
                            - issuer
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          scopes:
                            description: Scopes to ask for.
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
                    description: The tenant.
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
                description: Where a request may bring a credential of its own.
                maxProperties: 1
                minProperties: 1
                properties:
                  fromDynamicMetadata:
                    description: Metadata that another filter wrote.
                    properties:
                      fallbackToConfigured:
                        default: true
                        description: "Use the configured credential when there is none; otherwise the request is refused."
                        type: boolean
                      key:
                        description: "Key in the namespace; one by the policy's type when absent."
                        type: string
                      namespace:
                        description: Namespace of the metadata.
                        minLength: 1
                        type: string
                    required:
                    - namespace
                    type: object
                  fromRequestHeaders:
                    description: A header of the request.
                    properties:
                      fallbackToConfigured:
                        default: true
                        description: "Use the configured credential when the request brings none; otherwise it is refused."
                        type: boolean
                      header:
                        description: "Name of the header; one by the policy's type when absent."
                        maxLength: 256
                        minLength: 1
                        pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                        type: string
                    type: object
                type: object
              gcpCredentials:
                description: How a token of Google is had.
                properties:
                  credentialsFile:
                    description: A file of credentials.
                    properties:
                      secretRef:
                        description: "The Secret; its key service_account.json holds the file."
                        properties:
                          group:
                            default: ""
                            description: "Group of the object; empty for the core group."
                            maxLength: 253
                            pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                            type: string
                          kind:
                            default: Secret
                            description: "Kind of the object; `Secret`."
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
                            description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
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
                    description: The project.
                    minLength: 1
                    type: string
                  region:
                    description: The region.
                    minLength: 1
                    type: string
                  workloadIdentityFederationConfig:
                    description: A token that is exchanged.
                    properties:
                      oidcExchangeToken:
                        description: The token.
                        properties:
                          aud:
                            description: The audience to ask for.
                            type: string
                          grantType:
                            description: The grant to ask for.
                            type: string
                          oidc:
                            description: The OpenID provider and client.
                            properties:
                              clientID:
                                description: "The client's name."
                                type: string
                              clientSecret:
                                description: "The Secret with the client's secret."
                                properties:
                                  group:
                                    default: ""
                                    description: "Group of the object; empty for the core group."
                                    maxLength: 253
                                    pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                    type: string
                                  kind:
                                    default: Secret
                                    description: "Kind of the object; `Secret`."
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
                                    description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
                                    maxLength: 63
                                    minLength: 1
                                    pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                    type: string
                                required:
                                - name
                                type: object
                              provider:
                                description: "The provider: its issuer and endpoints."
                                properties:
                                  issuer:
                                    description: "Its name, a URL, below which it says where its endpoints are."
                                    minLength: 1
                                    type: string
                                  tokenEndpoint:
                                    description: "Where it gives out tokens, if it does not say so itself."
                                    type: string
                                required:
                                - issuer
                                type: object
                                x-kubernetes-preserve-unknown-fields: true
                              scopes:
                                description: Scopes to ask for.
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
                        description: The project.
                        minLength: 1
                        type: string
                      serviceAccountImpersonation:
                        description: A service account to act as.
                        properties:
                          serviceAccountName:
                            description: Its name.
                            minLength: 1
                            type: string
                        required:
                        - serviceAccountName
                        type: object
                      workloadIdentityPoolName:
                        description: The pool.
                        minLength: 1
                        type: string
                      workloadIdentityProviderName:
                        description: The provider in the pool.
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
                - message: credentialsFile and workloadIdentityFederationConfig exclude each other
                  rule: "!(has(self.credentialsFile) && has(self.workloadIdentityFederationConfig))"
              targetRefs:
                description: "Which backends, in the same namespace."
                items:
                  description: "What a policy is for, in its own namespace."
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
                description: "Which sort of credential; the field of the same name holds it."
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
            - message: the type APIKey comes with apiKey and no other credential
              rule: "self.type != 'APIKey' || (has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
            - message: the type AWSCredentials comes with awsCredentials and no other credential
              rule: "self.type != 'AWSCredentials' || (has(self.awsCredentials) && !has(self.apiKey) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
            - message: the type AzureAPIKey comes with azureAPIKey and no other credential
              rule: "self.type != 'AzureAPIKey' || (has(self.azureAPIKey) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
            - message: the type AzureCredentials comes with azureCredentials and no other credential
              rule: "self.type != 'AzureCredentials' || (has(self.azureCredentials) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
            - message: the type GCPCredentials comes with gcpCredentials and no other credential
              rule: "self.type != 'GCPCredentials' || (has(self.gcpCredentials) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.anthropicAPIKey))"
            - message: the type AnthropicAPIKey comes with anthropicAPIKey and no other credential
              rule: "self.type != 'AnthropicAPIKey' || (has(self.anthropicAPIKey) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials))"
          status:
            description: Written by the gateway.
            properties:
              conditions:
                description: "What became of the resource; the newest last."
                items:
                  description: One statement about the resource.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The reason for people.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: Generation that the statement is about.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: The reason for programs.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Whether the statement holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "What is stated: Accepted or NotAccepted."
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
    - description: Type of the newest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    deprecated: true
    deprecationWarning: "aigateway.envoyproxy.io/v1alpha1 BackendSecurityPolicy is deprecated; use v1beta1"
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: The credential of one or more backends.
        properties:
          apiVersion:
            description: "Group and version of this object's form."
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: The credential of one or more backends.
            maxProperties: 3
            properties:
              anthropicAPIKey:
                description: A key that goes in the header x-api-key.
                properties:
                  secretRef:
                    description: "The Secret; its key apiKey holds the credential."
                    properties:
                      group:
                        default: ""
                        description: "Group of the object; empty for the core group."
                        maxLength: 253
                        pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                        type: string
                      kind:
                        default: Secret
                        description: "Kind of the object; `Secret`."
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
                        description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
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
                description: "A key that goes in the header Authorization, after Bearer."
                properties:
                  secretRef:
                    description: "The Secret; its key apiKey holds the credential."
                    properties:
                      group:
                        default: ""
                        description: "Group of the object; empty for the core group."
                        maxLength: 253
                        pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                        type: string
                      kind:
                        default: Secret
                        description: "Kind of the object; `Secret`."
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
                        description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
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
                description: How requests to AWS are signed.
                properties:
                  credentialsFile:
                    description: A file of credentials.
                    properties:
                      profile:
                        default: default
                        description: The profile in the file.
                        type: string
                      secretRef:
                        description: "The Secret; its key credentials holds the file."
                        properties:
                          group:
                            default: ""
                            description: "Group of the object; empty for the core group."
                            maxLength: 253
                            pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                            type: string
                          kind:
                            default: Secret
                            description: "Kind of the object; `Secret`."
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
                            description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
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
                    description: A token that is exchanged for credentials.
                    properties:
                      aud:
                        description: The audience to ask for.
                        type: string
                      awsRoleArn:
                        description: The role to take.
                        minLength: 1
                        type: string
                      grantType:
                        description: The grant to ask for.
                        type: string
                      oidc:
                        description: The OpenID provider and client.
                        properties:
                          clientID:
                            description: "The client's name."
                            type: string
                          clientSecret:
                            description: "The Secret with the client's secret."
                            properties:
                              group:
                                default: ""
                                description: "Group of the object; empty for the core group."
                                maxLength: 253
                                pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                type: string
                              kind:
                                default: Secret
                                description: "Kind of the object; `Secret`."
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
                                description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
                                maxLength: 63
                                minLength: 1
                                pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                type: string
                            required:
                            - name
                            type: object
                          provider:
                            description: "The provider: its issuer and endpoints."
                            properties:
                              issuer:
                                description: "Its name, a URL, below which it says where its endpoints are."
                                minLength: 1
                                type: string
                              tokenEndpoint:
                                description: "Where it gives out tokens, if it does not say so itself."
                                type: string
                            required:
                            - issuer
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          scopes:
                            description: Scopes to ask for.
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
                    description: The region to sign for.
                    minLength: 1
                    type: string
                required:
                - region
                type: object
              azureAPIKey:
                description: A key that goes in the header api-key.
                properties:
                  secretRef:
                    description: "The Secret; its key apiKey holds the credential."
                    properties:
                      group:
                        default: ""
                        description: "Group of the object; empty for the core group."
                        maxLength: 253
                        pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                        type: string
                      kind:
                        default: Secret
                        description: "Kind of the object; `Secret`."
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
                        description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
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
                description: How a token of Entra is had.
                properties:
                  clientID:
                    description: The client.
                    minLength: 1
                    type: string
                  clientSecretRef:
                    description: "The Secret; its key client-secret holds the client's secret."
                    properties:
                      group:
                        default: ""
                        description: "Group of the object; empty for the core group."
                        maxLength: 253
                        pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                        type: string
                      kind:
                        default: Secret
                        description: "Kind of the object; `Secret`."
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
                        description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
                        maxLength: 63
                        minLength: 1
                        pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                        type: string
                    required:
                    - name
                    type: object
                  oidcExchangeToken:
                    description: A token that is exchanged.
                    properties:
                      aud:
                        description: The audience to ask for.
                        type: string
                      grantType:
                        description: The grant to ask for.
                        type: string
                      oidc:
                        description: The OpenID provider and client.
                        properties:
                          clientID:
                            description: "The client's name."
                            type: string
                          clientSecret:
                            description: "The Secret with the client's secret."
                            properties:
                              group:
                                default: ""
                                description: "Group of the object; empty for the core group."
                                maxLength: 253
                                pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                type: string
                              kind:
                                default: Secret
                                description: "Kind of the object; `Secret`."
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
                                description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
                                maxLength: 63
                                minLength: 1
                                pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                type: string
                            required:
                            - name
                            type: object
                          provider:
                            description: "The provider: its issuer and endpoints."
                            properties:
                              issuer:
                                description: "Its name, a URL, below which it says where its endpoints are."
                                minLength: 1
                                type: string
                              tokenEndpoint:
                                description: "Where it gives out tokens, if it does not say so itself."
                                type: string
                            required:
                            - issuer
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          scopes:
                            description: Scopes to ask for.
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
                    description: The tenant.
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
                description: Where a request may bring a credential of its own.
                maxProperties: 1
                minProperties: 1
                properties:
                  fromDynamicMetadata:
                    description: Metadata that another filter wrote.
                    properties:
                      fallbackToConfigured:
                        default: true
                        description: "Use the configured credential when there is none; otherwise the request is refused."
                        type: boolean
                      key:
                        description: "Key in the namespace; one by the policy's type when absent."
                        type: string
                      namespace:
                        description: Namespace of the metadata.
                        minLength: 1
                        type: string
                    required:
                    - namespace
                    type: object
                  fromRequestHeaders:
                    description: A header of the request.
                    properties:
                      fallbackToConfigured:
                        default: true
                        description: "Use the configured credential when the request brings none; otherwise it is refused."
                        type: boolean
                      header:
                        description: "Name of the header; one by the policy's type when absent."
                        maxLength: 256
                        minLength: 1
                        pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                        type: string
                    type: object
                type: object
              gcpCredentials:
                description: How a token of Google is had.
                properties:
                  credentialsFile:
                    description: A file of credentials.
                    properties:
                      secretRef:
                        description: "The Secret; its key service_account.json holds the file."
                        properties:
                          group:
                            default: ""
                            description: "Group of the object; empty for the core group."
                            maxLength: 253
                            pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                            type: string
                          kind:
                            default: Secret
                            description: "Kind of the object; `Secret`."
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
                            description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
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
                    description: The project.
                    minLength: 1
                    type: string
                  region:
                    description: The region.
                    minLength: 1
                    type: string
                  workloadIdentityFederationConfig:
                    description: A token that is exchanged.
                    properties:
                      oidcExchangeToken:
                        description: The token.
                        properties:
                          aud:
                            description: The audience to ask for.
                            type: string
                          grantType:
                            description: The grant to ask for.
                            type: string
                          oidc:
                            description: The OpenID provider and client.
                            properties:
                              clientID:
                                description: "The client's name."
                                type: string
                              clientSecret:
                                description: "The Secret with the client's secret."
                                properties:
                                  group:
                                    default: ""
                                    description: "Group of the object; empty for the core group."
                                    maxLength: 253
                                    pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                    type: string
                                  kind:
                                    default: Secret
                                    description: "Kind of the object; `Secret`."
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
                                    description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
                                    maxLength: 63
                                    minLength: 1
                                    pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                    type: string
                                required:
                                - name
                                type: object
                              provider:
                                description: "The provider: its issuer and endpoints."
                                properties:
                                  issuer:
                                    description: "Its name, a URL, below which it says where its endpoints are."
                                    minLength: 1
                                    type: string
                                  tokenEndpoint:
                                    description: "Where it gives out tokens, if it does not say so itself."
                                    type: string
                                required:
                                - issuer
                                type: object
                                x-kubernetes-preserve-unknown-fields: true
                              scopes:
                                description: Scopes to ask for.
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
                        description: The project.
                        minLength: 1
                        type: string
                      serviceAccountImpersonation:
                        description: A service account to act as.
                        properties:
                          serviceAccountName:
                            description: Its name.
                            minLength: 1
                            type: string
                        required:
                        - serviceAccountName
                        type: object
                      workloadIdentityPoolName:
                        description: The pool.
                        minLength: 1
                        type: string
                      workloadIdentityProviderName:
                        description: The provider in the pool.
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
                - message: credentialsFile and workloadIdentityFederationConfig exclude each other
                  rule: "!(has(self.credentialsFile) && has(self.workloadIdentityFederationConfig))"
              targetRefs:
                description: "Which backends, in the same namespace."
                items:
                  description: "What a policy is for, in its own namespace."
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
                description: "Which sort of credential; the field of the same name holds it."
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
            - message: the type APIKey comes with apiKey and no other credential
              rule: "self.type != 'APIKey' || (has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
            - message: the type AWSCredentials comes with awsCredentials and no other credential
              rule: "self.type != 'AWSCredentials' || (has(self.awsCredentials) && !has(self.apiKey) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
            - message: the type AzureAPIKey comes with azureAPIKey and no other credential
              rule: "self.type != 'AzureAPIKey' || (has(self.azureAPIKey) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureCredentials) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
            - message: the type AzureCredentials comes with azureCredentials and no other credential
              rule: "self.type != 'AzureCredentials' || (has(self.azureCredentials) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.gcpCredentials) && !has(self.anthropicAPIKey))"
            - message: the type GCPCredentials comes with gcpCredentials and no other credential
              rule: "self.type != 'GCPCredentials' || (has(self.gcpCredentials) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.anthropicAPIKey))"
            - message: the type AnthropicAPIKey comes with anthropicAPIKey and no other credential
              rule: "self.type != 'AnthropicAPIKey' || (has(self.anthropicAPIKey) && !has(self.apiKey) && !has(self.awsCredentials) && !has(self.azureAPIKey) && !has(self.azureCredentials) && !has(self.gcpCredentials))"
          status:
            description: Written by the gateway.
            properties:
              conditions:
                description: "What became of the resource; the newest last."
                items:
                  description: One statement about the resource.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The reason for people.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: Generation that the statement is about.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: The reason for programs.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Whether the statement holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "What is stated: Accepted or NotAccepted."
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
    - description: Type of the newest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: Settings of a Gateway.
        properties:
          apiVersion:
            description: "Group and version of this object's form."
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: Settings of a Gateway.
            properties:
              extProc:
                description: "Settings of a sidecar process, which this gateway does not have."
                properties:
                  kubernetes:
                    description: Its container.
                    properties:
                      env:
                        description: Environment variables.
                        items:
                          x-kubernetes-preserve-unknown-fields: true
                        type: array
                      image:
                        description: Image to run.
                        type: string
                      imageRepository:
                        description: "Image to run, without its tag."
                        type: string
                      resources:
                        description: Wishes for CPU and memory.
                        x-kubernetes-preserve-unknown-fields: true
                      securityContext:
                        description: Rights of the process.
                        x-kubernetes-preserve-unknown-fields: true
                      volumeMounts:
                        description: Volumes to mount.
                        items:
                          x-kubernetes-preserve-unknown-fields: true
                        type: array
                    type: object
                  metadataForwardingNamespaces:
                    description: Metadata namespaces that are handed to it.
                    items:
                      type: string
                    maxItems: 32
                    type: array
                type: object
              forwardProxy:
                description: The proxy that all upstream traffic takes.
                properties:
                  address:
                    description: "Its address, host:port."
                    maxLength: 261
                    minLength: 3
                    pattern: "^(\\[[0-9a-fA-F:.]+\\]|[A-Za-z0-9._-]+):[0-9]{1,5}$"
                    type: string
                required:
                - address
                type: object
              globalLLMRequestCosts:
                description: "What finished requests are charged, on every route that does not say otherwise for the same key."
                items:
                  description: One number that every finished request is charged.
                  properties:
                    cel:
                      description: "The expression for the type CEL. Variables: model, backend, route_name (text); input_tokens, cached_input_tokens, cache_creation_input_tokens, output_tokens, total_tokens, reasoning_tokens (uint). The result must be a whole number that is not negative. Whole-number literals need the suffix u."
                      maxLength: 4096
                      type: string
                    metadataKey:
                      description: The key under which limits find the number.
                      minLength: 1
                      type: string
                    type:
                      description: How the number is found.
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
            description: Written by the gateway.
            properties:
              conditions:
                description: "What became of the resource; the newest last."
                items:
                  description: One statement about the resource.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The reason for people.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: Generation that the statement is about.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: The reason for programs.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Whether the statement holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "What is stated: Accepted or NotAccepted."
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
    - description: Type of the newest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    deprecated: true
    deprecationWarning: "aigateway.envoyproxy.io/v1alpha1 GatewayConfig is deprecated; use v1beta1"
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Settings of a Gateway.
        properties:
          apiVersion:
            description: "Group and version of this object's form."
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: Settings of a Gateway.
            properties:
              extProc:
                description: "Settings of a sidecar process, which this gateway does not have."
                properties:
                  kubernetes:
                    description: Its container.
                    properties:
                      env:
                        description: Environment variables.
                        items:
                          x-kubernetes-preserve-unknown-fields: true
                        type: array
                      image:
                        description: Image to run.
                        type: string
                      imageRepository:
                        description: "Image to run, without its tag."
                        type: string
                      resources:
                        description: Wishes for CPU and memory.
                        x-kubernetes-preserve-unknown-fields: true
                      securityContext:
                        description: Rights of the process.
                        x-kubernetes-preserve-unknown-fields: true
                      volumeMounts:
                        description: Volumes to mount.
                        items:
                          x-kubernetes-preserve-unknown-fields: true
                        type: array
                    type: object
                  metadataForwardingNamespaces:
                    description: Metadata namespaces that are handed to it.
                    items:
                      type: string
                    maxItems: 32
                    type: array
                type: object
              forwardProxy:
                description: The proxy that all upstream traffic takes.
                properties:
                  address:
                    description: "Its address, host:port."
                    maxLength: 261
                    minLength: 3
                    pattern: "^(\\[[0-9a-fA-F:.]+\\]|[A-Za-z0-9._-]+):[0-9]{1,5}$"
                    type: string
                required:
                - address
                type: object
              globalLLMRequestCosts:
                description: "What finished requests are charged, on every route that does not say otherwise for the same key."
                items:
                  description: One number that every finished request is charged.
                  properties:
                    cel:
                      description: "The expression for the type CEL. Variables: model, backend, route_name (text); input_tokens, cached_input_tokens, cache_creation_input_tokens, output_tokens, total_tokens, reasoning_tokens (uint). The result must be a whole number that is not negative. Whole-number literals need the suffix u."
                      maxLength: 4096
                      type: string
                    metadataKey:
                      description: The key under which limits find the number.
                      minLength: 1
                      type: string
                    type:
                      description: How the number is found.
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
            description: Written by the gateway.
            properties:
              conditions:
                description: "What became of the resource; the newest last."
                items:
                  description: One statement about the resource.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The reason for people.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: Generation that the statement is about.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: The reason for programs.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Whether the statement holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "What is stated: Accepted or NotAccepted."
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
    - description: Type of the newest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: "Routes of MCP clients to MCP servers, which appear to them as one."
        properties:
          apiVersion:
            description: "Group and version of this object's form."
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: "Routes of MCP clients to MCP servers, which appear to them as one."
            properties:
              backendRefs:
                description: The servers.
                items:
                  description: A server.
                  properties:
                    forwardHeaders:
                      description: Headers of clients that go there.
                      items:
                        description: A header of clients that goes to a server.
                        properties:
                          backendHeader:
                            description: "Its name there; the same when absent."
                            type: string
                          name:
                            description: Its name.
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      maxItems: 32
                      type: array
                    group:
                      description: "Group of the object; the core's when absent."
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      description: "Kind of the object; Service when absent."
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
                      description: "Its namespace: the route's own."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                      type: string
                    path:
                      description: "Where the server is found there; /mcp when absent."
                      maxLength: 1024
                      type: string
                    port:
                      description: Port of a Service.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    prefixMode:
                      description: Whether its tools are named after it.
                      enum:
                      - Always
                      - Never
                      type: string
                    promptSelector:
                      description: Which of its prompts are shown.
                      properties:
                        exclude:
                          description: Not these.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        excludeRegex:
                          description: None that fits one of these patterns.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        include:
                          description: These.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        includeRegex:
                          description: Those that fit one of these patterns.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                      type: object
                      x-kubernetes-validations:
                      - message: at least one list is needed
                        rule: "has(self.include) || has(self.includeRegex) || has(self.exclude) || has(self.excludeRegex)"
                      - message: include and includeRegex exclude each other
                        rule: "!(has(self.include) && has(self.includeRegex))"
                      - message: exclude and excludeRegex exclude each other
                        rule: "!(has(self.exclude) && has(self.excludeRegex))"
                    securityPolicy:
                      description: How the gateway proves itself there.
                      properties:
                        apiKey:
                          description: With a key.
                          properties:
                            header:
                              description: "The header that shows it; Authorization, as a bearer's, when absent."
                              minLength: 1
                              type: string
                            injectionPolicy:
                              description: Whether it replaces what a client sends.
                              enum:
                              - Always
                              - IfNotPresent
                              type: string
                            inline:
                              description: The key itself.
                              type: string
                            queryParam:
                              description: "The query's parameter that shows it."
                              minLength: 1
                              type: string
                            secretRef:
                              description: The Secret that has it.
                              properties:
                                group:
                                  default: ""
                                  description: "Group of the object; empty for the core group."
                                  maxLength: 253
                                  pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                  type: string
                                kind:
                                  default: Secret
                                  description: "Kind of the object; `Secret`."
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
                                  description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
                                  maxLength: 63
                                  minLength: 1
                                  pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                  type: string
                              required:
                              - name
                              type: object
                          type: object
                          x-kubernetes-validations:
                          - message: exactly one of secretRef and inline is needed
                            rule: "has(self.secretRef) != has(self.inline)"
                          - message: header and queryParam exclude each other
                            rule: "!(has(self.header) && has(self.queryParam))"
                        awsCredentials:
                          description: "With signatures that Amazon's services want."
                          properties:
                            credentialsFile:
                              description: "A file of credentials; those that the node finds around it when absent."
                              properties:
                                profile:
                                  default: default
                                  description: The profile in the file.
                                  type: string
                                secretRef:
                                  description: "The Secret; its key credentials holds the file."
                                  properties:
                                    group:
                                      default: ""
                                      description: "Group of the object; empty for the core group."
                                      maxLength: 253
                                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                      type: string
                                    kind:
                                      default: Secret
                                      description: "Kind of the object; `Secret`."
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
                                      description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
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
                              description: "Whose identity signs: always the gateway's."
                              type: string
                            region:
                              description: The region to sign for.
                              minLength: 1
                              type: string
                            service:
                              description: "The service's name in signatures; what its address begins with when absent."
                              type: string
                          required:
                          - region
                          type: object
                        tokenExchange:
                          description: "With a token of the user who calls, which the client's own token is exchanged for (RFC 8693)."
                          properties:
                            actorToken:
                              description: "Who acts for the user: the gateway."
                              properties:
                                clientAssertionJWT:
                                  description: It is made and signed here.
                                  properties:
                                    issuer:
                                      description: Who issues it.
                                      type: string
                                    lifetime:
                                      description: "For how many seconds it is good; 300 when absent."
                                      format: int64
                                      maximum: 86400
                                      minimum: 1
                                      type: integer
                                    privateKeyRef:
                                      description: "The Secret with the key that signs it, as privateKey: in PEM, or the secret itself for HS256 and its like."
                                      properties:
                                        group:
                                          default: ""
                                          description: "Group of the object; empty for the core group."
                                          maxLength: 253
                                          pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                          type: string
                                        kind:
                                          default: Secret
                                          description: "Kind of the object; `Secret`."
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
                                          description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
                                          maxLength: 63
                                          minLength: 1
                                          pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                          type: string
                                      required:
                                      - name
                                      type: object
                                    signingAlgorithm:
                                      description: "How it is signed; RS256 when absent."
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
                                      description: Whom it is about.
                                      type: string
                                  required:
                                  - issuer
                                  - subject
                                  - privateKeyRef
                                  type: object
                                secretRef:
                                  description: "The Secret that has it, as token."
                                  properties:
                                    group:
                                      default: ""
                                      description: "Group of the object; empty for the core group."
                                      maxLength: 253
                                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                      type: string
                                    kind:
                                      default: Secret
                                      description: "Kind of the object; `Secret`."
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
                                      description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
                                      maxLength: 63
                                      minLength: 1
                                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                      type: string
                                  required:
                                  - name
                                  type: object
                              type: object
                              x-kubernetes-validations:
                              - message: exactly one of secretRef and clientAssertionJWT is needed
                                rule: "has(self.secretRef) != has(self.clientAssertionJWT)"
                            audience:
                              description: Whom the new token is for.
                              type: string
                            cache:
                              description: How long tokens are kept.
                              properties:
                                ttl:
                                  description: "At most so long; never longer than they are good."
                                  pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                                  type: string
                              required:
                              - ttl
                              type: object
                            clientAuth:
                              description: How the gateway proves itself to who exchanges tokens.
                              properties:
                                clientID:
                                  description: Its name.
                                  type: string
                                clientSecretRef:
                                  description: "The Secret with its secret, as clientSecret."
                                  properties:
                                    group:
                                      default: ""
                                      description: "Group of the object; empty for the core group."
                                      maxLength: 253
                                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                      type: string
                                    kind:
                                      default: Secret
                                      description: "Kind of the object; `Secret`."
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
                                      description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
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
                              description: "What kind of token the server wants; an access token when absent."
                              type: string
                            resource:
                              description: "What it is for, as a URI."
                              type: string
                            scopes:
                              description: What it is to allow.
                              items:
                                type: string
                              type: array
                            stsEndpoint:
                              description: "Who exchanges it: the URL of a token endpoint."
                              pattern: "^https?://[^/?#]+"
                              type: string
                            subjectTokenType:
                              description: "What kind of token the user has; an access token when absent."
                              type: string
                          required:
                          - stsEndpoint
                          type: object
                      type: object
                    toolSelector:
                      description: Which of its tools are shown.
                      properties:
                        exclude:
                          description: Not these.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        excludeRegex:
                          description: None that fits one of these patterns.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        include:
                          description: These.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        includeRegex:
                          description: Those that fit one of these patterns.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                      type: object
                      x-kubernetes-validations:
                      - message: at least one list is needed
                        rule: "has(self.include) || has(self.includeRegex) || has(self.exclude) || has(self.excludeRegex)"
                      - message: include and includeRegex exclude each other
                        rule: "!(has(self.include) && has(self.includeRegex))"
                      - message: exclude and excludeRegex exclude each other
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
                - message: names of backends must differ
                  rule: "self.all(a, self.exists_one(b, b.name == a.name))"
              backendSelector:
                description: Which servers a client gets to see.
                properties:
                  defaultAction:
                    description: What holds where no rule does.
                    enum:
                    - Allow
                    - Deny
                    type: string
                  rules:
                    description: The first that fits counts.
                    items:
                      description: A rule for servers.
                      properties:
                        action:
                          description: "What it says; Allow when absent."
                          enum:
                          - Allow
                          - Deny
                          type: string
                        cel:
                          description: When it fits.
                          maxLength: 4096
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                type: object
              backendTrafficPolicy:
                description: "How the route's limits join those of its Gateway."
                properties:
                  mergeType:
                    description: The way.
                    enum:
                    - StrategicMerge
                    - JSONMerge
                    type: string
                type: object
              headers:
                description: "Conditions on headers; all must hold."
                items:
                  description: A condition on a header.
                  properties:
                    name:
                      description: "Name of the header, in any case."
                      maxLength: 256
                      minLength: 1
                      pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                      type: string
                    type:
                      default: Exact
                      description: How the value is compared.
                      enum:
                      - Exact
                      - RegularExpression
                      type: string
                    value:
                      description: "The value, or the pattern that the whole value must fit."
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
                description: "The hosts to answer for; all that the listeners allow when empty."
                items:
                  maxLength: 253
                  minLength: 1
                  pattern: "^(\\*\\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                  type: string
                maxItems: 16
                type: array
              parentRefs:
                description: The Gateways to attach to.
                items:
                  description: Where a route attaches.
                  properties:
                    group:
                      default: gateway.networking.k8s.io
                      description: "Group of the parent; `gateway.networking.k8s.io`."
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      default: Gateway
                      description: "Kind of the parent; `Gateway`."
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
                      description: "Namespace of the parent; the route's own when absent."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                      type: string
                    port:
                      description: "The one port to attach to; all when absent."
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    sectionName:
                      description: "The one listener to attach to; all when absent."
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
                - message: only Gateway is a parent
                  rule: "self.all(parent, parent.kind == 'Gateway')"
              path:
                description: "Where clients find it; /mcp when absent."
                maxLength: 1024
                type: string
              prefixMode:
                description: Whether tools are named after their servers.
                enum:
                - Always
                - Never
                type: string
              securityPolicy:
                description: "What clients have to prove, and what they may do then."
                properties:
                  apiKeyAuth:
                    description: "Keys, as Envoy Gateway writes them."
                    properties:
                      credentialRefs:
                        description: "Secrets whose values are keys, each under its client's id."
                        items:
                          description: "A Secret, or what stands for one."
                          properties:
                            group:
                              default: ""
                              description: "Group of the object; empty for the core group."
                              maxLength: 253
                              pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                              type: string
                            kind:
                              default: Secret
                              description: "Kind of the object; `Secret`."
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
                              description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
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
                        description: "Where the key stands; the first place that has one counts."
                        items:
                          description: "Where a key stands: one of three."
                          maxProperties: 1
                          minProperties: 1
                          properties:
                            cookies:
                              description: In cookies.
                              items:
                                type: string
                              maxItems: 16
                              type: array
                            headers:
                              description: In headers.
                              items:
                                maxLength: 256
                                minLength: 1
                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                type: string
                              maxItems: 16
                              type: array
                            params:
                              description: In the query.
                              items:
                                type: string
                              maxItems: 16
                              type: array
                          type: object
                        maxItems: 16
                        minItems: 1
                        type: array
                      forwardClientIDHeader:
                        description: "The header that tells the upstream the client's id."
                        maxLength: 256
                        minLength: 1
                        pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                        type: string
                      sanitize:
                        description: The upstream does not see the key.
                        type: boolean
                    required:
                    - credentialRefs
                    - extractFrom
                    type: object
                  authorization:
                    description: Who may call what.
                    properties:
                      defaultAction:
                        description: "What holds where no rule does; Deny when absent."
                        enum:
                        - Allow
                        - Deny
                        type: string
                      rules:
                        description: The first that fits counts.
                        items:
                          description: A rule for calls.
                          properties:
                            action:
                              description: "What it says; Allow when absent."
                              enum:
                              - Allow
                              - Deny
                              type: string
                            cel:
                              description: When it fits.
                              maxLength: 4096
                              type: string
                            source:
                              description: Who calls.
                              properties:
                                jwt:
                                  description: By a token.
                                  properties:
                                    claims:
                                      description: Its claims.
                                      items:
                                        description: "A claim, and values of which it has one."
                                        properties:
                                          name:
                                            description: "Its name; scopes have a list of their own."
                                            maxLength: 253
                                            minLength: 1
                                            type: string
                                            x-kubernetes-validations:
                                            - message: scopes stand in scopes
                                              rule: "self != 'scope'"
                                          valueType:
                                            description: Whether it is a text or a list of them.
                                            enum:
                                            - String
                                            - StringArray
                                            type: string
                                          values:
                                            description: The values.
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
                                      description: Its scopes.
                                      items:
                                        type: string
                                      maxItems: 16
                                      type: array
                                  type: object
                                  x-kubernetes-validations:
                                  - message: scopes or claims are needed
                                    rule: "has(self.scopes) || has(self.claims)"
                              required:
                              - jwt
                              type: object
                            target:
                              description: What is called.
                              properties:
                                tools:
                                  description: Tools of servers.
                                  items:
                                    description: A tool of a server.
                                    properties:
                                      backend:
                                        description: The server.
                                        type: string
                                      tool:
                                        description: The tool.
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
                    description: "A service that is asked, as Envoy Gateway writes it."
                    x-kubernetes-preserve-unknown-fields: true
                  mergeType:
                    description: How it joins the policy of its Gateway.
                    enum:
                    - StrategicMerge
                    - JSONMerge
                    type: string
                  oauth:
                    description: Tokens of an authorization server.
                    properties:
                      audiences:
                        description: Whom they are for.
                        items:
                          type: string
                        maxItems: 32
                        type: array
                      authorizationServerMetadataUrl:
                        description: "Where the issuer's metadata are, if not at the usual place."
                        maxLength: 1024
                        type: string
                      claimToHeaders:
                        description: Claims that servers are told in headers.
                        items:
                          description: A claim that goes into a header.
                          properties:
                            claim:
                              description: "The claim, with a dot between the names of its levels."
                              maxLength: 253
                              minLength: 1
                              type: string
                            header:
                              description: The header.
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
                        description: Who issues them.
                        pattern: "^https?://[^/?#]+"
                        type: string
                      jwks:
                        description: "The keys that sign them; found by the issuer's metadata when absent."
                        properties:
                          localJWKS:
                            description: Here.
                            properties:
                              inline:
                                description: "The keys, as JSON."
                                type: string
                              type:
                                default: Inline
                                description: Where they are.
                                enum:
                                - Inline
                                - ValueRef
                                type: string
                              valueRef:
                                description: "A ConfigMap that holds them under `jwks`, or as its first value."
                                properties:
                                  group:
                                    description: "Group of the object; empty."
                                    type: string
                                  kind:
                                    description: "Kind of the object; `ConfigMap`."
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
                            - message: "Inline comes with inline, ValueRef with valueRef"
                              rule: "self.type == 'Inline' ? has(self.inline) && !has(self.valueRef) : has(self.valueRef) && !has(self.inline)"
                          remoteJWKS:
                            description: Somewhere else.
                            properties:
                              backendRef:
                                description: "Ways to get there; not served."
                                x-kubernetes-preserve-unknown-fields: true
                              backendRefs:
                                description: "Ways to get there; not served."
                                x-kubernetes-preserve-unknown-fields: true
                              backendSettings:
                                description: "Settings of the way; not served."
                                x-kubernetes-preserve-unknown-fields: true
                              cacheDuration:
                                description: "How long they are kept; the gateway decides."
                                x-kubernetes-preserve-unknown-fields: true
                              uri:
                                description: Where they are.
                                maxLength: 253
                                minLength: 1
                                pattern: "^https?://[^/?#]+"
                                type: string
                            required:
                            - uri
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: exactly one of remoteJWKS and localJWKS is needed
                          rule: "has(self.remoteJWKS) != has(self.localJWKS)"
                      protectedResourceMetadata:
                        description: What clients are told of the resource.
                        properties:
                          resource:
                            description: Its address.
                            pattern: "^https?://[^/?#]+"
                            type: string
                          resourceDocumentation:
                            description: Where people read about it.
                            type: string
                          resourceName:
                            description: Its name for people.
                            maxLength: 256
                            type: string
                          resourcePolicyUri:
                            description: Where they read what holds for it.
                            type: string
                          resourceSigningAlgValuesSupported:
                            description: How it signs.
                            items:
                              type: string
                            maxItems: 16
                            minItems: 1
                            type: array
                          scopesSupported:
                            description: Scopes that it knows.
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
                - message: rules that ask for a token need oauth
                  rule: "has(self.oauth) || !has(self.authorization) || !has(self.authorization.rules) || !self.authorization.rules.exists(rule, has(rule.source))"
            required:
            - backendRefs
            type: object
          status:
            description: Written by the gateway.
            properties:
              conditions:
                description: "What became of the resource; the newest last."
                items:
                  description: One statement about the resource.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The reason for people.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: Generation that the statement is about.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: The reason for programs.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Whether the statement holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "What is stated: Accepted or NotAccepted."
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
    - description: Type of the newest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    deprecated: true
    deprecationWarning: "aigateway.envoyproxy.io/v1alpha1 MCPRoute is deprecated; use v1beta1"
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "Routes of MCP clients to MCP servers, which appear to them as one."
        properties:
          apiVersion:
            description: "Group and version of this object's form."
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: "Routes of MCP clients to MCP servers, which appear to them as one."
            properties:
              backendRefs:
                description: The servers.
                items:
                  description: A server.
                  properties:
                    forwardHeaders:
                      description: Headers of clients that go there.
                      items:
                        description: A header of clients that goes to a server.
                        properties:
                          backendHeader:
                            description: "Its name there; the same when absent."
                            type: string
                          name:
                            description: Its name.
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      maxItems: 32
                      type: array
                    group:
                      description: "Group of the object; the core's when absent."
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      description: "Kind of the object; Service when absent."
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
                      description: "Its namespace: the route's own."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                      type: string
                    path:
                      description: "Where the server is found there; /mcp when absent."
                      maxLength: 1024
                      type: string
                    port:
                      description: Port of a Service.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    prefixMode:
                      description: Whether its tools are named after it.
                      enum:
                      - Always
                      - Never
                      type: string
                    promptSelector:
                      description: Which of its prompts are shown.
                      properties:
                        exclude:
                          description: Not these.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        excludeRegex:
                          description: None that fits one of these patterns.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        include:
                          description: These.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        includeRegex:
                          description: Those that fit one of these patterns.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                      type: object
                      x-kubernetes-validations:
                      - message: at least one list is needed
                        rule: "has(self.include) || has(self.includeRegex) || has(self.exclude) || has(self.excludeRegex)"
                      - message: include and includeRegex exclude each other
                        rule: "!(has(self.include) && has(self.includeRegex))"
                      - message: exclude and excludeRegex exclude each other
                        rule: "!(has(self.exclude) && has(self.excludeRegex))"
                    securityPolicy:
                      description: How the gateway proves itself there.
                      properties:
                        apiKey:
                          description: With a key.
                          properties:
                            header:
                              description: "The header that shows it; Authorization, as a bearer's, when absent."
                              minLength: 1
                              type: string
                            injectionPolicy:
                              description: Whether it replaces what a client sends.
                              enum:
                              - Always
                              - IfNotPresent
                              type: string
                            inline:
                              description: The key itself.
                              type: string
                            queryParam:
                              description: "The query's parameter that shows it."
                              minLength: 1
                              type: string
                            secretRef:
                              description: The Secret that has it.
                              properties:
                                group:
                                  default: ""
                                  description: "Group of the object; empty for the core group."
                                  maxLength: 253
                                  pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                  type: string
                                kind:
                                  default: Secret
                                  description: "Kind of the object; `Secret`."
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
                                  description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
                                  maxLength: 63
                                  minLength: 1
                                  pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                  type: string
                              required:
                              - name
                              type: object
                          type: object
                          x-kubernetes-validations:
                          - message: exactly one of secretRef and inline is needed
                            rule: "has(self.secretRef) != has(self.inline)"
                          - message: header and queryParam exclude each other
                            rule: "!(has(self.header) && has(self.queryParam))"
                        awsCredentials:
                          description: "With signatures that Amazon's services want."
                          properties:
                            credentialsFile:
                              description: "A file of credentials; those that the node finds around it when absent."
                              properties:
                                profile:
                                  default: default
                                  description: The profile in the file.
                                  type: string
                                secretRef:
                                  description: "The Secret; its key credentials holds the file."
                                  properties:
                                    group:
                                      default: ""
                                      description: "Group of the object; empty for the core group."
                                      maxLength: 253
                                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                      type: string
                                    kind:
                                      default: Secret
                                      description: "Kind of the object; `Secret`."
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
                                      description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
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
                              description: "Whose identity signs: always the gateway's."
                              type: string
                            region:
                              description: The region to sign for.
                              minLength: 1
                              type: string
                            service:
                              description: "The service's name in signatures; what its address begins with when absent."
                              type: string
                          required:
                          - region
                          type: object
                        tokenExchange:
                          description: "With a token of the user who calls, which the client's own token is exchanged for (RFC 8693)."
                          properties:
                            actorToken:
                              description: "Who acts for the user: the gateway."
                              properties:
                                clientAssertionJWT:
                                  description: It is made and signed here.
                                  properties:
                                    issuer:
                                      description: Who issues it.
                                      type: string
                                    lifetime:
                                      description: "For how many seconds it is good; 300 when absent."
                                      format: int64
                                      maximum: 86400
                                      minimum: 1
                                      type: integer
                                    privateKeyRef:
                                      description: "The Secret with the key that signs it, as privateKey: in PEM, or the secret itself for HS256 and its like."
                                      properties:
                                        group:
                                          default: ""
                                          description: "Group of the object; empty for the core group."
                                          maxLength: 253
                                          pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                          type: string
                                        kind:
                                          default: Secret
                                          description: "Kind of the object; `Secret`."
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
                                          description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
                                          maxLength: 63
                                          minLength: 1
                                          pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                          type: string
                                      required:
                                      - name
                                      type: object
                                    signingAlgorithm:
                                      description: "How it is signed; RS256 when absent."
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
                                      description: Whom it is about.
                                      type: string
                                  required:
                                  - issuer
                                  - subject
                                  - privateKeyRef
                                  type: object
                                secretRef:
                                  description: "The Secret that has it, as token."
                                  properties:
                                    group:
                                      default: ""
                                      description: "Group of the object; empty for the core group."
                                      maxLength: 253
                                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                      type: string
                                    kind:
                                      default: Secret
                                      description: "Kind of the object; `Secret`."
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
                                      description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
                                      maxLength: 63
                                      minLength: 1
                                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                                      type: string
                                  required:
                                  - name
                                  type: object
                              type: object
                              x-kubernetes-validations:
                              - message: exactly one of secretRef and clientAssertionJWT is needed
                                rule: "has(self.secretRef) != has(self.clientAssertionJWT)"
                            audience:
                              description: Whom the new token is for.
                              type: string
                            cache:
                              description: How long tokens are kept.
                              properties:
                                ttl:
                                  description: "At most so long; never longer than they are good."
                                  pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                                  type: string
                              required:
                              - ttl
                              type: object
                            clientAuth:
                              description: How the gateway proves itself to who exchanges tokens.
                              properties:
                                clientID:
                                  description: Its name.
                                  type: string
                                clientSecretRef:
                                  description: "The Secret with its secret, as clientSecret."
                                  properties:
                                    group:
                                      default: ""
                                      description: "Group of the object; empty for the core group."
                                      maxLength: 253
                                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                                      type: string
                                    kind:
                                      default: Secret
                                      description: "Kind of the object; `Secret`."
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
                                      description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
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
                              description: "What kind of token the server wants; an access token when absent."
                              type: string
                            resource:
                              description: "What it is for, as a URI."
                              type: string
                            scopes:
                              description: What it is to allow.
                              items:
                                type: string
                              type: array
                            stsEndpoint:
                              description: "Who exchanges it: the URL of a token endpoint."
                              pattern: "^https?://[^/?#]+"
                              type: string
                            subjectTokenType:
                              description: "What kind of token the user has; an access token when absent."
                              type: string
                          required:
                          - stsEndpoint
                          type: object
                      type: object
                    toolSelector:
                      description: Which of its tools are shown.
                      properties:
                        exclude:
                          description: Not these.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        excludeRegex:
                          description: None that fits one of these patterns.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        include:
                          description: These.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                        includeRegex:
                          description: Those that fit one of these patterns.
                          items:
                            type: string
                          maxItems: 32
                          type: array
                      type: object
                      x-kubernetes-validations:
                      - message: at least one list is needed
                        rule: "has(self.include) || has(self.includeRegex) || has(self.exclude) || has(self.excludeRegex)"
                      - message: include and includeRegex exclude each other
                        rule: "!(has(self.include) && has(self.includeRegex))"
                      - message: exclude and excludeRegex exclude each other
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
                - message: names of backends must differ
                  rule: "self.all(a, self.exists_one(b, b.name == a.name))"
              backendSelector:
                description: Which servers a client gets to see.
                properties:
                  defaultAction:
                    description: What holds where no rule does.
                    enum:
                    - Allow
                    - Deny
                    type: string
                  rules:
                    description: The first that fits counts.
                    items:
                      description: A rule for servers.
                      properties:
                        action:
                          description: "What it says; Allow when absent."
                          enum:
                          - Allow
                          - Deny
                          type: string
                        cel:
                          description: When it fits.
                          maxLength: 4096
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                type: object
              backendTrafficPolicy:
                description: "How the route's limits join those of its Gateway."
                properties:
                  mergeType:
                    description: The way.
                    enum:
                    - StrategicMerge
                    - JSONMerge
                    type: string
                type: object
              headers:
                description: "Conditions on headers; all must hold."
                items:
                  description: A condition on a header.
                  properties:
                    name:
                      description: "Name of the header, in any case."
                      maxLength: 256
                      minLength: 1
                      pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                      type: string
                    type:
                      default: Exact
                      description: How the value is compared.
                      enum:
                      - Exact
                      - RegularExpression
                      type: string
                    value:
                      description: "The value, or the pattern that the whole value must fit."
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
                description: "The hosts to answer for; all that the listeners allow when empty."
                items:
                  maxLength: 253
                  minLength: 1
                  pattern: "^(\\*\\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                  type: string
                maxItems: 16
                type: array
              parentRefs:
                description: The Gateways to attach to.
                items:
                  description: Where a route attaches.
                  properties:
                    group:
                      default: gateway.networking.k8s.io
                      description: "Group of the parent; `gateway.networking.k8s.io`."
                      maxLength: 253
                      pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                      type: string
                    kind:
                      default: Gateway
                      description: "Kind of the parent; `Gateway`."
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
                      description: "Namespace of the parent; the route's own when absent."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                      type: string
                    port:
                      description: "The one port to attach to; all when absent."
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    sectionName:
                      description: "The one listener to attach to; all when absent."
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
                - message: only Gateway is a parent
                  rule: "self.all(parent, parent.kind == 'Gateway')"
              path:
                description: "Where clients find it; /mcp when absent."
                maxLength: 1024
                type: string
              prefixMode:
                description: Whether tools are named after their servers.
                enum:
                - Always
                - Never
                type: string
              securityPolicy:
                description: "What clients have to prove, and what they may do then."
                properties:
                  apiKeyAuth:
                    description: "Keys, as Envoy Gateway writes them."
                    properties:
                      credentialRefs:
                        description: "Secrets whose values are keys, each under its client's id."
                        items:
                          description: "A Secret, or what stands for one."
                          properties:
                            group:
                              default: ""
                              description: "Group of the object; empty for the core group."
                              maxLength: 253
                              pattern: "^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
                              type: string
                            kind:
                              default: Secret
                              description: "Kind of the object; `Secret`."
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
                              description: "Namespace of the object; the referring object's own when absent. Another one needs a ReferenceGrant there."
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
                        description: "Where the key stands; the first place that has one counts."
                        items:
                          description: "Where a key stands: one of three."
                          maxProperties: 1
                          minProperties: 1
                          properties:
                            cookies:
                              description: In cookies.
                              items:
                                type: string
                              maxItems: 16
                              type: array
                            headers:
                              description: In headers.
                              items:
                                maxLength: 256
                                minLength: 1
                                pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                type: string
                              maxItems: 16
                              type: array
                            params:
                              description: In the query.
                              items:
                                type: string
                              maxItems: 16
                              type: array
                          type: object
                        maxItems: 16
                        minItems: 1
                        type: array
                      forwardClientIDHeader:
                        description: "The header that tells the upstream the client's id."
                        maxLength: 256
                        minLength: 1
                        pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                        type: string
                      sanitize:
                        description: The upstream does not see the key.
                        type: boolean
                    required:
                    - credentialRefs
                    - extractFrom
                    type: object
                  authorization:
                    description: Who may call what.
                    properties:
                      defaultAction:
                        description: "What holds where no rule does; Deny when absent."
                        enum:
                        - Allow
                        - Deny
                        type: string
                      rules:
                        description: The first that fits counts.
                        items:
                          description: A rule for calls.
                          properties:
                            action:
                              description: "What it says; Allow when absent."
                              enum:
                              - Allow
                              - Deny
                              type: string
                            cel:
                              description: When it fits.
                              maxLength: 4096
                              type: string
                            source:
                              description: Who calls.
                              properties:
                                jwt:
                                  description: By a token.
                                  properties:
                                    claims:
                                      description: Its claims.
                                      items:
                                        description: "A claim, and values of which it has one."
                                        properties:
                                          name:
                                            description: "Its name; scopes have a list of their own."
                                            maxLength: 253
                                            minLength: 1
                                            type: string
                                            x-kubernetes-validations:
                                            - message: scopes stand in scopes
                                              rule: "self != 'scope'"
                                          valueType:
                                            description: Whether it is a text or a list of them.
                                            enum:
                                            - String
                                            - StringArray
                                            type: string
                                          values:
                                            description: The values.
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
                                      description: Its scopes.
                                      items:
                                        type: string
                                      maxItems: 16
                                      type: array
                                  type: object
                                  x-kubernetes-validations:
                                  - message: scopes or claims are needed
                                    rule: "has(self.scopes) || has(self.claims)"
                              required:
                              - jwt
                              type: object
                            target:
                              description: What is called.
                              properties:
                                tools:
                                  description: Tools of servers.
                                  items:
                                    description: A tool of a server.
                                    properties:
                                      backend:
                                        description: The server.
                                        type: string
                                      tool:
                                        description: The tool.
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
                    description: "A service that is asked, as Envoy Gateway writes it."
                    x-kubernetes-preserve-unknown-fields: true
                  mergeType:
                    description: How it joins the policy of its Gateway.
                    enum:
                    - StrategicMerge
                    - JSONMerge
                    type: string
                  oauth:
                    description: Tokens of an authorization server.
                    properties:
                      audiences:
                        description: Whom they are for.
                        items:
                          type: string
                        maxItems: 32
                        type: array
                      authorizationServerMetadataUrl:
                        description: "Where the issuer's metadata are, if not at the usual place."
                        maxLength: 1024
                        type: string
                      claimToHeaders:
                        description: Claims that servers are told in headers.
                        items:
                          description: A claim that goes into a header.
                          properties:
                            claim:
                              description: "The claim, with a dot between the names of its levels."
                              maxLength: 253
                              minLength: 1
                              type: string
                            header:
                              description: The header.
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
                        description: Who issues them.
                        pattern: "^https?://[^/?#]+"
                        type: string
                      jwks:
                        description: "The keys that sign them; found by the issuer's metadata when absent."
                        properties:
                          localJWKS:
                            description: Here.
                            properties:
                              inline:
                                description: "The keys, as JSON."
                                type: string
                              type:
                                default: Inline
                                description: Where they are.
                                enum:
                                - Inline
                                - ValueRef
                                type: string
                              valueRef:
                                description: "A ConfigMap that holds them under `jwks`, or as its first value."
                                properties:
                                  group:
                                    description: "Group of the object; empty."
                                    type: string
                                  kind:
                                    description: "Kind of the object; `ConfigMap`."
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
                            - message: "Inline comes with inline, ValueRef with valueRef"
                              rule: "self.type == 'Inline' ? has(self.inline) && !has(self.valueRef) : has(self.valueRef) && !has(self.inline)"
                          remoteJWKS:
                            description: Somewhere else.
                            properties:
                              backendRef:
                                description: "Ways to get there; not served."
                                x-kubernetes-preserve-unknown-fields: true
                              backendRefs:
                                description: "Ways to get there; not served."
                                x-kubernetes-preserve-unknown-fields: true
                              backendSettings:
                                description: "Settings of the way; not served."
                                x-kubernetes-preserve-unknown-fields: true
                              cacheDuration:
                                description: "How long they are kept; the gateway decides."
                                x-kubernetes-preserve-unknown-fields: true
                              uri:
                                description: Where they are.
                                maxLength: 253
                                minLength: 1
                                pattern: "^https?://[^/?#]+"
                                type: string
                            required:
                            - uri
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: exactly one of remoteJWKS and localJWKS is needed
                          rule: "has(self.remoteJWKS) != has(self.localJWKS)"
                      protectedResourceMetadata:
                        description: What clients are told of the resource.
                        properties:
                          resource:
                            description: Its address.
                            pattern: "^https?://[^/?#]+"
                            type: string
                          resourceDocumentation:
                            description: Where people read about it.
                            type: string
                          resourceName:
                            description: Its name for people.
                            maxLength: 256
                            type: string
                          resourcePolicyUri:
                            description: Where they read what holds for it.
                            type: string
                          resourceSigningAlgValuesSupported:
                            description: How it signs.
                            items:
                              type: string
                            maxItems: 16
                            minItems: 1
                            type: array
                          scopesSupported:
                            description: Scopes that it knows.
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
                - message: rules that ask for a token need oauth
                  rule: "has(self.oauth) || !has(self.authorization) || !has(self.authorization.rules) || !self.authorization.rules.exists(rule, has(rule.source))"
            required:
            - backendRefs
            type: object
          status:
            description: Written by the gateway.
            properties:
              conditions:
                description: "What became of the resource; the newest last."
                items:
                  description: One statement about the resource.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The reason for people.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: Generation that the statement is about.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: The reason for programs.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Whether the statement holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "What is stated: Accepted or NotAccepted."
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
    - description: Type of the newest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Quotas of some backends.
        properties:
          apiVersion:
            description: "Group and version of this object's form."
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: Quotas of some backends.
            properties:
              perModelQuotas:
                description: Quotas of single models.
                items:
                  description: The quota of one model.
                  properties:
                    modelName:
                      description: "The model, as the backend is asked for it."
                      maxLength: 256
                      minLength: 1
                      type: string
                    quota:
                      description: Its quota.
                      properties:
                        bucketRules:
                          description: Buckets of some requests.
                          items:
                            description: A bucket of some requests.
                            properties:
                              clientSelectors:
                                description: "Which requests it is for; all when empty."
                                items:
                                  description: "Conditions on a request, all of which must hold."
                                  minProperties: 1
                                  properties:
                                    headers:
                                      description: "Conditions on headers, all of which must hold."
                                      items:
                                        description: A condition on one header.
                                        properties:
                                          invert:
                                            description: "The condition holds where the value does not fit; also where the header is absent, so that nobody gets around a limit by leaving it out."
                                            type: boolean
                                          name:
                                            description: Name of the header.
                                            maxLength: 256
                                            minLength: 1
                                            pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                                            type: string
                                          type:
                                            default: Exact
                                            description: How the value is compared.
                                            enum:
                                            - Exact
                                            - RegularExpression
                                            - Distinct
                                            type: string
                                          value:
                                            description: "The value; none for Distinct."
                                            maxLength: 1024
                                            type: string
                                        required:
                                        - name
                                        type: object
                                      maxItems: 16
                                      type: array
                                    methods:
                                      description: "Methods, of which one must be the request's."
                                      items:
                                        description: A method.
                                        properties:
                                          invert:
                                            description: Any other method.
                                            type: boolean
                                          value:
                                            description: The method.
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
                                      description: What the path must be.
                                      properties:
                                        invert:
                                          description: Any other path.
                                          type: boolean
                                        type:
                                          default: PathPrefix
                                          description: How it is compared.
                                          enum:
                                          - Exact
                                          - PathPrefix
                                          - RegularExpression
                                          type: string
                                        value:
                                          default: "/"
                                          description: The path.
                                          maxLength: 1024
                                          type: string
                                      type: object
                                    queryParams:
                                      description: "Conditions on the query; not served."
                                      items:
                                        x-kubernetes-preserve-unknown-fields: true
                                      type: array
                                    sourceCIDR:
                                      description: Where the request must come from.
                                      properties:
                                        type:
                                          default: Exact
                                          description: Whether all addresses share a bucket.
                                          enum:
                                          - Exact
                                          - Distinct
                                          type: string
                                        value:
                                          description: "The addresses, such as `192.168.0.0/24`."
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
                                description: How much there is.
                                properties:
                                  duration:
                                    description: In which time.
                                    enum:
                                    - "1s"
                                    - "1m"
                                    - "1h"
                                    - "1d"
                                    type: string
                                  limit:
                                    description: How much.
                                    format: int64
                                    minimum: 0
                                    type: integer
                                required:
                                - limit
                                - duration
                                type: object
                              shadowMode:
                                description: "Counts, never refuses."
                                type: boolean
                            required:
                            - quota
                            type: object
                          maxItems: 128
                          type: array
                        costExpression:
                          description: "What a request counts, as in llmRequestCosts; total_tokens when absent."
                          maxLength: 4096
                          type: string
                        defaultBucket:
                          description: The bucket of every request.
                          properties:
                            duration:
                              description: In which time.
                              enum:
                              - "1s"
                              - "1m"
                              - "1h"
                              - "1d"
                              type: string
                            limit:
                              description: How much.
                              format: int64
                              minimum: 0
                              type: integer
                          required:
                          - limit
                          - duration
                          type: object
                        mode:
                          default: Shared
                          description: How buckets stand to each other.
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
                description: A quota of everything that the backend is asked.
                properties:
                  costExpression:
                    description: "What a request counts, as in llmRequestCosts; total_tokens when absent."
                    maxLength: 4096
                    type: string
                  quota:
                    description: How much there is.
                    properties:
                      duration:
                        description: In which time.
                        enum:
                        - "1s"
                        - "1m"
                        - "1h"
                        - "1d"
                        type: string
                      limit:
                        description: How much.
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
                description: "The AIServiceBackends that it is for; each has buckets of its own."
                items:
                  description: "What a policy is for, in its own namespace."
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
            description: Written by the gateway.
            properties:
              conditions:
                description: "What became of the resource; the newest last."
                items:
                  description: One statement about the resource.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The reason for people.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: Generation that the statement is about.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: The reason for programs.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Whether the statement holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "What is stated: Accepted or NotAccepted."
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
    - description: Type of the newest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "A caller: what budgets and the ledger know it by, and what it proves itself with."
        properties:
          apiVersion:
            description: "Group and version of this object's form."
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: "A caller: what budgets and the ledger know it by, and what it proves itself with."
            properties:
              apiKeys:
                description: The keys that it may present. Each lives until it is taken away or its notAfter.
                items:
                  description: "A key, by the Secret that holds it or by its hash alone."
                  properties:
                    hash:
                      description: "The key's SHA-256, as `sha256:` and 64 hexadecimal digits in lower case."
                      pattern: "^sha256:[0-9a-f]{64}$"
                      type: string
                    limitedTo:
                      description: "What this key is for, of what its Consumer may call."
                      properties:
                        gateways:
                          description: "The Gateways where it may call, named as routes are."
                          items:
                            maxLength: 256
                            minLength: 1
                            type: string
                          maxItems: 64
                          type: array
                        models:
                          description: "The models that it may ask for: one of these."
                          items:
                            maxLength: 256
                            minLength: 1
                            type: string
                          maxItems: 256
                          type: array
                        requestsAtOnce:
                          description: "Requests that run at the same time, on all nodes together."
                          format: int64
                          maximum: 1000000
                          minimum: 1
                          type: integer
                        routes:
                          description: "The routes by which it may be served, as `namespace/name`, or their names in the Consumer's own namespace."
                          items:
                            maxLength: 256
                            minLength: 1
                            type: string
                          maxItems: 256
                          type: array
                      type: object
                    name:
                      description: What budgets and the ledger call the key.
                      maxLength: 63
                      minLength: 1
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                      type: string
                    notAfter:
                      description: The moment from which the key is refused.
                      format: date-time
                      type: string
                    secretRef:
                      description: The Secret that holds the key.
                      properties:
                        key:
                          description: The key in it.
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
                  - message: a key has either secretRef or hash
                    rule: "has(self.secretRef) != has(self.hash)"
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              jwt:
                description: The subject of the tokens that it may present.
                properties:
                  issuer:
                    description: "The token's `iss`, as a SecurityPolicy's provider has it."
                    maxLength: 253
                    minLength: 1
                    type: string
                  subject:
                    description: "The token's `sub`."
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
                description: What else budgets may tell it by.
                maxProperties: 32
                type: object
              limitedTo:
                description: "What it may call, and how often at once; everything when absent."
                properties:
                  gateways:
                    description: "The Gateways where it may call, named as routes are."
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                  models:
                    description: "The models that it may ask for: one of these."
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                  requestsAtOnce:
                    description: "Requests that run at the same time, on all nodes together."
                    format: int64
                    maximum: 1000000
                    minimum: 1
                    type: integer
                  routes:
                    description: "The routes by which it may be served, as `namespace/name`, or their names in the Consumer's own namespace."
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                type: object
              organization:
                description: The organisation that it belongs to.
                maxLength: 128
                minLength: 1
                type: string
              team:
                description: The team that it belongs to.
                maxLength: 128
                minLength: 1
                type: string
              trustedForEndUsers:
                description: "It says truly for which end user it calls, as its requests name them (`user` or `safety_identifier`, `metadata.user_id` in Anthropic's dialect): budgets by endUser count each apart. Others count as themselves."
                type: boolean
              user:
                description: The user that it is.
                maxLength: 128
                minLength: 1
                type: string
            type: object
          status:
            description: Written by the gateway.
            properties:
              conditions:
                description: "What became of the resource; the newest last."
                items:
                  description: One statement about the resource.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The reason for people.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: Generation that the statement is about.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: The reason for programs.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Whether the statement holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "What is stated: Accepted or NotAccepted."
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
    - description: Type of the newest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "At most so much, of this unit, in each window, for each of those that it is divided by."
        properties:
          apiVersion:
            description: "Group and version of this object's form."
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: "At most so much, of this unit, in each window, for each of those that it is divided by."
            properties:
              enforcement:
                description: "How exactly it is kept: strict, shadow, or {bounded: {perNode: amount}}."
                x-kubernetes-preserve-unknown-fields: true
              limit:
                description: "How much: a whole number, with k, M or G behind it where that helps, or for cost a sum such as `250.00 USD`."
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: "must be a whole number that is not negative, or a text"
                  rule: "string(self) != '' && !string(self).startsWith('-')"
              match:
                description: "Whom it covers: all conditions must hold. Everybody when absent."
                properties:
                  backends:
                    description: "The AIServiceBackend that is asked, named as routes are: one of these."
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                  consumer:
                    description: "The Consumer, as `namespace/name`, or its name in the Budget's own namespace."
                    maxLength: 256
                    minLength: 1
                    type: string
                  endUser:
                    description: "The end user whom a Consumer names that is trustedForEndUsers; other callers count as themselves, by the name of their Consumer."
                    maxLength: 256
                    minLength: 1
                    type: string
                  headers:
                    description: "The request's headers."
                    items:
                      description: A condition on one header.
                      properties:
                        name:
                          description: Its name.
                          maxLength: 256
                          minLength: 1
                          pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"
                          type: string
                        value:
                          description: Its value.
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
                    description: "The consumer's labels."
                    maxProperties: 8
                    type: object
                  models:
                    description: "The model that the client asks for: one of these."
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                  organization:
                    description: "The consumer's organisation."
                    maxLength: 256
                    minLength: 1
                    type: string
                  routes:
                    description: "The AIGatewayRoute that is taken, as `namespace/name`, or its name in the Budget's own namespace: one of these."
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
                description: "What becomes of a request that it can't cover."
                enum:
                - Refuse
                - NextPriority
                type: string
              per:
                description: "What it is divided by: organization, team, user, consumer, endUser, apiKey, model, route, backend, header:NAME or label:NAME. One bucket for all when empty."
                items:
                  description: What a budget can be divided by.
                  maxLength: 264
                  pattern: "^(organization|team|user|consumer|endUser|apiKey|model|route|backend|header:[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+|label:[!-~]+)$"
                  type: string
                maxItems: 8
                type: array
                x-kubernetes-list-type: set
              reserved:
                additionalProperties:
                  x-kubernetes-int-or-string: true
                description: "How much of each bucket only one region's nodes may spend, by the name of their --region. Written as the limit is, and together no more than it. Not for rolling windows."
                maxProperties: 64
                type: object
              unit:
                description: "What is counted: requests, inputTokens, outputTokens, totalTokens, cachedInputTokens, reasoningTokens, cost, or {cel: expression} over the variables that an AIGatewayRoute's llmRequestCosts have."
                x-kubernetes-preserve-unknown-fields: true
              window:
                description: When it is whole again.
                properties:
                  burst:
                    description: "The most that may be spent at once; the limit when absent."
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: "must be a whole number that is not negative, or a text"
                      rule: "string(self) != '' && !string(self).startsWith('-')"
                  day:
                    description: "The day on which a week begins, such as Wednesday, or a month or year: 1 to 31, which is the last day of shorter months. The first one when absent."
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: "must be a day of the month from 1 to 31, or one of the week such as Monday"
                      rule: "string(self).matches('^([1-9]|[12][0-9]|3[01]|(Mon|Tues|Wednes|Thurs|Fri|Satur|Sun)day)$')"
                  every:
                    description: "At the start of each second, minute, hour, day, week (Monday), month or year."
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
                    description: "The hour of the day at which a day, week, month or year begins: 0 to 23; midnight when absent."
                    format: int64
                    maximum: 23
                    minimum: 0
                    type: integer
                  lifetime:
                    description: Never.
                    type: boolean
                    x-kubernetes-validations:
                    - message: lifetime is true or absent
                      rule: self
                  month:
                    description: "The month in which a year begins: 1 to 12; January when absent."
                    format: int64
                    maximum: 12
                    minimum: 1
                    type: integer
                  rolling:
                    description: "Steadily: the limit becomes free over this time."
                    pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                    type: string
                  timeZone:
                    description: "The time zone whose calendar counts, as IANA names it; UTC when absent."
                    maxLength: 64
                    minLength: 1
                    type: string
                type: object
                x-kubernetes-validations:
                - message: "exactly one of every, rolling and lifetime"
                  rule: "[has(self.every), has(self.rolling), has(self.lifetime)].filter(present, present).size() == 1"
                - message: timeZone comes with every
                  rule: "!has(self.timeZone) || has(self.every)"
                - message: burst comes with rolling
                  rule: "!has(self.burst) || has(self.rolling)"
                - fieldPath: ".hour"
                  message: "hour comes with every: day, week, month or year"
                  rule: "!has(self.hour) || has(self.every) && self.every in ['day', 'week', 'month', 'year']"
                - fieldPath: ".day"
                  message: "day is one of the week with every: week, and a number with every: month or year"
                  rule: "!has(self.day) || has(self.every) && (string(self.day).endsWith('day') ? self.every == 'week' : self.every in ['month', 'year'])"
                - fieldPath: ".month"
                  message: "month comes with every: year"
                  rule: "!has(self.month) || has(self.every) && self.every == 'year'"
            required:
            - unit
            - limit
            - window
            type: object
          status:
            description: Written by the gateway.
            properties:
              conditions:
                description: "What became of the resource; the newest last."
                items:
                  description: One statement about the resource.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The reason for people.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: Generation that the statement is about.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: The reason for programs.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Whether the statement holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "What is stated: Accepted or NotAccepted."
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
    - description: Type of the newest condition.
      jsonPath: ".status.conditions[-1:].type"
      name: Status
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "Prices, of which the most exact that is in force counts: by backend before by provider before either, an exact model before a pattern, a longer pattern before a shorter one, and any of these before the built-in list."
        properties:
          apiVersion:
            description: "Group and version of this object's form."
            type: string
          kind:
            description: Kind of this object.
            type: string
          metadata:
            type: object
          spec:
            description: "Prices, of which the most exact that is in force counts: by backend before by provider before either, an exact model before a pattern, a longer pattern before a shorter one, and any of these before the built-in list."
            properties:
              builtIn:
                default: Keep
                description: Whether the built-in prices go on for models that no PriceList names. One list that says Drop counts.
                enum:
                - Keep
                - Drop
                type: string
              currency:
                default: USD
                description: The currency of all prices.
                enum:
                - USD
                type: string
              prices:
                description: The prices.
                items:
                  description: Prices of some models.
                  properties:
                    backends:
                      description: "The AIServiceBackends, as `namespace/name`, or by name in the list's own namespace; all when absent."
                      items:
                        maxLength: 256
                        minLength: 1
                        type: string
                      maxItems: 64
                      minItems: 1
                      type: array
                    models:
                      description: "The models, as the upstream is asked for them; `*` stands for any run of characters."
                      items:
                        maxLength: 256
                        minLength: 1
                        type: string
                      maxItems: 64
                      minItems: 1
                      type: array
                    notAfter:
                      description: "The last day on which it holds (UTC)."
                      pattern: "^[0-9]{4}-[0-9]{2}-[0-9]{2}$"
                      type: string
                    notBefore:
                      description: "The first day on which it holds (UTC)."
                      pattern: "^[0-9]{4}-[0-9]{2}-[0-9]{2}$"
                      type: string
                    perMillionTokens:
                      description: "What a million tokens cost; nothing when absent, as for tools."
                      properties:
                        audioInput:
                          description: "Sound in the input; as other input when absent."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        audioOutput:
                          description: "Sound that the model makes; as other output when absent."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        cacheCreationInput:
                          description: "Input that was written to the provider's cache; as other input when absent."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        cachedAudioInput:
                          description: "Such sound that was read from the provider's cache; as audioInput when absent."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        cachedImageInput:
                          description: "Such images that were read from the provider's cache; as imageInput when absent."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        cachedInput:
                          description: "Input that was read from the provider's cache; as other input when absent."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        hourCacheInput:
                          description: "Such input that the provider keeps for an hour rather than some minutes; as cacheCreationInput when absent."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        imageInput:
                          description: "Images in the input; as other input when absent."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        imageOutput:
                          description: "Images that the model makes; as other output when absent."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        input:
                          description: Input.
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        output:
                          description: "Output; nothing when absent, as for embeddings."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        reasoning:
                          description: "Output that was reasoning; as other output when absent."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                      required:
                      - input
                      type: object
                    perRequest:
                      description: "What each request costs beside its tokens, or each call of a tool."
                      maxLength: 32
                      minLength: 1
                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                      type: string
                    perThousandCalls:
                      description: "What a thousand calls cost of tools that the provider runs itself, beside their tokens."
                      properties:
                        fileSearch:
                          description: "OpenAI's searches in files that it keeps."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        webSearch:
                          description: "Searches in the web: Anthropic's, OpenAI's, and Google's grounding. Gemini up to 2.5 counts one for each request that searched."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                      type: object
                    provider:
                      description: "The wire format of the backends; all when absent."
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
                      description: Other prices for answers that the provider bills by other terms. Terms that are not here change nothing.
                      items:
                        description: "What a provider's tier of service costs."
                        properties:
                          factor:
                            description: "So many times what a million tokens cost without it, such as 0.5."
                            maxLength: 32
                            minLength: 1
                            pattern: "^[0-9]+(\\.[0-9]+)?$"
                            type: string
                          name:
                            description: "As the provider's answers name it: priority, flex, fast or batch; us for Anthropic's inference in the US alone."
                            maxLength: 15
                            minLength: 1
                            pattern: "^[a-z0-9_-]+$"
                            type: string
                          perMillionTokens:
                            description: What a million tokens cost then.
                            properties:
                              audioInput:
                                description: "Sound in the input; as other input when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              audioOutput:
                                description: "Sound that the model makes; as other output when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              cacheCreationInput:
                                description: "Input that was written to the provider's cache; as other input when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              cachedAudioInput:
                                description: "Such sound that was read from the provider's cache; as audioInput when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              cachedImageInput:
                                description: "Such images that were read from the provider's cache; as imageInput when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              cachedInput:
                                description: "Input that was read from the provider's cache; as other input when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              hourCacheInput:
                                description: "Such input that the provider keeps for an hour rather than some minutes; as cacheCreationInput when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              imageInput:
                                description: "Images in the input; as other input when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              imageOutput:
                                description: "Images that the model makes; as other output when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              input:
                                description: Input.
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              output:
                                description: "Output; nothing when absent, as for embeddings."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              reasoning:
                                description: "Output that was reasoning; as other output when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                            required:
                            - input
                            type: object
                          tiers:
                            description: "Other prices for all tokens of requests with long inputs, by rising length."
                            items:
                              description: Prices for requests with long inputs.
                              properties:
                                overInputTokens:
                                  description: For requests of more input tokens than this.
                                  format: int64
                                  maximum: 4294967295
                                  minimum: 1
                                  type: integer
                                perMillionTokens:
                                  description: What a million tokens cost then.
                                  properties:
                                    audioInput:
                                      description: "Sound in the input; as other input when absent."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    audioOutput:
                                      description: "Sound that the model makes; as other output when absent."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    cacheCreationInput:
                                      description: "Input that was written to the provider's cache; as other input when absent."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    cachedAudioInput:
                                      description: "Such sound that was read from the provider's cache; as audioInput when absent."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    cachedImageInput:
                                      description: "Such images that were read from the provider's cache; as imageInput when absent."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    cachedInput:
                                      description: "Input that was read from the provider's cache; as other input when absent."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    hourCacheInput:
                                      description: "Such input that the provider keeps for an hour rather than some minutes; as cacheCreationInput when absent."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    imageInput:
                                      description: "Images in the input; as other input when absent."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    imageOutput:
                                      description: "Images that the model makes; as other output when absent."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    input:
                                      description: Input.
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    output:
                                      description: "Output; nothing when absent, as for embeddings."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    reasoning:
                                      description: "Output that was reasoning; as other output when absent."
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
                        - message: a tier has either factor or perMillionTokens
                          rule: "has(self.factor) != has(self.perMillionTokens)"
                        - message: tiers come with perMillionTokens
                          rule: "!has(self.tiers) || has(self.perMillionTokens)"
                      maxItems: 16
                      type: array
                      x-kubernetes-list-map-keys:
                      - name
                      x-kubernetes-list-type: map
                    tiers:
                      description: "Other prices for all tokens of requests with long inputs, by rising length."
                      items:
                        description: Prices for requests with long inputs.
                        properties:
                          overInputTokens:
                            description: For requests of more input tokens than this.
                            format: int64
                            maximum: 4294967295
                            minimum: 1
                            type: integer
                          perMillionTokens:
                            description: What a million tokens cost then.
                            properties:
                              audioInput:
                                description: "Sound in the input; as other input when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              audioOutput:
                                description: "Sound that the model makes; as other output when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              cacheCreationInput:
                                description: "Input that was written to the provider's cache; as other input when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              cachedAudioInput:
                                description: "Such sound that was read from the provider's cache; as audioInput when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              cachedImageInput:
                                description: "Such images that were read from the provider's cache; as imageInput when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              cachedInput:
                                description: "Input that was read from the provider's cache; as other input when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              hourCacheInput:
                                description: "Such input that the provider keeps for an hour rather than some minutes; as cacheCreationInput when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              imageInput:
                                description: "Images in the input; as other input when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              imageOutput:
                                description: "Images that the model makes; as other output when absent."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              input:
                                description: Input.
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              output:
                                description: "Output; nothing when absent, as for embeddings."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              reasoning:
                                description: "Output that was reasoning; as other output when absent."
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
                  - models
                  type: object
                  x-kubernetes-validations:
                  - message: prices are by backends or by provider
                    rule: "!(has(self.backends) && has(self.provider))"
                  - message: perMillionTokens or perRequest is needed
                    rule: "has(self.perMillionTokens) || has(self.perRequest)"
                maxItems: 1024
                minItems: 1
                type: array
            required:
            - prices
            type: object
          status:
            description: Written by the gateway.
            properties:
              conditions:
                description: "What became of the resource; the newest last."
                items:
                  description: One statement about the resource.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The reason for people.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: Generation that the statement is about.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: The reason for programs.
                      maxLength: 1024
                      minLength: 1
                      pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      type: string
                    status:
                      description: Whether the statement holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: "What is stated: Accepted or NotAccepted."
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
