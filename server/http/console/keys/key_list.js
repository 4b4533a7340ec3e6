// The list of folders and keys. It reads the type, size and TTL only of the keys on the current page.
import { failed } from "../common/api.js";
import { unescaped } from "../common/bytes.js";
import {
  badge,
  button,
  bytesNode,
  element,
  emptyState,
  errorState,
  fill,
  pager,
  refill,
  table,
} from "../common/dom.js";
import { count, plural, size, timeToLive } from "../common/format.js";
import { currentRoute, linkWith } from "../common/route.js";
import { KeyScan } from "./key_scan.js";
import { typeBadge } from "./types.js";

const PAGE_ROWS = 50;
const AUTOMATIC_STEPS = 25;
const REDRAW_MS = 1000;

function factCells([type, bytes, ttl]) {
  if (failed(type)) return [badge("plain", type.code === "NOPERM" ? "no access" : type.code.toLowerCase()), "", ""];
  return type === "none" ? [badge("plain", "gone"), "", ""] : [typeBadge(type), size(bytes), timeToLive(ttl)];
}

// Takes a keydown in the list or the filter.
export function moveInList(event) {
  const direction = { ArrowUp: -1, ArrowDown: 1 }[event.key];
  if (!direction) return;
  event.preventDefault();
  const stops = [...document.querySelectorAll("#filter, #key-list a")];
  stops[stops.indexOf(event.target) + direction]?.focus();
}

export class KeyList {
  #rows = element("div#key-list.scroll", { onkeydown: moveInList }, emptyState("Scanning…"));
  #progress = element("small#scan-state.grow");
  #control = element("span");
  #problem = element("div");
  #pager = element("div");
  #first = 0;
  #stepsLeft = 0;
  #draws = 0;
  node = [element("div.bar", this.#progress, this.#control), this.#problem, this.#rows, this.#pager];

  constructor(store, query, signal) {
    Object.assign(this, { store, signal, scan: new KeyScan(store, query) });
    this.#run(AUTOMATIC_STEPS);
  }

  async #run(steps) {
    const { scan } = this;
    this.#stepsLeft = steps;
    fill(this.#problem);
    fill(
      this.#control,
      button("Stop", () => {
        this.#stepsLeft = 0;
      }),
    );
    try {
      await scan.findExact();
      let drawnAt = scan.found > 0 ? -Infinity : performance.now();
      while (this.#stepsLeft-- > 0 && !scan.complete && !scan.full && !this.signal.aborted) {
        this.#progress.textContent = `Scanning… ${plural(scan.found, "key")}`;
        if (scan.found > 0 && performance.now() - drawnAt > REDRAW_MS)
          drawnAt = await this.draw().then(() => performance.now());
        await scan.step();
      }
    } catch (error) {
      fill(this.#problem, errorState(error));
    }
    this.#stepsLeft = -1;
    if (!this.signal.aborted) await this.draw();
    fill(this.#control, !scan.complete && !scan.full && button("Scan all", () => this.#run(Infinity)));
  }

  async draw() {
    const [draw, all] = [++this.#draws, this.scan.rows()];
    if (this.#first >= all.length) this.#first = 0;
    const [first, rows] = [this.#first, all.slice(this.#first, this.#first + PAGE_ROWS)];
    const facts = await this.#readFacts(rows.filter((row) => !row.keys));
    if (draw !== this.#draws) return;
    const cells = rows.map((row) => [
      this.#link(row),
      ...(row.keys ? ["", element("small", plural(row.keys, "key")), ""] : factCells(facts.splice(0, 3))),
    ]);
    refill(this.#rows, rows.length > 0 ? table(["Name", "Type", ">Size", ">TTL"], cells) : this.#emptyState());
    fill(
      this.#pager,
      all.length > PAGE_ROWS &&
        pager(
          `${count(first + 1)} to ${count(first + rows.length)} of ${count(all.length)}`,
          first > 0 && (() => this.#turnTo(first - PAGE_ROWS)),
          first + PAGE_ROWS < all.length && (() => this.#turnTo(first + PAGE_ROWS)),
        ),
    );
    const rest = this.scan.complete
      ? ""
      : this.scan.full
        ? " so far. The list is full, so narrow the filter."
        : " so far";
    if (this.#stepsLeft < 0) this.#progress.textContent = plural(this.scan.found, "key") + rest;
  }

  markSelected() {
    for (const link of this.#rows.querySelectorAll("a[data-key]")) {
      link.setAttribute("aria-current", link.dataset.key === currentRoute().parameters.key);
    }
  }

  async #turnTo(first) {
    this.#first = first;
    await this.draw();
    this.#rows.scrollTop = 0;
  }

  async #readFacts(rows) {
    const keys = rows.map((row) => unescaped(this.scan.prefix + row.name));
    const commands = keys.flatMap((key) => [
      ["TYPE", key],
      ["MEMORY", "USAGE", key],
      ["PTTL", key],
    ]);
    return keys.length > 0 ? this.store.readEach(commands).catch((error) => commands.map(() => error)) : [];
  }

  #link(row) {
    const name = this.scan.prefix + row.name;
    const text = bytesNode(unescaped(row.name || name));
    if (row.keys) return element("a.folder", { href: linkWith({ prefix: name, key: undefined }) }, text);
    return element(
      "a",
      { href: linkWith({ key: name }), "data-key": name, "aria-current": `${name === currentRoute().parameters.key}` },
      text,
    );
  }

  #emptyState() {
    const { complete, prefix, filter, type, siblings } = this.scan;
    if (!complete) return !this.#problem.hasChildNodes() && emptyState("No key matches so far.");
    if (prefix && filter) {
      const everywhere = element("a", { href: linkWith({ prefix: undefined }) }, "Search all keys");
      return emptyState("No key in this folder matches. ", everywhere);
    }
    return emptyState(prefix || filter || type || siblings ? "No key matches." : `Database ${this.store.db} is empty.`);
  }
}
