// The dialog that each change goes through. It says what will happen, shows the command that does the same, and asks.

import { Failure, asFailure } from "./api.js";
import { div, h, span, update, valuesOf } from "./dom.js";
import { go } from "./location.js";
import { button, callout, form, shell, toast } from "./widgets.js";

/** @typedef {Record<string, string>} Values */
/** @typedef {"preview" | "run"} Step - What the main button of the dialog does next. */
/**
 * @typedef {object} Change
 * @property {string} title - Also the text of the button that confirms it.
 * @property {string} effect
 * @property {boolean} [isDestructive]
 * @property {(Node | false)[]} [fields]
 * @property {(values: Values) => string} command
 * @property {(values: Values) => Promise<Node>} [preview] - The user must see it for the current values before `run`.
 * @property {(values: Values) => Promise<string>} run - Returns what has happened.
 * @property {(values: Values) => string} [next] - The page to open afterwards.
 */

/**
 * Returns a button that opens the dialog.
 * @param {string} text @param {() => Change | Promise<Change>} change @param {string} [style]
 */
export const action = (text, change, style) => button(text, async () => ask(await change()), style);

/** @param {Change} change */
function ask(change) {
  // The user has pressed the button again while the change was being prepared.
  if (document.querySelector("dialog[open]")) return;
  /** @type {Step} */
  const firstStep = change.preview ? "preview" : "run";
  let step = firstStep;
  const command = div("");
  const outcome = h("div", { role: "alert" });
  const confirm = h("button");
  // A stray Enter must not delete anything.
  const cancel = h("button", { type: "button", autofocus: !change.fields, onclick: () => dialog.close() }, "Cancel");
  const fields = h("fieldset", { oninput: () => showStep(firstStep) }, change.fields);
  const body = form("", submit,
    h("h2", {}, change.title),
    h("p", {}, change.effect),
    fields,
    outcome,
    div("", span("muted", "The same on the command line"), command),
    div("actions", cancel, confirm));
  /** @type {HTMLDialogElement} */
  const dialog = h("dialog", { "aria-label": change.title, onclose: () => dialog.remove() }, body);

  /** @param {Step} next @param {Node} [shown] - A preview or a failure. */
  function showStep(next, shown) {
    step = next;
    update(confirm, step === "preview" ? "Preview" : change.title);
    confirm.className = change.isDestructive && step === "run" ? "primary danger" : "primary";
    outcome.replaceChildren(shown ?? "");
    if (!shown) update(command, shell(change.command(valuesOf(body))));
  }

  /** @param {Values} values */
  async function submit(values) {
    // A request cannot be called back.
    fields.disabled = confirm.disabled = cancel.disabled = true;
    try {
      if (step === "preview") return showStep("run", await change.preview?.(values));
      toast(await change.run(values));
      if (dialog.open) go(change.next?.(values));
      dialog.close();
    } catch (error) {
      const { status, message } = asFailure(error);
      const isUnknown = step === "run" && (status === 0 || status === 504);
      const advice = isUnknown && "The change may have been made. Check that before you repeat it.";
      showStep(firstStep, callout("bad", message, advice));
      if (!dialog.open) toast(message);
    } finally {
      fields.disabled = confirm.disabled = cancel.disabled = false;
      cancel.focus();
    }
  }

  showStep(firstStep);
  document.body.append(dialog);
  dialog.showModal();
}

/** @param {string} text */
export const lines = (text) => text.split("\n").map((line) => line.trim()).filter(Boolean);

/** Reads lines of the form `name=value`. @param {string} text */
export function pairs(text) {
  return lines(text).map((line) => {
    const at = line.indexOf("=");
    if (at < 1) throw new Failure(400, `Write name=value instead of '${line}'`);
    return { key: line.slice(0, at), value: line.slice(at + 1) };
  });
}
