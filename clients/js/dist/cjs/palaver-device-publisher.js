"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.DevicePublisher = exports.canShareScreen = void 0;
const palaver_absence_js_1 = require("./palaver-absence.js");
const palaver_audio_level_js_1 = require("./palaver-audio-level.js");
const palaver_devices_js_1 = require("./palaver-devices.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const SCREEN_CONSTRAINTS = {
    video: { frameRate: { ideal: 15 } },
    audio: { channelCount: { ideal: 2 }, echoCancellation: false, noiseSuppression: false, autoGainControl: false },
};
const canShareScreen = () => Boolean(globalThis.navigator?.mediaDevices?.getDisplayMedia);
exports.canShareScreen = canShareScreen;
class DevicePublisher {
    call;
    devices;
    cleanups;
    #screenTracks = {};
    #isEnded = false;
    #speech = new palaver_audio_level_js_1.SpeechReporter((params) => this.call.client.call("audioLevel", params));
    #queues = new Map();
    constructor(call, devices) {
        this.call = call;
        this.devices = devices;
        this.cleanups = [
            devices.on("lost", ({ source }) => void this.#enqueue(source, () => this.onUnplugged(source))),
            devices.on("chosen", ({ source }) => void this.#switchDevice(source)),
            call.client.on("youMuted", ({ producers = [] }) => {
                for (const source of palaver_devices_js_1.DEVICES) {
                    const local = call.local.get(source);
                    if (local && !local.muted && producers.includes(local.producer))
                        void this.#enqueue(source, () => this.#mute(source));
                }
            }),
            (0, palaver_absence_js_1.watchAbsence)(call.client, () => this.#releaseDevices()),
            call.on("unpublished", ({ source }) => this.#stopTrack(source)),
            call.on("state", () => this.#adoptReplacements()),
            call.on("connection", () => this.#speech.reset()),
            call.client.on("state", () => this.#speech.reset()),
        ];
    }
    async open(sources) {
        await this.devices.open(sources);
        if (this.#isEnded)
            return;
        const { tracks } = this.devices;
        const unpublished = sources.filter((source) => tracks[source] && !this.call.local.has(source));
        await this.call.publish(Object.fromEntries(unpublished.map((source) => [source, tracks[source]])));
        if (unpublished.includes("microphone"))
            this.#reportSpeech();
        const refused = unpublished.filter((source) => !this.call.local.has(source));
        if (refused.length > 0 && !this.#isEnded)
            this.devices.close(refused);
    }
    toggle(source, isOn) {
        return this.#enqueue(source, async () => {
            const local = this.call.local.get(source);
            if (isOn !== undefined && local?.muted !== isOn)
                return;
            if (source === "screen")
                await (local ? this.#stopSharing() : this.#startSharing());
            else if (!local)
                await this.open([source]);
            else if (!local.muted && !local.held)
                await this.#mute(source);
            else
                await this.#unmute(source);
        });
    }
    #switchDevice(source) {
        return this.#enqueue(source, async () => {
            if (!this.devices.wanted.has(source))
                return;
            this.devices.close([source]);
            await this.#reopen(source);
        });
    }
    #releaseDevices() {
        this.devices.close(palaver_devices_js_1.DEVICES.filter((source) => !this.call.local.has(source)));
        this.#closeCamera();
        void this.#stopSharing();
    }
    end() {
        this.#isEnded = true;
        for (const cleanup of this.cleanups)
            cleanup();
        this.#stopScreenTracks();
    }
    async onUnplugged(source) {
        if (!this.call.local.has(source))
            return false;
        const isReplaced = await this.#reopen(source);
        if (!isReplaced)
            await this.call.unpublish(source);
        return isReplaced;
    }
    onUnmuteDenied(source) {
        throw new palaver_errors_js_1.PalaverError(`only a moderator can turn your ${source} on again`, "forbidden");
    }
    onShareFailed(error) {
        if (error.name !== "NotAllowedError")
            throw error;
    }
    #enqueue(source, step) {
        const done = (this.#queues.get(source) ?? Promise.resolve()).then(async () => {
            if (!this.#isEnded)
                await step();
        }).catch((error) => this.call.problem(error));
        this.#queues.set(source, done);
        return done;
    }
    #adoptReplacements() {
        for (const source of palaver_devices_js_1.DEVICES) {
            const track = this.#foreignTrack(source);
            if (track && this.devices.adopt(source, track) && source === "microphone")
                this.#reportSpeech();
        }
    }
    #foreignTrack(source) {
        const track = this.call.local.get(source)?.track;
        return track?.readyState === "live" && track !== this.devices.tracks[source] ? track : undefined;
    }
    #stopTrack(source) {
        if (source === "microphone" || source === "camera")
            this.devices.close([source]);
        else
            this.#screenTracks[source]?.stop();
    }
    async #mute(source) {
        const muted = this.call.setMuted(source, true);
        if (source === "camera")
            this.#closeCamera();
        await muted;
    }
    #closeCamera() {
        if (!this.#foreignTrack("camera"))
            this.devices.close(["camera"]);
    }
    async #unmute(source) {
        if (this.devices.tracks[source]?.readyState === "ended")
            this.devices.close([source]);
        if (this.call.local.get(source)?.track.readyState !== "live" && !(await this.#reopen(source)))
            return;
        if (await this.call.setMuted(source, false))
            return;
        await this.#mute(source);
        this.onUnmuteDenied(source);
    }
    async #reopen(source) {
        await this.devices.open([source]);
        const track = this.devices.tracks[source];
        if (!track || this.#isEnded)
            return false;
        await this.call.replace(source, track);
        if (source === "microphone")
            this.#reportSpeech();
        return true;
    }
    async #startSharing() {
        const devices = (0, palaver_devices_js_1.mediaDevices)();
        if (!(0, exports.canShareScreen)())
            throw new palaver_errors_js_1.PalaverError("this browser cannot share a screen", "unsupported");
        const stream = await devices.getDisplayMedia(SCREEN_CONSTRAINTS).catch((error) => this.onShareFailed(error));
        if (!stream)
            return;
        const [screen, screenAudio] = [stream.getVideoTracks()[0], stream.getAudioTracks()[0]];
        this.#screenTracks = { screen, screenAudio };
        screen?.addEventListener("ended", () => void this.#enqueue("screen", () => this.#stopSharing()));
        if (!this.#isEnded)
            await this.call.publish(this.#screenTracks);
        if (this.#isEnded || !this.call.local.has("screen"))
            this.#stopScreenTracks();
    }
    async #stopSharing() {
        this.#stopScreenTracks();
        await Promise.all([this.call.unpublish("screen"), this.call.unpublish("screenAudio")]);
    }
    #stopScreenTracks() {
        for (const track of Object.values(this.#screenTracks))
            track?.stop();
    }
    #reportSpeech() {
        if (this.#isEnded)
            return;
        const onLevel = (level) => {
            const local = this.call.local.get("microphone");
            if (local && !local.muted && !local.held && !this.#isEnded)
                this.#speech.onLevel(level);
        };
        if (this.devices.tracks.microphone)
            (0, palaver_audio_level_js_1.watchLevel)(this.devices.tracks.microphone, onLevel);
    }
}
exports.DevicePublisher = DevicePublisher;
