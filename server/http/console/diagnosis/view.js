// The view "Diagnosis": slow commands, hot keys, large keys, requests across shards, memory, and connections.
import { call, poll } from "../common/api.js";
import { card, element, emptyState, fill, missingNodes, showLoaded, table } from "../common/dom.js";
import { count, dateTime, latency, size } from "../common/format.js";
import { databaseSelector, keyLink } from "../common/route.js";
import { joinWords } from "../common/words.js";
import { connections } from "./connections.js";
import { largeKeys } from "./large_keys.js";
import { spanningRequests } from "./spanning.js";

const REFRESH_MS = 5000;

async function slowCommands() {
  const log = await call(["CAPSTAN", "SLOWLOG", 100]);
  const rows = log.entries.map((entry) => [
    latency(entry.microseconds),
    element("code.long", joinWords(entry.command)),
    entry.node,
    [entry.client, " ", element("small", entry["client-name"])],
    dateTime(entry.time * 1000),
  ]);
  return [
    missingNodes(log),
    rows.length > 0
      ? table([">Duration", "Command", "Node", "Client", "Time"], rows)
      : emptyState("No command has taken longer than slowlog-log-slower-than."),
  ];
}

async function hotKeys() {
  const hot = await call(["CAPSTAN", "HOTKEYS", 20]);
  const rows = hot.entries.map((entry) => [
    keyLink(entry.db, entry.key),
    entry.db,
    entry.shard,
    count(entry["reads-per-minute"]),
    count(entry["writes-per-minute"]),
  ]);
  return [
    missingNodes(hot),
    rows.length > 0
      ? table(["Key", ">Database", ">Shard", ">Reads/min", ">Writes/min"], rows)
      : emptyState("No key is used often enough to appear in the samples."),
  ];
}

async function memoryShares() {
  const info = await call(["INFO", "memory"]);
  const rows = [...info.matchAll(/^(\w+)_memory:(\d+)\s+\1_memory_used:(\d+)/gm)];
  return table(
    ["Use", ">Share", ">Used"],
    rows.map(([, name, share, used]) => [name, size(Number(share)), size(Number(used))]),
  );
}

export function diagnosisView(signal) {
  const [slow, hot, large] = [element("div#slow.scroll"), element("div#hot.scroll"), element("div#large.stack")];
  poll(REFRESH_MS, signal, () => Promise.all([showLoaded(slow, slowCommands), showLoaded(hot, hotKeys)]));
  const memory = element("div#memory");
  poll(REFRESH_MS, signal, () => showLoaded(memory, memoryShares));
  const node = element(
    "div.stack",
    card("Slow commands", "of all nodes, slowest first", slow),
    element("div.columns", card("Hot keys", "estimated from samples", hot), card("Large keys", "", large)),
    card("Requests across shards", "estimated from a sample of all nodes", spanningRequests()),
    card("Memory", "of this node; dirty rows are part of the cache", memory),
    card("Connections", "of this node, or of all that answer with command-scope cluster", connections()),
  );
  function show({ db = "0" }) {
    const { controls, results } = largeKeys(db);
    fill(large, element("div.bar", databaseSelector(), controls), results);
  }
  return { node, show };
}
