// Shows one key on each of its replicas, and writes it or resolves its siblings.
import { badge, byId, element, request } from "./page.js";

const REFRESH_MS = 2000;
const MAX_SHOWN_CHARACTERS = 2000;

let shown = null; // { key, text, context, timer } of the latest look-up

// The key goes into the query, because browsers remove "." and ".." from a path.
const url = (path, parameters) => `${path}?${new URLSearchParams(parameters)}`;

// With a context, the value replaces only the siblings that were shown.
async function write({ value, encoding }, context) {
  const { key } = shown;
  byId("write-state").replaceChildren(badge("plain", "writing"));
  try {
    await request(url(context ? "/siblings/" : "/kv/", { key, consistency: byId("level").value }), {
      method: "PUT",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify({ value, encoding, context }),
    });
    byId("write-state").replaceChildren(badge("good", context ? "resolved" : "written"));
  } catch (error) {
    byId("write-state").replaceChildren(badge("bad", error.message));
  }
  if (shown.key === key) watch(key);
}

function siblingRow(sibling, replica) {
  const value = sibling.value ?? `(${sibling.type})`;
  const text = value.length > MAX_SHOWN_CHARACTERS ? `${value.slice(0, MAX_SHOWN_CHARACTERS)}…` : value;
  const notes = [new Date(sibling.timestamp_ms).toLocaleString(), `writer ${sibling.writer.slice(-6)}`, sibling.encoding];
  const row = element("div", "sibling",
    element("div", "", element("code", "", text), element("small", "", notes.filter(Boolean).join(" · "))));
  if (replica.siblings.length > 1 && sibling.value !== null) {
    row.appendChild(element("button", "", "Keep")).addEventListener("click", () => write(sibling, replica.context));
  }
  return row;
}

function replicaCard(replica) {
  const notes = replica.version ? [replica.type, `version ${replica.version}`] : [];
  if (replica.ttl_ms !== null) notes.push(`expires in ${Math.ceil(replica.ttl_ms / 1000)} s`);
  const card = element("article", "", element("h3", "", replica.node, " ", element("small", "", notes.join(" · "))));
  if (replica.error) card.append(element("span", "bad", replica.error.replace(/^\S+ /, "")));
  else if (!replica.version) card.append(element("span", "plain", "no such key"));
  card.append(...replica.siblings.map((sibling) => siblingRow(sibling, replica)));
  return card;
}

function verdict(answering, siblings) {
  if (answering.length === 0) return badge("bad", "no replica answers");
  if (new Set(answering.map((replica) => replica.version)).size > 1) return badge("warn", "replicas differ");
  if (siblings > 1) return badge("warn", `conflict: ${siblings} siblings`);
  return badge("good", answering.length > 1 ? `${answering.length} replicas agree` : "1 replica answers");
}

function render(replicas) {
  const fullest = replicas.reduce((a, b) => (b.siblings.length > a.siblings.length ? b : a));
  shown.context = fullest.siblings.length > 1 ? fullest.context : undefined;
  byId("key-state").replaceChildren(verdict(replicas.filter((replica) => !replica.error), fullest.siblings.length));
  byId("replicas").replaceChildren(...replicas.map(replicaCard));
  byId("save").textContent = shown.context ? "Resolve" : "Write";
  // A write would replace a whole collection with a string.
  byId("write").hidden = replicas.some((replica) => replica.version && !replica.context);
}

async function refresh(view) {
  try {
    const text = await (await request(url("/replicas/", { key: view.key }))).text();
    if (view === shown && text !== view.text) render(JSON.parse(text).replicas);
    view.text = text;
  } catch (error) {
    if (view === shown) byId("key-state").replaceChildren(badge("bad", error.message));
    view.text = null;
  }
  if (view === shown) view.timer = setTimeout(refresh, REFRESH_MS, view);
}

function watch(key) {
  clearTimeout(shown?.timer);
  shown = { key };
  refresh(shown);
}

byId("lookup").addEventListener("submit", (event) => {
  event.preventDefault();
  for (const id of ["key-state", "replicas", "write-state"]) byId(id).replaceChildren();
  byId("write").hidden = true;
  watch(byId("key").value);
});

byId("write").addEventListener("submit", (event) => {
  event.preventDefault();
  write({ value: byId("value").value }, shown.context);
});
