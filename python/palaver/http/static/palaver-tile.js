/** `<palaver-tile>`: one participant with video, audio, name and mute state, or the screen that a participant shares. */
var _a;
import { tracksOf } from "./palaver-call-state.js";
import { adopt, defineElement, ElementBase, initials, make, missingMedia, onGesture, styleSheet, upgradeProperty } from "./palaver-dom.js";
import { EarlyAudio } from "./palaver-early-audio.js";
import { playThroughSpeaker } from "./palaver-playback.js";
import { Viewer } from "./palaver-viewer.js";
/** User-visible texts of a tile. `small`, `none` and `codec` label the values of `Participant.reduced`. */
const WORDS = {
    muted: "muted", small: "your line is weak", none: "no picture: your line is weak", codec: "your browser cannot play this video",
    overloaded: "video reduced: server overloaded", encrypted: "end-to-end encrypted: cannot be played here",
    unheard: "no sound: the call is too large", unseen: "no picture: the call is too large", weak: "weak line", bad: "bad line",
};
const STYLES = styleSheet(`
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
/**
 * `<palaver-tile>` element, which plays one participant's video and audio and shows the name. Set the property `who` to the participant
 * again after each change. The content is in the light DOM, so page styles apply.
 */
export class PalaverTile extends ElementBase {
    static words = WORDS;
    #who = null;
    #video;
    #viewer;
    #earlyAudio;
    /** Whether the browser blocks audio until the next tap, click or key press. */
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
        adopt(this, STYLES);
        upgradeProperty(this, "who");
        this.#draw();
        if (this.#video?.srcObject)
            void this.#play(); // moving an element within the page pauses its video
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
        this.#part("face").textContent = isScreen ? "" : initials(who.name);
        Object.assign(this.#part("name"), { textContent: who.name, title: who.name });
        this.#part("muted").hidden = isScreen || who.on.microphone;
        const level = who.reduced?.[isScreen ? "screen" : "camera"];
        const reduced = who.encrypted ? "encrypted" : missingMedia(who, isScreen) ?? (level && who.overloaded ? "overloaded" : level);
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
        const tracks = isScreen ? [screen, ...tracksOf(who, "screenAudio")] : [camera, ...tracksOf(who, "microphone")];
        this.#unregisterSpeaker ??= playThroughSpeaker(video);
        const hasNewTrack = (this.#viewer ??= new Viewer(video)).put(tracks, shown);
        if (hasNewTrack)
            void this.#play();
        (this.#earlyAudio ??= new EarlyAudio(video)).update();
    }
    #part(name) {
        return this.querySelector(`[part=${name}]`);
    }
    #build() {
        const video = make("video", "video");
        Object.assign(video, { autoplay: true, playsInline: true });
        const name = make("span", "name");
        name.dir = "auto"; // truncates a long name at its end in right-to-left scripts, too
        this.prepend(make("span", "face"), video, make("span", "plate", "", name, make("span", "muted", _a.words.muted), make("span", "line")));
        return video;
    }
    /** Play the tracks. If the browser blocks audio, play only the video until a gesture allows both. */
    async #play() {
        const video = this.#video;
        try {
            await video?.play();
            if (!this.#isAudioBlocked)
                this.#endWait();
        }
        catch (error) {
            if (error.name !== "NotAllowedError" || this.#isAudioBlocked || !this.isConnected)
                return; // new track, or tile removed
            this.#setAudioBlocked(true);
            this.#stopWaiting ??= onGesture(() => {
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
_a = PalaverTile;
defineElement("palaver-tile", PalaverTile);
