// The keys that SCAN has found under a prefix. Without a filter, keys with a further colon are only counted, by folder.
// Names are escaped text, relative to the prefix.
import { escaped, fromOctets, globOf, toOctets, unescaped } from "../common/bytes.js";

const KEYS_PER_STEP = 2000;
const MAX_ROWS = 250000;

const { compare } = new Intl.Collator("en", { numeric: true });

export class KeyScan {
  #cursor = "0";
  #limit = KEYS_PER_STEP;
  #folders = new Map();
  #names = new Set();
  #rows = [];
  #keysInFolders = 0;
  #exact = null;
  complete = false;

  constructor(store, { prefix = "", filter = "", type, siblings }) {
    Object.assign(this, { store, prefix, filter, type, siblings, prefixOctets: toOctets(unescaped(prefix)) });
    // Within a folder, the filter may repeat the folder's name.
    this.relativeFilter = filter.startsWith(prefix) ? filter.slice(prefix.length) : filter;
  }

  get found() {
    return this.#names.size + this.#keysInFolders;
  }

  get full() {
    return this.#rows.length >= MAX_ROWS;
  }

  // Each is { name }, with `keys` for a folder. The exact match comes first, then the folders.
  rows() {
    const rank = (row) => (row.name === this.#exact ? 0 : row.keys ? 1 : 2);
    return this.#rows.sort((a, b) => rank(a) - rank(b) || compare(a.name, b.name));
  }

  // A key that the filter names in full is found at once, however large the database is.
  async findExact() {
    if (!this.filter || this.siblings || this.filter.includes("\\")) return;
    const key = unescaped(this.prefix + this.relativeFilter);
    const [type] = await this.store.readEach([["TYPE", key]]);
    if (typeof type !== "string" || type === "none" || type !== (this.type ?? type)) return;
    this.#exact = this.#nameOf(key);
    this.#add(this.#exact);
  }

  async step() {
    const glob = globOf(this.relativeFilter, unescaped(this.prefix));
    const options = ["MATCH", glob, ...(this.type ? ["TYPE", this.type] : [])];
    if (this.siblings) options.push("SIBLINGS");
    try {
      const [cursor, keys] = await this.store.read(["SCAN", this.#cursor, "COUNT", this.#limit, ...options]);
      for (const key of keys) this.#add(this.#nameOf(key));
      [this.#cursor, this.complete] = [cursor, cursor === "0"];
    } catch (error) {
      if (error.code !== "TOO_LARGE" || this.#limit === 1) throw error;
      this.#limit = Math.ceil(this.#limit / 8);
    }
  }

  // Returns false if the key has no row.
  remove(key) {
    const name = this.#nameOf(key);
    if (!toOctets(key).startsWith(this.prefixOctets) || !this.#names.delete(name)) return false;
    this.#rows = this.#rows.filter((row) => row.name !== name);
    return true;
  }

  #nameOf(key) {
    return escaped(fromOctets(toOctets(key).slice(this.prefixOctets.length)));
  }

  #add(name) {
    const folder = this.filter ? "" : name.slice(0, name.indexOf(":") + 1);
    if (folder) {
      if (!this.#folders.has(folder)) this.#rows.push(this.#folders.set(folder, { name: folder, keys: 0 }).get(folder));
      this.#folders.get(folder).keys++;
      this.#keysInFolders++;
    } else if (!this.#names.has(name)) {
      this.#names.add(name);
      this.#rows.push({ name });
    }
  }
}
