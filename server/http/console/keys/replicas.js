// Shows a key as each of its replicas has it, and resolves the siblings of a string, a field or a score.
import { call, poll } from "../common/api.js";
import { escaped, isBytes, unescaped } from "../common/bytes.js";
import {
  badge,
  button,
  bytesNode,
  element,
  emptyState,
  errorState,
  fill,
  form,
  refill,
  textInput,
} from "../common/dom.js";
import { dateTime, plural, timeToLive } from "../common/format.js";
import { joinWords } from "../common/words.js";
import { findConflicts } from "./conflicts.js";
import { bytesField } from "./fields.js";
import { scoreText, typeBadge } from "./types.js";

const REFRESH_MS = 2000;
const SHOWN_CHARACTERS = 120;
const MAX_POLLED_CHARACTERS = 100000;
const MAX_POLLED_ELEMENTS = 100;
const WRITERS_MS = 10000;

const writerNames = new Map([["strong", "strong"]]);
let writersAskedAt = -Infinity;

// Some writers stay unknown, so the nodes are not asked at every refresh.
async function learnWriters(siblings) {
  if (siblings.every(([, writer]) => writerNames.has(writer)) || performance.now() < writersAskedAt + WRITERS_MS)
    return;
  writersAskedAt = performance.now();
  const { entries } = await call(["CAPSTAN", "HEALTH", "WRITERS"]).catch(() => ({ entries: [] }));
  for (const { writer, node, zone } of entries) writerNames.set(writer, zone ? `${node} (${zone})` : node);
}

const textOf = (value) => (isBytes(value) ? value : scoreText(value));

// In a conflict between types, the value of another type is its name and then its contents.
function otherTypeNode([type, ...contents]) {
  const words = joinWords(contents.slice(0, SHOWN_CHARACTERS).map(textOf));
  return element("span", typeBadge(type), " ", words && bytesNode(words, SHOWN_CHARACTERS));
}

// The context limits RESOLVE to the siblings that were shown. `target` is the key, and perhaps FIELD and its name.
function siblingList(page, target, context, siblings, isDocument = false) {
  // SIBLINGS lists the root of a JSON object without its members.
  const valueNode = (value) =>
    isDocument && value === "{}" ? element("span", "An object") : bytesNode(value, SHOWN_CHARACTERS);
  const resolve = (value) => ({ run: [["RESOLVE", ...target, "CONTEXT", context, value]] });
  const actions = (value) =>
    element(
      "span.actions",
      button("Keep", () =>
        page.confirm("Keep this value and discard the others?", valueNode(value), "Keep", resolve(value)),
      ),
      button("Merge", () => page.edit("Replace all siblings", [bytesField("Value", value)], resolve)),
    );
  // The attribute makes refill() notice a new context.
  return siblings.map(([value, writer, time]) =>
    element(
      "div.sibling",
      { "data-context": context },
      Array.isArray(value) ? otherTypeNode(value) : valueNode(textOf(value)),
      element("small", `${dateTime(time)} · ${writerNames.get(writer) ?? writer.slice(-6)}`),
      siblings.length > 1 && !Array.isArray(value) && actions(textOf(value)),
    ),
  );
}

function replicaCard(page, replica) {
  const notes = [replica.type, replica["ttl-ms"] >= 0 && `TTL ${timeToLive(replica["ttl-ms"])}`].filter(Boolean);
  return element(
    "article",
    element("h3", replica.node, " ", replica.version && element("small", notes.join(" · "))),
    replica.error
      ? element("span.bad", replica.error.replace(/^\S+ /, ""))
      : element("small", replica.version ? `version ${replica.version}` : "no such key"),
    siblingList(page, [page.key], replica.context, replica.siblings ?? [], replica.type === "ReJSON-RL"),
  );
}

function verdict(replicas, { names, unit, gap }) {
  const answering = replicas.filter((replica) => !replica.error);
  if (answering.length === 0) return badge("bad", "no replica answers");
  if (new Set(answering.map((replica) => replica.version)).size > 1) return badge("warn", "replicas differ");
  if (answering[0].siblings?.length > 1) return badge("warn", `conflict: ${answering[0].siblings.length} siblings`);
  if (names.length > 0) return badge("warn", `conflict in ${plural(names.length, unit)}`);
  const tone = gap || answering.length < replicas.length ? "plain" : "good";
  return badge(tone, answering.length > 1 ? `${answering.length} replicas agree` : "1 replica answers");
}

function elementSiblings(page) {
  const input = textInput({ "aria-label": "Field or member", placeholder: "Field or member" });
  const found = element("div#element-siblings");
  async function load() {
    const target = [page.key, "FIELD", unescaped(input.value)];
    const [context, siblings] = await page.store.read(["SIBLINGS", ...target]);
    await learnWriters(siblings);
    return siblings.length > 0
      ? siblingList(page, target, context, siblings)
      : emptyState("There is no such field or member.");
  }
  const show = async () => fill(found, await load().catch(errorState));
  const conflicts = element("div#conflicts.bar");
  function choose(name) {
    input.value = escaped(name);
    show();
  }
  const link = (name) => button(bytesNode(name, 30), () => choose(name), { title: escaped(name) });
  const list = (names) => refill(conflicts, names.length > 0 && element("small", "In conflict:"), names.map(link));
  const node = element(
    "div.stack",
    { hidden: true },
    conflicts,
    form("form.bar", show, input, element("button", "Show siblings")),
    found,
  );
  return { node, list, refresh: () => found.hasChildNodes() && show() };
}

// `page` is a KeyPage.
export function replicaPanel(page, signal) {
  const [state, cards, elements] = [element("span#key-state"), element("div#replicas"), elementSiblings(page)];
  let isLarge = false; // values are read whole, so a large key is compared only on request
  let hasSiblings = false;
  async function compare() {
    try {
      const replicas = await call(["CAPSTAN", "KEY", page.key], { db: page.store.db });
      const conflicts = await findConflicts(page, replicas.find(({ version }) => version)?.type);
      const { names, gap, replies } = conflicts;
      isLarge = JSON.stringify([replicas, replies]).length > MAX_POLLED_CHARACTERS;
      isLarge ||= Boolean(gap) || replies.length > MAX_POLLED_ELEMENTS;
      hasSiblings = names.length > 0 || replicas.some(({ siblings }) => siblings?.length > 1);
      elements.list(names);
      await learnWriters(replicas.flatMap(({ siblings }) => siblings ?? []));
      elements.node.hidden = !replicas.some(({ type }) => ["hash", "zset", "ReJSON-RL", "conflict"].includes(type));
      const again = isLarge && button("Compare again", compare);
      refill(state, verdict(replicas, conflicts), " ", gap && element("small.warn", gap, " "), again);
      refill(
        cards,
        replicas.map((replica) => replicaCard(page, replica)),
      );
    } catch (error) {
      isLarge = error.code === "TOO_LARGE";
      refill(state);
      refill(cards, isLarge ? emptyState("The value is too large to compare here.") : errorState(error));
    }
  }
  poll(REFRESH_MS, signal, () => isLarge || compare());
  const node = element("section.stack", element("div.bar", element("h2", "Replicas"), state), cards, elements.node);
  return { node, showsSiblings: () => hasSiblings, refresh: () => Promise.all([compare(), elements.refresh()]) };
}
