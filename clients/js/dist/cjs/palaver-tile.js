"use strict";
var _a;
Object.defineProperty(exports, "__esModule", { value: true });
exports.PalaverTile = void 0;
const palaver_call_state_js_1 = require("./palaver-call-state.js");
const palaver_dom_js_1 = require("./palaver-dom.js");
const palaver_early_audio_js_1 = require("./palaver-early-audio.js");
const palaver_playback_js_1 = require("./palaver-playback.js");
const palaver_viewer_js_1 = require("./palaver-viewer.js");
const WORDS = {
    muted: "muted", small: "your line is weak", none: "no picture: your line is weak", codec: "your browser cannot play this video",
    overloaded: "video reduced: server overloaded", encrypted: "end-to-end encrypted: cannot be played here",
    unheard: "no sound: the call is too large", unseen: "no picture: the call is too large", weak: "weak line", bad: "bad line",
};
const STYLES = (0, palaver_dom_js_1.styleSheet)(`
:where(palaver-tile) { position: relative; display: block; overflow: hidden; aspect-ratio: 16 / 9; color: var(--palaver-text, #fff);
  border-radius: var(--palaver-radius, 0.5rem); font: 1rem system-ui, sans-serif;
  background: var(--palaver-tile, color-mix(in srgb, var(--palaver-text, #fff) 14%, var(--palaver-background, #12181f))) }
:where(palaver-tile[part~=speaking]) { outline: 3px solid var(--palaver-accent, #3fb27f) }
:where(palaver-tile[part~=away]) { opacity: 0.5 }
:where(palaver-tile > video) { position: absolute; inset: 0; width: 100%; height: 100%; object-fit: cover }
:where(palaver-tile[part~=screen] > video) { object-fit: contain }
:where(palaver-tile[part~=you] > video) { transform: scaleX(-1) }
:where(palaver-tile:not([part~=camera], [part~=screen]) > video) { visibility: hidden }
:where(palaver-tile > [part=face]) { position: absolute; inset: 0; margin: auto; height: min(6rem, 50%); aspect-ratio: 1; display: grid;
  place-content: center; border-radius: 50%; font-size: 1.6rem; background: color-mix(in srgb, currentColor 14%, transparent) }
:where(palaver-tile > [part=face]:empty) { display: none }
:where(palaver-tile > [part=plate]) { position: absolute; left: 0.4rem; bottom: 0.4rem; max-width: calc(100% - 0.8rem);
  display: flex; gap: 0.4rem; padding: 0.15rem 0.5rem; border-radius: 0.3rem; background: #000a; color: #fff; font-size: 0.875rem;
  box-sizing: border-box }
:where(palaver-tile [part=name]) { display: block; overflow: hidden; text-overflow: ellipsis; white-space: nowrap }
:where(palaver-tile :is([part=muted], [part=line])) { opacity: 0.7 }
:where(palaver-tile[hidden], palaver-tile [hidden]) { display: none }
`);
class PalaverTile extends palaver_dom_js_1.ElementBase {
    static words = WORDS;
    #who = null;
    #video;
    #viewer;
    #earlyAudio;
    #isAudioBlocked = false;
    #stopWaiting;
    #unregisterSpeaker;
    get who() {
        return this.#who;
    }
    set who(who) {
        this.#who = who;
        this.#draw();
    }
    connectedCallback() {
        (0, palaver_dom_js_1.adopt)(this, STYLES);
        (0, palaver_dom_js_1.upgradeProperty)(this, "who");
        this.#draw();
        if (this.#video?.srcObject)
            void this.#play();
    }
    disconnectedCallback() {
        this.#endWait();
        this.#viewer?.end();
        this.#earlyAudio?.end();
        this.#unregisterSpeaker?.();
        this.#viewer = this.#unregisterSpeaker = undefined;
    }
    #draw() {
        const who = this.#who;
        if (!who || !this.isConnected)
            return;
        const { words } = this.constructor;
        const isScreen = this.hasAttribute("screen");
        const video = (this.#video ??= this.#build());
        this.#part("face").textContent = isScreen ? "" : (0, palaver_dom_js_1.initials)(who.name);
        Object.assign(this.#part("name"), { textContent: who.name, title: who.name });
        this.#part("muted").hidden = isScreen || who.on.microphone;
        const level = who.reduced?.[isScreen ? "screen" : "camera"];
        const reduced = who.encrypted ? "encrypted" : (0, palaver_dom_js_1.missingMedia)(who, isScreen) ?? (level && who.overloaded ? "overloaded" : level);
        const problem = reduced ?? (who.quality === "good" ? undefined : who.quality);
        Object.assign(this.#part("line"), { hidden: !problem, textContent: problem ? words[problem] : "" });
        const shown = isScreen ? undefined : who.cameras?.at(-1);
        const [camera, screen] = [shown ? shown.track : who.tracks.camera, who.tracks.screen];
        video.muted = who.isYou || this.#isAudioBlocked;
        const parts = {
            tile: true, screen: isScreen, you: who.isYou && !isScreen, speaking: who.speaks && !isScreen, muted: !who.on.microphone,
            camera: who.on.camera && camera !== undefined, away: who.suspended,
        };
        for (const [part, isPresent] of Object.entries(parts))
            this.part.toggle(part, isPresent);
        const tracks = isScreen ? [screen, ...(0, palaver_call_state_js_1.tracksOf)(who, "screenAudio")] : [camera, ...(0, palaver_call_state_js_1.tracksOf)(who, "microphone")];
        this.#unregisterSpeaker ??= (0, palaver_playback_js_1.playThroughSpeaker)(video);
        const hasNewTrack = (this.#viewer ??= new palaver_viewer_js_1.Viewer(video)).put(tracks, shown);
        if (hasNewTrack)
            void this.#play();
        (this.#earlyAudio ??= new palaver_early_audio_js_1.EarlyAudio(video)).update();
    }
    #part(name) {
        return this.querySelector(`[part=${name}]`);
    }
    #build() {
        const video = (0, palaver_dom_js_1.make)("video", "video");
        Object.assign(video, { autoplay: true, playsInline: true });
        const name = (0, palaver_dom_js_1.make)("span", "name");
        name.dir = "auto";
        this.prepend((0, palaver_dom_js_1.make)("span", "face"), video, (0, palaver_dom_js_1.make)("span", "plate", "", name, (0, palaver_dom_js_1.make)("span", "muted", _a.words.muted), (0, palaver_dom_js_1.make)("span", "line")));
        return video;
    }
    async #play() {
        const video = this.#video;
        try {
            await video?.play();
            if (!this.#isAudioBlocked)
                this.#endWait();
        }
        catch (error) {
            if (error.name !== "NotAllowedError" || this.#isAudioBlocked || !this.isConnected)
                return;
            this.#setAudioBlocked(true);
            this.#stopWaiting ??= (0, palaver_dom_js_1.onGesture)(() => {
                this.#setAudioBlocked(false);
                void this.#play();
            });
            await video?.play().catch(() => { });
        }
    }
    #endWait() {
        this.#stopWaiting?.();
        this.#stopWaiting = undefined;
    }
    #setAudioBlocked(isBlocked) {
        this.#isAudioBlocked = isBlocked;
        if (this.#video)
            this.#video.muted = isBlocked || this.#who?.isYou === true;
    }
}
exports.PalaverTile = PalaverTile;
_a = PalaverTile;
(0, palaver_dom_js_1.defineElement)("palaver-tile", PalaverTile);
