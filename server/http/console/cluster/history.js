// The charts of CAPSTAN HISTORY. The page keeps the samples, so a failed node's lines stay.
import { call, poll } from "../common/api.js";
import { element, emptyState, missingNodes, showLoaded } from "../common/dom.js";
import { compact, latency, size } from "../common/format.js";
import { Chart, SAMPLE_SECONDS } from "./chart.js";
import { assignColours, colourOf } from "./colours.js";

const REFRESH_MS = 5000;
const KEPT_SECONDS = 3600;
const CHARTS = [
  ["Operations per second", "operations-per-second", compact],
  ["Median latency", "p50-us", latency],
  ["99th percentile latency", "p99-us", latency],
  ["Memory", "memory-bytes", size],
  ["Disk used", "disk-bytes", size],
  ["Disk free", "disk-free-bytes", size],
];

const samplesByNode = new Map();
let completeAt = 0; // when all nodes last answered

async function fetchSamples() {
  const now = Date.now();
  const seconds = Math.ceil(Math.abs(now - completeAt) / 1000) + 2 * SAMPLE_SECONDS;
  const history = await call(["CAPSTAN", "HISTORY", Math.min(seconds, KEPT_SECONDS)]);
  if (history.missing.length === 0) completeAt = now;
  for (const sample of history.entries) {
    samplesByNode.set(sample.node, (samplesByNode.get(sample.node) ?? new Map()).set(sample.time, sample));
  }
  const oldest = timeBound(Math.max) - KEPT_SECONDS;
  for (const [name, samples] of samplesByNode) {
    for (const time of samples.keys()) if (time < oldest) samples.delete(time);
    if (samples.size === 0) samplesByNode.delete(name);
  }
  assignColours([...samplesByNode.keys(), ...history.missing]);
  return history;
}

const timeBound = (pick) => pick(...[...samplesByNode.values()].map((samples) => pick(...samples.keys())));

export function historyCharts(signal) {
  const charts = CHARTS.map((row) => new Chart(...row));
  const grid = element(
    "div.charts",
    charts.map((chart) => chart.node),
  );
  const state = element("div");
  let range = KEPT_SECONDS;
  function draw() {
    grid.hidden = samplesByNode.size === 0;
    if (grid.hidden) return;
    const to = timeBound(Math.max);
    const from = Math.max(to - range, Math.min(timeBound(Math.min), to - 60));
    const lines = [...samplesByNode.keys()]
      .sort()
      .map((name) => ({ name, colour: colourOf(name), samples: samplesByNode.get(name) }));
    for (const chart of charts) chart.show(lines, from, to);
  }
  poll(REFRESH_MS, signal, () =>
    showLoaded(state, async () => {
      const history = await fetchSamples();
      draw();
      return grid.hidden
        ? emptyState(`The first samples arrive within ${SAMPLE_SECONDS} seconds.`)
        : missingNodes(history);
    }),
  );
  function setRange(seconds = KEPT_SECONDS) {
    range = seconds;
    draw();
  }
  return { node: element("div#history.stack", state, grid), setRange };
}
