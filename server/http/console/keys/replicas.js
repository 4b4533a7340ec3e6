// Shows a key as each of its replicas has it, and its siblings.
import { call, poll } from "../common/api.js";
import { badge, button, bytesNode, element, emptyState, errorState, refill } from "../common/dom.js";
import { plural, timeToLive } from "../common/format.js";
import { findConflicts, hasElements, readDocuments } from "./conflicts.js";
import {
  documentComparison,
  ElementSiblings,
  isOtherType,
  learnWriters,
  originNode,
  valueComparison,
} from "./siblings.js";

const REFRESH_MS = 2000;
const PREVIEW_CHARACTERS = 120;
const MAX_POLLED_CHARACTERS = 100000;
const PAUSE_PER_SEARCH_TIME = 10; // a search reads the whole collection, so a long one is repeated less often

const hasSiblings = ({ siblings }) => siblings?.length > 1;
const isDocument = ({ type, siblings }) => type === "ReJSON-RL" && !siblings.some(isOtherType);

function preview(replica) {
  if (hasSiblings(replica)) return element("span.warn", plural(replica.siblings.length, "sibling"));
  const [sibling] = replica.siblings;
  // SIBLINGS lists the root of a JSON object without its members.
  const isObject = isDocument(replica) && sibling[0] === "{}";
  return [isObject ? element("span", "An object") : bytesNode(sibling[0], PREVIEW_CHARACTERS), originNode(sibling)];
}

function replicaCard(replica) {
  const notes = [replica.type, replica["ttl-ms"] >= 0 && `TTL ${timeToLive(replica["ttl-ms"])}`].filter(Boolean);
  return element(
    "article",
    element("h3", replica.node, " ", replica.version && element("small", notes.join(" · "))),
    replica.error
      ? element("span.bad", replica.error.replace(/^\S+ /, ""))
      : element("small", replica.version ? `version ${replica.version}` : "no such key"),
    replica.siblings?.length > 0 && element("div.preview", preview(replica)),
  );
}

function verdict(replicas, { names, more, unit, gap }) {
  const answering = replicas.filter((replica) => !replica.error);
  if (answering.length === 0) return badge("bad", "no replica answers");
  if (new Set(answering.map((replica) => replica.version)).size > 1) return badge("warn", "replicas differ");
  if (hasSiblings(answering[0])) return badge("warn", `conflict: ${answering[0].siblings.length} siblings`);
  if (names.length > 0) return badge("warn", `conflict in ${more ? "over " : ""}${plural(names.length, unit)}`);
  const tone = gap || answering.length < replicas.length ? "plain" : "good";
  return badge(tone, answering.length > 1 ? `${answering.length} replicas agree` : "1 replica answers");
}

// One comparison for each set of siblings that some replica has.
function valueComparisons(page, replicas) {
  const contexts = new Set(replicas.map(({ context }) => context));
  return [...contexts].map((context) => {
    const same = replicas.filter((replica) => replica.context === context);
    return [
      element("h3", "Siblings ", element("small", `on ${same.map(({ node }) => node).join(", ")}`)),
      valueComparison(page, [page.key], context, same[0].siblings),
    ];
  });
}

// It polls only CAPSTAN KEY, which does not count as a use of the key. Other reads follow a change of a version.
export class ReplicaPanel {
  #state = element("span#key-state");
  #cards = element("div#replicas");
  #siblings = element("div#siblings.stack");
  #isLarge = false; // values are read whole, so a large key is compared only on request
  #search = { conflicts: { names: [] }, nextAt: 0 }; // the last one, with the `versions` that it has seen
  #comparisons = 0;
  showsSiblings = false;

  // `page` is a KeyPage.
  constructor(page, signal) {
    Object.assign(this, { page, elements: new ElementSiblings(page) });
    const heading = element("div.bar", element("h2", "Replicas"), this.#state);
    this.node = element("section.stack", heading, this.#siblings, this.elements.node, this.#cards);
    poll(REFRESH_MS, signal, () => this.#isLarge || this.#compare());
  }

  refresh() {
    this.#search = { ...this.#search, versions: undefined, nextAt: 0 };
    return this.#compare();
  }

  async #compare() {
    const comparison = ++this.#comparisons;
    try {
      const replicas = await call(["CAPSTAN", "KEY", this.page.key], { db: this.page.store.db });
      await learnWriters(replicas.flatMap(({ siblings }) => siblings ?? []));
      const search = await this.#searchAfterChange(replicas);
      if (comparison !== this.#comparisons) return;
      if (search !== this.#search) this.elements.list(search.conflicts);
      this.#search = search;
      this.#draw(replicas, search);
    } catch (error) {
      this.#isLarge = error.code === "TOO_LARGE";
      refill(this.#state);
      refill(this.#siblings);
      refill(this.#cards, this.#isLarge ? emptyState("The value is too large to compare here.") : errorState(error));
    }
  }

  async #searchAfterChange(replicas) {
    const versions = replicas.map(({ version }) => version).join();
    const start = performance.now();
    if (versions === this.#search.versions || start < this.#search.nextAt) return this.#search;
    // The comparison of whole documents covers their members.
    const hasRoots = replicas.some((replica) => hasSiblings(replica) && isDocument(replica));
    const documents = hasRoots && (await readDocuments(this.page));
    const conflicts = await findConflicts(this.page, !hasRoots && replicas.find(({ version }) => version)?.type);
    const end = performance.now();
    return { versions, conflicts, documents, nextAt: end + PAUSE_PER_SEARCH_TIME * (end - start) };
  }

  #draw(replicas, { conflicts, documents }) {
    this.#isLarge = JSON.stringify(replicas).length > MAX_POLLED_CHARACTERS;
    this.showsSiblings = conflicts.names.length > 0 || replicas.some(hasSiblings);
    this.elements.node.hidden = !replicas.some(({ type }) => hasElements(type));
    const again = (this.#isLarge || conflicts.gap) && button("Compare again", () => this.refresh());
    const gap = conflicts.gap && element("small.warn", conflicts.gap, " ");
    refill(this.#state, verdict(replicas, conflicts), " ", gap, again);
    refill(this.#cards, replicas.map(replicaCard));
    const values = replicas.filter((replica) => hasSiblings(replica) && !isDocument(replica));
    refill(this.#siblings, documents ? documentComparison(this.page, documents) : valueComparisons(this.page, values));
  }
}
