// @ts-check
/** Side panels of the meeting page, of which at most one is open. The panel with the id `x` is toggled by the button `x-button`. */

import { $ } from "./demo-dom.js";

const PANELS = ["people", "chat"];
/** @type {Record<string, () => void>} */ const opened = {};

/** Set or replace the function that runs when a panel opens. @param {string} name @param {() => void} run */
export function onOpen(name, run) {
  opened[name] = run;
}

/** @param {string | null} name null closes all panels */
export function show(name) {
  for (const panel of PANELS) {
    $(panel).hidden = panel !== name;
    $(`${panel}-button`).setAttribute("aria-expanded", String(panel === name));
  }
  if (name) opened[name]?.();
}

for (const name of PANELS) {
  const close = () => {
    show(null);
    $(`${name}-button`).focus();
  };
  $(`${name}-button`).onclick = () => show($(name).hidden ? name : null);
  $(name).querySelector(".close").onclick = close;
  $(name).onkeydown = (/** @type {KeyboardEvent} */ { key }) => {
    if (key === "Escape") close();
  };
}
