// The panels for incidents, nodes and backends.
const incidents = async () => {
  const found = await fetchJson("/v1/incidents", { ...range().query, ...filters(FILTERS) });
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
  if (!seesAll()) return;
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
