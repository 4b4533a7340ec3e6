// The login page. It is a dialog that fills the window, so an open editor below it keeps its input.
import { checkLogin, isLoginError } from "./common/api.js";
import { currentLogin, loginOf } from "./common/credentials.js";
import { button, element, errorState, fill, form, textInput } from "./common/dom.js";
import { remember } from "./common/storage.js";

const WRONG = "The user or the password is wrong, or the user is disabled.";
const EXPIRED = "The node no longer accepts your login. Its password may have changed.";

// Reloading drops the login, and all the data that the page has read.
export function logOut() {
  remember("sessionStorage", "history", []);
  location.reload();
}

const row = (label, input) => element("label.field", element("small", label), input);

// Resolves to an accepted login. Unless the node has `refused` a request, the user may cancel, which gives null.
export function showLoginPage(refused) {
  const before = currentLogin();
  // Another user must log out first, and so sees nothing of this one's page.
  const user = textInput({
    "aria-label": "User",
    autocomplete: "username",
    value: before?.user ?? "default",
    readonly: Boolean(before),
  });
  const password = element("input", { "aria-label": "Password", type: "password", autocomplete: "current-password" });
  const outcome = element("div", { role: "alert" }, before && element("p.notice.warn", EXPIRED));
  const accept = element("button.primary", "Log in");
  let accepted = null;
  async function attempt() {
    accept.disabled = true;
    fill(outcome);
    try {
      if (user.value.includes(":")) throw new Error("HTTP cannot log in a user whose name has a colon.");
      const login = loginOf(user.value || "default", password.value);
      await checkLogin(login);
      accepted = login;
      page.close();
    } catch (error) {
      fill(outcome, errorState(isLoginError(error) ? new Error(WRONG) : error));
      password.select();
    }
    accept.disabled = false;
  }
  const leave = before ? button("Log out", logOut) : !refused && button("Cancel", () => page.close());
  const page = element(
    "dialog#login",
    { "aria-label": "Log in" },
    form(
      "form.stack",
      attempt,
      element("h1", "Log in to Capstan"),
      element("small", `${location.host} takes the same users and passwords as the Redis port.`),
      row("User", user),
      row("Password", password),
      outcome,
      element("div.bar.end", leave, accept),
    ),
  );
  function show() {
    page.showModal();
    password.focus();
  }
  document.body.append(page);
  show();
  return new Promise((resolve) =>
    page.addEventListener("close", () => {
      if (refused && !accepted) return show(); // after Esc
      page.remove();
      resolve(accepted);
    }),
  );
}
