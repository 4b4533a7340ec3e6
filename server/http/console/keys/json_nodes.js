// Reads parts of a JSON document by path. Values stay text, because JavaScript would change their numbers.
//
// A node has:
//   step, path  its name or index, which the root lacks, and its JSONPath
//   type        as JSON.TYPE names it
//   length      of an object, an array or a string
//   text        its compact JSON, if that is short
import { failed } from "../common/api.js";
import { byteLength } from "../common/bytes.js";

const PAGE_CHILDREN = 50;
const PREVIEW_BYTES = 2000;
const MAX_PATH_BYTES = 16000;
const ATTEMPTS = 3;

export const LENGTH_COMMANDS = { object: "JSON.OBJLEN", array: "JSON.ARRLEN", string: "JSON.STRLEN" };

export const isContainer = ({ type }) => type === "object" || type === "array";
export const pathBelow = (path, ...steps) => path + JSON.stringify(steps);

class Changed extends Error {
  message = "Another client is changing this part of the document. Refresh to read it again.";
}

// Splits the compact text of an array into those of its elements.
function elementTexts(text) {
  const texts = [];
  let [depth, start] = [0, 1];
  for (const { 0: token, index } of text.matchAll(/"(?:[^"\\]|\\.)*"|[{}[\],]/g)) {
    if (token === "{" || token === "[") depth++;
    if (token === "}" || token === "]") depth--;
    if (index > start && depth === (token === "," ? 1 : 0)) {
      texts.push(text.slice(start, index));
      start = index + 1;
    }
  }
  return texts;
}

function oneForEach(nodes, results) {
  if (failed(results)) throw results;
  if (results?.length !== nodes.length) throw new Changed();
  return results;
}

// Completes the nodes. pathOf(some) matches some of them in their order, so a page takes a fixed number of commands.
// Of the `tree`, it uses `store`, `key` and isOpen(node). An open container needs no text.
async function describe({ store, key, isOpen }, nodes, pathOf) {
  if (nodes.length === 0) return nodes;
  const commands = ["JSON.TYPE", ...Object.values(LENGTH_COMMANDS)];
  const [types, ...lengths] = await store.readEach(commands.map((command) => [command, key, pathOf(nodes)]));
  oneForEach(nodes, failed(types) ? types : types?.[0]).forEach((type, i) => {
    const results = lengths[Object.keys(LENGTH_COMMANDS).indexOf(type)];
    Object.assign(nodes[i], { type, length: results && oneForEach(nodes, results)[i] });
  });
  const narrow = nodes.filter((node) => isContainer(node) && !isOpen(node) && node.length <= PAGE_CHILDREN);
  const [sizes] = narrow.length > 0 ? await store.readEach([["JSON.DEBUG", "MEMORY", key, pathOf(narrow)]]) : [];
  const bytesOf = (node) => (isContainer(node) ? sizes?.[narrow.indexOf(node)] : (node.length ?? 0));
  const short = nodes.filter((node) => bytesOf(node) <= PREVIEW_BYTES);
  const matches = short.length > 0 && (await store.read(["JSON.GET", key, pathOf(short)]));
  oneForEach(short, elementTexts(matches || "[]")).forEach((text, i) => (short[i].text = text));
  return nodes;
}

// One member with unresolved siblings fails a read of the whole page. Returns the others, and an error that names it.
async function describeEach(tree, all, pathOf) {
  const results = await Promise.allSettled(all.map((node) => describe(tree, [node], pathOf)));
  const names = all.filter((_, i) => results[i].reason).map(({ step }) => JSON.stringify(step));
  const error = results.find(({ reason }) => reason)?.reason;
  if (error) error.members = names;
  return { nodes: all.filter((_, i) => !results[i].reason), error };
}

export async function readRoot(tree) {
  const [root] = await describe(tree, [{ path: "$" }], () => "$");
  return root;
}

// Long names make a page shorter, because one path has to hold them all.
async function pageOfNames({ store, key }, path, start, filter) {
  const [all] = await store.read(["JSON.OBJKEYS", key, path]);
  const names = (all ?? []).filter((name) => name.includes(filter));
  const steps = names.slice(start, start + PAGE_CHILDREN);
  while (steps.length > 1 && byteLength(pathBelow(path, ...steps)) > MAX_PATH_BYTES) steps.pop();
  return { steps, total: names.length };
}

async function pageOfIndexes({ store, key }, path, start) {
  const total = (await store.read(["JSON.ARRLEN", key, path]))[0] ?? 0;
  return { steps: Array.from({ length: Math.min(total - start, PAGE_CHILDREN) }, (_, i) => start + i), total };
}

// Returns one page of a container's children, the position after it, and the number of children that match the filter.
// If only the values cannot be read, the page has an `error` in their place, so that the user can go on to the next.
export async function readChildren(tree, { path, type }, start, filter) {
  const pathOf = (some) => pathBelow(path, ...some.map(({ step }) => step));
  for (let attempt = 1; ; attempt++) {
    const { steps, total } = await (type === "object" ? pageOfNames : pageOfIndexes)(tree, path, start, filter);
    const nodes = steps.map((step) => ({ step, path: pathBelow(path, step) }));
    const end = start + steps.length;
    try {
      return { nodes: await describe(tree, nodes, pathOf), end, total };
    } catch (error) {
      if (error.code === "CONFLICT" && type === "object") {
        return { ...(await describeEach(tree, nodes, pathOf)), end, total };
      }
      if (!(error instanceof Changed) || attempt === ATTEMPTS) return { nodes: [], error, end, total };
    }
  }
}

// Returns the node's text as it was shown, or reads it. Returns undefined if it has more than `maxBytes`.
export async function readText(store, key, node, maxBytes) {
  if (node.text !== undefined) return node.text;
  const [sizes] = await store.readEach([["JSON.DEBUG", "MEMORY", key, node.path]]);
  if (sizes[0] > maxBytes) return undefined;
  const text = (await store.read(["JSON.GET", key, node.path]))?.slice(1, -1);
  if (!text) throw new Changed();
  return text;
}
