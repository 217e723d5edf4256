/** Microphone, camera and speaker of this machine: the available devices, the chosen ones, and the open tracks. */
import { Emitter } from "./palaver-emitter.js";
import { PalaverError } from "./palaver-errors.js";
import { canChooseSpeaker, chooseSpeaker } from "./palaver-playback.js";
import { allowUpgrade, CAMERA_CONSTRAINTS } from "./palaver-simulcast.js";
import { store, load } from "./palaver-storage.js";
export const DEVICES = ["microphone", "camera"];
export const DEVICE_KINDS = [...DEVICES, "speaker"];
/** `MediaDeviceInfo.kind` of each kind of device. */
const BROWSER_KINDS = { microphone: "audioinput", camera: "videoinput", speaker: "audiooutput" };
/** Key of the chosen devices in localStorage. */
const STORAGE_KEY = "palaver.devices";
/** Store the position of a device's switch for this tab, so that a reload or another call does not turn the device on. */
export const rememberSwitch = (source, isOn) => store(`palaver.off.${source}`, isOn ? "" : "off", "sessionStorage");
/** Manager of the local microphone, camera and speaker. Opens and closes tracks, and remembers the user's choice of devices. */
export class Devices extends Emitter {
    tracks = {};
    /** Device ids that the user has chosen, stored in the browser. */
    chosen = loadChoices();
    options = { microphone: [], camera: [], speaker: [] };
    /** Devices that are switched on, whether or not their tracks are open yet. A track that arrives for any other device is stopped. */
    wanted = new Set(DEVICES.filter((source) => !load(`palaver.off.${source}`, "sessionStorage")));
    /** Return the label for the nth device of a kind while the browser hides the real name. */
    nameOf = (kind, n) => `${kind} ${n}`;
    #queue = Promise.resolve();
    /** Tracks that `adopt` has displaced. The application may still use them, so they stay open until their source is closed. */
    #displaced = { microphone: new Set(), camera: new Set() };
    #updateOptions = () => void this.list();
    /** Keep `options` up to date. Return a function that stops the updates. */
    watch() {
        if (this.chosen.speaker)
            chooseSpeaker(this.chosen.speaker);
        globalThis.navigator?.mediaDevices?.addEventListener?.("devicechange", this.#updateOptions);
        const unsubscribe = this.on("change", this.#updateOptions);
        this.#updateOptions();
        return () => {
            navigator.mediaDevices?.removeEventListener?.("devicechange", this.#updateOptions);
            unsubscribe();
        };
    }
    /** Update `options` and return them. Browsers reveal the names of devices after the user has allowed access to one. */
    async list() {
        const found = (await globalThis.navigator?.mediaDevices?.enumerateDevices?.().catch(() => [])) ?? [];
        const optionsOf = (kind) => {
            const current = (kind !== "speaker" && this.tracks[kind]?.getSettings().deviceId) || this.chosen[kind];
            const devices = found.filter((device) => device.kind === BROWSER_KINDS[kind] && device.deviceId);
            return devices.map(({ deviceId: id, label }, n) => ({ id, label: label || this.nameOf(kind, n + 1), isChosen: current ? id === current : n === 0 }));
        };
        const speaker = canChooseSpeaker() ? optionsOf("speaker") : [];
        this.options = { microphone: optionsOf("microphone"), camera: optionsOf("camera"), speaker };
        this.emit("options", this.options);
        return this.options;
    }
    /** Choose a device and store the choice in the browser. Emit `chosen` for a microphone or camera; a speaker is applied at once. */
    choose(kind, id) {
        this.chosen[kind] = id;
        store(STORAGE_KEY, JSON.stringify(this.chosen));
        if (kind === "speaker")
            chooseSpeaker(id);
        else
            this.emit("chosen", { source: kind });
        this.#updateOptions();
    }
    /**
     * Open devices with one `getUserMedia` request, or separately if that request fails. Never rejects: failures are emitted as `problem`.
     */
    open(sources) {
        for (const source of sources)
            this.wanted.add(source);
        return (this.#queue = this.#queue.then(() => this.#open(sources.filter((source) => !this.tracks[source]))));
    }
    /**
     * Take over a track that the application has opened, so that `close` stops the track and `open` opens the same device again. Return
     * false, and change nothing, for a track that does not come from a device, such as that of a canvas.
     */
    adopt(source, track) {
        const { deviceId, groupId } = track.getSettings();
        // Chromium gives synthetic tracks a `deviceId`, too, but no `groupId`.
        if (!deviceId || !(groupId || this.options[source].some(({ id }) => id === deviceId)))
            return false;
        if (this.tracks[source])
            this.#displaced[source].add(this.tracks[source]);
        this.tracks[source] = track;
        this.chosen[source] = deviceId;
        this.wanted.add(source);
        track.addEventListener("ended", () => this.#onUnplugged(source, track));
        this.emit("change", {});
        return true;
    }
    /** Stop the tracks of devices, which also turns off the light of a camera. */
    close(sources = DEVICES) {
        for (const source of sources) {
            this.wanted.delete(source);
            for (const track of [this.tracks[source], ...this.#displaced[source]])
                track?.stop();
            this.#displaced[source].clear();
            delete this.tracks[source];
        }
        this.emit("change", {});
    }
    async #open(sources) {
        if (sources.length === 0)
            return;
        const tryOpen = (wanted) => this.#getUserMedia(wanted).then(() => [], (error) => wanted.map((source) => ({ source, error })));
        let failures = await tryOpen(sources);
        if (failures.length > 1)
            failures = [...(await tryOpen(["microphone"])), ...(await tryOpen(["camera"]))];
        const missing = failures.map(({ source }) => source);
        for (const source of missing)
            this.wanted.delete(source);
        this.emit("change", {});
        if (failures[0])
            this.emit("problem", { error: failures[0].error, missing });
    }
    async #getUserMedia(sources) {
        const request = (ids) => {
            const exact = (source) => ids[source] && { deviceId: { exact: ids[source] } };
            return mediaDevices().getUserMedia({
                audio: sources.includes("microphone") && { ...exact("microphone") },
                video: sources.includes("camera") && { ...exact("camera"), ...CAMERA_CONSTRAINTS },
            });
        };
        const chosen = { ...this.chosen };
        // Use the default for a missing device, once `#open` asks for it alone. (Chromium ignores an `ideal` microphone, hence `exact`.)
        const stream = await request(chosen).catch((error) => error.name === "OverconstrainedError" && sources.length === 1 ? request({}) : Promise.reject(error));
        if (sources.some((source) => chosen[source] !== this.chosen[source])) { // the user has chosen another device meanwhile
            for (const track of stream.getTracks())
                track.stop();
            return this.#getUserMedia(sources);
        }
        stream.getVideoTracks().forEach(allowUpgrade);
        for (const track of stream.getTracks()) {
            const source = track.kind === "audio" ? "microphone" : "camera";
            if (!this.wanted.has(source))
                track.stop();
            else
                this.tracks[source] = track;
            track.onended = () => this.#onUnplugged(source, track); // `ended` does not fire after stop()
        }
    }
    #onUnplugged(source, track) {
        if (this.tracks[source] !== track)
            return;
        delete this.tracks[source];
        this.emit("change", {});
        this.emit("lost", { source });
    }
}
function loadChoices() {
    try {
        return { ...JSON.parse(load(STORAGE_KEY)) };
    }
    catch {
        return {}; // the browser stores nothing, or the stored text is damaged
    }
}
export function mediaDevices() {
    if (navigator.mediaDevices)
        return navigator.mediaDevices;
    throw new PalaverError("browsers give a camera only to pages from https:// or localhost", "unsupported");
}
