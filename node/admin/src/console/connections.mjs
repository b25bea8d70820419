// The page Connections: the MCP servers at which the user signs in with their own account.
/** @import { Child, Connection } from "./types.js" */

import { get, post } from "./api.mjs";
import { ask } from "./dialog.mjs";
import { badge, faint, h, notes, replace, table } from "./dom.mjs";
import { day } from "./format.mjs";
import { card, live } from "./panel.mjs";
import { action, chips, emptyState } from "./widgets.mjs";

/** Whether the user has a server to connect to, or a connection to end. A node of an earlier release has none. */
export const hasConnections = () =>
  get("/v1/mcp-connections").then(
    ({ connections }) => connections.length > 0,
    () => false,
  );

export const connectionsPage = () => {
  const warnings = h("div", { role: "status" });
  const body = live(() => list(warnings), 10_000);
  return card("connections", "Your accounts at MCP servers", [warnings, body]);
};

/** @type {(warnings: HTMLElement) => Promise<Child>} */
const list = async (warnings) => {
  const { connections } = await get("/v1/mcp-connections");
  if (connections.length === 0) {
    return emptyState(
      "Nothing to connect",
      "Servers with their own sign-in appear here for people who have signed in.",
    );
  }
  const rows = connections.map((connection) => [
    [connection.name, h("div", {}, faint(connection.url))],
    state(connection),
    chips(connection.scopes, 5),
    actions(connection, warnings),
  ]);
  return table(
    [
      ["Server", "text"],
      ["State", "wrap"],
      ["Scopes", "wrap"],
      ["Actions", "actions"],
    ],
    rows,
    "",
  );
};

/** @type {(connection: Connection) => Child} */
const state = ({ connect_url, connected_ms, expired }) => {
  if (connected_ms === null) return faint("not connected");
  if (connect_url === null) return badge("server removed", "warn");
  return expired ? badge("expired", "warn") : [badge("connected", "good"), " ", faint(`since ${day(connected_ms)}`)];
};

/** @type {(connection: Connection, warnings: HTMLElement) => Child} */
const actions = (connection, warnings) => {
  const { name, connect_url, connected_ms } = connection;
  const isConnected = connected_ms !== null;
  return [
    connect_url !== null &&
      action(isConnected ? "Reconnect" : "Connect", name, connect_url, (url) => location.assign(url)),
    isConnected && action("Disconnect", name, connection, () => disconnect(connection, warnings)),
  ];
};

/** @type {(connection: Connection, warnings: HTMLElement) => void} */
const disconnect = ({ id, name }, warnings) =>
  ask(
    { id: "disconnect", title: `Disconnect ${name}`, confirm: "Disconnect" },
    h("p", {}, `Your clients lose the tools of ${name} until you connect again.`),
    async () => {
      /** @type {{ warnings: string[] }} */
      const result = await post("/v1/mcp-connections/disconnect", { id });
      replace(warnings, notes(result.warnings));
    },
  );
