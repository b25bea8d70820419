# The first client. Because a Consumer exists, every request needs an API key.
kind: Consumer
metadata: {name: app}
spec: {apiKeys: [{key: "${APP_KEY}"}]}
