// Acts as an editor with yaml-language-server. The arguments are a directory in which `tollgate init` has run, and one
// with valid manifests.
const assert = require("node:assert/strict");
const { spawn } = require("node:child_process");
const fs = require("node:fs");
const path = require("node:path");
const { pathToFileURL } = require("node:url");
const rpc = require("vscode-jsonrpc/node");

const [directory, examples] = process.argv.slice(2);
const COMMENT = "# yaml-language-server: $schema=./tollgate.schema\n";
// Without its catalogs of public schemas, the server uses no network.
const SETTINGS = {
  validate: true,
  completion: true,
  schemaStore: { enable: false },
  kubernetesCRDStore: { enable: false },
};

const program = path.join(process.env.NODE_PATH, "yaml-language-server/bin/yaml-language-server");
const server = spawn(process.execPath, [program, "--stdio"], { stdio: ["pipe", "pipe", "inherit"] });
const connection = rpc.createMessageConnection(
  new rpc.StreamMessageReader(server.stdout),
  new rpc.StreamMessageWriter(server.stdin),
);
const waiting = new Map();
let opened = 0;

/** Opens a text beside the schema, and returns its URI and the messages about it. */
async function open(text) {
  const uri = pathToFileURL(path.join(directory, `file-${opened++}.yaml`)).href;
  const published = new Promise((resolve) => waiting.set(uri, resolve));
  connection.sendNotification("textDocument/didOpen", { textDocument: { uri, languageId: "yaml", version: 1, text } });
  return { uri, messages: (await published).map((diagnostic) => diagnostic.message) };
}

/** The words that the editor offers at the end of a text. */
async function completions(text) {
  const { uri } = await open(text);
  const lines = text.split("\n");
  const position = { line: lines.length - 1, character: lines.at(-1).length };
  const { items } = await connection.sendRequest("textDocument/completion", { textDocument: { uri }, position });
  return items.map((item) => item.label);
}

async function initialize() {
  connection.onNotification("textDocument/publishDiagnostics", ({ uri, diagnostics }) =>
    waiting.get(uri)?.(diagnostics),
  );
  connection.onRequest("workspace/configuration", ({ items }) =>
    items.map(({ section }) => (section === "yaml" ? SETTINGS : {})),
  );
  connection.onRequest(() => null);
  connection.listen();
  const rootUri = pathToFileURL(directory).href;
  const capabilities = { workspace: { configuration: true } };
  await connection.sendRequest("initialize", { processId: process.pid, rootUri, capabilities });
  connection.sendNotification("initialized", {});
}

async function main() {
  await initialize();
  const starter = fs.readFileSync(path.join(directory, "tollgate.yaml"), "utf8");
  assert.deepEqual((await open(starter)).messages, []);
  assert.match((await open(starter.replace("every: month", "evry: month"))).messages.join(), /evry/);
  assert.match((await open(starter.replace("kind: Consumer", "kind: Consumr"))).messages.join(), /Consumer/);

  const head = (kind) => `${starter}---\n${COMMENT}kind: ${kind}\nmetadata: {name: a}\nspec:\n`;
  const offers = [
    [`${COMMENT}kind: `, "Guardrail"],
    [`${head("AIServiceBackend")}  api`, "apiKey"],
    [`${head("AIServiceBackend")}  provider: `, "groq"],
    [`${head("AIGatewayRoute")}  rules:\n  - name: a\n    mod`, "models"],
    [`${head("Budget")}  window:\n    every: `, "month"],
  ];
  for (const [text, word] of offers) {
    const offered = await completions(text);
    assert.ok(offered.includes(word), `${word} is not among ${offered}`);
  }

  const files = fs.readdirSync(examples).filter((name) => name.endsWith(".yaml"));
  assert.ok(files.length > 3, "the examples are found");
  for (const name of files) {
    const documents = fs.readFileSync(path.join(examples, name), "utf8").split(/^---.*\n/m);
    const manifests = documents.filter((document) => /^kind:/m.test(document));
    const { messages } = await open(manifests.map((manifest) => COMMENT + manifest).join("---\n"));
    assert.deepEqual(messages, [], `${name}: ${messages}`);
  }
}

main().finally(() => {
  connection.dispose();
  server.kill();
});
