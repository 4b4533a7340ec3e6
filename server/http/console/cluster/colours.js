// A node has the same colour in every chart, table and map.
import { element } from "../common/dom.js";

const COLOURS = 8;
const indexes = new Map();

export function assignColours(names) {
  for (const name of [...names].sort()) indexes.set(name, indexes.get(name) ?? indexes.size);
}

// Returns a class of views.css.
export function colourOf(name) {
  assignColours([name]);
  return `colour${indexes.get(name) % COLOURS}`;
}

export const nodeLabel = (name) => element(`span.node.${colourOf(name)}`, name);
