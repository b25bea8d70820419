// Builds elements. A string always becomes text, never markup.
/** @import { Child } from "./types.js" */

/** @typedef {Record<string, string | number | boolean | null | undefined | ((event: Event) => unknown)>} Attributes */

/** @type {(children: Child) => (Node | string)[]} */
const nodes = (children) => {
  if (Array.isArray(children)) return children.flatMap(nodes);
  if (children === false || children === null || children === undefined) return [];
  return [children instanceof Node ? children : String(children)];
};

/** @type {<E extends Element>(element: E, attributes: Attributes, children: Child) => E} */
const fill = (element, attributes, children) => {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name.replace(/^on/, ""), value);
    else if (value === true) element.setAttribute(name, "");
    else if (value || value === 0 || value === "") element.setAttribute(name, String(value));
  }
  element.append(...nodes(children));
  return element;
};

/** @type {<K extends keyof HTMLElementTagNameMap>(tag: K, attributes?: Attributes, ...children: Child[]) => HTMLElementTagNameMap[K]} */
export const h = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);

/** @type {(tag: string, attributes: Attributes, ...children: Child[]) => SVGElement} */
export const svg = (tag, attributes, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/**
 * Replaces an element's children, unless they are equal. The keyboard's focus stays on the same control.
 * @type {(parent: Element, children: Child) => void}
 */
export const replace = (parent, children) => {
  const next = h("div", {}, children);
  const [old, fresh] = [[...parent.childNodes], [...next.childNodes]];
  if (old.length === fresh.length && old.every((node, index) => node.isEqualNode(fresh[index] ?? null))) return;
  const focused = parent.contains(document.activeElement) ? document.activeElement : null;
  /** @type {(element: Element) => string} */
  const nameOf = (element) => element.getAttribute("aria-label") ?? element.textContent;
  parent.replaceChildren(...fresh);
  if (!focused || focused.isConnected) return;
  const same = [...parent.querySelectorAll("a, button, [tabindex]")].find((one) => nameOf(one) === nameOf(focused));
  const target = same ?? parent.closest("[tabindex]");
  if (target instanceof HTMLElement) target.focus({ preventScroll: true });
};

/** @type {(text: string, onclick: (event: Event) => unknown, attributes?: Attributes) => HTMLButtonElement} */
export const button = (text, onclick, attributes = {}) => h("button", { type: "button", onclick, ...attributes }, text);

/** @type {(...children: Child[]) => HTMLElement} */
export const faint = (...children) => h("span", { class: "faint" }, children);

/** @type {(text: string | number, tone: "good" | "warn" | "bad" | "plain") => HTMLElement} */
export const badge = (text, tone) => h("span", { class: `badge ${tone}` }, text);

/** @type {(messages: string[]) => Child} */
export const notes = (messages) => messages.map((message) => h("p", { class: "note" }, message));

/** @type {(label: Child, control: HTMLElement) => HTMLElement} */
export const labelled = (label, control) => h("label", { class: "field" }, h("span", {}, label), control);

/** @type {(attributes: Attributes, options: (string | [value: string, text: string])[], selected?: string) => HTMLSelectElement} */
export const select = (attributes, options, selected) => {
  const pairs = options.map((option) => (typeof option === "string" ? [option, option] : option));
  return h(
    "select",
    attributes,
    pairs.map(([value, text]) => h("option", { value, selected: value === selected }, text)),
  );
};

/**
 * A column is its title, or its title and a class: `number`, `text` if it wraps, or `actions`. On a phone, each row becomes a
 * card whose cells repeat the titles.
 * @type {(columns: (string | [title: string, kind: string])[], rows: Child[][], empty: string) => HTMLElement}
 */
export const table = (columns, rows, empty) => {
  if (rows.length === 0) return h("p", { class: "empty" }, empty);
  const all = columns.map((column) => (typeof column === "string" ? [column, ""] : column));
  const head = all.map(([title, kind]) => h("th", { scope: "col", class: kind }, h("span", {}, title)));
  /** @type {(cell: Child, index: number) => HTMLElement} */
  const td = (cell, index) =>
    h("td", { class: all[index]?.[1], "data-title": all[index]?.[0] }, cell || (cell === 0 && "0"));
  return h(
    "table",
    {},
    h("thead", {}, h("tr", {}, head)),
    h(
      "tbody",
      {},
      rows.map((row) => h("tr", {}, row.map(td))),
    ),
  );
};

/**
 * A list of names and values. Those without a value are left out.
 * @type {(pairs: [string, Child][]) => HTMLElement}
 */
export const facts = (pairs) =>
  h(
    "dl",
    {},
    pairs.map(([name, value]) => Boolean(value) && [h("dt", {}, name), h("dd", {}, value)]),
  );

/** @type {(share: number) => HTMLElement} */
export const bar = (share) => {
  const filled = h("i", { class: share >= 1 ? "bad" : share >= 0.8 ? "warn" : "" });
  filled.style.width = `${Math.min(100, 100 * share).toFixed(1)}%`;
  return h("span", { class: "bar" }, filled);
};

/**
 * A text with a button that copies it. Browsers allow that only over HTTPS or on loopback, so elsewhere it is selected.
 * @type {(name: string, text: string) => HTMLElement}
 */
export const copyable = (name, text) => {
  const [code, status] = [h("pre", {}, text), h("span", { role: "status", class: "faint" })];
  const copy = async () => {
    getSelection()?.selectAllChildren(code);
    const isCopied = await navigator.clipboard?.writeText(text).then(
      () => true,
      () => false,
    );
    status.textContent = isCopied ? "Copied" : "Selected";
  };
  return h(
    "div",
    { class: "copyable" },
    code,
    h("div", {}, button("Copy", copy, { "aria-label": `Copy ${name}` }), status),
  );
};
