// The page Start: everything that a first call needs.

import { get, modelKey } from "./api.mjs";
import { fullest } from "./budgets.mjs";
import { button, copyable, faint, h, labelled, notes, replace } from "./dom.mjs";
import { reasonOf } from "./format.mjs";
import { addKey, askForKey } from "./key_forms.mjs";
import { link, pageUrl } from "./location.mjs";
import { card, live } from "./panel.mjs";
import { me, seesAll } from "./session.mjs";
import { SNIPPETS } from "./snippets.mjs";
import { keyField, modelChoice, trialForm } from "./trial.mjs";

const keyStep = () => {
  const created = h("div", { id: "own-key", role: "status" });
  /** @type {(added: { key: string, warnings: string[] }) => void} */
  const use = ({ key, warnings }) => {
    modelKey.value = key;
    replace(created, [
      h("p", {}, "Copy the key now. It is in the settings below, and is not shown again."),
      copyable("the key", key),
      notes(warnings),
    ]);
    dispatchEvent(new Event("changed"));
  };
  const createOwn = () =>
    addKey({}).then(use, (error) => replace(created, h("p", { class: "error" }, reasonOf(error))));
  const create = me.user
    ? button("Create my key", createOwn, { class: "primary" })
    : button("New key", () => askForKey(use), { class: "primary" });
  const action = me.role === "read-only" ? faint("The role read-only cannot create keys.") : create;
  return h("div", {}, h("p", {}, action), created, keyField("Or use a key that you have"));
};

export const startPage = () => {
  const [key, model, snippet] = [keyStep(), modelChoice(), h("div", { id: "snippet" })];
  const keyless = h(
    "p",
    { hidden: true },
    "This gateway needs no key yet. ",
    link(pageUrl("keys"), "Once there is one"),
    ", every request needs a key.",
  );
  let [url, client] = ["", "curl"];
  const showSnippet = () => {
    const settings = {
      url,
      key: modelKey.value || (key.hidden ? "unused" : "YOUR_KEY"),
      model: model.element.value || "MODEL",
    };
    replace(snippet, copyable(`the settings for ${client}`, (SNIPPETS[client]?.(settings) ?? []).join("\n")));
  };
  model.element.addEventListener("change", showSnippet);
  const clients = Object.keys(SNIPPETS).map((name) => {
    const onchange = () => {
      client = name;
      showSnippet();
    };
    return h("label", {}, h("input", { type: "radio", name: "client", checked: name === client, onchange }), name);
  });
  const address = live(async () => {
    const list = await get("/v1/models");
    [url, key.hidden, keyless.hidden] = [list.url, !list.needs_key, list.needs_key];
    model.offer(list.models);
    showSnippet();
    const isRefused =
      list.refused !== null && (modelKey.value !== "" || (me.expires_ms !== null && me.role !== "read-only"));
    return [
      copyable("the address", list.url),
      !list.is_url_configured &&
        seesAll() &&
        h("p", {}, faint("If clients use another address, start the nodes with --client-url.")),
      isRefused && notes([`The gateway refuses you: ${list.refused}`]),
    ];
  }, Infinity);
  return [
    h(
      "div",
      { class: "columns" },
      card("address", "1. The address", address),
      card("key", "2. Your key", [key, keyless]),
    ),
    card("connect", "3. Connect your client", [
      labelled("Model", model.element),
      h("fieldset", { class: "tabs" }, h("legend", {}, "Client"), clients),
      snippet,
    ]),
    me.role !== "read-only" && card("trial", "Or try it here", trialForm(model.element)),
    !seesAll() && card("budgets", "Your budgets", fullest()),
  ];
};
