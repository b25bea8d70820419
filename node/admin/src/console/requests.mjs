// The page Requests: searches the request logs of all nodes.
/** @import { Child, LoggedRequest } from "./types.js" */

import { get } from "./api.mjs";
import { faint, h, notes, table } from "./dom.mjs";
import { callerFilters, choiceFilter, filterBar, minimumFilter, textFilter } from "./filters.mjs";
import { compact, dollars, duration, unanswered, when } from "./format.mjs";
import { CALLERS, changed, chosen, filters, link, pageUrl } from "./location.mjs";
import { consumerName } from "./names.mjs";
import { card, live } from "./panel.mjs";
import { outcome, requestPage } from "./request.mjs";

const ROWS = 25;
const FILTERS = [
  ...CALLERS,
  "key",
  "session",
  "status",
  "kind",
  "min-duration-ms",
  "min-cost",
  "since",
  "until",
  "time_zone",
  "before",
];
/** @type {[string, string][]} */
const KINDS = [
  ["", "all requests"],
  ["any", "any incident"],
  ["refused", "refused"],
  ["cut", "truncated"],
  ["failed_over", "failed over"],
  ["waited", "waited"],
  ["flagged", "flagged"],
];

/** @type {(request: LoggedRequest) => Child[]} */
const rowOf = (request) => {
  const { request_id, time_ms, model, path, first_token_us, duration_us, usage, cost_nano_usd } = request;
  return [
    h(
      "a",
      { href: pageUrl("requests", { id: request_id }), title: request_id, class: "code" },
      `${request_id.slice(0, 12)}…`,
    ),
    faint(when(time_ms, { second: "2-digit" })),
    consumerName(request) || faint("unknown"),
    model || faint(path),
    outcome(request),
    first_token_us !== null && duration(first_token_us),
    duration(duration_us),
    usage && compact(usage.input + usage.output),
    cost_nano_usd !== null && dollars(cost_nano_usd),
  ];
};

export const requestsPage = () => {
  if (chosen("id")) return requestPage(chosen("id"));
  const list = live(async () => {
    const found = await get("/v1/requests", { ...filters(FILTERS), limit: ROWS });
    const numbers = ["First token", "Duration", "Tokens", "Cost"].map(
      (title) => /** @type {[string, string]} */ ([title, "number"]),
    );
    const steps = [
      chosen("before") ? link(changed({ before: "" }), "Newest") : faint("Newest"),
      found.next ? link(changed({ before: found.next }), "Older") : faint("Older"),
    ];
    return [
      notes(unanswered(found.unanswered)),
      table(
        ["ID", "Ended", ["Consumer", "wrap"], ["Model", "wrap"], ["Status", "wrap"], ...numbers],
        found.requests.map(rowOf),
        "No request matches.",
      ),
      h("nav", { class: "pager", "aria-label": "Pages of requests" }, steps),
    ];
  }, 5000);
  return [
    filterBar(
      textFilter("Status, such as 5xx", "status"),
      choiceFilter("Show", "kind", KINDS),
      callerFilters(),
      textFilter("Key name", "key"),
      textFilter("Model", "model"),
      textFilter("Session", "session"),
      minimumFilter("Min. duration in ms", "min-duration-ms", "1"),
      minimumFilter("Min. cost in USD", "min-cost", "any"),
      textFilter("From", "since", "datetime-local"),
      textFilter("Until", "until", "datetime-local"),
    ),
    card("requests", ["Request log ", faint("newest first")], list),
  ];
};
