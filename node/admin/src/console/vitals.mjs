// How the gateway is doing now: the errors and the latency of recent requests, and the health of the providers.
/** @import { Child, LoggedRequest } from "./types.js" */

import { get } from "./api.mjs";
import { badge, faint, h, notes, table } from "./dom.mjs";
import { count, counted, duration, qualifiedName, unanswered } from "./format.mjs";
import { healthBadge } from "./health.mjs";
import { link, pageUrl } from "./location.mjs";
import { live } from "./panel.mjs";
import { figure } from "./widgets.mjs";

/** The largest page of the request log. */
const SAMPLE = 1000;
const MAX_PROVIDERS = 6;

/**
 * The median and the 95th percentile.
 * @type {(micros: (number | null)[]) => Child}
 */
const spread = (micros) => {
  const sorted = micros.filter((one) => one !== null).sort((a, b) => a - b);
  /** @type {(share: number) => string} */
  const at = (share) => duration(sorted[Math.ceil(share * sorted.length) - 1] ?? 0);
  return sorted.length === 0 ? "–" : [at(0.5), " ", faint(`95 %: ${at(0.95)}`)];
};

/** @type {(requests: LoggedRequest[], statusClass: number) => Child} */
const rate = (requests, statusClass) => {
  const matching = requests.filter(({ status }) => Math.floor(status / 100) === statusClass).length;
  const percent = `${((100 * matching) / requests.length).toFixed(1)} %`;
  if (matching === 0) return "0 %";
  return [link(pageUrl("requests", { status: `${statusClass}xx` }), percent), " ", faint(counted(matching, "request"))];
};

export const recentTraffic = () =>
  live(async () => {
    const found = await get("/v1/requests", { since: "1h", limit: SAMPLE });
    const { requests } = found;
    if (requests.length === 0) return h("p", { class: "empty" }, "No request is logged in the last hour.");
    const served = requests.filter(({ status }) => status < 400);
    return [
      notes(unanswered(found.unanswered)),
      h(
        "div",
        { class: "figures" },
        figure("Error rate (5xx)", rate(requests, 5)),
        figure("Refused (4xx)", rate(requests, 4)),
        figure("Median duration", spread(served.map((one) => one.duration_us))),
        figure("Median time to first token", spread(served.map((one) => one.first_token_us))),
      ),
      h(
        "p",
        {},
        faint(found.next ? `Of the latest ${count(SAMPLE)} requests.` : `Of ${counted(requests.length, "request")}.`),
      ),
    ];
  }, 15_000);

/** The providers, with those that have a problem first. */
export const providerHealth = () =>
  live(async () => {
    const { providers } = await get("/v1/providers");
    const order = ["down", "degraded", "healthy", "unknown"];
    const sorted = providers.toSorted((a, b) => order.indexOf(a.health) - order.indexOf(b.health));
    const rows = sorted
      .slice(0, MAX_PROVIDERS)
      .map((one) => [
        qualifiedName(one),
        one.is_disabled ? badge("disabled", "warn") : [healthBadge(one.health), " ", faint(one.health_detail)],
      ]);
    const more = providers.length - rows.length;
    return [
      table(
        [
          ["Provider", "wrap"],
          ["Health", "text"],
        ],
        rows,
        "No provider is configured.",
      ),
      more > 0 && h("p", {}, faint(`And ${count(more)} more.`)),
    ];
  }, 10_000);
