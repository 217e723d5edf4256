// @ts-check
/** Tiles of participants and of shared screens. */

import { icon, make, showText } from "./demo-dom.js";
import { withText, translate } from "./demo-language.js";
import { isolated } from "./isolated.js";
import { tracksOf } from "./palaver-call-state.js";
import { initials, missingMedia } from "./palaver-dom.js";
import { EarlyAudio } from "./palaver-early-audio.js";
import { playThroughSpeaker } from "./palaver-playback.js";
import { Viewer } from "./palaver-viewer.js";

/** @typedef {import("./palaver-call-state.js").Participant} Participant */

/** Text key of the label for each connection quality. A good connection has no label. */
const QUALITY_LABELS = /** @type {const} */ ({ good: null, weak: "tile.weakLine", bad: "tile.badLine" });
/** Text key of the label for each value of `Participant.reduced`: a low layer, no video for lack of bandwidth, or no codec. */
const REDUCED_LABELS = /** @type {const} */ ({ small: "tile.yourLine", none: "tile.noPicture", codec: "tile.noCodec" });

/** Return the text key for a video that is not received in full. @param {Participant} who @param {"camera" | "screen"} source */
function reducedLabel(who, source) {
  const level = who.reduced?.[source];
  return level && (who.overloaded ? "tile.overloaded" : REDUCED_LABELS[level]);
}

/** Return the text key for sound or video that a tile lacks because of a limit. @param {Participant} who @param {boolean} isScreen */
function missingLabel(who, isScreen) {
  const media = missingMedia(who, isScreen);
  return media && /** @type {const} */ (`tile.${media}`);
}

/** @param {string} text an identity; similar ones, such as guest-2 and guest-3, get distant hues */
const hue = (text) => ([...text].reduce((sum, letter) => (sum * 31 + (letter.codePointAt(0) ?? 0)) % 360, 7) * 137) % 360;

/** Return a disc with the initials of a participant. @param {{identity: string, name: string}} who */
export function avatar({ identity, name }) {
  const disc = make("div", { className: "avatar", textContent: initials(name), ariaHidden: "true" });
  disc.style.setProperty("--hue", String(hue(identity)));
  return disc;
}

/** @param {{name: string, isYou: boolean}} who */
export const nameOf = ({ name, isYou }) => (isYou ? translate("tile.you", { name }) : isolated(name));

/** Base of both tiles: a video with its audio, a name plate, and a button to enlarge the tile. */
class Tile {
  video = make("video", { autoplay: true, playsInline: true });
  label = make("span", { className: "name", dir: "auto" }); // truncates a long name at its end in right-to-left scripts, too
  #problem = make("span", { className: "line" });
  plate = make("div", { className: "plate" }, this.label, this.#problem);
  enlarge = make("button", { type: "button", className: "enlarge" }, icon("enlarge"));
  #viewer = new Viewer(this.video);
  #earlyAudio = new EarlyAudio(this.video);

  /** @param {string} className @param {Participant} who @param {() => void} enlarge
   * @param {() => void} onResize called when the video starts or changes its shape */
  constructor(className, { peer, identity }, enlarge, onResize = () => {}) {
    this.peer = peer;
    this.element = make("li", { className }, this.video, this.plate, this.enlarge);
    Object.assign(this.element.dataset, { peer, identity });
    this.enlarge.onclick = enlarge;
    this.video.onresize = () => {
      this.element.dataset.shape = this.video.videoWidth > this.video.videoHeight ? "wide" : "tall";
      onResize();
    };
    this.unregisterSpeaker = playThroughSpeaker(this.video);
  }

  /** @param {string} text @param {import("./demo-language.js").Key | null} [problem] label for a problem with the video */
  setName(text, problem) {
    if (this.label.textContent !== text) Object.assign(this.label, { textContent: text, title: text });
    this.element.ariaLabel = text;
    this.enlarge.ariaLabel = translate("tile.enlarge", { name: text });
    showText(this.#problem, problem ? translate(problem) : "");
  }

  /** Put tracks into the video element, and return whether one is new. @param {Parameters<Viewer["put"]>} media */
  put(...media) {
    const hasNewTrack = this.#viewer.put(...media);
    this.#earlyAudio.update();
    return hasNewTrack;
  }

  /** @param {boolean} isLarge */
  setLarge(isLarge) {
    this.element.classList.toggle("large", isLarge);
    this.enlarge.setAttribute("aria-pressed", String(isLarge));
  }

  remove() {
    this.#viewer.end();
    this.#earlyAudio.end();
    this.unregisterSpeaker();
    this.video.srcObject = null;
  }
}

/** Time that a reaction is shown, in ms. */
const REACTION_MS = 4000;

export class CameraTile extends Tile {
  /** @type {HTMLElement | undefined} */ #reaction;
  #badge = make("span", { className: "badge", role: "img" }, icon("muted"));
  #note = make("span", { className: "note", hidden: true });
  #hand = withText(make("span", { className: "hand", hidden: true }), "tile.hand");
  #avatarName = "";

  /** @param {Participant} who @param {() => void} enlarge */
  constructor(who, enlarge) {
    super("tile", who, enlarge);
    if (who.isYou) this.element.dataset.self = "";
    this.video.muted = who.isYou;
    this.label.after(this.#badge);
    this.element.append(make("div", { className: "notes" }, this.#hand, this.#note));
  }

  /** @param {Participant} who @param {string} note about the connection; empty if all is well
   * @param {boolean} isFaded @returns {boolean} whether a new track has to be played */
  draw(who, note, isFaded) {
    const { dataset } = this.element;
    const problem = QUALITY_LABELS[who.quality ?? "good"] ?? reducedLabel(who, "camera");
    this.setName(nameOf(who), who.encrypted ? "tile.encrypted" : missingLabel(who, false) ?? problem);
    if (this.#avatarName !== who.name) {
      this.#avatarName = who.name;
      this.element.querySelector(".avatar")?.remove();
      this.element.prepend(avatar(who));
    }
    const hasNewTrack = this.put([...tracksOf(who, "microphone"), who.tracks.camera], who.cameras?.at(-1));
    dataset.microphone = who.on.microphone ? "on" : "off";
    dataset.camera = who.on.camera && who.tracks.camera ? "on" : "off";
    this.element.toggleAttribute("data-hand", Boolean(who.attributes.hand));
    this.element.toggleAttribute("data-speaks", who.speaks);
    this.element.classList.toggle("faded", isFaded);
    this.#badge.ariaLabel = this.#badge.title = translate("tile.muted");
    this.#badge.hidden = who.on.microphone || !who.sends; // an observer has no microphone to mute
    this.#hand.hidden = !who.attributes.hand;
    showText(this.#note, note);
    return hasNewTrack;
  }

  /** Show a reaction in place of the previous one. @param {string} reaction */
  react(reaction) {
    this.#reaction?.remove();
    const element = (this.#reaction = make("span", { className: "reaction", textContent: reaction, ariaHidden: "true" }));
    this.element.append(element);
    setTimeout(() => element.remove(), REACTION_MS);
  }
}

export class ScreenTile extends Tile {
  #loading = make("p", { className: "coming" });

  /** @param {Participant} who @param {() => void} enlarge @param {() => void} onResize */
  constructor(who, enlarge, onResize) {
    super("screen", who, enlarge, onResize);
    this.element.append(this.#loading);
    this.video.ondblclick = () => void this.element.requestFullscreen?.().catch(() => {});
  }

  /** Whether the first video frame has arrived. */
  get hasVideo() {
    return this.video.videoWidth > 0;
  }

  /** @param {Participant} who */
  draw(who) {
    const problem = missingLabel(who, true) ?? reducedLabel(who, "screen");
    this.setName(translate("tile.screen", { name: who.name }), problem);
    this.#loading.textContent = this.hasVideo ? "" : translate("tile.screenComes", { name: who.name });
    this.plate.hidden = this.enlarge.hidden = !this.hasVideo;
    return this.put([...tracksOf(who, "screenAudio"), who.tracks.screen]);
  }
}

/** Map from `Participant.id` to the view of a participant, such as a tile or a list row. A view is reused until its participant leaves.
 * @template {{element: HTMLElement, remove?: () => void}} View @extends {Map<string, View>} */
export class ParticipantViews extends Map {
  /** @param {HTMLElement} parent @param {(who: Participant) => View} create */
  constructor(parent, create) {
    super();
    this.parent = parent;
    this.create = create;
  }

  /** @param {Participant[]} people @param {(view: View, who: Participant) => void} draw */
  draw(people, draw) {
    const ids = new Set(people.map(({ id }) => id));
    for (const [id, view] of this) {
      if (ids.has(id)) continue;
      this.delete(id);
      view.remove?.();
      view.element.remove();
    }
    for (const who of people) {
      const view = this.get(who.id) ?? this.create(who);
      if (!this.has(who.id)) this.parent.append(view.element);
      this.set(who.id, view);
      draw(view, who);
    }
  }
}
