// Offers known names while the user types. The node searches, so a list stays short in a cluster of any size.

import { get } from "./api.mjs";
import { h, labelled, replace } from "./dom.mjs";
import { shortName } from "./format.mjs";

const MAX_SUGGESTIONS = 20;
/** One user or consumer may have many keys. */
const MAX_KEYS = 100;
const TYPING_MS = 150;

/** @type {(search: string) => Promise<import("./types.js").Key[]>} */
const keys = async (search) => (await get("/v1/keys", { search, limit: MAX_KEYS })).keys;

/** @satisfies {Record<string, (search: string) => Promise<string[]>>} */
const SOURCES = {
  team: async (search) => (await get("/v1/teams", { search, limit: MAX_SUGGESTIONS })).teams.map((team) => team.name),
  user: async (search) => (await keys(search)).map((key) => key.user ?? ""),
  consumer: async (search) => (await keys(search)).map((key) => shortName(key.consumer)),
  model: async () => (await get("/v1/models")).models.map((model) => model.id),
  backend: async () => (await get("/v1/status")).backends.map((backend) => shortName(backend.name)),
};

/** @typedef {keyof typeof SOURCES} NameKind */

/**
 * @param {string} name
 * @returns {name is NameKind}
 */
export const isNameKind = (name) => Object.hasOwn(SOURCES, name);

/**
 * The spelling that the node has for a typed team or user. A pattern or an unknown name stays as it is.
 * @type {(kind: "team" | "user", typed: string) => Promise<string>}
 */
export const knownSpelling = async (kind, typed) => {
  if (typed === "" || typed.includes("*")) return typed;
  if (kind === "team") return (await get("/v1/teams", { team: typed, limit: 1 })).teams[0]?.name ?? typed;
  return (await get("/v1/keys", { user: typed, limit: 1 })).keys[0]?.user ?? typed;
};

let listCount = 0;

/**
 * A labelled input that offers the names that `load` returns. If it is `multiple`, it completes the last item of a list.
 * @type {(label: string, input: HTMLInputElement, load: (search: string) => Promise<string[]>) => HTMLElement}
 */
export const suggestingFrom = (label, input, load) => {
  listCount += 1;
  const list = h("datalist", { id: `suggestions-${listCount}` });
  let timer = 0;
  const offer = async () => {
    const typed = input.value;
    const earlierItems = input.multiple ? typed.replace(/[^\s,]*$/, "") : "";
    const search = typed.slice(earlierItems.length).trim().toLowerCase();
    // The field works without suggestions, so a failure is not shown.
    const names = await load(search).catch(() => []);
    if (typed !== input.value) return;
    const matching = [...new Set(names)].filter((name) => name !== "" && name.toLowerCase().includes(search));
    const options = matching.slice(0, MAX_SUGGESTIONS).map((name) => h("option", { value: earlierItems + name }));
    replace(list, options);
  };
  input.setAttribute("list", list.id);
  input.addEventListener("focus", offer);
  input.addEventListener("input", () => {
    clearTimeout(timer);
    timer = setTimeout(offer, TYPING_MS);
  });
  const field = labelled(label, input);
  input.before(list);
  return field;
};

/** @type {(label: string, input: HTMLInputElement, kind: NameKind) => HTMLElement} */
export const suggesting = (label, input, kind) => suggestingFrom(label, input, SOURCES[kind]);
