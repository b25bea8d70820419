// Lists the Budget resources, and lets admins create, change and delete those that no file or Kubernetes owns.
/** @import { BudgetSpec, ChangeResult, Child, Resource } from "./types.js" */

import { get, send } from "./api.mjs";
import { ask, open } from "./dialog.mjs";
import { budgetEffect } from "./diff.mjs";
import { badge, button, copyable, faint, h, labelled, notes, replace, select, table } from "./dom.mjs";
import { searchBox } from "./filters.mjs";
import { words } from "./format.mjs";
import { chosen, pageQuery, pager } from "./location.mjs";
import { budgetName, keyName, readable } from "./names.mjs";
import { card, live } from "./panel.mjs";
import { me } from "./session.mjs";
import { knownSpelling } from "./suggestions.mjs";
import { offerUndo } from "./undo.mjs";
import { yaml } from "./yaml.mjs";

const UNITS = ["cost", "requests", "totalTokens", "inputTokens", "outputTokens"];
const WINDOWS = ["month", "week", "day", "hour", "minute", "year"];
const DIMENSIONS = ["team", "user", "consumer", "apiKey", "model", "session"];

/** @type {(resource: Resource) => string} */
const nameOf = ({ namespace, name, object }) => budgetName(`${namespace}/${name}`, object.spec?.match);

/** @type {(resource: Resource) => string} */
const pathOf = ({ namespace, name }) =>
  `/v1/resources/Budget/${encodeURIComponent(namespace)}/${encodeURIComponent(name)}`;

/** @type {(resource: Resource) => string} */
const sourceOf = ({ source, at }) =>
  ({ api: "console or CLI", files: `${at.file}, line ${at.line}`, kubernetes: "Kubernetes" })[source] ?? source;

/** @type {(spec: BudgetSpec) => string} */
const windowOf = ({ window }) =>
  window?.every ? `per ${window.every}` : window?.rolling ? `per ${window.rolling}, rolling` : "in total";

/**
 * The Budget that a form describes. What the form does not show is kept from `old`.
 * @type {(values: FormData, old?: Resource) => object}
 */
const manifestOf = (values, old) => {
  /** @type {(name: string) => string} */
  const text = (name) => String(values.get(name) ?? "").trim();
  const window = text("window") ? { every: text("window") } : { lifetime: true };
  /** @type {BudgetSpec} */
  const spec = old
    ? { ...old.object.spec }
    : { match: undefined, per: values.getAll("per").map(String), unit: text("unit"), limit: "", window };
  // Files may leave out the unit of an amount of money.
  const unit = spec.unit ?? "cost";
  const limit = unit === "cost" && /^[\d.,]+$/.test(text("limit")) ? `${text("limit")} USD` : text("limit");
  const models = text("models")
    .split(/[\s,]+/)
    .filter(Boolean);
  const match = {
    ...spec.match,
    team: text("team") || undefined,
    user: text("user") || undefined,
    models: models.length ? models : undefined,
  };
  const hasMatch = Object.values(match).some((value) => value !== undefined);
  const metadata = old?.object.metadata ?? { name: text("name") };
  return {
    apiVersion: "tollgate.dev/v1alpha1",
    kind: "Budget",
    metadata,
    spec: { ...spec, match: hasMatch ? match : undefined, per: spec.per?.length ? spec.per : undefined, unit, limit },
  };
};

/** @type {(change: ChangeResult) => Child} */
const effectOf = ({ resources, warnings, budgets = [] }) => [
  h("h3", {}, "Effect"),
  resources.map(({ resource, action }) =>
    h("p", {}, `${resource} will be ${action === "unchanged" ? "left unchanged" : action}.`),
  ),
  budgets.map(budgetEffect),
  notes(warnings),
];

/**
 * A Budget compares names exactly, so a typed team or user gets its known spelling.
 * @type {(kind: "team" | "user") => (event: { target: HTMLInputElement }) => Promise<void>}
 */
const respell =
  (kind) =>
  async ({ target }) => {
    const typed = target.value.trim();
    const known = await knownSpelling(kind, typed).catch(() => typed);
    if (known === typed || target.value.trim() !== typed) return;
    target.value = known;
    target.dispatchEvent(new Event("input", { bubbles: true }));
  };

/** @type {(old?: Resource) => Child} */
const fieldsOf = (old) => {
  const { match = {}, limit = "" } = old?.object.spec ?? {};
  /** @type {(label: string, name: string, value: unknown, more?: object) => HTMLElement} */
  const input = (label, name, value, more = {}) =>
    labelled(label, h("input", { name, value: String(value ?? ""), autocapitalize: "none", ...more }));
  const fixed = [
    labelled(
      "Counts",
      select(
        { name: "unit" },
        UNITS.map((unit) => [unit, unit === "cost" ? "cost in USD" : words(unit)]),
      ),
    ),
    labelled(
      "Resets",
      select({ name: "window" }, [
        ...WINDOWS.map((every) => /** @type {[string, string]} */ ([every, `every ${every}`])),
        ["", "never"],
      ]),
    ),
    h(
      "fieldset",
      {},
      h("legend", {}, "A separate bucket for each"),
      DIMENSIONS.map((value) => h("label", {}, h("input", { type: "checkbox", name: "per", value }), words(value))),
    ),
  ];
  return [
    !old &&
      input("Name", "name", "", {
        required: true,
        pattern: "[a-z0-9]([\\-.a-z0-9]*[a-z0-9])?",
        title: "lowercase letters, digits and -",
      }),
    input("Limit of each bucket", "limit", limit, { required: true }),
    !old && fixed,
    input("Only for the team", "team", match.team, { placeholder: "all", onchange: respell("team") }),
    input("Only for the user", "user", match.user, { placeholder: "all", onchange: respell("user") }),
    input("Only for the models", "models", Array.isArray(match.models) ? match.models.join(", ") : "", {
      placeholder: "all",
    }),
  ];
};

/**
 * Nothing is applied that the admin has not seen the effect of: each edit turns Apply back into Preview.
 * @type {(old?: Resource) => void}
 */
const edit = (old) => {
  const manifest = h("textarea", { name: "manifest", rows: 12, spellcheck: "false" });
  const [effect, confirm] = [h("div", { id: "effect", role: "status" }), h("button", { class: "primary" }, "Preview")];
  /** @type {string | null} */
  let previewed = null;
  const forget = () => {
    [previewed, confirm.textContent] = [null, "Preview"];
    replace(effect, null);
  };
  const rewrite = () => {
    forget();
    manifest.value = yaml(manifestOf(new FormData(manifest.form ?? undefined), old));
  };
  manifest.addEventListener("input", forget);
  const form = h(
    "div",
    { class: "columns" },
    h("div", { oninput: rewrite }, fieldsOf(old)),
    labelled("Manifest, in which you can set any other field", manifest),
  );
  ask({ id: "editor", title: old ? `Change ${nameOf(old)}` : "New budget", confirm }, [form, effect], async () => {
    const text = manifest.value;
    if (old && (await (await send("GET", pathOf(old))).json()).revision !== old.revision) {
      throw new Error("Somebody else has changed this budget. Cancel, and open it again.");
    }
    /** @type {ChangeResult} */
    const change = await (await send("PUT", "/v1/resources", { "dry-run": true, file: "manifest" }, text)).json();
    if (!old && change.resources.some(({ action }) => action !== "created"))
      throw new Error("There is already a budget with this name.");
    if (previewed === text) {
      const response = await send("PUT", "/v1/resources", { file: "console" }, text);
      return offerUndo("Saved the budget.", await response.json());
    }
    if (text !== manifest.value) return false;
    [previewed, confirm.textContent] = [text, "Apply"];
    replace(effect, effectOf(change));
    return false;
  });
  rewrite();
};

/** @type {(resource: Resource) => void} */
const remove = (resource) =>
  ask(
    { id: "delete", title: `Delete ${nameOf(resource)}`, confirm: "Delete the budget" },
    h("p", {}, "Its requests will no longer be limited by it."),
    async () => {
      const response = await send("DELETE", pathOf(resource));
      offerUndo(`Deleted the budget ${nameOf(resource)}.`, await response.json());
    },
  );

/** @type {(resource: Resource) => void} */
const view = (resource) => {
  const advice =
    resource.source !== "api" &&
    notes([`This budget is read-only here. Change it at its source: ${sourceOf(resource)}.`]);
  const dialog = open("manifest", nameOf(resource), [
    advice,
    copyable("the manifest", yaml(resource.object)),
    h(
      "div",
      { class: "buttons" },
      button("Close", () => dialog.close()),
    ),
  ]);
};

/** @type {(resource: Resource) => Child[]} */
const rowOf = (resource) => {
  const [spec, name] = [resource.object.spec ?? {}, nameOf(resource)];
  const { consumer, apiKey, ...others } = spec.match ?? {};
  const isOfKey = typeof consumer === "string" && typeof apiKey === "string";
  const conditions = isOfKey ? { key: keyName({ consumer, key: apiKey }), ...others } : (spec.match ?? {});
  const scope = Object.entries(conditions).map(
    ([field, value]) => `${words(field)} ${typeof value === "string" ? readable(value) : JSON.stringify(value)}`,
  );
  /** @type {(text: string, act: (resource: Resource) => void) => HTMLElement} */
  const action = (text, act) =>
    button(text, () => act(resource), { "aria-label": `${text} ${name}`, "data-revision": resource.revision });
  return [
    [name, " ", resource.status !== "good" && badge("invalid", "bad")],
    `${spec.limit}${typeof spec.unit === "string" && spec.unit !== "cost" ? ` ${words(spec.unit)}` : ""} ${windowOf(spec)}`,
    [
      Array.isArray(spec.per) && spec.per.length
        ? `each ${spec.per.map(String).map(words).join(" and ")}`
        : "all together",
      scope.length > 0 && faint(` (${scope.join(", ")})`),
    ],
    faint(sourceOf(resource)),
    me.role === "admin" && resource.source === "api"
      ? [action("Change", edit), action("Delete", remove)]
      : action("View", view),
  ];
};

export const limits = () => {
  const list = live(async () => {
    const { resources, total, next } = await get("/v1/resources", {
      kind: "Budget",
      search: chosen("limits_search"),
      ...pageQuery("limits"),
    });
    return [
      table(
        [
          ["Budget", "text"],
          ["Limit", "wrap"],
          ["For", "wrap"],
          ["Source", "text"],
          ["Actions", "actions"],
        ],
        resources.map(rowOf),
        "There is no Budget.",
      ),
      pager("limits", total, { next }),
    ];
  }, 10_000);
  return card("limits", "Limits", list, [
    searchBox("limits"),
    me.role === "admin" && button("New budget", () => edit(), { class: "primary" }),
  ]);
};
