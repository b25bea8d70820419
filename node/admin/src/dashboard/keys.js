// The keys panel: lists, creates and revokes API keys.
const revoke = ({ consumer, key }) => ask("revoke", `${consumer}/${key}`, async () => {
  const { revocation } = await post("/v1/keys", { consumer, remove: key });
  at("key-notes").textContent = revocation.unconfirmed.map(region => region.message).join(" ");
});

const keys = async () => {
  const found = await fetchPage("keys", "/v1/keys");
  const validity = one => one.revoked ? ["revoked", "bad"] : one.lapsed ? ["lapsed", "bad"]
    : one.not_after_ms === null ? ["does not expire", "faint"]
    : one.not_after_ms <= Date.now() ? ["expired", "bad"] : "expires " + day(one.not_after_ms);
  const day = time => new Date(time).toLocaleDateString("sv", { timeZone: chosen("time_zone") });
  fill("keys", ["key", "team", "user", "validity", "last use", ""], found.keys.map(one => [
    [`${one.consumer.replace(/^default\//, "")}/${one.key}`, "text"], one.team, one.user, validity(one),
    [one.last_used ? "used " + one.last_used.slice(0, 10) : "not used", "faint"],
    me.role === "read-only" || one.revoked ? "" : button("Revoke", () => revoke(one))]), "no keys");
  at("keys-error").textContent = "";
};

at("new-key").onclick = () => {
  const fields = at("create").querySelector("form").elements;
  fields.owner.parentElement.hidden = me.role === "member";
  fields.owner.placeholder = me.user ? "yourself" : "";
  fields.owner.required = !me.user;
  fields.owner_team.parentElement.hidden = me.role !== "admin";
  ask("create", "", async ({ owner: consumer, owner_team: team, name, days, models }) => {
    const { added } = await post("/v1/keys", { consumer, ...team && { team }, add: {
      ...name && { name },
      ...days && { notAfter: new Date(Date.now() + days * DAY_MS).toISOString().slice(0, 19) + "Z" },
      ...models && { limitedTo: { models: models.split(/[\s,]+/).filter(Boolean) } },
    } });
    at("created-name").textContent = `${added.consumer.replace(/^default\//, "")}/${added.name}`;
    at("secret").value = added.key;
    at("created").showModal();
    at("secret").select();
  });
};
at("created").onclose = () => { at("secret").value = ""; };
at("done").onclick = () => at("created").close();
