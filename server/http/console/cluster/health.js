// The verdict in the header and the list of problems. Both come from CAPSTAN HEALTH.
import { call, getJson, poll } from "../common/api.js";
import { badge, element, errorState, missingNodes, refill } from "../common/dom.js";
import { duration, plural, sentence } from "../common/format.js";

const REFRESH_MS = 2000;
const EFFECTS_OF_A_CUT = ["no-leader", "writes-unsettled", "hints-undelivered", "expiry-delayed"];
const UNKNOWN = { nodes: [], shards: [] }; // in place of the cluster's status

export const problemList = element("div#problems.stack");

const isCritical = (problem) => problem.severity === "critical";
const lacksLeader = ({ problem }) => problem === "no-leader";
const isNodeDown = ({ problem }) => problem === "node-down";

function verdict({ entries, missing }) {
  if (entries.length > 0) return badge(entries.some(isCritical) ? "bad" : "warn", plural(entries.length, "problem"));
  return missing.length > 0 ? badge("warn", "Health unknown") : badge("good", "Healthy");
}

const WITHOUT_LEADER =
  "STRONG commands fail on the shards without a leader. LOCAL still works wherever a replica is reachable, and " +
  "EVENTUAL where enough replicas are reachable for its R and W.";
const WITH_MAJORITY =
  "All levels still work, because every shard has a leader and a majority of its replicas. A quorum that needs " +
  "a failed node, such as ALL, may fail.";

// Whether the nodes that are down stop no level, and no other critical problem does.
function allLevelsWork({ entries }, { nodes, shards }) {
  const isUp = (name) => nodes.some((node) => node.id === name && node.state !== "down");
  const serves = ({ leader, replicas }) => isUp(leader) && 2 * replicas.filter(isUp).length > replicas.length;
  return shards.length > 0 && shards.every(serves) && entries.filter(isCritical).every(isNodeDown);
}

// Says what still works, because the problems say only what does not.
function levelsNode(problems, allWork) {
  if (problems.some(lacksLeader)) return element("p", WITHOUT_LEADER);
  return allWork && element("p", WITH_MAJORITY);
}

function problemNode(problem, allWork) {
  const age = problem["age-seconds"] < 60 ? "under a minute" : duration(problem["age-seconds"] * 1000);
  return element(
    isCritical(problem) ? "div.notice.bad" : "div.notice.warn",
    element("b", sentence(problem.message)),
    levelsNode([problem], allWork && isNodeDown(problem)),
    element("p", sentence(problem.remedy)),
    element("small", `${problem.severity} · ${problem.problem} · for ${age} · reported by ${problem.nodes.join(", ")}`),
  );
}

// Finds the data centres in which no node answers, and separates the effects of that from the other problems.
function findCut({ entries, missing }, { nodes }) {
  const siteOf = (node) => node.zone?.split("/")[0];
  const reached = nodes.filter((node) => node.state !== "down" && !missing.includes(node.id));
  const lost = nodes.filter((node) => siteOf(node) && !reached.map(siteOf).includes(siteOf(node)));
  const names = lost.map((node) => node.id);
  const effects = entries.filter(({ problem }) => EFFECTS_OF_A_CUT.includes(problem));
  const isOfLostNode = ({ problem, message }) => problem === "node-down" && names.includes(message.split(" ")[1]);
  const others = entries.filter((entry) => !effects.includes(entry) && !isOfLostNode(entry));
  return lost.length > 0 ? { sites: [...new Set(lost.map(siteOf))].join(" and "), names, effects, others } : null;
}

const cutNode = ({ sites, names, effects }, allWork) =>
  element(
    "div.notice.bad",
    element("b", `This node cannot reach ${sites} (${names.join(", ")}).`),
    levelsNode(effects, allWork),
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
      const status = problems.some(isNodeDown) ? await getJson("/cluster/status").catch(() => UNKNOWN) : UNKNOWN;
      const [cut, allWork] = [findCut(health, status), allLevelsWork(health, status)];
      const notices = (cut?.others ?? problems).map((problem) => problemNode(problem, allWork));
      refill(header, cut ? badge("bad", "Site unreachable") : verdict(health));
      refill(problemList, cut && cutNode(cut, allWork), problems.length > 0 ? notices : missingNodes(health));
    } catch (error) {
      refill(header, error.code === "UNREACHABLE" ? badge("bad", "No answer") : badge("plain", "Health unknown"));
      refill(problemList, errorState(error, "The health of the cluster is unknown."));
    }
  });
}
