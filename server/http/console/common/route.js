// A view keeps its state in the URL's fragment, such as #/keys?db=2&key=cart:7. Opening a link never writes.
import { escaped } from "./bytes.js";
import { bytesNode, element, labelled, select } from "./dom.js";

const DATABASES = Object.fromEntries(Array.from({ length: 16 }, (_, i) => [i, i]));

export function currentRoute() {
  const [, name, query] = location.hash.match(/^#?\/?([^?]*)\??(.*)$/);
  return { name, parameters: Object.fromEntries(new URLSearchParams(query)) };
}

// Leaves out undefined parameters.
export function linkTo(name, parameters) {
  const query = `${new URLSearchParams(Object.entries(parameters).filter(([, value]) => value !== undefined))}`;
  return `#/${name}${query && "?"}${query.replaceAll("%3A", ":")}`;
}

export function linkWith(changes) {
  const { name, parameters } = currentRoute();
  return linkTo(name || "cluster", { ...parameters, ...changes });
}

export function go(changes) {
  location.hash = linkWith(changes);
}

export const keyLink = (db, key) => element("a", { href: linkTo("keys", { db, key: escaped(key) }) }, bytesNode(key));

// A selector for one parameter of the URL. Its first option is the default.
export function parameterSelector(label, name, options, alsoChanged = {}) {
  const [standard] = Object.keys(options);
  const value = currentRoute().parameters[name] ?? standard;
  const choose = (chosen) => go({ ...alsoChanged, [name]: chosen === standard ? undefined : chosen });
  return labelled(label, select(label, options, value, choose));
}

export const databaseSelector = (alsoChanged) => parameterSelector("Database", "db", DATABASES, alsoChanged);
