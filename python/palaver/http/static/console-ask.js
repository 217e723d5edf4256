// @ts-check
/** Confirmation dialog for an operator's actions, and the banner that shows their results. */

import { explain } from "./console-api.js";
import { $, build } from "./console-build.js";

/** @typedef {{name: string, label: string, options?: [string, string][], placeholder?: string, most?: number}} Field a selection, a number up to `most`, or a text field */
/** @typedef {{title: string, text: string, yes: string, fields?: Field[], work: (values: Record<string, string>) => Promise<string>}} Question */

/** Show a message above the page until somebody closes it. @param {string} text */
export function notice(text) {
  $("notice-text").textContent = text;
  $("notice").hidden = !text;
}

/** Ask for confirmation, run the action, and show its result. Resolves when the dialog is closed.
 * @param {Question} question @returns {Promise<void>} */
export function ask({ title, text, yes, fields = [], work }) {
  const [dialog, problem, button] = [$("question"), $("question-problem"), $("question-yes")];
  $("question-title").textContent = title;
  $("question-text").textContent = text;
  button.textContent = yes;
  button.disabled = false;
  problem.hidden = true;
  $("question-fields").replaceChildren(...fields.map(draw));
  dialog.showModal();
  return new Promise((done) => {
    $("question-no").onclick = () => dialog.close();
    dialog.onclose = () => done();
    dialog.querySelector("form").onsubmit = async (/** @type {SubmitEvent} */ event) => {
      event.preventDefault();
      button.disabled = true;
      const values = Object.fromEntries(fields.map(({ name }) => [name, $(`ask-${name}`).value.trim()]));
      try {
        notice(await work(values));
        dialog.close();
      } catch (error) {
        problem.textContent = explain(error);
        problem.hidden = false;
        button.disabled = false;
      }
    };
  });
}

/** @param {Field} field */
function draw({ name, label, options, placeholder, most }) {
  const id = `ask-${name}`;
  const input = options
    ? build("select", { id }, ...options.map(([value, text]) => build("option", { value }, text)))
    : build("input", { id, placeholder, autocomplete: "off", ...(most ? { type: "number", min: 0, max: most } : { maxlength: 1024 }) });
  return build("div", { class: "field" }, build("label", { for: id }, label), input);
}
