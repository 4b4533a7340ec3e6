// The view "Commands". Its transcript, and a command that still waits, outlast a visit to another view.
import { button, element, emptyState, fill, form, toast, writeOutcome } from "../common/dom.js";
import { count, latency } from "../common/format.js";
import { currentRoute, databaseSelector, parameterSelector } from "../common/route.js";
import { Prompt } from "./prompt.js";
import { errorText } from "./reply_text.js";
import { Session } from "./session.js";

const LEVELS = { default: "As configured", strong: "STRONG", eventual: "EVENTUAL", local: "LOCAL" };
const EXAMPLES = ["INFO keyspace", "CAPSTAN SHARDS", "CLIENT LIST"];
const MAX_ENTRIES = 200;
const CHARACTERS_AT_ONCE = 50000;

const session = new Session();
const prompt = new Prompt();
const transcript = element("div#transcript", { role: "log", tabindex: 0, "aria-label": "Replies" });
const sign = element("code#sign");
let running = null; // the AbortController of the current command
let linkedLine;

function clear() {
  fill(
    transcript,
    emptyState(
      "Commands run with your user's permissions. Try ",
      EXAMPLES.map((line) => [button(line, () => prompt.set(line)), " "]),
    ),
  );
}

function showInParts(node, text) {
  const rest = text.slice(CHARACTERS_AT_ONCE);
  const more =
    rest &&
    button(`Show more (${count(rest.length)} characters left)`, () => {
      more.remove();
      showInParts(node, rest);
    });
  node.append(text.slice(0, CHARACTERS_AT_ONCE), more);
}

function showLatest() {
  sign.textContent = session.transaction ? `MULTI (${session.transaction.commands.length}) >` : ">";
  transcript.scrollTop = transcript.scrollHeight;
}

function addEntry(line) {
  const [db, { level }] = [session.databaseOf(line), currentRoute().parameters];
  const note = element("small", `db ${db}`, level && !/^CONSISTENCY /i.test(line) && ` · ${level.toUpperCase()}`);
  const waiting = element(
    "p",
    element("small", "Waiting… "),
    button("Stop", () => running.abort()),
  );
  transcript.querySelector(".empty")?.remove();
  transcript.append(element("div.entry", element("div.bar", element("code.grow", line), note), waiting));
  if (transcript.children.length > MAX_ENTRIES) transcript.firstChild.remove();
  showLatest();
  return { note, waiting };
}

async function submit() {
  if (running) return toast("The last command is still waiting. Esc stops it.");
  if (!prompt.input.value.trim()) return;
  const line = prompt.take();
  const { note, waiting } = addEntry(line);
  const reply = element("pre.reply");
  running = new AbortController();
  try {
    const { text, milliseconds } = await session.run(line, running.signal);
    if (milliseconds) note.append(` · ${latency(milliseconds * 1000)}`);
    showInParts(reply, text);
  } catch (error) {
    reply.classList.add("bad");
    reply.append(`${running.signal.aborted ? "(stopped)" : errorText(error)}\n${writeOutcome(error)}`.trim());
  }
  running = null;
  waiting.replaceWith(reply);
  showLatest();
}

function onkeydown(event) {
  if (event.key !== "Escape" || !running) return;
  event.preventDefault();
  running.abort();
}

export function commandsView() {
  const selectors = element("div.bar.grow");
  const node = element(
    "div#commands",
    { onkeydown },
    element("div.bar", selectors, button("Clear", clear)),
    element(
      "section",
      transcript,
      form("form.bar", submit, sign, prompt.input, element("button.primary", { tabindex: -1 }, "Run")),
      prompt.hints,
    ),
  );
  if (!transcript.hasChildNodes()) clear();
  prompt.loadHints();
  function show({ line }) {
    fill(selectors, databaseSelector(), parameterSelector("Level", "level", LEVELS));
    if (line !== undefined && line !== linkedLine) prompt.set(line);
    linkedLine = line;
    if (!selectors.contains(document.activeElement)) prompt.input.focus();
    showLatest();
  }
  return { node, show };
}
