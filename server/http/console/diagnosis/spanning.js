// Samples the traffic with CAPSTAN TRAFFIC on request, and lists the requests that span shards.
import { call } from "../common/api.js";
import { button, bytesNode, element, emptyState, errorState, fill, missingNodes, table } from "../common/dom.js";
import { clock, count, plural } from "../common/format.js";

const SECONDS = 5;

function share(part, whole) {
  return part > 0 && 100 * part < whole ? "<1%" : `${Math.round((100 * part) / whole)}%`;
}

function keyPatterns(entry) {
  const list = (patterns) => patterns.map((pattern) => element("div", bytesNode(pattern)));
  const undeclared = entry["undeclared-keys"];
  return [list(entry.keys), undeclared.length > 0 && [element("small", "undeclared"), list(undeclared)]];
}

function summary(traffic) {
  const requests = traffic["requests-per-minute"];
  const sampled = plural(traffic["sampled-requests"], "request");
  if (requests === 0) return `No request arrived in ${SECONDS} s.`;
  const spanning = traffic["spanning-per-minute"];
  if (spanning > 0) return `${share(spanning, requests)} of ${sampled} span shards. Such requests are slower.`;
  const exposed = traffic.entries.reduce((sum, entry) => sum + entry["requests-per-minute"], 0);
  const later = ` ${share(exposed, requests)} use several slots; capstan-admin reshard --dry-run predicts a split.`;
  return `None of ${sampled} spans shards.${exposed > 0 ? later : ""}`;
}

function report(traffic) {
  const rows = traffic.entries
    .filter((entry) => entry["spanning-per-minute"] > 0)
    .map((entry) => [
      share(entry["spanning-per-minute"], traffic["requests-per-minute"]),
      count(entry["spanning-per-minute"]),
      bytesNode(entry.command),
      keyPatterns(entry),
      element("span.wrap", entry.remedy),
    ]);
  return [
    missingNodes(traffic),
    element("p", summary(traffic)),
    rows.length > 0 && [
      traffic["keys-hidden"] === 1 && element("small", "Keys are not shown, because you may not read all keys."),
      table([">Share", ">Per minute", "Command", "Keys", "Remedy"], rows),
    ],
  ];
}

export function spanningRequests() {
  const progress = element("small");
  const results = element("div.scroll", emptyState(`A sample watches all requests for ${SECONDS} s.`));
  let running = false;
  async function sample() {
    if (running) return;
    running = true;
    progress.textContent = "Sampling…";
    fill(results, await call(["CAPSTAN", "TRAFFIC", SECONDS]).then(report, errorState));
    progress.textContent = `Ended at ${clock(Date.now() / 1000)}`;
    running = false;
  }
  return element("div#spanning.stack", element("div.bar", button("Sample", sample), progress), results);
}
