// The traffic of the node that serves the page by consistency level, and its replication counters, from /metrics.
import { getText } from "../common/api.js";
import { element, table } from "../common/dom.js";
import { compact, count, latency } from "../common/format.js";
import { Scrape } from "./metrics.js";

const WINDOW = 5; // scrapes
const LEVELS = ["strong", "eventual", "local"];
const REPLICATION_FIGURES = {
  "Hints stored": "hints",
  "Unsettled bytes": "unsettled_bytes",
  "Read repairs": "read_repair_total",
  "Reads that met siblings": "sibling_reads_total",
  "Quorum failures": "quorum_failures_total",
};

function levelRow(level, earlier, now) {
  const labels = { consistency_level: level };
  const rate = (name) => (now === earlier ? null : now.rateSince(earlier, name, labels));
  const latencies = [0.5, 0.99].map((quantile) =>
    now.quantileSince(earlier, quantile, "operation_duration_seconds", labels),
  );
  const failures = now === earlier ? null : rate("operations_unavailable_total") + rate("operations_refused_total");
  return [
    level.toUpperCase(),
    compact(rate("operations_total")),
    ...latencies.map((seconds) => latency(seconds && seconds * 1e6)),
    element(failures > 0 ? "span.bad" : "span", compact(failures)),
  ];
}

// Returns a function that scrapes once more, and returns the content.
export function localTraffic() {
  let scrapes = [];
  return async () => {
    const now = new Scrape(await getText("/metrics"));
    const restarted = now.sum("operations_total") < scrapes.at(-1)?.sum("operations_total");
    scrapes = restarted ? [now] : [...scrapes.slice(-WINDOW), now];
    return [
      table(
        ["Level", ">Operations/s", ">Median", ">p99", ">Failed/s"],
        LEVELS.map((level) => levelRow(level, scrapes[0], now)),
      ),
      element(
        "div.legend",
        Object.entries(REPLICATION_FIGURES).map(([title, name]) =>
          element("span", title, " ", element("b", count(now.sum(name)))),
        ),
      ),
    ];
  };
}
