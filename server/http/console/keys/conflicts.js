// Finds the fields or members of a key that have siblings. It reads at LOCAL, which repairs and discards nothing.
import { call, callAll } from "../common/api.js";

const MAX_CHECKED = 1000; // the commands that one request may have
const SCANS = { hash: ["HSCAN", "NOVALUES"], zset: ["ZSCAN", "NOSCORES"] };

// Returns a cursor and names, like HSCAN.
async function firstNames(key, type, options) {
  if (SCANS[type]) return call([SCANS[type][0], key, 0, "COUNT", MAX_CHECKED, SCANS[type][1]], options);
  return ["0", (type === "ReJSON-RL" && (await call(["JSON.OBJKEYS", key, "$"], options))?.[0]) || []];
}

// `gap` says what was not checked. `replies` are those of SIBLINGS.
export async function findConflicts({ key, store }, type) {
  const [options, unit] = [{ ...store.writing, consistency: "local" }, type === "hash" ? "field" : "member"];
  try {
    const [cursor, all] = await firstNames(key, type, options);
    const commands = all.slice(0, MAX_CHECKED).map((name) => ["SIBLINGS", key, "FIELD", name]);
    const replies = commands.length > 0 ? await callAll(commands, options) : [];
    const gap = (cursor !== "0" || all.length > MAX_CHECKED) && `only ${replies.length} ${unit}s checked for conflicts`;
    return { names: all.filter((_, i) => replies[i]?.[1].length > 1), unit, gap, replies };
  } catch (error) {
    return { names: [], gap: `${unit}s not checked: ${error.code}`, replies: [] };
  }
}
