// Fetches and refreshes the dashboard's data. The user's selections are stored in the URL.
const REFRESH_MS = 2000, MAX_ROWS = 15, MAX_SERIES = 7, DAY_MS = 864e5;
const DEFAULTS = { range: "today", by: "model", show: "cost", time_zone: Intl.DateTimeFormat().resolvedOptions().timeZone };
const FILTERS = ["team", "user", "consumer", "model"];
const chosen = name => new URLSearchParams(location.search).get(name) || DEFAULTS[name] || "";
const filters = names => Object.fromEntries(names.filter(chosen).map(name => [name, chosen(name)]));
const address = changes => "?" + new URLSearchParams(
  Object.entries({ ...Object.fromEntries(new URLSearchParams(location.search)), ...changes }).filter(([, value]) => value));
const link = (text, changes) => Object.assign(cell("a", text), { href: address(changes) });
const when = time => new Date(time).toLocaleString("en",
  { timeZone: chosen("time_zone"), month: "short", day: "numeric", hour: "2-digit", minute: "2-digit", hourCycle: "h23" });

const fetchJson = async (path, query = {}) => {
  const token = sessionStorage.getItem("token"), search = location.search;
  const response = await fetch(path + "?" + new URLSearchParams(query), { headers: token ? { authorization: "Bearer " + token } : {} });
  at("ask").hidden = response.status !== 401;
  if (response.status === 401) throw new Error("this node requires the admin token");
  const body = await response.json();
  if (search !== location.search) throw new Error("the selection changed during the request");
  if (!response.ok) throw new Error(body.error.message);
  return body;
};

// Returns the selected time range as API parameters, its time slots, and a function that maps a row to its slot.
const range = () => {
  const time_zone = chosen("time_zone"), today = new Date(new Date().toLocaleDateString("sv", { timeZone: time_zone }));
  const day = offset => +today + offset * DAY_MS, month = offset => Date.UTC(today.getUTCFullYear(), today.getUTCMonth() + offset);
  const [since, until, period] = new Map([
    ["yesterday", [day(-1), day(0), "hour"]], ["7", [day(-6), day(1), "day"]], ["30", [day(-29), day(1), "day"]],
    ["month", [month(0), month(1), "day"]], ["last-month", [month(-1), month(0), "day"]], ["year", [month(-11), month(1), "month"]],
  ]).get(chosen("range")) ?? [day(0), day(1), "hour"];
  const text = time => new Date(time).toISOString();
  const slot = iso => ({ hour: (iso.slice(11, 13) || "00") + ":00", day: iso.slice(5, 10), month: iso.slice(0, 7) })[period];
  const slots = new Set();
  for (let time = since; time < until; time += period === "hour" ? DAY_MS / 24 : DAY_MS) slots.add(slot(text(time)));
  const query = { since: text(since).slice(0, 10), until: text(until).slice(0, 10), time_zone };
  return { query, period, slots: [...slots], slotOf: row => slot(row.hour ?? row.day) };
};

const MEASURES = { cost: row => row.cost_nano_usd, tokens: row => row.usage.total, requests: row => row.requests };
const sum = (rows, of) => rows.reduce((all, row) => all + of(row), 0);
const cost = rows => {
  const mark = rows.some(row => row.provisional_requests) ? " (provisional)" : "";
  const known = dollars(sum(rows, MEASURES.cost)) + mark, unpriced = sum(rows, row => row.unpriced_requests);
  return !unpriced ? known : unpriced >= sum(rows, MEASURES.requests) ? "unknown" : known + " + unknown";
};
const spend = async () => {
  const { query, period, slots, slotOf } = range(), by = chosen("by"), unit = chosen("show");
  const common = { ...query, ...filters(FILTERS), freshness: "replica" };
  const top = await fetchJson("/v1/ledger", { ...common, group_by: by + "," + period, top: MAX_ROWS });
  const groups = [...new Set(top.rows.map(row => row[by]))].map((name, rank) =>
    ({ name, kind: rank < MAX_SERIES ? "c" + rank : "rest", rows: top.rows.filter(row => row[by] === name) }));
  const all = groups.length < MAX_ROWS ? top : await fetchJson("/v1/ledger", { ...common, group_by: period });
  const values = rows => slots.map(slot => sum(rows.filter(row => slotOf(row) === slot), MEASURES[unit]));
  const series = groups.slice(0, MAX_SERIES).map(({ name, kind, rows }) => ({ name: name || "none", kind, values: values(rows) }));
  const rest = values(all.rows).map((value, slot) => value - sum(series, one => one.values[slot]));
  columns("spend", unit, slots, [...series, { name: "all others", kind: "rest", values: rest }]);
  fill("spenders", ["", by.replace("_", " "), right("requests"), right("tokens"), right("cost")], groups.map(({ name, kind, rows }) => [
    ["■", kind], [name && FILTERS.includes(by) ? link(name, { [by]: name }) : name || "none", name ? "name" : "faint"],
    right(short.format(sum(rows, MEASURES.requests))), right(short.format(sum(rows, MEASURES.tokens))), right(cost(rows))]), "no usage recorded");
  at("total").textContent = `${cost(all.rows)}, ${count(sum(all.rows, MEASURES.requests))} requests`;
  at("notes").textContent = [...top.unmatched, ...top.notes, ...(top.missing_regions ?? []).map(one => one.message)].join("; ");
};

const span = ms => ms % 36e5 === 0 ? ms / 36e5 + " h" : ms % 6e4 === 0 ? ms / 6e4 + " min" : ms / 1e3 + " s";
const renewal = one => one.refill ? `refills ${amount(one.counts, one.refill.amount)} in ${span(one.refill.every_ms)}`
  : one.is_rate ? "resets every " + span(one.until_ms - one.from_ms) : one.until_ms ? "resets " + when(one.until_ms) : "never resets";
const outlook = one => one.is_rate ? "" : !one.left ? ["exhausted", "bad"] : one.runs_out_ms ? ["runs out " + when(one.runs_out_ms), "warn"]
  : one.forecast === null ? "" : ["within budget", "good"];
const budgets = async () => {
  const { buckets, now_ms } = await fetchJson("/v1/budgets/forecast");
  fill("budgets", ["budget", "", right("spent"), "", "window", "forecast"], buckets.slice(0, 2 * MAX_ROWS).map(one => {
    const share = one.allowed ? one.spent / one.allowed : 1, name = `${one.budget}, ${one.for}`;
    const unit = one.counts === "cost" ? "" : " " + one.counts.replace(/[A-Z]/g, letter => " " + letter.toLowerCase());
    const mode = one.enforcement.Bounded ? ", bounded" : one.enforcement === "Shadow" ? ", shadow" : "";
    return [[one.is_rate ? name : link(name, { budget: one.budget, for: one.for }), "text"], bar(share),
      [(100 * share).toFixed(1) + " %", "number " + (share >= 1 ? "bad" : share >= 0.8 ? "warn" : "")],
      `${amount(one.counts, one.spent)} of ${amount(one.counts, one.allowed)}${unit}`, [renewal(one) + mode, "faint"], outlook(one)];
  }), "no budget usage");
  const shown = buckets.find(one => one.budget === chosen("budget") && one.for === chosen("for")) ?? buckets.find(one => !one.is_rate);
  at("burning").replaceChildren(...shown ? [`Remaining balance of ${shown.budget}, ${shown.for} `, cell("span", ["dashed line: forecast", "faint"])] : []);
  if (shown) burnDown("burn", shown, now_ms, when); else at("burn").replaceChildren();
};

const incidents = async () => {
  const found = await fetchJson("/v1/incidents", { ...range().query, ...filters(["team", "consumer", "model"]) });
  const grouped = new Map();
  for (const one of found.incidents) {
    const key = JSON.stringify([one.kind, one.reason, one.consumer, one.model, one.budget]);
    if (grouped.has(key)) grouped.get(key).count += one.count; else grouped.set(key, one);
  }
  fill("incidents", ["last seen", "type", "reason", "consumer", "model", "message"], [...grouped.values()].slice(0, MAX_ROWS).map(one => [
    [when(one.time_ms), "faint"], `${count(one.count)}${found.more ? "+" : ""} ${one.kind.replace("_", " ")}`, one.reason,
    one.consumer && link(one.consumer, { consumer: one.consumer }), [one.model, one.model.length > 40 ? "text" : ""], [one.message, "text"]]), "none");
  at("silent").textContent = found.unanswered.map(node => `node ${node.name} returned incomplete results: ${node.why}`).join("; ");
};

const nodes = async () => {
  const status = await fetchJson("/v1/status");
  const cluster = status.cluster, problems = status.config.problems;
  document.title = "Tollgate " + cluster.name;
  at("node").textContent = `node ${cluster.node} (${cluster.name}), version ${status.version}, up ${count(status.uptime_s)} s, ` +
    `${count(status.running_requests)} requests in flight, configuration revision ${status.config.revision}`;
  const [state, kind] = status.draining ? ["draining", "warn"] : cluster.leader === null ? ["no leader: strict budgets are limited to this node's leases", "bad"] : ["serving", "good"];
  at("state").textContent = state; at("state").className = kind;
  fill("nodes", ["", "name", "role", "state", "region / zone", right("log lag")], cluster.nodes.map(node => [
    node.id, node.name, node.leader ? ["leader", "good"] : node.role, node.seen ? node.duty : ["unreachable", "bad"],
    [[node.region, node.zone].filter(Boolean).join(" / "), "faint"], number(Math.max(0, cluster.last_entry - (node.id === cluster.node ? cluster.applied : node.applied ?? cluster.last_entry)))]), "none");
  fill("backends", ["name", "health"], status.backends.map(one => [one.name, [one.health, one.health === "ready" ? "good" : one.usable ? "warn" : "bad"]]), "no backends configured");
  at("faults").hidden = problems.length === 0;
  fill("problems", ["resource", "field", "expected", "got"], problems.map(one => [[one.resource, one.severity === "rejected" ? "bad" : "warn"], one.field, [one.expected, "text"], one.value]), "none");
};

// Refreshes a panel periodically, waiting ten times as long as the last request took. Returns a function that refreshes it now.
const poll = (show, contents, errorId) => {
  let timer, newest = 0;
  const fade = is => contents.forEach(id => at(id).classList.toggle("stale", is));
  const refresh = async () => {
    clearTimeout(timer);
    const turn = ++newest, begun = Date.now();
    const error = document.hidden ? null : await show().catch(error => error);
    if (turn !== newest) return;
    if (error) at(errorId).replaceChildren(cell("span", [error.message, "bad"]));
    fade(Boolean(error));
    timer = setTimeout(refresh, Math.max(REFRESH_MS, (error ? 1 : 10) * (Date.now() - begun)));
  };
  return () => { fade(true); refresh(); };
};
const panels = [poll(nodes, ["nodes", "backends"], "state"), poll(spend, ["spend", "spenders", "total"], "notes"),
  poll(budgets, ["budgets", "burn"], "burning"), poll(incidents, ["incidents"], "silent")];
const show = () => {
  for (const field of at("filters").elements) field.value = chosen(field.name);
  panels.forEach(refresh => refresh());
};
const go = to => { history.pushState(null, "", to); show(); };
at("filters").addEventListener("change", ({ target }) => go(address({ [target.name]: target.value.trim() })));
addEventListener("click", event => {
  if (event.target.matches("a") && !event.ctrlKey && !event.metaKey) { event.preventDefault(); go(event.target.href); }
});
addEventListener("popstate", show);
at("ask").addEventListener("submit", event => { event.preventDefault(); sessionStorage.setItem("token", at("token").value); show(); });
show();
