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
                    createdAt:
                      description: "The time (RFC 3339) at which the key was created. It is only displayed."
                      format: date-time
                      type: string
                    hash:
                      description: "The SHA-256 hash of the key, as `sha256:` followed by 64 lowercase hex digits."
                      pattern: "^sha256:[0-9a-f]{64}$"
                      type: string
                    id:
                      description: "Your own ID for the key, such as a customer number. At most 256 characters."
                      maxLength: 256
                      minLength: 1
                      type: string
                    limitedTo:
                      description: "Restrictions for this key, in addition to those of the Consumer."
                      properties:
                        addresses:
                          description: "The allowed client addresses, or ranges such as `10.0.0.0/8`. If empty, all are allowed. At most 256."
                          items:
                            type: string
                          maxItems: 256
                          type: array
                        backendLabels:
                          additionalProperties:
                            maxLength: 256
                            minLength: 1
                            type: string
                          description: "Labels that a backend must all have, each with a value that matches. At most 32."
                          maxProperties: 32
                          type: object
                        backends:
                          description: "The allowed backends, in the same format as `routes`. If empty, all are allowed. At most 256."
                          items:
                            maxLength: 256
                            minLength: 1
                            type: string
                          maxItems: 256
                          type: array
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
                    metadata:
                      description: Any data of your own. The audit log does not show its values.
                      x-kubernetes-preserve-unknown-fields: true
                    name:
                      description: "The name of the key in budgets and in the ledger: at most 63 letters, digits, `-` and `_`."
                      maxLength: 63
                      minLength: 1
                      pattern: "^[A-Za-z0-9]([-_A-Za-z0-9]*[A-Za-z0-9])?$"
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
                    suspended:
                      description: "If true, the key is refused. Unlike a revocation, this can be undone."
                      type: boolean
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
              certificate:
                description: Identifies the consumer by a client certificate.
                properties:
                  gateway:
                    description: "The Gateway whose CAs vouch for the name, as `namespace/name` or as a name in the Consumer's namespace."
                    maxLength: 317
                    minLength: 1
                    type: string
                  name:
                    description: "A URI or DNS name among the certificate's subject alternative names. If it has none, its common name."
                    maxLength: 1024
                    minLength: 1
                    type: string
                required:
                - gateway
                - name
                type: object
              identity:
                description: "Makes this the same client as a deleted Consumer of this name, so that it owns that one's stored objects. The audit log has the value, in the entry of the deletion."
                pattern: "^id-[0-9a-f]{16}$"
                type: string
              jwt:
                description: Identifies the consumer by the issuer and subject of a JWT.
                properties:
                  issuer:
                    description: "The token's `iss` claim. Must equal the issuer of a JWT provider in a SecurityPolicy."
                    maxLength: 253
                    minLength: 1
                    pattern: "^[^\\x00]"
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
                description: "Restricts what the consumer may use, from where, and how much at once. `*` in a name matches any sequence of characters. Unrestricted by default."
                properties:
                  addresses:
                    description: "The allowed client addresses, or ranges such as `10.0.0.0/8`. If empty, all are allowed. At most 256."
                    items:
                      type: string
                    maxItems: 256
                    type: array
                  backendLabels:
                    additionalProperties:
                      maxLength: 256
                      minLength: 1
                      type: string
                    description: "Labels that a backend must all have, each with a value that matches. At most 32."
                    maxProperties: 32
                    type: object
                  backends:
                    description: "The allowed backends, in the same format as `routes`. If empty, all are allowed. At most 256."
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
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
              modelAliases:
                additionalProperties:
                  maxLength: 256
                  minLength: 1
                  type: string
                description: "Model names of this consumer, each with the model that it stands for. `limitedTo.models` must allow the alias or the model. At most 256."
                maxProperties: 256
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
                  apiKey:
                    description: "The name of an API key, usually together with `consumer`. A key that has replaced another one has the name of the first key that was replaced."
                    maxLength: 256
                    minLength: 1
                    type: string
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
              overrides:
                description: "Limits for single buckets, which replace `limit` there. A bucket keeps its spend when its override is added, changed or removed. At most 1,000."
                items:
                  description: The limit of one bucket.
                  properties:
                    burst:
                      description: "The bucket's burst. Requires a rolling window. Defaults to the Budget's burst, scaled like the limit."
                      x-kubernetes-int-or-string: true
                    for:
                      additionalProperties:
                        type: string
                      description: "The bucket, as an exact value for each dimension in `per`, such as `{team: search}`. Consumers, routes and backends are `namespace/name`, or a name in the Budget's namespace. An API key is its consumer and `/name`."
                      maxProperties: 8
                      minProperties: 1
                      type: object
                    limit:
                      description: "The bucket's limit, in the same format as the Budget's."
                      x-kubernetes-int-or-string: true
                    until:
                      description: "The time (RFC 3339) at which the override ends. The bucket then has its override without `until` again, or else the Budget's limit. By default, it never ends."
                      format: date-time
                      type: string
                  required:
                  - for
                  - limit
                  type: object
                maxItems: 1000
                type: array
              per:
                description: "The dimensions that split the budget into separate buckets: organization, team, user, consumer, endUser, apiKey, session, model, route, backend, header:NAME or label:NAME. If empty, all requests share one bucket. At most 8."
                items:
                  description: A dimension that splits a budget into buckets.
                  maxLength: 264
                  pattern: "^(organization|team|user|consumer|endUser|apiKey|session|model|route|backend|header:[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+|label:[!-~]+)$"
                  type: string
                maxItems: 8
                type: array
                x-kubernetes-list-type: set
              refusalStatus:
                description: "The HTTP status of a refusal that the client should not retry: 429, the default, or 402. Many agents retry every 429 for minutes, and stop at 402. A refusal that ends within a minute always has 429."
                enum:
                - 402
                - 429
                format: int64
                type: integer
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
              sessions:
                description: "Settings for `per: [session]`."
                properties:
                  idleTimeout:
                    description: "A session's spend is forgotten when it has been idle for this long, from 1s to 744h. Defaults to 1h."
                    pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                    type: string
                  withoutSession:
                    default: Share
                    description: What happens to a request that names no session. Defaults to Share.
                    enum:
                    - Share
                    - Skip
                    - Refuse
                    type: string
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
  name: capacities.tollgate.dev
spec:
  group: tollgate.dev
  names:
    kind: Capacity
    listKind: CapacityList
    plural: capacities
    singular: capacity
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
        description: "Shares the rate limits of a provider account, or the slots of model servers, among all nodes. When they are short, requests wait and are served by priority and weight."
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
            description: "Shares the rate limits of a provider account, or the slots of model servers, among all nodes. When they are short, requests wait and are served by priority and weight."
            properties:
              burst:
                description: "The tokens of this much time may be sent at once, from 1s to 1m. Defaults to 30s, or to 2s if a backend counts like Azure or Gemini."
                pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                type: string
              classes:
                description: A request belongs to the first class that matches. Other requests have priority 0 and weight 1. At most 32.
                items:
                  description: A class of requests.
                  properties:
                    match:
                      description: "Selects the requests, as in a Budget. Defaults to all."
                      properties:
                        apiKey:
                          description: "The name of an API key, usually together with `consumer`. A key that has replaced another one has the name of the first key that was replaced."
                          maxLength: 256
                          minLength: 1
                          type: string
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
                    minSharePercent:
                      description: "The part of the capacity that the class gets whatever its priority, if it has requests. The sum of all classes must not exceed 100."
                      format: int64
                      maximum: 100
                      minimum: 0
                      type: integer
                    name:
                      description: "The name in logs and metrics. Defaults to its position, such as `classes[0]`."
                      maxLength: 128
                      minLength: 1
                      type: string
                    objective:
                      description: "An InferenceObjective in the Capacity's namespace, whose priority applies instead of `priority`."
                      maxLength: 253
                      minLength: 1
                      type: string
                    priority:
                      description: Higher priorities go first. Defaults to 0.
                      format: int32
                      maximum: 2147483647
                      minimum: -2147483648
                      type: integer
                    weight:
                      description: "The share of each team, or whatever `sharedBy` names, relative to others of the same priority. Defaults to 1."
                      format: int64
                      maximum: 1000000
                      minimum: 1
                      type: integer
                  type: object
                maxItems: 32
                type: array
              limits:
                description: "The limits. If there are none, they are learned from the provider's headers and 429 responses, or from the metrics of a pool."
                properties:
                  concurrency:
                    description: Requests in flight.
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a non-negative integer or a non-empty string
                      rule: "string(self) != '' && !string(self).startsWith('-')"
                  inputTokensPerMinute:
                    description: "Input tokens per minute, for a provider that limits them separately."
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a non-negative integer or a non-empty string
                      rule: "string(self) != '' && !string(self).startsWith('-')"
                  outputTokensPerMinute:
                    description: "Output tokens per minute, for a provider that limits them separately."
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a non-negative integer or a non-empty string
                      rule: "string(self) != '' && !string(self).startsWith('-')"
                  requestsPerMinute:
                    description: Requests per minute.
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a non-negative integer or a non-empty string
                      rule: "string(self) != '' && !string(self).startsWith('-')"
                  tokensPerMinute:
                    description: "Tokens per minute, as the provider counts them."
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a non-negative integer or a non-empty string
                      rule: "string(self) != '' && !string(self).startsWith('-')"
                type: object
              match:
                description: The backends and models that share the limits.
                properties:
                  backends:
                    description: "AIServiceBackends or InferencePools, as `namespace/name` or as a name in the Capacity's namespace. From 1 to 256."
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 256
                    minItems: 1
                    type: array
                  models:
                    description: The model names that are sent to the backend. Defaults to all. At most 256.
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                required:
                - backends
                type: object
              maxQueueSize:
                description: "The max size of the requests that wait on one node, each counted with at least 16Ki. Defaults to 64Mi."
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: must be an integer with an optional unit such as Mi or M
                  rule: "type(self) == string ? self.matches(r\"^[1-9][0-9]*([EPTGMK]i|[EPTGMk])?$\") : type(self) == int"
              maxWait:
                description: "How long a request may wait, up to 10m. Defaults to 30s."
                pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                type: string
              onFull:
                default: Wait
                description: What a request does if it cannot be sent now. The annotation tollgate.dev/on-capacity-full of a route overrides it. Defaults to Wait.
                enum:
                - Wait
                - Spill
                type: string
              per:
                description: "Gives each backend, each model or each pair of them limits of its own. Learned limits are always per pair."
                items:
                  description: "What a Capacity's limits are divided by."
                  enum:
                  - backend
                  - model
                  type: string
                maxItems: 2
                type: array
                x-kubernetes-list-type: set
              sharedBy:
                description: "Who gets equal shares within a class: any dimension of a Budget's `per`. Defaults to consumer, which also applies to requests that lack the value."
                maxLength: 264
                pattern: "^(organization|team|user|consumer|endUser|apiKey|session|model|route|backend|header:[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+|label:[!-~]+)$"
                type: string
              tokenCounting:
                description: "How the provider counts tokens. Defaults to the rule of the backend's schema, or to Usage for a pool and for a Capacity that limits only concurrency."
                enum:
                - OpenAI
                - Azure
                - AzureProvisioned
                - Anthropic
                - Bedrock
                - Gemini
                - Usage
                type: string
            required:
            - match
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
  name: guardrails.tollgate.dev
spec:
  group: tollgate.dev
  names:
    kind: Guardrail
    listKind: GuardrailList
    plural: guardrails
    singular: guardrail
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
        description: "Blocks, masks or reports content of requests and responses. While it is invalid, the requests that it matches are refused."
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
            description: "Blocks, masks or reports content of requests and responses. While it is invalid, the requests that it matches are refused."
            properties:
              match:
                description: "Selects the requests, as in a Budget. Defaults to all. A call that names no model, such as an upload, matches any `models`."
                properties:
                  apiKey:
                    description: "The name of an API key, usually together with `consumer`. A key that has replaced another one has the name of the first key that was replaced."
                    maxLength: 256
                    minLength: 1
                    type: string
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
              rules:
                description: From 1 to 32 rules. All of them apply.
                items:
                  description: "One rule. It has either `service`, or any of `detect`, `patterns` and `words`."
                  properties:
                    action:
                      description: What happens to a finding. Defaults to Block.
                      enum:
                      - Block
                      - Mask
                      - Withhold
                      - Monitor
                      type: string
                    applyTo:
                      description: What the rule reads. Defaults to Requests.
                      enum:
                      - Requests
                      - Responses
                      - Both
                      type: string
                    detect:
                      description: Built-in detectors.
                      items:
                        description: A built-in detector.
                        enum:
                        - secrets
                        - passwords
                        - email
                        - phone
                        - creditCard
                        - iban
                        - usSsn
                        - ipAddress
                        type: string
                      maxItems: 8
                      type: array
                      x-kubernetes-list-type: set
                    except:
                      description: Regular expressions. A value that one of them matches in full is allowed. At most 256.
                      items:
                        maxLength: 4096
                        minLength: 1
                        type: string
                      maxItems: 256
                      type: array
                    name:
                      description: "The name in logs, metrics and errors."
                      maxLength: 128
                      minLength: 1
                      type: string
                    patterns:
                      description: Regular expressions. At most 256.
                      items:
                        maxLength: 4096
                        minLength: 1
                        type: string
                      maxItems: 256
                      type: array
                    restore:
                      description: "Puts masked values back in responses, and gives them to MCP tools."
                      type: boolean
                    roles:
                      description: The texts that the rule reads. Defaults to all except Parameter.
                      items:
                        description: What a text is for.
                        enum:
                        - System
                        - User
                        - Assistant
                        - ToolDefinition
                        - ToolCall
                        - ToolResult
                        - File
                        - Other
                        - Parameter
                        type: string
                      maxItems: 9
                      type: array
                      x-kubernetes-list-type: set
                    service:
                      description: An external check.
                      properties:
                        apiKeyRef:
                          description: "The Secret with the key for `url`. It is sent as `x-api-key` to a Generic service, and otherwise as a bearer token."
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
                        backend:
                          description: "An AIServiceBackend in this namespace, whose address, TLS settings and credentials are used."
                          maxLength: 253
                          minLength: 1
                          type: string
                        categories:
                          description: "OpenAIModeration: the categories that count. Defaults to all. At most 64."
                          items:
                            maxLength: 128
                            minLength: 1
                            type: string
                          maxItems: 64
                          type: array
                        entities:
                          description: "Presidio: the entity types. Defaults to all. At most 256."
                          items:
                            maxLength: 128
                            minLength: 1
                            type: string
                          maxItems: 256
                          type: array
                        failOpen:
                          description: Lets content pass if the service fails.
                          type: boolean
                        guardrailIdentifier:
                          description: "Bedrock: the guardrail's ID or ARN."
                          maxLength: 2048
                          minLength: 1
                          pattern: "^[A-Za-z0-9:/.-]+$"
                          type: string
                        guardrailVersion:
                          description: "Bedrock: a number in quotes, or `DRAFT`."
                          maxLength: 8
                          minLength: 1
                          pattern: "^([1-9][0-9]*|DRAFT)$"
                          type: string
                        labels:
                          additionalProperties:
                            maxLength: 128
                            minLength: 1
                            type: string
                          description: "The labels of the service at `url`, for the `limitedTo.backendLabels` of callers. At most 32."
                          maxProperties: 32
                          type: object
                        language:
                          description: "Presidio: the language. Defaults to `en`."
                          maxLength: 128
                          minLength: 1
                          type: string
                        model:
                          description: "OpenAIModeration: the model. Defaults to `omni-moderation-latest`."
                          maxLength: 128
                          minLength: 1
                          type: string
                        parameters:
                          additionalProperties:
                            x-kubernetes-preserve-unknown-fields: true
                          description: "Generic: sent as `additional_provider_specific_params`."
                          type: object
                        scoreThresholdPercent:
                          description: "Presidio: the min score. Defaults to 40."
                          format: int64
                          maximum: 100
                          minimum: 0
                          type: integer
                        timeout:
                          description: "The time for all calls about one body or window, up to 60s. Defaults to 10s."
                          pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                          type: string
                        type:
                          description: Its API.
                          enum:
                          - Generic
                          - Presidio
                          - Bedrock
                          - OpenAIModeration
                          type: string
                        url:
                          description: Its base URL.
                          maxLength: 2048
                          minLength: 1
                          type: string
                      required:
                      - type
                      type: object
                    unreadable:
                      description: "What happens to content that cannot be read or masked, such as images, signed thinking, and a value in a PDF. Defaults to Allow."
                      enum:
                      - Allow
                      - AllowImages
                      - Block
                      type: string
                    words:
                      description: "Whole words or phrases, in any case. At most 10,000."
                      items:
                        maxLength: 256
                        minLength: 1
                        type: string
                      maxItems: 10000
                      type: array
                  required:
                  - name
                  type: object
                maxItems: 32
                minItems: 1
                type: array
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
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: contentlogs.tollgate.dev
spec:
  group: tollgate.dev
  names:
    kind: ContentLog
    listKind: ContentLogList
    plural: contentlogs
    singular: contentlog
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
        description: "Stores the prompts and responses of requests, after masking and encrypted, on the node that served them."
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
            description: "Stores the prompts and responses of requests, after masking and encrypted, on the node that served them."
            properties:
              export:
                description: "Also copies the content to the nodes' --content-export."
                type: boolean
              match:
                description: "Selects the requests, as in a Budget. Defaults to all."
                properties:
                  apiKey:
                    description: "The name of an API key, usually together with `consumer`. A key that has replaced another one has the name of the first key that was replaced."
                    maxLength: 256
                    minLength: 1
                    type: string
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
              maxSize:
                description: A longer prompt or response is truncated. Up to 32Mi. Defaults to 4Mi.
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: must be an integer with an optional unit such as Mi or M
                  rule: "type(self) == string ? self.matches(r\"^[1-9][0-9]*([EPTGMK]i|[EPTGMk])?$\") : type(self) == int"
              onFull:
                description: What happens when content cannot be stored. Defaults to Drop.
                enum:
                - Drop
                - Refuse
                type: string
              retention:
                description: "How long content is kept, such as `12h` or `30d`. Defaults to 7d. A shorter time also applies to what is stored."
                pattern: "^[1-9][0-9]{0,4}[dhms]$"
                type: string
              samplePercent:
                description: The share of those requests that is stored. Defaults to 100.
                format: int64
                maximum: 100
                minimum: 0
                type: integer
              spans:
                description: "Also adds the content to a traced request's span, by these conventions."
                items:
                  description: "The names of a span's attributes for content."
                  enum:
                  - OpenTelemetry
                  - OpenInference
                  type: string
                maxItems: 2
                type: array
                x-kubernetes-list-type: set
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
  name: responsecaches.tollgate.dev
spec:
  group: tollgate.dev
  names:
    kind: ResponseCache
    listKind: ResponseCacheList
    plural: responsecaches
    singular: responsecache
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
        description: "Answers a request that is exactly like an earlier one with that one's response, at no cost."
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
            description: "Answers a request that is exactly like an earlier one with that one's response, at no cost."
            properties:
              generation:
                description: Any text. Change it to stop serving the responses that are stored.
                maxLength: 256
                type: string
              ignoredHeaders:
                description: "Further request headers that do not affect the response, such as a proxy's request ID. A name may end in `*`."
                items:
                  pattern: "^[A-Za-z0-9_.-]{1,128}\\*?$"
                  type: string
                maxItems: 64
                type: array
              match:
                description: "Selects the requests, as in a Budget. Defaults to all."
                properties:
                  apiKey:
                    description: "The name of an API key, usually together with `consumer`. A key that has replaced another one has the name of the first key that was replaced."
                    maxLength: 256
                    minLength: 1
                    type: string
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
              maxMessages:
                description: A conversation with more messages is not cached. Defaults to no limit.
                format: int64
                maximum: 4294967295
                minimum: 1
                type: integer
              maxSize:
                description: A larger response is not stored. Up to 32Mi. Defaults to 4Mi.
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: must be an integer with an optional unit such as Mi or M
                  rule: "type(self) == string ? self.matches(r\"^[1-9][0-9]*([EPTGMK]i|[EPTGMk])?$\") : type(self) == int"
              maxWait:
                description: "How long a request waits for the response to an identical one. Defaults to 25s for a stream, and otherwise 5m."
                pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                type: string
              operations:
                description: The kinds of request that are cached. Defaults to all.
                items:
                  description: A kind of request that can be cached.
                  enum:
                  - Chat
                  - Completions
                  - Embeddings
                  - Rerank
                  type: string
                maxItems: 4
                minItems: 1
                type: array
                x-kubernetes-list-type: set
              sharing:
                description: Who gets a stored response. Defaults to Consumer.
                enum:
                - Consumer
                - Team
                type: string
              timeout:
                description: "How long a request waits for the node that stores its entry, before it counts as a miss. Defaults to 250ms."
                pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                type: string
              tools:
                description: Also caches conversations that offer tools or contain tool calls. Tools that the provider runs stay excluded.
                type: boolean
              ttl:
                description: "How long a response is served, such as `10m` or `7d`. Defaults to 1h."
                pattern: "^[1-9][0-9]{0,4}[dhms]$"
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
                    discountPercent:
                      description: "A discount on the catalog's prices, from 0 to 100. It does not apply to a PriceList's own prices, or to a charge that the provider states. Cannot be combined with prices."
                      maxLength: 32
                      minLength: 1
                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                      type: string
                    discountedWindows:
                      description: "Whether OpenAI's discounted completion windows apply, if the price has no service tier for them. Defaults to false."
                      type: boolean
                    halfPriceBatches:
                      description: "Whether a batch costs half, if the price has no service tier `batch`. Defaults to false."
                      type: boolean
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
                    inherit:
                      description: "If true, the prices that this entry omits come from the next matching entry or the catalog. Defaults to false."
                      type: boolean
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
                    offPeak:
                      description: "Hours in which tokens have another price. The first period that contains a request's start applies. At most 16."
                      items:
                        description: "Some hours of the week, in UTC."
                        properties:
                          factor:
                            description: "A multiplier for the token prices, at most 1."
                            maxLength: 32
                            minLength: 1
                            pattern: "^[0-9]+(\\.[0-9]+)?$"
                            type: string
                          fromHour:
                            description: The first hour.
                            format: int64
                            maximum: 23
                            minimum: 0
                            type: integer
                          untilHour:
                            description: "The hour at which the period ends. Must be later than `fromHour`."
                            format: int64
                            maximum: 24
                            minimum: 1
                            type: integer
                          weekdays:
                            description: "The days, from 1 for Monday to 7 for Sunday. Defaults to all. At most 7."
                            items:
                              format: int64
                              maximum: 7
                              minimum: 1
                              type: integer
                            maxItems: 7
                            type: array
                        required:
                        - fromHour
                        - untilHour
                        - factor
                        type: object
                      maxItems: 16
                      type: array
                    onDisconnect:
                      description: "Whether the provider keeps generating and billing after the gateway disconnects. With Stops and no hidden reasoning, a reservation can start small and grow. With Continues, Tollgate reads the rest of an abandoned response to record its usage. If not set, Tollgate reads the rest when a budget limits the output."
                      enum:
                      - Stops
                      - Continues
                      type: string
                    perAudioMinute:
                      description: "The price per minute of audio in transcriptions and Realtime sessions, in addition to token prices."
                      maxLength: 32
                      minLength: 1
                      pattern: "^[0-9]+(\\.[0-9]+)?$"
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
                          description: "The price of input tokens. Required, except in an entry's own `perMillionTokens` with `inherit`."
                          maxLength: 32
                          minLength: 1
                          pattern: "^[0-9]+(\\.[0-9]+)?$"
                          type: string
                        output:
                          description: "The price of output tokens. Defaults to 0, with a warning unless the models are for embeddings or reranking."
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
                    previewSearchPercent:
                      description: "What a search with OpenAI's `web_search_preview` costs, as a percentage of the catalog's `webSearch` fee. Defaults to 100."
                      format: int32
                      maximum: 10000
                      minimum: 100
                      type: integer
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
                    rules:
                      description: What the models accept in a request. These rules take precedence over the built-in ones.
                      properties:
                        acceptsForcedTools:
                          description: "Whether a tool call can be forced. If not, the model is asked for the call, and a response without it is an error. Defaults to true."
                          type: boolean
                        acceptsImageDetail:
                          description: Whether a Gemini model accepts a resolution for each image. Defaults to false.
                          type: boolean
                        acceptsImages:
                          description: Whether a generated image in the history may be moved to a user message. Defaults to false.
                          type: boolean
                        acceptsPrefill:
                          description: Whether a conversation may end with an assistant message. Defaults to true.
                          type: boolean
                        acceptsUserAfterTool:
                          description: Whether a user message may directly follow a tool result in Chat Completions. Defaults to true.
                          type: boolean
                        api:
                          description: "Which of OpenAI's two APIs serves the model. Defaults to Any."
                          enum:
                          - Any
                          - ResponsesForTools
                          - Responses
                          type: string
                        cachePoints:
                          description: "Where Bedrock's Converse API accepts cache points. Defaults to MessagesAndTools if the model ID names no vendor, and otherwise to Nowhere."
                          enum:
                          - Nowhere
                          - Messages
                          - MessagesAndTools
                          type: string
                        capField:
                          description: The Chat Completions field for the output cap. Defaults to MaxTokens.
                          enum:
                          - MaxTokens
                          - MaxCompletionTokens
                          - Either
                          type: string
                        defaultCap:
                          description: "The output cap for an API that requires one, if neither the request nor `maxOutputTokens` has one. Defaults to 32,000."
                          format: int64
                          maximum: 4294967295
                          minimum: 1
                          type: integer
                        efforts:
                          description: "The reasoning efforts that the model accepts. Any other becomes the nearest of these, and with an empty list none is sent. Defaults to all. At most 7."
                          items:
                            description: "OpenAI's `reasoning_effort`, Anthropic's `output_config.effort` and Google's `thinkingLevel`, in ascending order."
                            enum:
                            - none
                            - minimal
                            - low
                            - medium
                            - high
                            - xhigh
                            - max
                            type: string
                          maxItems: 7
                          type: array
                        family:
                          description: "The model family, which decides about vendor-specific fields and the limits on JSON schemas."
                          enum:
                          - Claude
                          - OpenAI
                          - GptOss
                          - Gemini
                          - Nova
                          - Other
                          type: string
                        generatesImages:
                          description: Whether a Gemini model can return images. Defaults to false.
                          type: boolean
                        maxStopSequences:
                          description: The max number of stop sequences. The gateway applies further ones itself. Defaults to no limit.
                          format: int64
                          maximum: 255
                          minimum: 0
                          type: integer
                        minCap:
                          description: The lowest output cap that the model accepts. A translated request with a lower one gets this. Defaults to 1.
                          format: int64
                          maximum: 255
                          minimum: 1
                          type: integer
                        needsCacheMarkers:
                          description: "Whether the model caches a prompt only up to a marker, so that the gateway adds markers. Defaults to false."
                          type: boolean
                        needsSignatures:
                          description: "Whether the model rejects an earlier tool call that lacks Google's thought signature. Defaults to false."
                          type: boolean
                        needsTruncation:
                          description: "Whether the Responses API requires `truncation: auto`. Defaults to false."
                          type: boolean
                        reasoningReplay:
                          description: "Whether earlier thinking is sent back as `reasoning_content`. Defaults to Never."
                          enum:
                          - Never
                          - IfPresent
                          - Always
                          type: string
                        reasonsByDefault:
                          description: "Whether a model that accepts the effort `none` reasons if the request has no effort. Defaults to false."
                          type: boolean
                        rejectedFields:
                          description: "The optional fields that the model rejects, by their names in Chat Completions. They are dropped and reported, except `stop`, which the gateway applies itself. `strict` is that of tools. At most 19."
                          items:
                            description: "An optional request field that a model can do without, by its name in Chat Completions."
                            enum:
                            - temperature
                            - top_p
                            - top_k
                            - frequency_penalty
                            - presence_penalty
                            - seed
                            - stop
                            - user
                            - safety_identifier
                            - parallel_tool_calls
                            - reasoning_effort
                            - verbosity
                            - store
                            - metadata
                            - prediction
                            - prompt_cache_key
                            - prompt_cache_options
                            - prompt_cache_retention
                            - strict
                            type: string
                          maxItems: 19
                          type: array
                        samplers:
                          description: Which sampling parameters the model accepts. Defaults to All.
                          enum:
                          - All
                          - TemperatureOrTopP
                          - NotWhileReasoning
                          - None
                          type: string
                        storesResponses:
                          description: "Whether the provider's Responses API stores responses and compacts conversations. If false, the gateway does both. Defaults to true."
                          type: boolean
                        systemMessages:
                          description: Where Chat Completions accepts system messages. Defaults to First.
                          enum:
                          - First
                          - Anywhere
                          type: string
                        thinking:
                          description: "How the model's thinking is configured. By default, the client's settings are passed on."
                          enum:
                          - Never
                          - Budget
                          - BudgetOrAdaptive
                          - Adaptive
                          - Always
                          - Level
                          type: string
                        thinkingBudget:
                          description: "The range of a Gemini model's thinking budget."
                          properties:
                            max:
                              description: The highest budget.
                              format: int64
                              maximum: 4294967295
                              minimum: 0
                              type: integer
                            min:
                              description: The lowest budget with which the model thinks.
                              format: int64
                              maximum: 4294967295
                              minimum: 0
                              type: integer
                            "off":
                              description: The budget that is closest to no thinking.
                              format: int64
                              maximum: 4294967295
                              minimum: 0
                              type: integer
                          required:
                          - min
                          - max
                          - "off"
                          type: object
                        toolCallIds:
                          description: The form of tool call IDs in Chat Completions. Defaults to Any.
                          enum:
                          - Any
                          - NineCharacters
                          type: string
                        webSearch:
                          description: "Whether the provider can search the web for this model. By default, the search tool is sent if the API has one."
                          enum:
                          - Supported
                          - WithoutFunctions
                          - Required
                          - Unsupported
                          - Dropped
                          type: string
                      type: object
                    rulesOf:
                      description: "The name of a known model, such as `claude-opus-5`, whose built-in rules apply instead of those for the models' own names."
                      maxLength: 256
                      minLength: 1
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
                            description: "The tier's name in the provider's responses: `priority`, `flex`, `fast` or `batch`. For Anthropic's US-only inference, `us`. For Vertex AI's provisioned throughput, `provisioned`. For Azure's spillover, `spillover`."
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
                                description: "The price of input tokens. Required, except in an entry's own `perMillionTokens` with `inherit`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              output:
                                description: "The price of output tokens. Defaults to 0, with a warning unless the models are for embeddings or reranking."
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
                                      description: "The price of input tokens. Required, except in an entry's own `perMillionTokens` with `inherit`."
                                      maxLength: 32
                                      minLength: 1
                                      pattern: "^[0-9]+(\\.[0-9]+)?$"
                                      type: string
                                    output:
                                      description: "The price of output tokens. Defaults to 0, with a warning unless the models are for embeddings or reranking."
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
                    shutdownDate:
                      description: "The day on which the provider shuts the models down (YYYY-MM-DD). Routes to them get a warning 60 days before."
                      pattern: "^[0-9]{4}-[0-9]{2}-[0-9]{2}$"
                      type: string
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
                                description: "The price of input tokens. Required, except in an entry's own `perMillionTokens` with `inherit`."
                                maxLength: 32
                                minLength: 1
                                pattern: "^[0-9]+(\\.[0-9]+)?$"
                                type: string
                              output:
                                description: "The price of output tokens. Defaults to 0, with a warning unless the models are for embeddings or reranking."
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
                      - databricks
                      - codestral
                      - perplexity
                      - fireworks_ai
                      - deepinfra
                      - cerebras
                      - sambanova
                      - nvidia_nim
                      - huggingface
                      - github
                      - dashscope
                      - moonshot
                      - zai
                      - minimax
                      - volcengine
                      - modelscope
                      - tencent
                      - nebius
                      - novita
                      - anyscale
                      - ai21
                      - baseten
                      - meta_llama
                      - friendliai
                      - featherless_ai
                      - hyperbolic
                      - inception
                      - lambda_ai
                      - morph
                      - aiml
                      - vercel_ai_gateway
                      - jina_ai
                      - voyage
                      - scaleway
                      - chutes
                      - poe
                      - nano-gpt
                      - synthetic
                      - veniceai
                      - xiaomi_mimo
                      - publicai
                      - aihubmix
                      - parasail
                      - gmi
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
                    rule: "has(self.perMillionTokens) || has(self.perRequest) || has(self.perAudioMinute) || has(self.discountPercent) || has(self.inherit) && self.inherit || !has(self.perThousandCalls) && (has(self.contextWindow) || has(self.maxOutputTokens) || has(self.hiddenReasoning) || has(self.onDisconnect) || has(self.imageTokens) || has(self.rules) || has(self.rulesOf) || has(self.shutdownDate) || has(self.halfPriceBatches) || has(self.discountedWindows) || has(self.previewSearchPercent))"
                  - message: "perMillionTokens.input is required, unless inherit is true"
                    rule: "!has(self.perMillionTokens) || has(self.perMillionTokens.input) || has(self.inherit) && self.inherit"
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
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: billingaccounts.tollgate.dev
spec:
  group: tollgate.dev
  names:
    kind: BillingAccount
    listKind: BillingAccountList
    plural: billingaccounts
    singular: billingaccount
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
        description: "An organization at a provider, whose usage and cost reports `tollgate reconcile` reads."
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
            description: "An organization at a provider, whose usage and cost reports `tollgate reconcile` reads."
            properties:
              adminKeyRef:
                description: The Secret that holds an admin key of the organization. No backend may use the same key.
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
              backends:
                description: "The AIServiceBackends that the organization pays for, as `namespace/name` or as names in this namespace. `*` matches any sequence of characters. Defaults to all backends of the provider. From 1 to 64."
                items:
                  maxLength: 256
                  minLength: 1
                  type: string
                maxItems: 64
                minItems: 1
                type: array
              daily:
                description: Makes the leader compare the last seven closed days once a day.
                properties:
                  thresholdPercent:
                    description: "A percentage of the day's cost. Defaults to `\"1\"`."
                    maxLength: 32
                    minLength: 1
                    pattern: "^[0-9]+(\\.[0-9]+)?$"
                    type: string
                  thresholdUSD:
                    description: "An amount in USD. Defaults to `\"1\"`."
                    maxLength: 32
                    minLength: 1
                    pattern: "^[0-9]+(\\.[0-9]+)?$"
                    type: string
                type: object
              excludeUsageWithoutKey:
                description: "Leaves usage without an API key, such as that of claude.ai, out of comparisons and statements."
                type: boolean
              provider:
                description: Whose report API it has.
                enum:
                - OpenAI
                - Anthropic
                type: string
              url:
                description: "The address of the API, without `/v1`. Defaults to the provider's own."
                maxLength: 253
                minLength: 1
                type: string
            required:
            - provider
            - adminKeyRef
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
  name: billmappings.tollgate.dev
spec:
  group: tollgate.dev
  names:
    kind: BillMapping
    listKind: BillMappingList
    plural: billmappings
    singular: billmapping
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
        description: "Tells `tollgate reconcile` and `tollgate statement` what some charges are for. It applies to all bills."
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
            description: "Tells `tollgate reconcile` and `tollgate statement` what some charges are for. It applies to all bills."
            properties:
              rules:
                description: "The rules, from 1 to 256. Of all BillMappings' rules that fit a charge, the one with the longest text applies."
                items:
                  description: "The meaning of the charges that have some text in their name. It needs `model`, `tokenType` or `treatAs`."
                  properties:
                    contains:
                      description: "Text in the name of a charge, as `tollgate reconcile` prints it. Case is ignored."
                      maxLength: 512
                      minLength: 1
                      type: string
                    model:
                      description: "The model, as the ledger names it. With `*`, the matching models share the charge by their usage."
                      maxLength: 256
                      minLength: 1
                      type: string
                    tokenType:
                      description: The type of the tokens that the charge counts. Defaults to what its name says.
                      enum:
                      - Input
                      - CachedInput
                      - CacheWrite
                      - Output
                      type: string
                    treatAs:
                      description: "What kind of charge it is. Without this field, a fee stays a fee, and an excluded charge stays excluded."
                      enum:
                      - Usage
                      - Fee
                      - Excluded
                      type: string
                  required:
                  - contains
                  type: object
                maxItems: 256
                minItems: 1
                type: array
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
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: signins.tollgate.dev
spec:
  group: tollgate.dev
  names:
    kind: SignIn
    listKind: SignInList
    plural: signins
    singular: signin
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
        description: "Lets people sign in to the console, the admin API and the CLI with OpenID Connect. A cluster has at most one."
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
            description: "Lets people sign in to the console, the admin API and the CLI with OpenID Connect. A cluster has at most one."
            properties:
              claims:
                description: The claims that describe a person.
                properties:
                  groups:
                    description: "The person's groups or application roles. Defaults to `groups`."
                    maxLength: 128
                    minLength: 1
                    type: string
                  organization:
                    description: "The person's organization."
                    maxLength: 128
                    minLength: 1
                    type: string
                  team:
                    description: "The person's team, or a list of teams. Used for rules that name no team."
                    maxLength: 128
                    minLength: 1
                    type: string
                  user:
                    description: "The user in budgets, the ledger and the audit log. People must not be able to change it. Defaults to `email`."
                    maxLength: 128
                    minLength: 1
                    type: string
                type: object
              clientID:
                description: The ID of the client that is registered at the provider.
                maxLength: 253
                minLength: 1
                type: string
              clientSecretRef:
                description: The Secret that holds the client secret. Omit it for a public client.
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
              confirmFrom:
                description: "The time (RFC 3339) before which nothing lapses, so that people can first sign in once."
                format: date-time
                type: string
              confirmWithin:
                description: "Personal keys and tokens lapse unless the provider has confirmed their owner within this time, such as `7d`. They work again once the owner signs in. At least `tokenLifetime`. By default, they do not lapse."
                pattern: "^[0-9]{1,5}[dhms]$"
                type: string
              issuer:
                description: "The provider's issuer URL, exactly as in its tokens. Must use https, unless the host is a loopback address."
                maxLength: 253
                minLength: 1
                type: string
              maxKeyDays:
                description: "The max lifetime of the personal API keys and admin tokens that team admins and members create, from 1 to 3650 days. Defaults to 90."
                format: int64
                maximum: 3650
                minimum: 1
                type: integer
              offlineAccess:
                description: "Whether the CLI requests the scope `offline_access` if the provider offers it. Defaults to true."
                type: boolean
              roles:
                description: Assigns roles. A person who matches no rule cannot sign in. From 1 to 256.
                items:
                  description: "Gives a role to the people who match. A rule without `group` and `user` matches everybody."
                  properties:
                    group:
                      description: "One of the person's groups must match. `*` matches any sequence of characters."
                      maxLength: 256
                      minLength: 1
                      type: string
                    readContent:
                      description: "Lets these people read the prompts and responses that ContentLogs have stored, within this rule's role."
                      type: boolean
                    role:
                      description: "The role: admin, read-only, team-admin or member."
                      enum:
                      - member
                      - team-admin
                      - read-only
                      - admin
                      type: string
                    team:
                      description: "The team. `*` stands for the text that the only `*` in `group` matched. Defaults to the team claim."
                      maxLength: 128
                      minLength: 1
                      type: string
                    user:
                      description: "The user must match. `*` matches any sequence of characters."
                      maxLength: 256
                      minLength: 1
                      type: string
                  required:
                  - role
                  type: object
                maxItems: 256
                minItems: 1
                type: array
              scopes:
                description: "The scopes to request in addition to `openid`. Defaults to `email` and `profile`, and `groups` if the provider offers it. At most 16."
                items:
                  maxLength: 128
                  minLength: 1
                  type: string
                maxItems: 16
                type: array
              tokenLifetime:
                description: "How long a token is valid before the provider is asked again, from 10s to 24h. Defaults to 1h."
                pattern: "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
                type: string
              url:
                description: "The URL at which browsers reach the admin port, with any path prefix. The redirect URI is this URL followed by `/auth/callback`."
                maxLength: 253
                minLength: 1
                type: string
            required:
            - issuer
            - clientID
            - url
            - roles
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
  name: teams.tollgate.dev
spec:
  group: tollgate.dev
  names:
    kind: Team
    listKind: TeamList
    plural: teams
    singular: team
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
        description: "Settings for every credential of a team: API keys, JWTs, client certificates, and the tokens of people who sign in."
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
            description: "Settings for every credential of a team: API keys, JWTs, client certificates, and the tokens of people who sign in."
            properties:
              labels:
                additionalProperties:
                  maxLength: 128
                  minLength: 1
                  type: string
                description: "Labels that all of the team's consumers have. They replace a Consumer's labels of the same name. At most 32."
                maxProperties: 32
                type: object
              limitedTo:
                description: "Restricts what the team may use, from where, and how much at once in total. A Consumer or a key can only narrow this. `*` in a name matches any sequence of characters. Unrestricted by default."
                properties:
                  addresses:
                    description: "The allowed client addresses, or ranges such as `10.0.0.0/8`. If empty, all are allowed. At most 256."
                    items:
                      type: string
                    maxItems: 256
                    type: array
                  backendLabels:
                    additionalProperties:
                      maxLength: 256
                      minLength: 1
                      type: string
                    description: "Labels that a backend must all have, each with a value that matches. At most 32."
                    maxProperties: 32
                    type: object
                  backends:
                    description: "The allowed backends, in the same format as `routes`. If empty, all are allowed. At most 256."
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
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
              modelAliases:
                additionalProperties:
                  maxLength: 256
                  minLength: 1
                  type: string
                description: "Model names of the team, each with the model that it stands for. `limitedTo.models` must allow the alias or the model. At most 256."
                maxProperties: 256
                type: object
              name:
                description: "The team's name, as Consumers and the SignIn have it. Defaults to `metadata.name`. At most 128 characters."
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
  name: admintokens.tollgate.dev
spec:
  group: tollgate.dev
  names:
    kind: AdminToken
    listKind: AdminTokenList
    plural: admintokens
    singular: admintoken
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
        description: A bearer token that gives Prometheus or a script a role in the admin API.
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
            description: A bearer token that gives Prometheus or a script a role in the admin API.
            properties:
              hash:
                description: "The SHA-256 hash of the token, as `sha256:` followed by 64 lowercase hex digits."
                pattern: "^sha256:[0-9a-f]{64}$"
                type: string
              notAfter:
                description: "The time (RFC 3339) at which the token expires. By default, it never expires."
                format: date-time
                type: string
              organization:
                description: The organization of the Consumers that the token creates.
                maxLength: 128
                minLength: 1
                type: string
              readContent:
                description: "Lets the token read the prompts and responses that ContentLogs have stored, within its role."
                type: boolean
              role:
                description: "The role: admin, read-only, team-admin or member."
                enum:
                - member
                - team-admin
                - read-only
                - admin
                type: string
              secretRef:
                description: "The Secret that holds the token. Exactly one of `secretRef` and `hash` must be set."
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
              team:
                description: The team. Required for the role team-admin.
                maxLength: 128
                minLength: 1
                type: string
              user:
                description: The user that the token acts for. Required for the role member.
                maxLength: 128
                minLength: 1
                type: string
            required:
            - role
            type: object
            x-kubernetes-validations:
            - message: "must have exactly one of secretRef, hash"
              rule: "has(self.secretRef) != has(self.hash)"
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
