// Renders tables and charts. Makes no API requests.
"use strict";
const at = id => document.getElementById(id);
const count = number => Number(number).toLocaleString("en");
const short = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 2 });

// A cell is a string, a [text, class] pair or a DOM node.
const cell = (name, content) => {
  const element = document.createElement(name);
  const [inside, kind] = Array.isArray(content) ? content : [content, ""];
  element.className = kind;
  element.append(inside instanceof Node ? inside : String(inside ?? ""));
  return element;
};
const fill = (id, titles, rows, none) => {
  const line = (name, cells) => { const row = document.createElement("tr"); row.append(...cells.map(one => cell(name, one))); return row; };
  at(id).replaceChildren(...(rows.length ? [line("th", titles), ...rows.map(row => line("td", row))] : [line("td", [[none, "faint"]])]));
};
const number = value => [count(value), "number"];
const right = title => [title, "number"];

const dollars = nano => "$" + (nano / 1e9).toLocaleString("en",
  nano && nano < 1e8 ? { maximumSignificantDigits: 3 } : { minimumFractionDigits: 2, maximumFractionDigits: 2 });
const amount = (unit, value) => unit === "cost" ? dollars(value) : short.format(value);
const bar = share => {
  const filled = document.createElement("i");
  filled.style.width = Math.min(100, 100 * share) + "%";
  return cell("div", [filled, "bar"]);
};

const HEIGHT = 210, LEFT = 62, TOP = 10, FLOOR = HEIGHT - 22;
const shape = (name, attributes, ...inside) => {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  element.append(...inside);
  return element;
};

// Draws an empty chart from 0 to `max`. `x` maps a fraction from 0 to 1 to pixels, and `y` maps a value.
const chart = (id, title, unit, max) => {
  const width = at(id).clientWidth, svg = shape("svg", { viewBox: `0 0 ${width} ${HEIGHT}`, role: "img", "aria-label": title });
  const x = share => LEFT + share * (width - LEFT - 4), y = value => FLOOR - (FLOOR - TOP) * value / (max || 1);
  for (const value of max ? [0, max / 2, max] : [0]) {
    const text = unit === "cost" && max >= 1e11 ? "$" + short.format(value / 1e9) : amount(unit, value);
    svg.append(shape("line", { x1: LEFT, x2: width, y1: y(value), y2: y(value) }), shape("text", { x: LEFT - 6, y: y(value) + 4, "text-anchor": "end" }, text));
  }
  const label = (share, text, anchor) => svg.append(shape("text", { x: x(share), y: HEIGHT - 5, "text-anchor": anchor }, text));
  at(id).replaceChildren(svg);
  return { svg, x, y, label };
};

// Draws one stacked column per time slot. Each series has a name, a CSS class and one value per slot.
const columns = (id, unit, slots, series) => {
  const max = Math.max(...slots.map((_, slot) => series.reduce((sum, one) => sum + one.values[slot], 0)));
  const step = 2 * 10 ** Math.floor(Math.log10(Math.max(max / 4, 1)));
  const { svg, x, y, label } = chart(id, "Spend over time", unit, Math.ceil(max / step) * step);
  const width = x(1 / slots.length) - x(0), every = Math.ceil(64 / width);
  slots.forEach((name, slot) => {
    if (slot % every === 0 && (slots.length - slot - 0.5) * width > 22) label((slot + 0.5) / slots.length, name, "middle");
    let below = 0;
    for (const { name: seriesName, kind, values: { [slot]: value } } of series.filter(one => one.values[slot] > 0)) {
      below += value;
      svg.append(shape("rect", { class: kind, x: x((slot + 0.1) / slots.length), width: 0.8 * width, y: y(below), height: FLOOR - y(value) },
        shape("title", {}, `${name}, ${seriesName}: ${amount(unit, value)}`)));
    }
  });
};

// Draws a bucket's balance: a thin line before the first sample, solid for samples, dashed for the forecast.
const burnDown = (id, bucket, now, when) => {
  const known = [...bucket.points, [now, bucket.spent]];
  const [from, until] = bucket.until_ms ? [bucket.from_ms, bucket.until_ms] : [known[0][0] - 1, now];
  const { svg, x, y, label } = chart(id, "Remaining balance of " + bucket.budget, bucket.counts, bucket.allowed);
  const position = ([time, spent]) => [x((time - from) / (until - from)), y(Math.max(0, bucket.allowed - spent))];
  const line = (kind, points) => svg.append(shape("polyline", { class: kind, points: points.map(position).join(" ") }));
  if (bucket.until_ms) line("unsampled", [[from, 0], known[0]]);
  line("", known);
  if (bucket.forecast !== null) line("ahead", [known.at(-1), [bucket.runs_out_ms ?? until, bucket.forecast]]);
  const [cx, cy] = position(known.at(-1));
  svg.append(shape("circle", { cx, cy, r: 4 }));
  label(0, when(from), "start");
  label(1, when(until), "end");
};
