// @ts-check
/** Checkboxes of the settings dialog (`data-choice`), whose values persist in localStorage. */

import { store, load } from "./palaver-storage.js";

/** @type {Record<string, HTMLInputElement>} by choice */ const boxes = {};

/** @param {"sounds"|"keys"} choice */
export const isOn = (choice) => boxes[choice].checked;

for (const box of /** @type {NodeListOf<HTMLInputElement>} */ (document.querySelectorAll("[data-choice]"))) {
  const choice = box.dataset.choice ?? "";
  const name = `palaver.off.${choice}`;
  boxes[choice] = box;
  box.checked = !load(name);
  box.onchange = () => store(name, box.checked ? "" : "off");
}
