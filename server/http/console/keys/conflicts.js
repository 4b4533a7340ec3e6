// Finds the conflicts within a key. It reads at LOCAL, which repairs and discards nothing.
import { call, callAll, callEach, failed } from "../common/api.js";

const MAX_LISTED = 100;
const COMMANDS_PER_REQUEST = 1000;

export const hasElements = (type) => ["hash", "zset", "ReJSON-RL", "conflict"].includes(type);
const localOptions = (store) => ({ ...store.writing, consistency: "local" });

// Returns the first `names` of fields or members with siblings, and whether there are `more`. After an error, `gap`
// says that they were not checked.
export async function findConflicts({ key, store }, type) {
  if (!hasElements(type)) return { names: [] };
  const unit = type === "hash" ? "field" : "member";
  try {
    const names = await call(["SIBLINGS", key, "FIELDS", "COUNT", MAX_LISTED + 1], localOptions(store));
    return { names: names.slice(0, MAX_LISTED), more: names.length > MAX_LISTED, unit };
  } catch (error) {
    return { names: [], gap: `${unit}s not checked: ${error.code}` };
  }
}

// Returns the name and the siblings of each top-level member, also of those that a root of another type hides.
async function readMembers({ key, store }) {
  const commands = [
    ["JSON.OBJKEYS", key, "$"],
    ["SIBLINGS", key, "FIELDS"],
  ];
  const [visible, contested] = await callEach(commands, localOptions(store));
  if (failed(contested)) throw contested;
  if (failed(visible) && visible.code !== "CONFLICT") throw visible;
  const names = [...new Set([...(visible?.[0] ?? []), ...contested])];
  const members = [];
  while (members.length < names.length) {
    const some = names.slice(members.length, members.length + COMMANDS_PER_REQUEST);
    const replies = await callAll(
      some.map((name) => ["SIBLINGS", key, "FIELD", name]),
      localOptions(store),
    );
    members.push(...replies.map(([, siblings], i) => [some[i], siblings]));
  }
  return members;
}

const isSameWrite = ([, writer, time], [, otherWriter, otherTime]) => writer === otherWriter && time === otherTime;

// The object that one root stands for. It has the members that were written together with that root, and those that
// were written apart from any root. The text is joined by hand, because JavaScript would change the numbers.
function objectText(root, roots, members) {
  const pairs = members.flatMap(([name, siblings]) => {
    const candidates = siblings.filter((each) => isSameWrite(each, root) || !roots.some((r) => isSameWrite(each, r)));
    const [value] = candidates.findLast(([, writer]) => writer === root[1]) ?? candidates.at(-1) ?? [];
    return value === undefined ? [] : `${JSON.stringify(name)}:${value}`;
  });
  return `{${pairs.join(",")}}`;
}

// SIBLINGS lists the root of an object as {}. This returns such `siblings` as whole documents, and the `version` that
// the key had before they were read.
export async function readDocuments(page) {
  const commands = [
    ["VERSION", page.key],
    ["SIBLINGS", page.key],
  ];
  const [version, [, roots]] = await callAll(commands, localOptions(page.store));
  const members = roots.some(([value]) => value === "{}") ? await readMembers(page) : [];
  const whole = (root) => (root[0] === "{}" ? [objectText(root, roots, members), ...root.slice(1)] : root);
  return { version, siblings: roots.map(whole) };
}
