// The budgets panel: balances, forecasts and grants.
const span = ms => ms % 36e5 === 0 ? ms / 36e5 + " h" : ms % 6e4 === 0 ? ms / 6e4 + " min" : ms / 1e3 + " s";
const renewal = one => one.refill ? `refills ${amount(one.counts, one.refill.amount)} in ${span(one.refill.every_ms)}`
  : one.is_rate ? "resets every " + span(one.until_ms - one.from_ms) : one.until_ms ? "resets " + when(one.until_ms) : "never resets";
const outlook = one => one.is_rate ? "" : !one.left ? ["exhausted", "bad"] : one.runs_out_ms ? ["runs out " + when(one.runs_out_ms), "warn"]
  : one.forecast === null ? "" : ["within budget", "good"];

// A team admin can give only to a user, consumer or key. The node checks the rest.
const mayGive = one => me.role === "admin"
  || me.role === "team-admin" && /(^|, )(user|consumer|apiKey|endUser)=/.test(one.for) && !one.for.split(", ").includes("user=" + me.user);
const give = one => {
  const id = crypto.getRandomValues(new BigUint64Array(1))[0].toString(16);
  at("unit").textContent = one.counts === "cost" ? "USD" : words(one.counts);
  ask("give", `${one.budget}, ${one.for}`, ({ amount, reason }) => post(`/v1/budgets/give`, {
    budget: one.budget, id, reason, ...one.for !== "everybody" && { for: one.for },
    amount: one.counts === "cost" ? amount.replace(/^\$|\s*USD$/gi, "") + " USD" : amount,
  }));
};
const words = name => name.replace(/[A-Z]/g, letter => " " + letter.toLowerCase());

const budgets = async () => {
  const { buckets, now_ms } = await fetchPage("budgets", "/v1/budgets/forecast", { unused: true });
  fill("budgets", ["budget", "", right("spent"), "", "window", "forecast", ""], buckets.map(one => {
    const share = one.allowed ? one.spent / one.allowed : 1, name = `${one.budget}, ${one.for}`;
    const unit = one.counts === "cost" ? "" : " " + words(one.counts);
    const mode = one.enforcement.Bounded ? ", bounded" : one.enforcement === "Shadow" ? ", shadow" : "";
    return [[one.is_rate ? name : link(name, { budget: one.budget, for: one.for }), "text"], bar(share),
      [(100 * share).toFixed(1) + " %", "number " + (share >= 1 ? "bad" : share >= 0.8 ? "warn" : "")],
      `${amount(one.counts, one.spent)} of ${amount(one.counts, one.allowed)}${unit}`, [renewal(one) + mode, "faint"], outlook(one),
      mayGive(one) ? button("Grant", () => give(one)) : ""];
  }), "no budgets");
  const shown = buckets.find(one => one.budget === chosen("budget") && one.for === chosen("for")) ?? buckets.find(one => !one.is_rate);
  at("burning").replaceChildren(...shown ? [`Remaining balance of ${shown.budget}, ${shown.for} `, cell("span", ["dashed line: forecast", "faint"])] : []);
  if (shown) burnDown("burn", shown, now_ms, when); else at("burn").replaceChildren();
};
