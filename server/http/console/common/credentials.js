// The user's login. It stays in this module's memory, because browsers write even sessionStorage to disk.
import { toOctets } from "./bytes.js";

let current = null;
let renewal = null; // the promise of the login page, while that is open
let page;

export const loginOf = (user, password) => ({ user, header: `Basic ${btoa(toOctets(`${user}:${password}`))}` });

// Returns null while requests carry no login of the console.
export const currentLogin = () => current;

// ask(refused) shows the login page, and resolves to a login that the node has accepted. onLogin() follows it.
export function setLoginPage(ask, onLogin) {
  page = { ask, onLogin };
}

// Shows the login page, unless it is open. `refused` says whether the node has refused the current login.
export function renewLogin(refused) {
  renewal ??= page.ask(refused).then((login) => {
    [current, renewal] = [login, null];
    page.onLogin();
  });
  return renewal;
}

// Resolves once the login page is closed.
export const whenLoggedIn = async () => renewal;
