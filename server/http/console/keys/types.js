// The data types, by the name that TYPE replies. A type that is not listed can still be renamed, expired and deleted.
//
// Every type has:
//   length, unit         the command for its length if there is one, and the singular and plural of what that counts
//   fields(row)          the inputs for an element, which is new if there is no row
//   add(key, ...values)  the edit (store.js) for the values of those inputs
//   creation             optionally other `fields` and `add` for a new key
// It has either its own view(page), or these for a table of elements:
//   load(store, key, { cursor, limit, filter })  returns { rows, next }; the first cursor and the last `next` are undefined
//   columns, cells(row)
//   remove(key, row)
//   change(key, row, ...values), expire(key, row, milliseconds), filter (a label), extra(store, key)  are optional
// A row with `conflict` stands for the field or member of that name, whose siblings keep it from being read.
import { failed } from "../common/api.js";
import { globOf, sameBytes } from "../common/bytes.js";
import { bytesNode, element, table } from "../common/dom.js";
import { count, dateTime, timeToLive } from "../common/format.js";
import { joinWords, splitWords } from "../common/words.js";
import { bloom } from "./bloom_type.js";
import { bytesField, choiceField, lineField, nameField } from "./fields.js";
import { json } from "./json_type.js";
import { stringView } from "./string_view.js";

const MAX_SCAN_STEPS = 100;

const pairs = (items) => items.flatMap((item, i) => (i % 2 ? [] : [[item, items[i + 1]]]));

// Skips steps without a match, but not without end.
async function scan(store, command, { cursor = "0", limit, filter }, ...flags) {
  const options = filter ? ["MATCH", globOf(filter), "COUNT", limit * 10] : ["COUNT", limit];
  let items = [];
  for (let step = 0; step < MAX_SCAN_STEPS && items.length < limit && (step === 0 || cursor !== "0"); step++) {
    const [next, found] = await store.read([...command, cursor, ...options, ...flags]);
    [cursor, items] = [next, items.concat(found)];
  }
  return { items, next: cursor === "0" ? undefined : cursor };
}

// Reads one element more, to learn whether there is a next page.
async function range(store, command, { cursor = 0, limit }, ...options) {
  const items = await store.read([...command, cursor, cursor + limit, ...options]);
  return { items: items.slice(0, limit), next: items.length > limit ? cursor + limit : undefined };
}

// Under the policy manual, one element with siblings fails a read of its whole page. This reads the page's names, and
// then each value alone. Returns the rows of makeRow(name, value) or of conflicts, and the next cursor.
async function scanAroundConflicts(store, key, position, [scanCommand, namesOnly, readCommand], makeRow) {
  const { items, next } = await scan(store, [scanCommand, key], position, namesOnly);
  const values = items.length > 0 ? await store.readEach(items.map((name) => [readCommand, key, name])) : [];
  const rows = values.flatMap((value, i) => {
    if (value?.code === "CONFLICT") return { conflict: items[i] };
    if (failed(value)) throw value;
    return value === null ? [] : makeRow(items[i], value);
  });
  return { rows, next };
}

const onConflict = (load) => (error) => (error.code === "CONFLICT" ? load() : Promise.reject(error));

const string = {
  length: "STRLEN",
  unit: ["byte"],
  fields: () => [bytesField("Value")],
  add: (key, value) => ({ run: [["SET", key, value]] }),
  view: stringView,
};

const hash = {
  length: "HLEN",
  unit: ["field"],
  filter: "Filter fields",
  columns: ["Field", "Value", ">TTL"],
  cells: (row) => [bytesNode(row.field), bytesNode(row.value), timeToLive(row.ttl)],
  async load(store, key, position) {
    const makeRow = (field, value) => ({ field, value });
    const { rows, next } = await scan(store, ["HSCAN", key], position).then(
      ({ items, next }) => ({ rows: pairs(items).map((pair) => makeRow(...pair)), next }),
      onConflict(() => scanAroundConflicts(store, key, position, ["HSCAN", "NOVALUES", "HGET"], makeRow)),
    );
    const readable = rows.filter((row) => !("conflict" in row));
    const fields = readable.map(({ field }) => field);
    const [ttls] = fields.length > 0 ? await store.readEach([["HPTTL", key, "FIELDS", fields.length, ...fields]]) : [];
    readable.forEach((row, i) => (row.ttl = ttls[i]));
    return { rows, next };
  },
  fields: (row) => [nameField("Field", row?.field, Boolean(row)), bytesField("Value", row?.value)],
  add: (key, field, value) => ({ run: [["HSETNX", key, field, value]], refused: 0 }),
  change: (key, row, _, value) => ({
    expect: [["HGET", key, row.field], row.value],
    run: [["HSETEX", key, "KEEPTTL", "FIELDS", 1, row.field, value]],
  }),
  expire: (key, row, milliseconds) => ({
    expect: [["HEXISTS", key, row.field], 1],
    run: [[...(milliseconds ? ["HPEXPIRE", key, milliseconds] : ["HPERSIST", key]), "FIELDS", 1, row.field]],
  }),
  remove: (key, row) => ({ expect: [["HGET", key, row.field], row.value], run: [["HDEL", key, row.field]] }),
};

const list = {
  length: "LLEN",
  unit: ["element"],
  columns: [">Index", "Value"],
  cells: (row) => [row.index, bytesNode(row.value)],
  async load(store, key, position) {
    const { items, next } = await range(store, ["LRANGE", key], position);
    return { rows: items.map((value, i) => ({ index: (position.cursor ?? 0) + i, value })), next };
  },
  fields: (row) => [
    bytesField("Value", row?.value),
    ...(row ? [] : [choiceField("Position", { RPUSH: "Tail", LPUSH: "Head" })]),
  ],
  add: (key, value, push) => ({ run: [[push, key, value]] }),
  change: (key, row, value) => ({
    expect: [["LINDEX", key, row.index], row.value],
    run: [["LSET", key, row.index, value]],
  }),
  // No command removes by index, and the value may occur more than once.
  remove(key, row) {
    const marker = `removed-${crypto.getRandomValues(new Uint32Array(4)).join("-")}`;
    const { expect, run } = list.change(key, row, marker);
    return { expect, run: [...run, ["LREM", key, 1, marker]] };
  },
};

const set = {
  length: "SCARD",
  unit: ["member"],
  filter: "Filter members",
  columns: ["Member"],
  cells: (row) => [bytesNode(row.member)],
  async load(store, key, position) {
    const { items, next } = await scan(store, ["SSCAN", key], position);
    return { rows: items.map((member) => ({ member })), next };
  },
  fields: (row) => [bytesField("Member", row?.member)],
  add: (key, member) => ({ run: [["SADD", key, member]], refused: 0 }),
  // Adding comes first, because a set that became empty would lose its TTL.
  change(key, row, member) {
    const add = ["SADD", key, member];
    if (sameBytes(member, row.member)) return { expect: [["SISMEMBER", key, member], 1], run: [add] };
    const read = ["SMISMEMBER", key, row.member, member];
    const conflict = "The new member exists already, or the old one is gone. Nothing was written.";
    return { expect: [read, [1, 0]], run: [add, ["SREM", key, row.member]], conflict };
  },
  remove: (key, row) => ({ run: [["SREM", key, row.member]], refused: 0 }),
};

export const scoreText = (score) => score.$double ?? `${score}`;
// ZSCAN replies a score as a string, and ZSCORE as a double.
const scoreResult = (text) => (Number.isFinite(Number(text)) ? Number(text) : { $double: text });

const zset = {
  length: "ZCARD",
  unit: ["member"],
  filter: "Filter members",
  columns: ["Member", ">Score"],
  cells: (row) => [bytesNode(row.member), scoreText(row.score)],
  // The cursor of a range is a number, and that of a scan is a string. A set in conflict has no order.
  load(store, key, position) {
    const makeRow = (member, score) => ({ member, score: scoreResult(scoreText(score)) });
    const isScan = position.filter || typeof position.cursor === "string";
    const scanned = isScan ? position : { ...position, cursor: undefined };
    const page = isScan ? scan(store, ["ZSCAN", key], position) : range(store, ["ZRANGE", key], position, "WITHSCORES");
    return page.then(
      ({ items, next }) => ({ rows: (isScan ? pairs(items) : items).map((pair) => makeRow(...pair)), next }),
      onConflict(() => scanAroundConflicts(store, key, scanned, ["ZSCAN", "NOSCORES", "ZSCORE"], makeRow)),
    );
  },
  fields: (row) => [
    nameField("Member", row?.member, Boolean(row)),
    lineField("Score", scoreText(row?.score ?? 0), String),
  ],
  add: (key, member, score) => ({ run: [["ZADD", key, "NX", score, member]], refused: 0 }),
  change: (key, row, _, score) => ({
    expect: [["ZSCORE", key, row.member], row.score],
    run: [["ZADD", key, score, row.member]],
  }),
  remove: (key, row) => ({ expect: [["ZSCORE", key, row.member], row.score], run: [["ZREM", key, row.member]] }),
};

function parseEntry(line) {
  const words = splitWords(line);
  if (words.length === 0 || words.length % 2) throw new Error("An entry needs pairs of a field and its value.");
  return words;
}

function parseEntryId(text) {
  if (!/^(\*|\d+(-(\d+|\*))?)$/.test(text)) throw new Error("An ID is *, or has the form 1700000000000-0.");
  return text;
}

const stream = {
  length: "XLEN",
  unit: ["entry", "entries"],
  filter: "Start at an ID",
  columns: ["ID, newest first", "Fields and values"],
  cells: (row) => [element("span", { title: dateTime(parseInt(row.id, 10)) }, row.id), bytesNode(joinWords(row.items))],
  async load(store, key, { cursor, limit, filter }) {
    const entries = await store.read(["XREVRANGE", key, cursor ?? (filter || "+"), "-", "COUNT", limit + 1]);
    return { rows: entries.slice(0, limit).map(([id, items]) => ({ id, items })), next: entries[limit]?.[0] };
  },
  fields: (row) =>
    row
      ? pairs(row.items).map(([field, value]) => bytesField(joinWords([field]), value, { rows: 3, readonly: true }))
      : [
          lineField("Fields and values", "", parseEntry, 'item apple note "two words"'),
          lineField("ID", "*", parseEntryId),
        ],
  add: (key, items, id) => ({ run: [["XADD", key, id, ...items]] }),
  remove: (key, row) => ({ run: [["XDEL", key, row.id]], refused: 0 }),
  async extra(store, key) {
    const groups = await store.read(["XINFO", "GROUPS", key]);
    return (
      groups.length > 0 &&
      table(
        ["Consumer group", "Last delivered", ">Consumers", ">Pending", ">Lag"],
        groups.map((group) => [
          bytesNode(group.name),
          group["last-delivered-id"],
          count(group.consumers),
          count(group.pending),
          count(group.lag),
        ]),
      )
    );
  },
};

export const TYPES = { string, hash, list, set, zset, stream, "ReJSON-RL": json, "MBbloom--": bloom };

export const typeBadge = (name) => element(`span.type.colour${Object.keys(TYPES).indexOf(name)}`, name);
