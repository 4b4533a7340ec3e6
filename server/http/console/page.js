// Helpers for the DOM and the API. Strings only ever become text nodes, so keys and values cannot inject markup.

const TIMEOUT_MS = 8000;

export const byId = (id) => document.getElementById(id);

export function element(tag, className, ...children) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...children);
  return made;
}

export const badge = (tone, text) => element("span", `badge ${tone}`, text);

// Returns the response, or throws the API's error message. The page's own URL may hold credentials, which fetch refuses.
export async function request(path, options = {}) {
  const response = await fetch(location.origin + path, { ...options, signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (!response.ok) throw new Error((await response.json()).error);
  return response;
}
