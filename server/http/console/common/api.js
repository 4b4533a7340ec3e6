// Requests to the node that serves the page. The browser adds the login.

const TIMEOUT_MS = 15000;

export class ApiError extends Error {
  constructor({ code, error, applied }) {
    super(error);
    Object.assign(this, { code, applied });
  }
}

// Without a signal, the request has a time limit. The page's own URL may hold credentials, which fetch refuses.
export async function getText(path, { signal = AbortSignal.timeout(TIMEOUT_MS), ...options } = {}) {
  let response, text;
  try {
    response = await fetch(location.origin + path, { ...options, signal });
    text = await response.text();
  } catch {
    throw new ApiError({ code: "UNREACHABLE", error: "this node does not answer", applied: null });
  }
  if (response.ok) return text;
  if (response.headers.get("Content-Type") === "application/json") throw new ApiError(JSON.parse(text));
  throw new ApiError({ code: "UNREACHABLE", error: `a proxy answered with status ${response.status}`, applied: null });
}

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

// Runs `step` now, and again `intervalMs` after each run, until the signal aborts. A hidden tab makes no requests.
export async function poll(intervalMs, signal, step) {
  while (!signal?.aborted) {
    await step();
    await new Promise((resolve) => setTimeout(resolve, intervalMs));
    if (document.hidden)
      await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}
