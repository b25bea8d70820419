
guardrails:
- guardrail_name: pii
  litellm_params:
    guardrail: presidio
    mode: pre_call
    default_on: true
    presidio_analyzer_api_base: presidio:3000
    output_parse_pii: true
    pii_entities_config: {PERSON: MASK, CREDIT_CARD: BLOCK}
- guardrail_name: vendor
  litellm_params:
    guardrail: generic_guardrail_api
    mode: post_call
    api_base: https://guard.example.com
    api_key: secret-key
    timeout: 2.5
    unreachable_fallback: fail_open
    additional_provider_specific_params: {threshold: 0.8}
- guardrail_name: aws
  litellm_params: {guardrail: bedrock, mode: during_call, default_on: true, guardrailIdentifier: abc123, guardrailVersion: 1}
- guardrail_name: moderation
  litellm_params: {guardrail: openai_moderation, mode: [pre_call, post_call], default_on: true, api_key: secret-key}
- guardrail_name: unknown
  litellm_params: {guardrail: my_module.Custom, mode: pre_call}
- guardrail_name: watch
  litellm_params: {guardrail: openai_moderation, mode: logging_only, default_on: true, api_key: secret-key}
