// Draws charts.
/** @import { Bucket } from "./types.js" */

import { svg } from "./dom.mjs";
import { amount, compact, when } from "./format.mjs";

const [HEIGHT, LEFT, TOP, FLOOR] = [230, 66, 10, 208];

/**
 * An empty chart from 0 to `max`. `x` maps a fraction from 0 to 1 to pixels, and `y` maps a value.
 * @param {{ title: string, unit: string, width: number }} options
 * @param {number} max
 */
const frame = ({ title, unit, width }, max) => {
  const chart = svg("svg", { viewBox: `0 0 ${width} ${HEIGHT}`, role: "img", "aria-label": title });
  /** @type {(share: number) => number} */
  const x = (share) => LEFT + share * (width - LEFT - 4);
  /** @type {(value: number) => number} */
  const y = (value) => FLOOR - ((FLOOR - TOP) * value) / (max || 1);
  for (const value of max ? [0, max / 2, max] : [0]) {
    const text = unit === "cost" && max >= 1e11 ? `$${compact(value / 1e9)}` : amount(unit, value);
    chart.append(
      svg("line", { x1: LEFT, x2: width, y1: y(value), y2: y(value) }),
      svg("text", { x: LEFT - 6, y: y(value) + 4, "text-anchor": "end" }, text),
    );
  }
  /** @type {(share: number, text: string, anchor: string) => void} */
  const label = (share, text, anchor) =>
    chart.append(svg("text", { x: x(share), y: HEIGHT - 5, "text-anchor": anchor }, text));
  return { chart, x, y, label };
};

/**
 * One stacked column per time slot. Each series has a CSS class, and one value per slot.
 * @param {{ title: string, unit: string, width: number }} options
 * @param {string[]} slots
 * @param {{ name: string, kind: string, values: number[] }[]} series
 */
export const columns = (options, slots, series) => {
  const max = Math.max(...slots.map((_, slot) => series.reduce((sum, one) => sum + (one.values[slot] ?? 0), 0)));
  const step = 2 * 10 ** Math.floor(Math.log10(Math.max(max / 4, 1)));
  const { chart, x, y, label } = frame(options, Math.ceil(max / step) * step);
  const width = x(1 / slots.length) - x(0);
  for (const [slot, slotName] of slots.entries()) {
    if (slot % Math.ceil(64 / width) === 0 && (slots.length - slot - 0.5) * width > 22)
      label((slot + 0.5) / slots.length, slotName, "middle");
    let below = 0;
    for (const { name, kind, values } of series) {
      const value = values[slot] ?? 0;
      below += value;
      const box = {
        class: kind,
        x: x((slot + 0.1) / slots.length),
        width: 0.8 * width,
        y: y(below),
        height: FLOOR - y(value),
      };
      if (value > 0)
        chart.append(svg("rect", box, svg("title", {}, `${slotName}, ${name}: ${amount(options.unit, value)}`)));
    }
  }
  return chart;
};

/**
 * A bucket's balance: a thin line before the first sample, solid for samples, dashed for the forecast.
 * @type {(bucket: Bucket, now: number, width: number) => SVGElement}
 */
export const burnDown = (bucket, now, width) => {
  /** @type {[number, number]} */
  const latest = [now, bucket.spent];
  const first = bucket.points[0] ?? latest;
  const [from, until] = bucket.until_ms ? [bucket.from_ms, bucket.until_ms] : [first[0] - 1, now];
  const { chart, x, y, label } = frame(
    { title: `Remaining balance of ${bucket.budget}`, unit: bucket.counts, width },
    bucket.allowed,
  );
  /** @type {(point: [number, number]) => [number, number]} */
  const position = ([time, spent]) => [x((time - from) / (until - from)), y(Math.max(0, bucket.allowed - spent))];
  /** @type {(kind: string, points: [number, number][]) => void} */
  const line = (kind, points) => chart.append(svg("polyline", { class: kind, points: points.map(position).join(" ") }));
  if (bucket.until_ms) line("unsampled", [[from, 0], first]);
  line("", [...bucket.points, latest]);
  if (bucket.forecast !== null) line("ahead", [latest, [bucket.runs_out_ms ?? until, bucket.forecast]]);
  const [cx, cy] = position(latest);
  chart.append(svg("circle", { cx, cy, r: 4 }));
  label(0, when(from), "start");
  label(1, when(until), "end");
  return chart;
};
