// Values in "localStorage" or "sessionStorage". The console works without them if the browser denies access.

export function remembered(storage, name) {
  try {
    return JSON.parse(window[storage].getItem(`capstan.${name}`));
  } catch {
    return null;
  }
}

export function remember(storage, name, value) {
  try {
    window[storage].setItem(`capstan.${name}`, JSON.stringify(value));
  } catch {
    // The value lasts only as long as the page.
  }
}
