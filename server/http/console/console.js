// The frame of the console: navigation, the health verdict, the user, the theme and keyboard shortcuts.
import { watchHealth } from "./cluster/health.js";
import { clusterView } from "./cluster/view.js";
import { commandsView } from "./commands/view.js";
import { call, checkLogin, getJson, getText, isLoginError } from "./common/api.js";
import { currentLogin, renewLogin, setLoginPage } from "./common/credentials.js";
import { openDialog } from "./common/dialog.js";
import { button, element, errorState, fill, select, table } from "./common/dom.js";
import { currentRoute } from "./common/route.js";
import { remember, remembered } from "./common/storage.js";
import { diagnosisView } from "./diagnosis/view.js";
import { keysView } from "./keys/view.js";
import { logOut, showLoginPage } from "./login.js";

// open(signal) returns { node, show(parameters) }. The signal aborts when the user leaves the view.
const VIEWS = [
  { name: "cluster", title: "Cluster", open: clusterView },
  { name: "keys", title: "Keys", open: keysView },
  { name: "commands", title: "Commands", open: commandsView },
  { name: "diagnosis", title: "Diagnosis", open: diagnosisView },
];
const SHORTCUTS = [
  ["1 to 4", "Open a view"],
  ["/", "Go to the key filter or the command line"],
  ["↑ ↓", "Move through the keys, or through the command history"],
  ["← →", "Move through a chart"],
  ["Tab", "Complete a command"],
  ["Ctrl+Enter", "Save in a dialog"],
  ["Esc", "Close a dialog, leave a field, or stop waiting for a command"],
  ["?", "Show this list"],
];

const main = document.querySelector("main");
const tabs = VIEWS.map(({ name, title }) => element("a", { href: `#/${name}` }, title));
const account = element("span#account");
let shown = null;

const openEditor = () => document.querySelector("dialog:not(#login)");

function navigate() {
  const { name, parameters } = currentRoute();
  const view = VIEWS.find((each) => each.name === name) ?? VIEWS[0];
  openEditor()?.close();
  if (shown?.view !== view) {
    shown?.lifetime.abort();
    const lifetime = new AbortController();
    shown = { view, lifetime, ...view.open(lifetime.signal) };
    main.replaceChildren(shown.node);
    main.focus({ preventScroll: true });
  }
  tabs.forEach((tab, i) => tab.setAttribute("aria-current", VIEWS[i] === view ? "page" : "false"));
  if (name === view.name) tabs[VIEWS.indexOf(view)].href = location.hash; // a tab returns to where the user left
  document.title = [parameters.key, view.title, "Capstan"].filter(Boolean).join(" · ");
  shown.show(parameters);
}

// A link would not carry the login, and the browser would ask for the password and remember it.
function fileButton(title, path) {
  return button(title, async () => {
    const content = await getText(path).then((text) => element("pre", { tabindex: 0 }, text), errorState);
    openDialog({ title: path, content });
  });
}

function showHelp() {
  openDialog({
    title: "Keyboard",
    content: [
      table(
        ["Key", "Action"],
        SHORTCUTS.map(([key, action]) => [element("kbd", key), action]),
      ),
      element("p.bar", fileButton("Metrics", "/metrics"), fileButton("API", "/openapi.yaml")),
    ],
  });
}

function onShortcut(event) {
  if (event.defaultPrevented || event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog"))
    return;
  if (event.target.matches("input, textarea, select")) {
    if (event.key === "Escape") main.focus();
    return;
  }
  if (event.key === "/") main.querySelector("input")?.select();
  else if (event.key === "?") showHelp();
  else if (tabs[event.key - 1]) tabs[event.key - 1].click();
  else return;
  event.preventDefault();
}

function themeSelector() {
  const system = matchMedia("(prefers-color-scheme: dark)");
  const themes = { auto: "Auto", light: "Light", dark: "Dark" };
  const selector = select("Theme", themes, remembered("localStorage", "theme") ?? "auto", apply);
  function apply() {
    remember("localStorage", "theme", selector.value);
    const dark = selector.value === "auto" ? system.matches : selector.value === "dark";
    document.documentElement.classList.toggle("dark", dark);
  }
  system.addEventListener("change", apply);
  apply();
  return selector;
}

// The user may lack the permission for either part.
async function showIdentity() {
  fill(account, currentLogin() ? button("Log out", logOut) : button("Log in", () => renewLogin(false)));
  const [user, status] = await Promise.allSettled([call(["ACL", "WHOAMI"]), getJson("/cluster/status")]);
  document.getElementById("identity").textContent = [user.value ?? currentLogin()?.user, status.value?.local_node_id]
    .filter(Boolean)
    .join(" @ ");
}

// Loads the view again, except below an editor, which refreshes its view when it closes.
function onLogin() {
  showIdentity();
  if (openEditor()) return;
  shown.lifetime.abort();
  shown = null;
  navigate();
}

async function start() {
  setLoginPage(showLoginPage, () => shown && onLogin());
  // The views report any other failure.
  await checkLogin(null).catch((error) => isLoginError(error) && renewLogin(true));
  addEventListener("hashchange", navigate);
  addEventListener("keydown", onShortcut);
  watchHealth(document.getElementById("health"));
  showIdentity();
  navigate();
}

document.getElementById("views").append(...tabs);
document
  .getElementById("tools")
  .append(account, themeSelector(), button("?", showHelp, { "aria-label": "Keyboard shortcuts" }));
start();
