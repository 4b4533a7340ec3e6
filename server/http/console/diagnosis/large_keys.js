// Scans a database with CAPSTAN BIGKEYS on request. The scan pauses while it is not shown, and keeps its results.
import { call } from "../common/api.js";
import { escaped } from "../common/bytes.js";
import { button, element, emptyState, errorState, fill, refill, table } from "../common/dom.js";
import { clock, count, size } from "../common/format.js";
import { keyLink } from "../common/route.js";

const KEPT_KEYS = 20;
const KEYS_PER_STEP = 1000;

class LargeKeyScan {
  #cursor = "0";
  #steps = 0;
  #largest = [];
  #running = false;
  #stopping = false;
  #button = button("Scan", () => (this.#running ? (this.#stopping = true) : this.#run()));
  #progress = element("small");
  controls = [this.#button, this.#progress];
  results = element("div.scroll", emptyState("A scan reads every key of the database, in small steps."));

  constructor(db) {
    this.db = db;
  }

  async #run() {
    if (this.#cursor === "0") [this.#steps, this.#largest] = [0, []];
    [this.#running, this.#stopping] = [true, false];
    this.#button.textContent = "Stop";
    try {
      do await this.#step();
      while (this.#cursor !== "0" && !this.#stopping && this.results.isConnected);
    } catch (error) {
      fill(this.results, errorState(error));
    }
    this.#running = false;
    this.#button.textContent = this.#cursor === "0" ? "Scan" : "Continue";
  }

  async #step() {
    const [cursor, found] = await call(["CAPSTAN", "BIGKEYS", this.#cursor, "COUNT", KEYS_PER_STEP], { db: this.db });
    const distinct = new Map([...this.#largest, ...found].map((entry) => [escaped(entry.key), entry]));
    this.#largest = [...distinct.values()].sort((a, b) => b.bytes - a.bytes).slice(0, KEPT_KEYS);
    this.#cursor = cursor;
    this.#progress.textContent =
      cursor === "0"
        ? `Complete at ${clock(Date.now() / 1000)}`
        : `About ${count(++this.#steps * KEYS_PER_STEP)} keys examined`;
    const rows = this.#largest.map((entry) => [
      keyLink(this.db, entry.key),
      entry.type,
      count(entry.length),
      size(entry.bytes),
    ]);
    refill(
      this.results,
      rows.length > 0 ? table(["Key", "Type", ">Length", ">Size"], rows) : emptyState("No keys found."),
    );
  }
}

const scans = new Map();

export function largeKeys(db) {
  if (!scans.has(db)) scans.set(db, new LargeKeyScan(db));
  return scans.get(db);
}
