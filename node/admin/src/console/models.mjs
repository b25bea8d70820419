// The page Models: those that the user may call, with their prices, limits and health, and their routing.
/** @import { Child, Model } from "./types.js" */

import { get, modelKey } from "./api.mjs";
import { button, faint, h, labelled, notes, table } from "./dom.mjs";
import { searchBox } from "./filters.mjs";
import { compact, price, words } from "./format.mjs";
import { healthOf } from "./health.mjs";
import { chosen, PAGE_ROWS, pageOf, pager } from "./location.mjs";
import { card, live } from "./panel.mjs";
import { setPrice } from "./price_form.mjs";
import { routingCard } from "./routing.mjs";
import { isAdmin, me, seesAll } from "./session.mjs";
import { keyField, modelChoice, trialForm } from "./trial.mjs";

/** @type {(model: Model, pick: ((id: string) => void) | null) => Child[]} */
const rowOf = ({ id, mode, prices, context_window, max_output_tokens, ...health }, pick) => [
  [id, mode !== "chat" && faint(` ${words(mode)}`)],
  prices ? price(prices.input) : faint("no price"),
  typeof prices?.cached_input === "number" && price(prices.cached_input),
  prices && price(prices.output),
  context_window && compact(context_window),
  max_output_tokens && compact(max_output_tokens),
  healthOf(health),
  [
    isAdmin() && !prices && button("Set a price", () => setPrice(id), { "aria-label": `Set a price for ${id}` }),
    pick && mode === "chat" && button("Try", () => pick(id), { "aria-label": `Try ${id}` }),
  ],
];

export const modelsPage = () => {
  const [choice, mayTry] = [modelChoice(), me.role !== "read-only"];
  const key = keyField(me.expires_ms === null ? "Your API key" : "An API key, to use it instead of your session");
  /** @type {(id: string) => void} */
  const pick = (id) => {
    choice.element.value = id;
    choice.element.form?.querySelector("textarea")?.focus();
  };
  const list = live(async () => {
    const { models, refused, needs_key, retirements } = await get("/v1/models");
    choice.offer(models);
    key.hidden = !needs_key;
    const wanted = chosen("models_search").toLowerCase().split(/\s+/);
    const found = models.filter(({ id }) => wanted.every((word) => id.toLowerCase().includes(word)));
    const rows = found
      .slice((pageOf("models") - 1) * PAGE_ROWS, pageOf("models") * PAGE_ROWS)
      .map((model) => rowOf(model, mayTry ? pick : null));
    const numbers = ["Input", "Cached input", "Output", "Context", "Max output"].map(
      (title) => /** @type {[string, string]} */ ([title, "number"]),
    );
    const advice =
      models.length > 0
        ? "These are all models. A key may allow fewer."
        : modelKey.value || me.expires_ms
          ? `The gateway refuses you: ${refused}`
          : "Enter an API key below to see its models.";
    return [
      refused !== null && notes([advice]),
      retirements.length > 0 && notes(retirements),
      table(
        [["Model", "text"], ...numbers, ["Health", "wrap"], ["Actions", "actions"]],
        rows,
        "There is no such model.",
      ),
      pager("models", found.length),
    ];
  }, 15_000);
  return [
    seesAll() && routingCard(),
    card("models", ["Your models ", faint("prices per million tokens")], list, searchBox("models")),
    mayTry &&
      card(
        "trial",
        "Try a model",
        trialForm(choice.element, h("div", { class: "columns" }, labelled("Model", choice.element), key)),
      ),
  ];
};
