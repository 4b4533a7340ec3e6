// Requests to the node that serves the page.
import { currentLogin, renewLogin, whenLoggedIn } from "./credentials.js";

const TIMEOUT_MS = 15000;

export class ApiError extends Error {
  constructor({ code, error, applied }) {
    super(error);
    Object.assign(this, { code, applied });
  }
}

// Without a signal, the request has a time limit. The page's own URL may hold credentials, which fetch refuses.
// X-Requested-With keeps the node from asking the browser for its own login dialog.
async function send(path, login, { signal = AbortSignal.timeout(TIMEOUT_MS), headers, ...options } = {}) {
  const allHeaders = { ...headers, "X-Requested-With": "console", ...(login && { Authorization: login.header }) };
  let response, text;
  try {
    response = await fetch(location.origin + path, { ...options, headers: allHeaders, signal });
    text = await response.text();
  } catch {
    throw new ApiError({ code: "UNREACHABLE", error: "this node does not answer", applied: null });
  }
  if (response.ok) return text;
  if (response.headers.get("Content-Type") === "application/json") throw new ApiError(JSON.parse(text));
  throw new ApiError({ code: "UNREACHABLE", error: `a proxy answered with status ${response.status}`, applied: null });
}

export const isLoginError = (error) => ["NOAUTH", "WRONGPASS"].includes(error.code);

// A refused login opens the login page. The request is not repeated, because the user may log in much later.
export async function getText(path, options) {
  const login = currentLogin();
  try {
    return await send(path, login, options);
  } catch (error) {
    if (!isLoginError(error)) throw error;
    if (login === currentLogin()) renewLogin(true);
    throw new ApiError({ code: "NOAUTH", error: "this request needed a new login, so it did not run", applied: false });
  }
}

// Resolves if the node accepts the login, which may be null. The request needs no permission, and runs no command.
export const checkLogin = (login) => send("/openapi.yaml", login);

export const getJson = async (path, options) => JSON.parse(await getText(path, options));

function post({ signal, ...body }) {
  return getJson("/command", {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify(body),
    signal,
  });
}

// The options are the parameters of POST /command, and `signal`.
export const call = async (command, options) => (await post({ command, ...options })).result;

// Returns a result or an ApiError for each command.
export async function callEach(commands, options) {
  const { results } = await post({ commands, ...options });
  return results.map((each) => ("result" in each ? each.result : new ApiError(each)));
}

export const failed = (result) => result instanceof Error;

// Throws the first error.
export async function callAll(commands, options) {
  const results = await callEach(commands, options);
  if (results.some(failed)) throw results.find(failed);
  return results;
}

// Runs `step` now, and again `intervalMs` after each run, until the signal aborts. A hidden tab makes no requests,
// and neither does one that shows the login page.
export async function poll(intervalMs, signal, step) {
  while (!signal?.aborted) {
    await step();
    await new Promise((resolve) => setTimeout(resolve, intervalMs));
    if (document.hidden)
      await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
    await whenLoggedIn();
  }
}
