// The settings of common clients, ready to paste. The manual's page "Connect a client" has the same ones.

/** @type {(text: string) => string} */
const shell = (text) => (/^[\w./:@=-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

/**
 * A JSON string is also one in Python, JavaScript and TOML.
 * @type {(text: string) => string}
 */
const quoted = (text) => JSON.stringify(text);

/** @type {Record<string, (settings: { url: string, key: string, model: string }) => string[]>} */
export const SNIPPETS = {
  curl: ({ url, key, model }) => [
    `curl ${shell(`${url}/v1/chat/completions`)} \\`,
    `  -H ${shell(`authorization: Bearer ${key}`)} \\`,
    "  -H 'content-type: application/json' \\",
    `  -d ${shell(JSON.stringify({ model, messages: [{ role: "user", content: "Hello!" }] }))}`,
  ],
  "OpenAI Python": ({ url, key, model }) => [
    "from openai import OpenAI",
    "",
    `client = OpenAI(base_url=${quoted(`${url}/v1`)}, api_key=${quoted(key)})`,
    `response = client.chat.completions.create(model=${quoted(model)}, messages=[{"role": "user", "content": "Hello!"}])`,
    "print(response.choices[0].message.content)",
  ],
  "OpenAI Node.js": ({ url, key, model }) => [
    'import OpenAI from "openai";',
    "",
    `const client = new OpenAI({ baseURL: ${quoted(`${url}/v1`)}, apiKey: ${quoted(key)} });`,
    `const response = await client.chat.completions.create({ model: ${quoted(model)}, messages: [{ role: "user", content: "Hello!" }] });`,
    "console.log(response.choices[0].message.content);",
  ],
  "Anthropic Python": ({ url, key, model }) => [
    "from anthropic import Anthropic",
    "",
    `client = Anthropic(base_url=${quoted(url)}, api_key=${quoted(key)})`,
    `message = client.messages.create(model=${quoted(model)}, max_tokens=1024, messages=[{"role": "user", "content": "Hello!"}])`,
    "print(message.content[-1].text)",
  ],
  "Gemini Python": ({ url, key, model }) => [
    "from google import genai",
    "",
    `client = genai.Client(api_key=${quoted(key)}, http_options={"base_url": ${quoted(url)}})`,
    `print(client.models.generate_content(model=${quoted(model)}, contents="Hello!").text)`,
  ],
  "Claude Code": ({ url, key, model }) => [
    `export ANTHROPIC_BASE_URL=${shell(url)}`,
    `export ANTHROPIC_AUTH_TOKEN=${shell(key)}`,
    `claude --model ${shell(model)}`,
  ],
  Codex: ({ url, key, model }) => [
    `export TOLLGATE_KEY=${shell(key)}`,
    `codex -m ${shell(model)} -c model_provider=tollgate \\`,
    ...Object.entries({ name: "Tollgate", base_url: `${url}/v1`, env_key: "TOLLGATE_KEY", wire_api: "responses" }).map(
      ([name, value], index) =>
        `  -c ${shell(`model_providers.tollgate.${name}=${quoted(value)}`)}${index < 3 ? " \\" : ""}`,
    ),
  ],
};
