// The requests that were refused, truncated or failed over, with similar ones counted together.
/** @import { Child, Incident } from "./types.js" */

import { badge, faint, h, table } from "./dom.mjs";
import { count, when, words } from "./format.mjs";
import { link, pageUrl } from "./location.mjs";
import { consumerName } from "./names.mjs";

const MAX_ROWS = 10;

/** @type {(incidents: Incident[], hasMore: boolean) => Child} */
export const incidentTable = (incidents, hasMore) => {
  const groups = Map.groupBy(incidents, (one) =>
    JSON.stringify([one.kind, one.reason, one.status, one.consumer, one.model, one.budget]),
  );
  const rows = [...groups.values()].slice(0, MAX_ROWS).flatMap((group) =>
    group.slice(0, 1).map((newest) => {
      const total = group.reduce((sum, one) => sum + one.count, 0);
      return [
        link(pageUrl("requests", { id: newest.request_id }), when(newest.time_ms)),
        h(
          "span",
          {},
          badge(newest.status, newest.kind === "refused" ? "bad" : "warn"),
          ` ${count(total)}${hasMore ? "+" : ""} ${words(newest.kind)} `,
          faint(words(newest.reason)),
        ),
        consumerName(newest),
        newest.model,
        newest.message,
      ];
    }),
  );
  return table(
    ["Last seen", ["What", "wrap"], ["Consumer", "wrap"], ["Model", "wrap"], ["Message", "text"]],
    rows,
    "None.",
  );
};
