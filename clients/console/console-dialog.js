// @ts-check
/** Confirmation dialog for an operator's actions, and the banner that shows their results. */

import { explain } from "./console-api.js";
import { $, build, showText } from "./console-dom.js";

/** Input field of the dialog: a selection among `options`, a number up to `max`, or a text.
 * @typedef {{name: string, label: string, options?: [string, string][], placeholder?: string, max?: number}} Field */
/** Action that needs confirmation. `run` gets the values of the fields, and returns the message to show.
 * @typedef {{title: string, text: string, yes: string, fields?: Field[], run: (values: Record<string, string>) => Promise<string>}} Action */

/** Show a message above the page until somebody closes it. @param {string} text */
export function showNotice(text) {
  $("notice-text").textContent = text;
  $("notice").hidden = !text;
}

/** Ask for confirmation, run the action, and show its result. Resolves when the dialog is closed.
 * @param {Action} action @returns {Promise<void>} */
export function confirmAction({ title, text, yes, fields = [], run }) {
  const [dialog, problem, button] = [$("question"), $("question-problem"), $("question-yes")];
  $("question-title").textContent = title;
  $("question-text").textContent = text;
  button.textContent = yes;
  button.disabled = false;
  problem.hidden = true;
  $("question-fields").replaceChildren(...fields.map(drawField));
  dialog.showModal();
  return new Promise((done) => {
    $("question-no").onclick = () => dialog.close();
    dialog.onclose = () => done();
    dialog.querySelector("form").onsubmit = async (/** @type {SubmitEvent} */ event) => {
      event.preventDefault();
      button.disabled = true;
      const values = Object.fromEntries(fields.map(({ name }) => [name, $(`ask-${name}`).value.trim()]));
      try {
        showNotice(await run(values));
        dialog.close();
      } catch (error) {
        showText(problem, explain(error));
        button.disabled = false;
      }
    };
  });
}

/** @param {Field} field */
function drawField({ name, label, options, placeholder, max }) {
  const id = `ask-${name}`;
  const input = options
    ? build("select", { id }, ...options.map(([value, text]) => build("option", { value }, text)))
    : build("input", { id, placeholder, autocomplete: "off", ...(max ? { type: "number", min: 0, max } : { maxlength: 1024 }) });
  return build("div", { class: "field" }, build("label", { for: id }, label), input);
}
