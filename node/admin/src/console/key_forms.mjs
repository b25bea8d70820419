// The forms that create, change and revoke an API key.
/** @import { Child, Key, KeyLimits } from "./types.js" */

import { post } from "./api.mjs";
import { ask, open } from "./dialog.mjs";
import { button, copyable, h, labelled, notes, select } from "./dom.mjs";
import { hint, input, itemsOf, sideBySide, textField } from "./fields.mjs";
import { keyName } from "./names.mjs";
import { me } from "./session.mjs";
import { suggesting } from "./suggestions.mjs";

/** @typedef {{ consumer: string, name: string, key: string, warnings: string[] }} AddedKey */
/** @typedef {{ name: string, consumer: string, key: string | null, warnings: string[], nodes: { unconfirmed: { message: string }[] } }} KeyResult */
/** @typedef {(messages: string[]) => void} Report */

const PERIODS = ["day", "week", "month", "year", "never"];

/** @type {(key: object) => Promise<AddedKey>} */
export const addKey = async (newKey) => {
  /** @type {KeyResult} */
  const { consumer, name, key, warnings } = await post("/v1/keys/create", newKey);
  if (key === null) throw new Error("A key has this ID already.");
  return { consumer, name: name.slice(consumer.length + 1), key, warnings };
};

/** @type {(limits?: KeyLimits) => Child} */
const limitFields = (limits) => {
  const period = limits?.period ?? "month";
  /** @type {[string, string][]} */
  const periods = [...new Set([period, ...PERIODS])].map((one) => [one, one === "never" ? one : `every ${one}`]);
  /** @type {(label: string, name: string, value?: number | null) => Child} */
  const rate = (label, name, value) =>
    textField(label, name, { type: "number", min: 1, placeholder: "no limit", value });
  return [
    sideBySide(
      textField("Budget in USD", "budget", { inputmode: "decimal", placeholder: "no limit", value: limits?.budget }),
      labelled("Resets", select({ name: "period" }, periods, period)),
    ),
    sideBySide(
      rate("Requests per minute", "rpm", limits?.requests_per_minute),
      rate("Tokens per minute", "tpm", limits?.tokens_per_minute),
    ),
    suggesting(
      "Models",
      input("models", { placeholder: "all", multiple: true, value: limits?.models.join(", ") }),
      "model",
    ),
  ];
};

/**
 * The limits of a form. An empty field removes its limit.
 * @type {(values: Record<string, string>) => object}
 */
const limitsOf = ({ budget, period, rpm, tpm, models }) => ({
  budget: budget || null,
  ...(budget && { period }),
  requests_per_minute: rpm ? Number(rpm) : null,
  tokens_per_minute: tpm ? Number(tpm) : null,
  models: models ? itemsOf(models) : null,
});

/** @type {(placeholder: string) => Child} */
const daysField = (placeholder) =>
  textField("Expires after days", "days", { type: "number", min: 1, max: 3650, placeholder });

/** @type {(onCreated: (key: AddedKey) => void, defaultTeam?: string) => void} */
export const askForKey = (onCreated, defaultTeam = "") => {
  const owner = me.role === "admin" ? "For (a service's name or an e-mail address)" : "For (a service's name)";
  const fields = [
    me.role !== "member" && textField(owner, "owner", me.user ? { placeholder: "yourself" } : {}),
    me.role !== "member" && textField("Your own ID, such as a customer's", "id", { placeholder: "none" }),
    me.role === "admin" && suggesting("Team", input("team", { value: defaultTeam }), "team"),
    sideBySide(
      textField("Key name", "name", {
        placeholder: "automatic",
        pattern: "[A-Za-z0-9]([\\-_A-Za-z0-9]*[A-Za-z0-9])?",
        title: "letters, digits, - and _",
      }),
      daysField("as late as allowed"),
    ),
    limitFields(),
  ];
  ask({ id: "create", title: "New key", confirm: "Create" }, fields, async (values) => {
    const { owner, id, team, name, days } = values;
    if (!owner && !id && !me.user) throw new Error("Say whom the key is for, or give it an ID.");
    const added = await addKey({
      consumer: owner || null,
      id: id || null,
      team: team || null,
      name: name || null,
      expires_at: days ? `${days}d` : null,
      limits: Object.fromEntries(Object.entries(limitsOf(values)).filter(([, limit]) => limit !== null)),
    });
    // The next dialog opens once this one has returned the focus.
    setTimeout(() => onCreated(added));
  });
};

/** @type {(key: AddedKey) => void} */
export const showKey = ({ consumer, name, key, warnings }) => {
  const done = h(
    "div",
    { class: "buttons" },
    button("Done", () => dialog.close(), { class: "primary" }),
  );
  const dialog = open("created", `Created ${keyName({ consumer, key: name })}`, [
    h("p", {}, "Copy the key now. It is not shown again."),
    copyable("the key", key),
    notes(warnings),
    done,
  ]);
};

/** @type {(operation: string, key: Key, report: Report, more?: object) => Promise<void>} */
const change = async (operation, { consumer, key }, report, more = {}) => {
  /** @type {KeyResult} */
  const { warnings, nodes } = await post(`/v1/keys/${operation}`, { name: `${consumer}/${key}`, ...more });
  report([...warnings, ...nodes.unconfirmed.map((region) => region.message)]);
};

/** @type {(key: Key, report: Report) => void} */
export const editKey = (key, report) =>
  ask(
    { id: "edit-key", title: `Edit ${keyName(key)}`, confirm: "Save" },
    [limitFields(key.limits), daysField("unchanged"), hint("The limits of the key's team apply too.")],
    (values) =>
      change("update", key, report, {
        limits: limitsOf(values),
        ...(values.days && { expires_at: `${values.days}d` }),
      }),
  );

/** @type {(verb: string, consequence: string) => (key: Key, report: Report) => void} */
const confirmed = (verb, consequence) => (key, report) =>
  ask(
    { id: verb.toLowerCase(), title: `${verb} ${keyName(key)}`, confirm: `${verb} the key` },
    h("p", {}, consequence),
    () => change(verb.toLowerCase(), key, report),
  );

export const suspendKey = confirmed("Suspend", "Requests with this key will be refused until you resume it.");
export const resumeKey = confirmed("Resume", "Requests with this key will be accepted again.");
export const revokeKey = confirmed("Revoke", "Requests with this key will be refused. This cannot be undone.");
