// Lists the backends that serve each model name, in the order in which they are tried.
/** @import { Child, RoutedModel, Target } from "./types.js" */

import { get } from "./api.mjs";
import { badge, button, faint, h, table } from "./dom.mjs";
import { searchBox } from "./filters.mjs";
import { qualifiedName } from "./format.mjs";
import { healthBadge } from "./health.mjs";
import { chosen, link, pageQuery, pager, pageUrl } from "./location.mjs";
import { card, live } from "./panel.mjs";
import { editRouting, removeRouting } from "./routing_form.mjs";
import { isAdmin } from "./session.mjs";
import { action, emptyState, readOnly } from "./widgets.mjs";

export const routingCard = () => {
  const add = isAdmin() && button("New alias", () => editRouting(), { class: "primary" });
  const title = ["Routing ", faint("the backends of each name")];
  return card("routing", title, live(list, 10_000), [searchBox("routing"), add]);
};

const list = async () => {
  const search = chosen("routing_search");
  const { models, total, next } = await get("/v1/routing", { search, ...pageQuery("routing") });
  if (total === 0 && !search) {
    return emptyState("No models yet", ["Models come from ", link(pageUrl("providers"), "providers"), "."]);
  }
  return [
    table(
      [
        ["Name", "text"],
        ["Served by", "text"],
        ["Actions", "actions"],
      ],
      models.map(rowOf),
      "No name matches.",
    ),
    pager("routing", total, { next }),
  ];
};

/** @type {(model: RoutedModel) => Child[]} */
const rowOf = (model) => {
  const buttons = isAdmin() && [
    action("Edit", model.name, model, editRouting),
    action("Remove", model.name, model, removeRouting),
  ];
  return [model.name, targetLines(model), model.is_editable ? buttons : readOnly(model.source)];
};

/** @type {(model: RoutedModel) => Child} */
const targetLines = ({ name, targets }) => {
  const ordered = targets.toSorted((one, other) => one.priority - other.priority);
  const tiers = [...Map.groupBy(ordered, (target) => target.priority).values()];
  return tiers.map((tier, rank) => {
    const totalWeight = tier.reduce((sum, target) => sum + target.weight, 0);
    /** @type {(target: Target) => Child} */
    const line = (target) =>
      h(
        "div",
        { class: "target" },
        qualifiedName({ namespace: target.namespace, name: target.backend }),
        target.model && target.model !== name && faint(`as ${target.model}`),
        rank > 0 && badge(tiers.length > 2 ? `fallback ${rank}` : "fallback", "plain"),
        tier.length > 1 && badge(`${+((100 * target.weight) / (totalWeight || 1)).toFixed(1)} %`, "plain"),
        target.is_disabled ? badge("disabled", "warn") : healthBadge(target.health),
      );
    return tier.map(line);
  });
};
