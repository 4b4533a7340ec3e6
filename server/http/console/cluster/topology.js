// Nodes, shards and slots, from /cluster/status, CAPSTAN MAP and CAPSTAN MOVES.
import { badge, element, emptyState, table } from "../common/dom.js";
import { count, duration, plural, size } from "../common/format.js";
import { colourOf, nodeLabel } from "./colours.js";

const SLOTS = 16384;

const isUp = (node) => node.state !== "down";
const slotRange = ({ slots }) => slots.split("-").map(Number);
const bySlots = (shards) => shards.filter((shard) => shard.slots).sort((a, b) => slotRange(a)[0] - slotRange(b)[0]);
const leaderOf = (shard, nodes) => nodes.find((node) => node.id === shard.leader && isUp(node))?.id;

export function summary({ nodes, shards }) {
  const total = (field) =>
    shards.some((shard) => shard[field] === null) ? null : shards.reduce((sum, shard) => sum + shard[field], 0);
  const figure = (value, name) => element("span", element("b", value), " ", element("small", name));
  return [
    figure(`${nodes.filter(isUp).length} of ${nodes.length}`, "nodes up"),
    figure(shards.length, shards.length === 1 ? "shard" : "shards"),
    figure(count(total("keys")), "keys"),
    figure(size(total("bytes")), "of data"),
  ];
}

export function nodeTable({ nodes, shards }) {
  return table(
    ["Node", "State", "Address", "Zone", ">Leads", ">Replicas"],
    nodes.map((node) => [
      nodeLabel(node.id),
      isUp(node) ? badge("good", "up") : badge("bad", "down"),
      node.address,
      node.zone || "–",
      isUp(node) ? node.leads.length : 0,
      shards.filter((shard) => shard.replicas.includes(node.id)).length,
    ]),
  );
}

function slotBlock(selector, owner, title, text) {
  const [first, last = first] = slotRange(owner);
  return element(
    selector,
    { title, style: { left: `${(100 * first) / SLOTS}%`, width: `${(100 * (last - first + 1)) / SLOTS}%` } },
    text,
  );
}

export function slotMap({ nodes, shards }, moves) {
  const blocks = bySlots(shards).map((shard) => {
    const leader = leaderOf(shard, nodes);
    const title = `Shard ${shard.id}: slots ${shard.slots}, ${leader ? `led by ${leader}` : "no leader"}`;
    return slotBlock(`div.shard.${leader ? colourOf(leader) : "leaderless"}`, shard, title, shard.id);
  });
  const moving = bySlots(moves).map((move) =>
    slotBlock("div.moving", move, `Slots ${move.slots} move to shard ${move.into}`),
  );
  return [
    element("div.slots", blocks, moving),
    element("div.times", element("span", "slot 0"), element("span", SLOTS - 1)),
  ];
}

export function shardTable({ nodes, shards }, map) {
  const replica = (name) => [
    nodes.some((node) => node.id === name && isUp(node)) ? name : element("s.bad", { title: "down" }, name),
    " ",
  ];
  const votersOf = ({ id }) => map?.shards.find((placed) => placed.shard === id)?.voters;
  return table(
    ["Shard", "Slots", "Leader", "Replicas", "Voters", ">Term", ">Keys", ">Size", ">Commands/s"],
    bySlots(shards).map((shard) => [
      shard.id,
      shard.slots,
      leaderOf(shard, nodes) ? nodeLabel(shard.leader) : badge("bad", "none"),
      [shard.replicas.sort().map(replica), shard.catching_up && leaderOf(shard, nodes) && badge("warn", "catching up")],
      votersOf(shard)?.sort().map(replica) ?? "–",
      shard.term,
      count(shard.keys),
      size(shard.bytes),
      count(shard.commands_per_second),
    ]),
  );
}

function moveNode(move) {
  const title = move.kind
    ? `${move.kind === "split" ? "Split" : "Merge"} of shard ${move.shard} into shard ${move.into}`
    : `Move of shard ${move.shard} from ${move.from.join(", ")} to ${move.to.join(", ")}`;
  const copied = move.keys > 0 && `${count(move["keys-copied"])} of ${plural(move.keys, "key")} copied`;
  const left = move["seconds-left"] && `about ${duration(move["seconds-left"] * 1000)} left`;
  const percent = move.percent ?? (100 * move["keys-copied"]) / Math.max(move.keys, 1);
  const waiting = move["waiting-for"].join(", ");
  return element(
    "div.move",
    element("div.bar", element("span.grow", title), badge("plain", move.phase)),
    element("progress", { "aria-label": title, value: percent, max: 100 }),
    element("small", [copied, left, waiting && `waiting for ${waiting}`].filter(Boolean).join(" · ")),
  );
}

export const moveList = (moves) =>
  moves.length > 0 ? moves.map(moveNode) : emptyState("No move, split or merge is running.");
