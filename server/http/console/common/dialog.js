// Modal dialogs. After an error a dialog stays open, so the user's input is not lost.
import { button, element, errorState, fill, form, writeOutcome } from "./dom.js";

// `action` labels the button that calls `submit`. Resolves when the dialog closes, to whether `submit` has succeeded.
export function openDialog({ title, content, action, submit, danger = false }) {
  const outcome = element("div", { role: "alert" });
  const accept = action && element(danger ? "button.danger" : "button.primary", action);
  const cancel = button(action ? "Cancel" : "Close", () => dialog.close(), { autofocus: danger || !action });
  async function attempt() {
    accept.disabled = cancel.disabled = true;
    fill(outcome);
    try {
      await submit?.();
      dialog.close("done");
    } catch (error) {
      fill(outcome, errorState(error, writeOutcome(error)));
    }
    accept.disabled = cancel.disabled = false;
  }
  const onkeydown = (event) => event.key === "Enter" && (event.ctrlKey || event.metaKey) && !danger && accept?.click();
  const oncancel = (event) => cancel.disabled && event.preventDefault();
  const dialog = element(
    "dialog",
    { "aria-label": title, onkeydown, oncancel },
    form("form.stack", attempt, element("h2", title), content, outcome, element("div.bar.end", cancel, accept)),
  );
  document.body.appendChild(dialog).showModal();
  dialog.querySelector("textarea:not([readonly]), input")?.focus();
  return new Promise((resolve) =>
    dialog.addEventListener("close", () => {
      dialog.remove();
      // After a click in the dialog, Chromium returns the focus to a field without its caret, and typing has no effect.
      const focused = document.activeElement;
      focused.blur();
      focused.focus({ preventScroll: true });
      resolve(dialog.returnValue === "done");
    }),
  );
}
