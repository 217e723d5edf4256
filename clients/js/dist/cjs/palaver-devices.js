"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Devices = exports.rememberSwitch = exports.DEVICE_KINDS = exports.DEVICES = void 0;
exports.mediaDevices = mediaDevices;
const palaver_emitter_js_1 = require("./palaver-emitter.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_playback_js_1 = require("./palaver-playback.js");
const palaver_simulcast_js_1 = require("./palaver-simulcast.js");
const palaver_storage_js_1 = require("./palaver-storage.js");
exports.DEVICES = ["microphone", "camera"];
exports.DEVICE_KINDS = [...exports.DEVICES, "speaker"];
const BROWSER_KINDS = { microphone: "audioinput", camera: "videoinput", speaker: "audiooutput" };
const STORAGE_KEY = "palaver.devices";
const rememberSwitch = (source, isOn) => (0, palaver_storage_js_1.store)(`palaver.off.${source}`, isOn ? "" : "off", "sessionStorage");
exports.rememberSwitch = rememberSwitch;
class Devices extends palaver_emitter_js_1.Emitter {
    tracks = {};
    chosen = loadChoices();
    options = { microphone: [], camera: [], speaker: [] };
    wanted = new Set(exports.DEVICES.filter((source) => !(0, palaver_storage_js_1.load)(`palaver.off.${source}`, "sessionStorage")));
    nameOf = (kind, n) => `${kind} ${n}`;
    #queue = Promise.resolve();
    #displaced = { microphone: new Set(), camera: new Set() };
    #updateOptions = () => void this.list();
    watch() {
        if (this.chosen.speaker)
            (0, palaver_playback_js_1.chooseSpeaker)(this.chosen.speaker);
        globalThis.navigator?.mediaDevices?.addEventListener?.("devicechange", this.#updateOptions);
        const unsubscribe = this.on("change", this.#updateOptions);
        this.#updateOptions();
        return () => {
            navigator.mediaDevices?.removeEventListener?.("devicechange", this.#updateOptions);
            unsubscribe();
        };
    }
    async list() {
        const found = (await globalThis.navigator?.mediaDevices?.enumerateDevices?.().catch(() => [])) ?? [];
        const optionsOf = (kind) => {
            const current = (kind !== "speaker" && this.tracks[kind]?.getSettings().deviceId) || this.chosen[kind];
            const devices = found.filter((device) => device.kind === BROWSER_KINDS[kind] && device.deviceId);
            return devices.map(({ deviceId: id, label }, n) => ({ id, label: label || this.nameOf(kind, n + 1), isChosen: current ? id === current : n === 0 }));
        };
        const speaker = (0, palaver_playback_js_1.canChooseSpeaker)() ? optionsOf("speaker") : [];
        this.options = { microphone: optionsOf("microphone"), camera: optionsOf("camera"), speaker };
        this.emit("options", this.options);
        return this.options;
    }
    choose(kind, id) {
        this.chosen[kind] = id;
        (0, palaver_storage_js_1.store)(STORAGE_KEY, JSON.stringify(this.chosen));
        if (kind === "speaker")
            (0, palaver_playback_js_1.chooseSpeaker)(id);
        else
            this.emit("chosen", { source: kind });
        this.#updateOptions();
    }
    open(sources) {
        for (const source of sources)
            this.wanted.add(source);
        return (this.#queue = this.#queue.then(() => this.#open(sources.filter((source) => !this.tracks[source]))));
    }
    adopt(source, track) {
        const { deviceId, groupId } = track.getSettings();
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
    close(sources = exports.DEVICES) {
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
                video: sources.includes("camera") && { ...exact("camera"), ...palaver_simulcast_js_1.CAMERA_CONSTRAINTS },
            });
        };
        const chosen = { ...this.chosen };
        const stream = await request(chosen).catch((error) => error.name === "OverconstrainedError" && sources.length === 1 ? request({}) : Promise.reject(error));
        if (sources.some((source) => chosen[source] !== this.chosen[source])) {
            for (const track of stream.getTracks())
                track.stop();
            return this.#getUserMedia(sources);
        }
        stream.getVideoTracks().forEach(palaver_simulcast_js_1.allowUpgrade);
        for (const track of stream.getTracks()) {
            const source = track.kind === "audio" ? "microphone" : "camera";
            if (!this.wanted.has(source))
                track.stop();
            else
                this.tracks[source] = track;
            track.onended = () => this.#onUnplugged(source, track);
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
exports.Devices = Devices;
function loadChoices() {
    try {
        return { ...JSON.parse((0, palaver_storage_js_1.load)(STORAGE_KEY)) };
    }
    catch {
        return {};
    }
}
function mediaDevices() {
    if (navigator.mediaDevices)
        return navigator.mediaDevices;
    throw new palaver_errors_js_1.PalaverError("browsers give a camera only to pages from https:// or localhost", "unsupported");
}
