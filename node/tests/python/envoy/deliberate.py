"""The deliberate differences: words of the migration page, and a pattern for `case path: theirs -> ours`."""

ADDED, REMOVED, ERROR = (
    r": null -> .*",
    r": .* -> null",
    r"client\.(body(\.error\..*|\.type)?|headers\.(content-type|connection)): .*",
)

RULES = [
    # Headers
    ("`Host` is the backend's", r'.* provider\.headers\.host: ".*:1975" -> ".*:9000"'),
    (
        "are not added",
        r".* provider\.headers\.(x-ai-eg-(internal-req-id|original-path)"
        r"|x-envoy-external-address|x-forwarded-(for|proto)|x-request-id)" + REMOVED,
    ),
    ("`Accept`", r"(converse|aws-claude|embeddings)/.* provider\.headers\.accept" + ADDED),
    ("`Cookie`", r"openai/headers provider\.headers\.(cookie|openai-organization)" + REMOVED),
    ("never to AWS", r"aws-claude/client-key provider\.headers\.x-api-key" + REMOVED),
    ("`Server`", r".* client\.headers\.server" + REMOVED),
    (
        "`x-tollgate-",
        r".* client\.headers\.(x-tollgate-.*|(x-)?request-id|x-accel-buffering|x-should-retry|retry-after.*)" + ADDED,
    ),
    ("`x-ratelimit-limit-requests`", r"limited/.* client\.headers\.x-ratelimit-.*"),
    # Errors
    ("401 becomes 502", r"openai/unauthorized (client\.status: 401 -> 502|" + ERROR + ")"),
    ("`AWSBedrockBackendError`", r"(\S+/error|gateway/\S+|limited/second) " + ERROR),
    ("Enabled by default", r"openai/default-retry (attempts: 1 -> 2|client\..*)"),
    ("`audio_url`", r"gemini/(audio|video)-url (attempts: 1 -> null|client\..*|provider\..*" + REMOVED + ")"),
    (
        "`input_audio`",
        r"(\w+-claude/redacted-part|gemini/(thinking-object|redacted-part|audio)) (client\..*|.*" + ADDED + ")",
    ),
    # Responses
    (
        "`include_usage`",
        r"\S+/stream-without-usage (client\.body\.usage\..*" + REMOVED + r"|provider\.body\.stream_options\..*)",
    ),
    (
        "`reasoning_content` is always a string",
        r"\w+-claude/call client\.body\.choices\.0\.message\.(reasoning_content|thinking_blocks).*",
    ),
    (
        "never mixed into `content`",
        r"\w+-claude/stream\S* client\.body\.choices\.0\.delta\.(content|reasoning_content|thinking_blocks).*",
    ),
    (
        "`thinking_blocks` have the text",
        r"(converse/stream\S*|gemini/call) client\.body.*\.thinking_blocks\.0\.thinking" + ADDED,
    ),
    (
        "`google:`",
        r'gemini/.* client\..*\.signature: "c2ln" -> "google:c2ln"'
        r"|gemini/thinking-\S+ provider\.body\.contents\.1\.parts\..*" + REMOVED,
    ),
    (
        "the model that the provider reports",
        r'\S+(stream\S*|structured-regex) client\.body\.model: .* -> "(claude|gemini)"',
    ),
    (
        "IDs that the provider omits",
        r"converse/\S+ client\.body\.id" + ADDED + r"|gemini/call client\..*\.tool_calls\.0\.id: .*",
    ),
    ("also in streams", r"gemini/search-stream client\.body\.choices\.0\.delta\.grounding_metadata\..*" + ADDED),
    ("normalized", r"embeddings/shorter client\.body\.data\.0\.embedding\.\d: .*"),
    # Requests
    (
        "`includeThoughts`",
        r"gemini/\S+ provider\.body\.generationConfig\.thinkingConfig\.includeThoughts: null -> true",
    ),
    (
        "`thinking_blocks` in the history",
        r"(converse|\w+-claude)/thinking-blocks provider\.body\.messages\.1\.content\..*",
    ),
    ("`response_format` for Converse", r"converse/schema provider\.body\.outputConfig\..*" + ADDED),
    ("tool call IDs", r"gemini/thinking-\S+ provider\..*\.function(Call|Response)\.id" + ADDED),
    ("`media_resolution`", r"gemini/vendor provider\.body\.generationConfig\.mediaResolution" + ADDED),
    ("`anthropic_version`", r"aws-claude/(messages|client-key) provider\.body\.anthropic_version" + ADDED),
    ("`reasoningConfig`", r"converse/effort provider\.body\.additionalModelRequestFields\.reasoning.*"),
    (
        "snake case or camel case",
        r"gemini/search-settings provider\.body\.tools\..*|embeddings/title provider\.body\.parameters\.auto.*",
    ),
    ("`title`", r'embeddings/override provider\.body\.instances\.0\.title: "Norway" -> null'),
    # Metrics
    ("`otel_scope_name`", r"metrics \w+\.otel_scope_name=.*"),
]
