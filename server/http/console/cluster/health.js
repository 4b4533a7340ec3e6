// The verdict in the header and the list of problems. Both come from CAPSTAN HEALTH.
import { call, getJson, poll } from "../common/api.js";
import { badge, element, errorState, missingNodes, refill } from "../common/dom.js";
import { duration, plural, sentence } from "../common/format.js";

const REFRESH_MS = 2000;
const EFFECTS_OF_A_CUT = ["no-leader", "writes-unsettled", "hints-undelivered", "expiry-delayed"];

export const problemList = element("div#problems.stack");

const isCritical = (problem) => problem.severity === "critical";
const lacksLeader = ({ problem }) => problem === "no-leader";

function verdict({ entries, missing }) {
  if (entries.length > 0) return badge(entries.some(isCritical) ? "bad" : "warn", plural(entries.length, "problem"));
  return missing.length > 0 ? badge("warn", "Health unknown") : badge("good", "Healthy");
}

// Says what still works, because the problems say only what does not.
const levelsNode = (problems) =>
  problems.some(lacksLeader)
    ? element(
        "p",
        "STRONG commands fail on the shards without a leader. LOCAL still works wherever a replica is reachable, and " +
          "EVENTUAL where enough replicas are reachable for its R and W.",
      )
    : [];

function problemNode(problem) {
  const age = problem["age-seconds"] < 60 ? "under a minute" : duration(problem["age-seconds"] * 1000);
  return element(
    isCritical(problem) ? "div.notice.bad" : "div.notice.warn",
    element("b", sentence(problem.message)),
    levelsNode([problem]),
    element("p", sentence(problem.remedy)),
    element("small", `${problem.severity} · ${problem.problem} · for ${age} · reported by ${problem.nodes.join(", ")}`),
  );
}

// Finds the data centres in which no node answers, and separates the effects of that from the other problems.
async function findCut({ entries, missing, upgrading }) {
  if (!entries.some(({ problem }) => problem === "node-down")) return null;
  const { nodes } = await getJson("/cluster/status").catch(() => ({ nodes: [] }));
  const siteOf = (node) => node.zone?.split("/")[0];
  const reached = nodes.filter((node) => node.state !== "down" && (upgrading || !missing.includes(node.id)));
  const lost = nodes.filter((node) => siteOf(node) && !reached.map(siteOf).includes(siteOf(node)));
  const names = lost.map((node) => node.id);
  const effects = entries.filter(({ problem }) => EFFECTS_OF_A_CUT.includes(problem));
  const isOfLostNode = ({ problem, message }) => problem === "node-down" && names.includes(message.split(" ")[1]);
  const others = entries.filter((entry) => !effects.includes(entry) && !isOfLostNode(entry));
  return lost.length > 0 ? { sites: [...new Set(lost.map(siteOf))].join(" and "), names, effects, others } : null;
}

const cutNode = ({ sites, names, effects }) =>
  element(
    "div.notice.bad",
    element("b", `This node cannot reach ${sites} (${names.join(", ")}).`),
    levelsNode(effects),
    element("p",
      "Check the link and the nodes there, which may still serve. For a lost site, see docs/guide/regions.md."),
    [...new Set(effects.map(({ remedy }) => remedy))].map((remedy) => {
      const messages = effects.filter((effect) => effect.remedy === remedy).map(({ message }) => message);
      return element("p", element("small", [...messages, remedy].map(sentence).join(" ")));
    }),
  );

export const adviceNode = ({ message, remedy, nodes }) =>
  element(
    "div.notice.plain",
    element("b", sentence(message)),
    element("p", sentence(remedy)),
    element("small", ["advice", nodes.join(", ")].filter(Boolean).join(" · ")),
  );

export function watchHealth(header) {
  const forget = () => refill(header, badge("plain", "Checking…"));
  forget();
  document.addEventListener("visibilitychange", forget); // a hidden tab does not poll
  poll(REFRESH_MS, null, async () => {
    try {
      const health = await call(["CAPSTAN", "HEALTH"]);
      const problems = health.entries.sort((a, b) => isCritical(b) - isCritical(a) || lacksLeader(b) - lacksLeader(a));
      const cut = await findCut(health);
      refill(header, cut ? badge("bad", "Site unreachable") : verdict(health));
      if (cut) refill(problemList, cutNode(cut), cut.others.map(problemNode));
      else refill(problemList, problems.length > 0 ? problems.map(problemNode) : missingNodes(health));
    } catch (error) {
      refill(header, error.code === "UNREACHABLE" ? badge("bad", "No answer") : badge("plain", "Health unknown"));
      refill(problemList, errorState(error, "The health of the cluster is unknown."));
    }
  });
}
