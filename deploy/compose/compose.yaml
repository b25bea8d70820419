# Three nodes on one machine. The manual's installation page shows how to start them.
name: tollgate

x-node: &node
  image: ${TOLLGATE_IMAGE:-tollgate}
  restart: unless-stopped
  # A node gives running requests 30 s to finish, and then hands over its vote.
  stop_grace_period: 1m
  environment:
    TOLLGATE_ADMIN_TOKEN: ${TOLLGATE_ADMIN_TOKEN:?set it to a long random token for the console and the command line}
    APP_KEY: ${APP_KEY:?set it to a long random API key for the first client}
    # The nodes find each other and the join token in this shared volume.
    TOLLGATE_JOIN_STORE: /join
    # These are passed on if they are set.
    OPENAI_API_KEY:
    ANTHROPIC_API_KEY:
    GEMINI_API_KEY:
  healthcheck:
    test: [CMD, tollgate, status]
    interval: 5s
    start_period: 1m

x-manifests: &manifests ./manifests:/manifests:ro,z

services:
  one:
    <<: *node
    command: run -f /manifests --node one --advertise one:1976 --cluster 0.0.0.0:1976 --listen 0.0.0.0:1975 --admin 0.0.0.0:1064
    ports: ["127.0.0.1:1975:1975", "127.0.0.1:1064:1064"]
    volumes: ["one:/data", "join:/join", *manifests]
  two:
    <<: *node
    command: run -f /manifests --node two --advertise two:1976 --cluster 0.0.0.0:1976 --listen 0.0.0.0:1975 --admin 0.0.0.0:1064
    ports: ["127.0.0.1:1985:1975", "127.0.0.1:1074:1064"]
    volumes: ["two:/data", "join:/join", *manifests]
  three:
    <<: *node
    command: run -f /manifests --node three --advertise three:1976 --cluster 0.0.0.0:1976 --listen 0.0.0.0:1975 --admin 0.0.0.0:1064
    ports: ["127.0.0.1:1995:1975", "127.0.0.1:1084:1064"]
    volumes: ["three:/data", "join:/join", *manifests]

volumes:
  one:
  two:
  three:
  join:
