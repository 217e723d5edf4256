// @ts-check
/** Side panels of the meeting page, of which at most one is open. The panel with the id `x` is toggled by the button `x-button`. */

import { $ } from "./demo-dom.js";

const PANELS = ["people", "chat"];

/** Open a panel, which then gets the event `panelopened`. @param {string | null} name null closes all panels */
export function openPanel(name) {
  for (const panel of PANELS) {
    $(panel).hidden = panel !== name;
    $(`${panel}-button`).setAttribute("aria-expanded", String(panel === name));
  }
  if (name) $(name).dispatchEvent(new Event("panelopened"));
}

for (const name of PANELS) {
  const close = () => {
    openPanel(null);
    $(`${name}-button`).focus();
  };
  $(`${name}-button`).onclick = () => openPanel($(name).hidden ? name : null);
  $(name).querySelector(".close").onclick = close;
  $(name).onkeydown = (/** @type {KeyboardEvent} */ { key }) => {
    if (key === "Escape") close();
  };
}
