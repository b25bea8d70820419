// The spend panel: a chart, the largest spenders and the CSV download.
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
  // One more than the page needs shows whether there is a next page.
  const end = pageOf("spenders") * MAX_ROWS;
  const top = await fetchJson("/v1/ledger", { ...common, group_by: by + "," + period, top: end + 1 });
  const groups = [...new Set(top.rows.map(row => row[by]))].map((name, rank) =>
    ({ name, kind: rank < MAX_SERIES ? "c" + rank : "rest", rows: top.rows.filter(row => row[by] === name) }));
  const all = groups.length <= end ? top : await fetchJson("/v1/ledger", { ...common, group_by: period });
  const values = rows => slots.map(slot => sum(rows.filter(row => slotOf(row) === slot), MEASURES[unit]));
  const series = groups.slice(0, MAX_SERIES).map(({ name, kind, rows }) => ({ name: name || "none", kind, values: values(rows) }));
  const rest = values(all.rows).map((value, slot) => value - sum(series, one => one.values[slot]));
  columns("spend", unit, slots, [...series, { name: "all others", kind: "rest", values: rest }]);
  fill("spenders", ["", by.replace("_", " "), right("requests"), right("tokens"), right("cost")], groups.slice(end - MAX_ROWS, end).map(({ name, kind, rows }) => [
    ["■", kind], [name && FILTERS.includes(by) ? link(name, { [by]: name }) : name || "none", name ? "name" : "faint"],
    right(short.format(sum(rows, MEASURES.requests))), right(short.format(sum(rows, MEASURES.tokens))), right(cost(rows))]), "no usage recorded");
  pager("spenders", Math.max(1, Math.ceil(groups.length / MAX_ROWS)), `${count(end - MAX_ROWS + 1)}–${count(Math.min(end, groups.length))}`);
  at("total").textContent = `${cost(all.rows)}, ${count(sum(all.rows, MEASURES.requests))} requests`;
  at("notes").textContent = [...top.unmatched, ...top.notes, ...(top.missing_regions ?? []).map(one => one.message)].join("; ");
};

at("csv").onclick = async () => {
  const { query } = range(), group_by = [...new Set(["team", "user", "consumer", "key", "model", chosen("by"), "day"])].join();
  try {
    const file = await (await send("/v1/ledger", { ...query, ...filters(FILTERS), group_by, format: "csv" })).blob();
    // The byte order mark tells spreadsheets that the file is UTF-8.
    const href = URL.createObjectURL(new Blob(["\ufeff", file], { type: "text/csv" }));
    Object.assign(document.createElement("a"), { href, download: `tollgate-${query.since}.csv` }).click();
    URL.revokeObjectURL(href);
  } catch (error) {
    at("notes").textContent = error.message;
  }
};
