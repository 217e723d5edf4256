// @ts-check
/** Picture-in-picture for the meeting page: moves the tiles and main buttons into an always-on-top window. */

import { $, make } from "./demo-dom.js";
import { tryAction } from "./demo-notice.js";

/** Document Picture-in-Picture API. Browsers without this API show a single video instead of all tiles.
 * @type {{requestWindow: (size: object) => Promise<Window & typeof globalThis>} | undefined} */
const documentPip = /** @type {any} */ (globalThis).documentPictureInPicture;
const BUTTONS = ["microphone", "camera", "leave"];

export class PictureInPicture {
  /** @type {Window | null} */ #window = null;

  /** @param {import("./palaver-call.js").Call} call @param {import("./demo-stage.js").Stage} stage */
  constructor(call, stage) {
    this.stage = stage;
    call.on("state", () => this.#syncButtons());
    $("apart").hidden = !documentPip && !document.pictureInPictureEnabled;
    $("apart").onclick = () => tryAction(() => this.#open());
    $("apart-back").onclick = () => this.end();
  }

  end() {
    const pipWindow = this.#window;
    this.#moveTilesBack();
    pipWindow?.close();
    if (document.pictureInPictureElement) void document.exitPictureInPicture();
  }

  async #open() {
    if (this.#window || document.pictureInPictureElement) return this.end();
    if (!documentPip) return void (await this.stage.largestVideo?.requestPictureInPicture());
    const pipWindow = (this.#window = await documentPip.requestWindow({ width: 400, height: 360 }));
    const { head, body, documentElement } = pipWindow.document;
    documentElement.lang = document.documentElement.lang;
    head.append(...[...document.querySelectorAll("link[rel=stylesheet]")].map((link) => link.cloneNode()));
    body.dataset.view = "call";
    body.append(
      /** @type {Element} */ (document.querySelector("body > svg")).cloneNode(true), // the icons that the buttons refer to
      make("main", { id: "call-view", className: "apart" },
        make("div", { className: "stage" }, make("div", { id: "view" }, $("tiles"))),
        make("footer", { className: "controls" }, ...BUTTONS.map(cloneButton))),
    );
    this.#setOpen(true);
    pipWindow.addEventListener("resize", () => this.stage.draw());
    pipWindow.addEventListener("pagehide", () => this.#moveTilesBack());
  }

  #moveTilesBack() {
    const tiles = this.#window?.document.getElementById("tiles");
    this.#window = null;
    if (!tiles) return;
    $("view").prepend(tiles);
    this.#setOpen(false);
  }

  /** @param {boolean} isOpen */
  #setOpen(isOpen) {
    $("apart").setAttribute("aria-pressed", String(isOpen));
    $("away").hidden = !isOpen;
    this.stage.draw();
    this.stage.play();
    this.#syncButtons();
  }

  /** Copy the state of the page's buttons to those in the window. */
  #syncButtons() {
    for (const id of this.#window ? BUTTONS : []) {
      const copy = this.#window?.document.getElementById(id);
      for (const name of ["data-on", "aria-pressed", "title"])
        if ($(id).hasAttribute(name)) copy?.setAttribute(name, $(id).getAttribute(name));
    }
  }
}

/** @param {string} id of a button, which a click on the copy triggers */
function cloneButton(id) {
  const copy = $(id).cloneNode(true);
  copy.onclick = () => $(id).click();
  return copy;
}
