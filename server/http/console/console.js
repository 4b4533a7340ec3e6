// Polls the node once a second, and shows its traffic and its view of the cluster.
import "./key_view.js";
import { Scrape } from "./metrics.js";
import { badge, byId, element, request } from "./page.js";

const HISTORY = 60;
const LATENCY_WINDOW = 10;
const LEVELS = ["strong", "eventual", "local"];
const STATE_TONES = { leader: "good", follower: "plain", down: "bad" };
const REPLICATION_FIGURES = {
  "Hints stored": "hints",
  "Unsettled bytes": "unsettled_bytes",
  "Read repairs": "read_repair_total",
  "Reads that met siblings": "sibling_reads_total",
  "Quorum failures": "quorum_failures_total",
};

let scrapes = [];

const count = new Intl.NumberFormat("en", { notation: "compact" }).format;
const row = (...cells) => element("tr", "", ...cells.map((cell) => element("td", "", cell)));

function duration(seconds) {
  if (seconds === null) return "–";
  const [factor, unit] = seconds < 0.001 ? [1e6, "µs"] : seconds < 1 ? [1e3, "ms"] : [1, "s"];
  return `${Number((seconds * factor).toPrecision(2))} ${unit}`;
}

function chart(rates) {
  const shape = (tag, attributes) => {
    const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
    for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
    return made;
  };
  const [width, top] = [Math.max(rates.length - 1, 1), Math.max(1, ...rates)];
  const points = rates.map((rate, i) => `${i},${97 - 92 * rate / top}`).join(" ");
  const svg = shape("svg", { viewBox: `0 0 ${width} 100`, preserveAspectRatio: "none", "aria-label": "Throughput" });
  svg.append(shape("polygon", { points: `0,100 ${points} ${width},100` }), shape("polyline", { points }));
  return svg;
}

function levelCard(level) {
  const labels = { consistency_level: level };
  const [now, earlier] = [scrapes.at(-1), scrapes.at(-LATENCY_WINDOW) ?? scrapes[0]];
  const rates = scrapes.slice(1).map((scrape, i) => scrape.rateSince(scrapes[i], "operations_total", labels));
  const latency = (quantile) => duration(now.quantileSince(earlier, quantile, "operation_duration_seconds", labels));
  const failures = now.rateSince(earlier, "operations_unavailable_total", labels);
  const figure = (value, name, tone) => element("div", tone, element("b", "", value), element("small", "", name));
  return element("section", level,
    element("h2", "", level.toUpperCase(), element("small", "", " clients of this node")),
    element("div", "figures", figure(count(rates.at(-1) ?? 0), "ops/s"), figure(latency(0.5), "median"),
      figure(latency(0.99), "p99"), figure(count(failures), "failed/s", failures > 0 ? "bad" : "")),
    chart(rates));
}

function lag(shard, scrape) {
  const replicas = scrape.select("replication_lag_entries", { shard: shard.id });
  const behind = replicas.filter(({ value }) => value > 0).map((one) => `${one.labels.replica}: ${count(one.value)}`);
  return behind.length ? element("span", "warn", behind.join(", ")) : replicas.length ? "0" : "–";
}

function health({ nodes, shards }) {
  const leaderless = shards.filter((shard) => shard.leader === null).length;
  const up = nodes.filter((node) => node.state !== "down").length;
  if (leaderless) return badge("bad", `no leader for ${leaderless} of ${shards.length} shards`);
  return badge(up < nodes.length ? "warn" : "good", `${up} of ${nodes.length} nodes up`);
}

function render(status, scrape) {
  byId("local-node").textContent = `seen from ${status.local_node_id}`;
  byId("health").replaceChildren(health(status));
  byId("levels").replaceChildren(...LEVELS.map(levelCard));
  byId("nodes").replaceChildren(...status.nodes.map((node) =>
    row(node.id, node.address, badge(STATE_TONES[node.state], node.state), `${node.leads.length} of ${status.shards.length}`)));
  byId("shards").replaceChildren(...status.shards.map((shard) =>
    row(shard.id, shard.leader ?? badge("bad", "none"), shard.term, shard.replicas.sort().join(" "), lag(shard, scrape),
      shard.keys === null ? "" : count(shard.keys), shard.bytes === null ? "" : (shard.bytes / 1e6).toFixed(1))));
  byId("replication").replaceChildren(...Object.entries(REPLICATION_FIGURES).flatMap(([title, name]) =>
    [element("dt", "", title), element("dd", "", count(scrape.sum(name)))]));
}

async function poll() {
  try {
    const status = await (await request("/cluster/status")).json();
    const scrape = new Scrape(await (await request("/metrics")).text());
    const restarted = scrape.sum("operations_total") < scrapes.at(-1)?.sum("operations_total");
    scrapes = restarted ? [scrape] : [...scrapes.slice(-HISTORY), scrape];
    render(status, scrape);
    document.body.classList.remove("offline");
  } catch (error) {
    byId("health").replaceChildren(badge("bad", `this node does not answer: ${error.message}`));
    document.body.classList.add("offline");
  }
  setTimeout(poll, 1000);
}

poll();
