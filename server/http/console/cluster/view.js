// The view "Cluster". Each part loads by itself, so a missing permission or a slow node affects only that part.
import { call, getJson, poll } from "../common/api.js";
import { card, element, emptyState, fill, missingNodes, refill, showLoaded, table } from "../common/dom.js";
import { duration, latency } from "../common/format.js";
import { parameterSelector } from "../common/route.js";
import { assignColours, nodeLabel } from "./colours.js";
import { adviceNode, problemList } from "./health.js";
import { historyCharts } from "./history.js";
import { localTraffic } from "./local_traffic.js";
import { moveList, nodeTable, shardTable, slotMap, summary } from "./topology.js";

const REFRESH_MS = 2000;
const RANGES = { "1h": "Last hour", "15m": "Last 15 minutes", "5m": "Last 5 minutes" };
const RANGE_SECONDS = new Map([
  ["15m", 900],
  ["5m", 300],
]);

function activityTable(activity, belongs, whenEmpty) {
  const rows = activity.entries
    .filter(belongs)
    .map((entry) => [
      entry.kind,
      nodeLabel(entry.node),
      entry.shard ?? "–",
      element("span.wrap", entry.description),
      duration(entry["age-ms"]),
    ]);
  return [
    missingNodes(activity),
    rows.length > 0 ? table(["Kind", "Node", "Shard", "State", ">Age or lag"], rows) : emptyState(whenEmpty),
  ];
}

function refreshActivity(parts) {
  const activity = call(["CAPSTAN", "ACTIVITY"]);
  const isTransaction = (entry) => entry.kind === "transaction";
  return Promise.all([
    showLoaded(parts.transactions, async () =>
      activityTable(await activity, isTransaction, "No transaction across shards is open."),
    ),
    showLoaded(parts.backups, async () =>
      activityTable(await activity, (entry) => !isTransaction(entry), "No backup or feed runs, and nothing lags."),
    ),
  ]);
}

function refreshTopology(parts) {
  const moves = call(["CAPSTAN", "MOVES"]);
  const status = getJson("/cluster/status").then((loaded) => {
    assignColours(loaded.nodes.map((node) => node.id));
    return loaded;
  });
  return Promise.all([
    showLoaded(parts.summary, () => status.then(summary, () => "")),
    showLoaded(parts.nodes, () => status.then(nodeTable)),
    showLoaded(parts.shards, async () => [
      slotMap(await status, await moves.catch(() => [])),
      shardTable(await status, await call(["CAPSTAN", "MAP"]).catch(() => null)),
    ]),
    showLoaded(parts.moves, () => moves.then(moveList)),
  ]);
}

// A part that shows a topic of CAPSTAN HEALTH. It is hidden while that has no entries.
function healthPart(topic, signal, render) {
  const node = element(`div#${topic}.stack`, { hidden: true });
  poll(REFRESH_MS, signal, async () => {
    const { entries } = await call(["CAPSTAN", "HEALTH", topic]).catch(() => ({ entries: [] }));
    node.hidden = entries.length === 0;
    refill(node, render(entries));
  });
  return node;
}

function zoneCard(entries) {
  const rows = entries.map((entry) => [entry.from, entry.to, latency(entry["round-trip-us"])]);
  return card("Zones", "", element("div.scroll", table(["From", "To", ">Round trip"], rows)));
}

export function clusterView(signal) {
  const names = ["nodes", "shards", "moves", "transactions", "backups", "levels"];
  const parts = Object.fromEntries(names.map((name) => [name, element(`div#${name}.scroll`)]));
  parts.summary = element("div#summary.bar.grow");
  const [history, traffic, rangeSelector] = [historyCharts(signal), localTraffic(), element("div")];
  poll(REFRESH_MS, signal, () => refreshTopology(parts));
  poll(REFRESH_MS, signal, () => refreshActivity(parts));
  poll(REFRESH_MS, signal, () => showLoaded(parts.levels, traffic));
  const node = element(
    "div.stack",
    problemList,
    healthPart("advice", signal, (entries) => entries.map(adviceNode)),
    element("div.bar", parts.summary, rangeSelector),
    history.node,
    element(
      "div.columns",
      card("Shards", "coloured by leader", parts.shards),
      card("Nodes", "", parts.nodes),
      card("Running backups and lag", "capstan-admin list shows finished backups", parts.backups),
      card("Moves, splits and merges", "", parts.moves),
      card("Transactions in progress", "", parts.transactions),
      card("This node", "by consistency level", parts.levels),
      healthPart("zones", signal, zoneCard),
    ),
  );
  function show({ range }) {
    fill(rangeSelector, parameterSelector("Range", "range", RANGES));
    history.setRange(RANGE_SECONDS.get(range));
  }
  return { node, show };
}
