// One request: what happened to it and why.
/** @import { Child, LoggedRequest } from "./types.js" */

import { get } from "./api.mjs";
import { content } from "./content.mjs";
import { badge, facts, faint, h, notes, table } from "./dom.mjs";
import { count, dollars, duration, shortName, unanswered, when, words } from "./format.mjs";
import { incidentTable } from "./incidents.mjs";
import { link, pageUrl } from "./location.mjs";
import { consumerName } from "./names.mjs";
import { card, live } from "./panel.mjs";

/**
 * The status, and what else a reader should know at a glance.
 * @type {(request: LoggedRequest) => Child}
 */
export const outcome = ({ status, kind, reason }) => {
  const isWhole = reason === "whole";
  const tone = status >= 400 || kind === "refused" ? "bad" : kind || !isWhole ? "warn" : "good";
  return h(
    "span",
    {},
    badge(status, tone),
    " ",
    faint(words(isWhole ? kind : reason === "landed" ? "truncated" : reason)),
  );
};

/** @type {(request: LoggedRequest) => Child} */
const details = (request) => {
  /** @type {(name: "consumer" | "team" | "user" | "session" | "model") => Child} */
  const filter = (name) =>
    request[name] &&
    link(pageUrl("requests", { [name]: request[name] }), name === "consumer" ? consumerName(request) : request[name]);
  /** @type {(micros: number | null) => Child} */
  const time = (micros) => micros !== null && duration(micros);
  const { usage, cost_nano_usd } = request;
  const groups = {
    Caller: facts([
      ["Consumer", filter("consumer") || faint("unknown")],
      ["Key", request.key],
      ["Team", filter("team")],
      ["User", filter("user")],
      ["End user", request.end_user],
      ["Session", filter("session")],
      ["Address", request.client],
    ]),
    Routing: facts([
      ["Request", `${request.method} ${request.path}`],
      ["Model", filter("model")],
      ["Route", shortName(request.route)],
      ["Backend", shortName(request.backend)],
      ["Served model", request.served_model],
      ["Provider's ID", request.upstream_request_id],
      ["Node", request.node_name],
    ]),
    "Time and cost": facts([
      ["Budget wait", time(request.admission_us)],
      ["Queue wait", time(request.queue_us)],
      ["First token", time(request.first_token_us)],
      ["Duration", time(request.duration_us)],
      ["Input tokens", usage && `${count(usage.input)}, ${count(usage.cached_input)} cached`],
      [
        "Output tokens",
        usage &&
          `${count(usage.output)}, ${count(usage.reasoning)} reasoning${usage.is_reported ? "" : " (estimated)"}`,
      ],
      ["Cost", cost_nano_usd !== null && dollars(cost_nano_usd)],
      ["Short budget", shortName(request.budget)],
    ]),
  };
  return h(
    "div",
    { class: "columns" },
    Object.entries(groups).map(([title, list]) => h("div", {}, h("h3", {}, title), list)),
  );
};

/** @type {(request: LoggedRequest) => Child} */
const attempts = ({ failed_attempts, attempts, backend, kind, duration_us }) => {
  const rows = failed_attempts.map((one) => [
    shortName(one.backend),
    duration(one.after_us),
    [badge("failed", "bad"), " ", one.message],
  ]);
  if (attempts > 0 && kind !== "refused")
    rows.push([shortName(backend), duration(duration_us), [badge("responded", "good")]]);
  return (
    rows.length > 0 && [h("h3", {}, "Attempts"), table([["Backend", "wrap"], "After", ["Result", "text"]], rows, "")]
  );
};

/** @type {(request: LoggedRequest) => Child} */
const guardrails = (request) => {
  const rows = request.guardrails.map(({ rule, phase, result }) => [
    shortName(rule),
    phase,
    badge(result, result === "passed" ? "good" : result === "blocked" ? "bad" : "warn"),
  ]);
  return rows.length > 0 && [h("h3", {}, "Guardrails"), table([["Rule", "wrap"], "Phase", "Result"], rows, "")];
};

/**
 * Incidents and content may outlast a request's record.
 * @type {(id: string) => Promise<Child>}
 */
const withoutRecord = async (id) => {
  const { incidents } = await get("/v1/incidents", { request_id: id });
  const message = "No request with this ID is in the log within your role. A request appears when it has ended.";
  return [
    h("p", { class: "empty" }, message),
    incidents.length > 0 && [h("h3", {}, "It left an incident"), incidentTable(incidents, false)],
  ];
};

/** @type {(id: string) => Child} */
export const requestPage = (id) => {
  const stored = content();
  const body = live(async () => {
    const found = await get("/v1/requests", { id });
    const [first] = found.requests;
    stored.offer(first?.request_id ?? id, first?.has_content);
    const all = found.requests.map((request) => [
      h(
        "p",
        { class: "lead" },
        outcome(request),
        faint(" · ", when(request.time_ms, { year: "numeric", second: "2-digit", timeZoneName: "short" })),
      ),
      request.message && h("p", { id: "why", class: "note" }, request.message),
      details(request),
      attempts(request),
      guardrails(request),
    ]);
    return [notes(unanswered(found.unanswered)), first ? all : await withoutRecord(id)];
  }, 30_000);
  return [
    card("request", h("span", { class: "code" }, id), body, link(pageUrl("requests"), "All requests")),
    stored.element,
  ];
};
