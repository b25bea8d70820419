// The page Keys: lists, creates and revokes API keys.
/** @import { Child, Key } from "./types.js" */

import { get, post } from "./api.mjs";
import { ask, open } from "./dialog.mjs";
import { badge, button, copyable, faint, h, notes, replace, table } from "./dom.mjs";
import { input, itemsOf, textField } from "./fields.mjs";
import { callerFilters, filterBar, searchBox } from "./filters.mjs";
import { DAY_MS, day, shortName } from "./format.mjs";
import { CALLERS, chosen, filters, link, pageQuery, pager, pageUrl } from "./location.mjs";
import { card, live } from "./panel.mjs";
import { me } from "./session.mjs";
import { suggesting } from "./suggestions.mjs";

/** @typedef {{ consumer: string, name: string, key: string, warnings: string[] }} AddedKey */

/** @type {(change: object) => Promise<AddedKey>} */
export const addKey = async (change) => {
  /** @type {{ added: Omit<AddedKey, "warnings">, warnings: string[] }} */
  const { added, warnings } = await post("/v1/keys", change);
  return { ...added, warnings };
};

/** @type {(onCreated: (key: AddedKey) => void, defaultTeam?: string) => void} */
export const askForKey = (onCreated, defaultTeam = "") => {
  const owner = me.role === "admin" ? "For (a service's name or an e-mail address)" : "For (a service's name)";
  const fields = [
    me.role !== "member" && textField(owner, "owner", me.user ? { placeholder: "yourself" } : { required: true }),
    me.role === "admin" && suggesting("Team", input("team", { value: defaultTeam }), "team"),
    textField("Key name", "name", {
      placeholder: "key-1",
      pattern: "[a-z0-9]([\\-a-z0-9]*[a-z0-9])?",
      title: "lowercase letters, digits and -",
    }),
    textField("Expires after days", "days", { type: "number", min: 1, max: 3650, placeholder: "as late as allowed" }),
    suggesting("Models", input("models", { placeholder: "all", multiple: true }), "model"),
  ];
  ask({ id: "create", title: "New key", confirm: "Create" }, fields, async ({ owner, team, name, days, models }) => {
    const add = {
      ...(name && { name }),
      ...(days && { notAfter: `${new Date(Date.now() + Number(days) * DAY_MS).toISOString().slice(0, 19)}Z` }),
      ...(models && { limitedTo: { models: itemsOf(models) } }),
    };
    const added = await addKey({ consumer: owner, ...(team && { team }), add });
    // The next dialog opens once this one has returned the focus.
    setTimeout(() => onCreated(added));
  });
};

/** @type {(key: AddedKey) => void} */
const showKey = ({ consumer, name, key, warnings }) => {
  const done = h(
    "div",
    { class: "buttons" },
    button("Done", () => dialog.close(), { class: "primary" }),
  );
  const dialog = open("created", `Created ${shortName(consumer)}/${name}`, [
    h("p", {}, "Copy the key now. It is not shown again."),
    copyable("the key", key),
    notes(warnings),
    done,
  ]);
};

/** @type {(key: Key, status: HTMLElement) => void} */
const revoke = ({ consumer, key }, status) =>
  ask(
    { id: "revoke", title: `Revoke ${shortName(consumer)}/${key}`, confirm: "Revoke the key" },
    h("p", {}, "Requests with this key will be refused."),
    async () => {
      /** @type {{ revocation: { unconfirmed: { message: string }[] } }} */
      const { revocation } = await post("/v1/keys", { consumer, remove: key });
      replace(status, notes(revocation.unconfirmed.map((region) => region.message)));
    },
  );

/** @type {(key: Key) => Child} */
const validity = ({ revoked, lapsed, not_after_ms }) => {
  if (revoked || lapsed) return badge(revoked ? "revoked" : "lapsed", "bad");
  if (not_after_ms === null) return faint("does not expire");
  return not_after_ms <= Date.now() ? badge("expired", "bad") : `expires ${day(not_after_ms)}`;
};

export const keysPage = () => [me.role !== "member" && filterBar(callerFilters()), keysCard("")];

/**
 * The keys that the URL's filters select. If `team` is not empty, only that team's.
 * @type {(team: string) => HTMLElement}
 */
export const keysCard = (team) => {
  const status = h("div", { role: "status" });
  const mayWrite = me.role !== "read-only";
  const list = live(async () => {
    const { keys, total, next } = await get("/v1/keys", {
      ...filters(CALLERS),
      ...(team && { team }),
      search: chosen("keys_search"),
      ...pageQuery("keys"),
    });
    const rows = keys.map((one) => {
      const name = `${shortName(one.consumer)}/${one.key}`;
      return [
        link(pageUrl("requests", { consumer: one.consumer, key: one.key }), name),
        one.team,
        one.user,
        validity(one),
        faint(one.last_used?.slice(0, 10) ?? "never"),
        mayWrite && !one.revoked && button("Revoke", () => revoke(one, status), { "aria-label": `Revoke ${name}` }),
      ];
    });
    return [
      table(
        [["Key", "text"], ["Team", "wrap"], ["User", "wrap"], "Validity", "Last used", ["Actions", "actions"]],
        rows,
        "There is no key.",
      ),
      pager("keys", total, { next }),
    ];
  }, 10_000);
  const create = button("New key", () => askForKey(showKey, team), { id: "new-key", class: "primary" });
  return card("keys", "API keys", [status, list], [searchBox("keys"), mayWrite && create]);
};
