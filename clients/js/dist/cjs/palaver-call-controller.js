"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.CallController = exports.INITIAL_VIEW = void 0;
exports.splitByCamera = splitByCamera;
const palaver_absence_js_1 = require("./palaver-absence.js");
const palaver_call_js_1 = require("./palaver-call.js");
const palaver_chat_js_1 = require("./palaver-chat.js");
const palaver_device_publisher_js_1 = require("./palaver-device-publisher.js");
const palaver_devices_js_1 = require("./palaver-devices.js");
const palaver_emitter_js_1 = require("./palaver-emitter.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_guests_js_1 = require("./palaver-guests.js");
const palaver_media_js_1 = require("./palaver-media.js");
const palaver_js_1 = require("./palaver.js");
exports.INITIAL_VIEW = {
    state: "idle", error: null, problem: null, participants: [], you: null, tiles: [], screens: [], recorded: false,
    audience: 0, messages: [], guests: [], options: { microphone: [], camera: [], speaker: [] }, absence: null,
};
class CallController extends palaver_emitter_js_1.Emitter {
    devices;
    client;
    view;
    chat;
    guests;
    #options;
    #media = null;
    #hasLeft = false;
    #cleanups;
    constructor(options, devices = new palaver_devices_js_1.Devices(), client = new palaver_js_1.Palaver(options.url)) {
        super();
        this.devices = devices;
        this.client = client;
        this.#options = options;
        this.chat = new palaver_chat_js_1.Chat(client);
        this.guests = new palaver_guests_js_1.WaitingGuests(client);
        this.view = { ...exports.INITIAL_VIEW, options: devices.options };
        for (const change of ["message", "deleted"])
            this.chat.on(change, () => this.#update({ messages: this.chat.messages }));
        this.guests.on("change", (guests) => this.#update({ guests }));
        this.#cleanups = [
            devices.on("problem", ({ error, missing }) => this.#update({ problem: error.reason ? error : noDeviceError(missing, error) })),
            devices.on("options", (options) => this.#update({ options })),
            devices.watch(),
            (0, palaver_absence_js_1.watchAbsence)(client, (reason) => this.#media || this.#closePreview(reason)),
            client.on("youRole", () => this.#update({})),
            client.on("state", ({ state, error = null }) => {
                if (state === "closed")
                    this.#end(this.#hasLeft ? null : error);
                else if (state === "waiting")
                    this.#onWaiting(error);
                else if (state !== "connecting" || this.view.state === "idle")
                    this.#onState(state);
            }),
        ];
    }
    get call() {
        return this.#media?.call ?? null;
    }
    get #activeDevices() {
        const you = this.call?.state.participants[0];
        return palaver_devices_js_1.DEVICES.filter((device) => (you ? you.on[device] : this.#options[device] !== false && this.devices.wanted.has(device)));
    }
    async join() {
        const { room, token, name, attributes, call } = this.#options;
        setTimeout(palaver_call_js_1.prepareConnections);
        await this.client.join({ room, token, name: name || undefined, attributes, call, wait: true }).catch(() => { });
    }
    setToken(token) {
        this.#options = { ...this.#options, token };
        this.client.setToken(token);
    }
    #onWaiting(error) {
        const state = error?.reason === "room_locked" ? "knocking" : "waiting";
        const problem = state === "waiting" ? error : null;
        const causeOf = (problem) => problem?.data?.busy ?? problem?.reason;
        if (state !== this.view.state || (problem && causeOf(problem) !== causeOf(this.view.problem)))
            this.#update({ state, problem });
    }
    #closePreview(reason) {
        const sources = this.#activeDevices;
        this.devices.close();
        if (sources.length > 0)
            this.#update({ absence: { reason, sources } });
    }
    async confirmDevices(turnOn) {
        const sources = (turnOn && this.view.absence?.sources) || [];
        this.#update({ absence: null });
        await (this.#media ? Promise.all(sources.map((source) => this.toggle(source))) : this.devices.open(sources));
    }
    #onState(state) {
        if (state === "joined" && !this.#media) {
            this.#update({ problem: null });
            this.#startCall(this.#activeDevices);
        }
        this.#update({ state });
    }
    #startCall(wanted) {
        const call = this.makeCall();
        const publisher = this.makePublisher(call);
        this.#media = { call, publisher };
        call.on("problem", ({ error }) => {
            if (error.reason === "other_call")
                this.#startCall(this.#stopCall());
            else
                this.#update({ problem: error });
        });
        const clearProblemOf = (peer) => this.view.problem?.peer === peer && this.#update({ problem: null });
        call.on("connection", ({ peer, state }) => state === "connected" && clearProblemOf(peer));
        call.listen({ peerLeft: ({ peer }) => clearProblemOf(peer) });
        call.on("absence", ({ reason, sources }) => this.#update({ absence: { reason, sources: sources.filter((source) => source !== "screenAudio") } }));
        call.on("state", ({ participants, recorded, audience }) => {
            if (participants === this.view.participants && recorded === this.view.recorded && audience === this.view.audience)
                return;
            for (const device of palaver_devices_js_1.DEVICES)
                if (call.local.has(device))
                    (0, palaver_devices_js_1.rememberSwitch)(device, participants[0]?.on[device] === true);
            const absence = Object.values(participants[0]?.on ?? {}).includes(true) ? null : this.view.absence;
            this.#update({ ...groupParticipants(participants), recorded, audience, absence });
        });
        this.emit("call", this.#media);
        call.start({ videos: this.#options.videos ?? "auto" });
        call.state.changed();
        void publisher.open(wanted.filter((device) => this.maySend(device)));
    }
    makeCall() {
        return (0, palaver_media_js_1.callOf)(this.client);
    }
    makePublisher(call) {
        return new palaver_device_publisher_js_1.DevicePublisher(call, this.devices);
    }
    maySend(source) {
        const { role = "observer", grants = {} } = this.client.you ?? {};
        const sources = grants["canPublishSources"];
        const isListed = !Array.isArray(sources) || sources.length === 0 || sources.includes(source);
        return role !== "observer" && grants["canPublish"] !== false && !grants["hidden"] && isListed;
    }
    async toggle(source) {
        if (this.view.problem && this.view.state !== "waiting")
            this.#update({ problem: null });
        if (this.#media)
            await this.#media.publisher.toggle(source);
        else if (this.view.state !== "closed")
            await this.#toggleBeforeJoin(source);
    }
    async #toggleBeforeJoin(source) {
        if (source === "screen")
            return this.#update({ problem: new palaver_errors_js_1.PalaverError("join first to share your screen", "wrong_state") });
        if (this.#activeDevices.includes(source))
            return this.devices.close([source]);
        this.#options = { ...this.#options, [source]: true };
        this.#cleanups.push(() => this.devices.close([source]));
        await this.devices.open([source]);
    }
    async leave() {
        this.#hasLeft = true;
        this.#end(null);
        await this.client.leave();
    }
    #stopCall() {
        if (!this.#media)
            return [];
        const [devices, wanted] = [this.devices, this.#activeDevices];
        this.#media.publisher.end();
        this.#media.call.close();
        this.#media = null;
        devices.close();
        void devices.open([]).then(() => {
            for (const device of wanted)
                devices.wanted.add(device);
            devices.emit("change", {});
        });
        return wanted;
    }
    #end(error) {
        if (this.view.state === "closed")
            return;
        this.#stopCall();
        for (const cleanup of this.#cleanups)
            cleanup();
        this.#update({ ...exports.INITIAL_VIEW, state: "closed", error, messages: this.view.messages, options: this.view.options });
    }
    #update(change) {
        this.view = { ...this.view, ...change };
        this.emit("view", this.view);
    }
}
exports.CallController = CallController;
const noDeviceError = (missing, { message, name }) => new palaver_errors_js_1.PalaverError(`the browser gives no ${missing.join(" and no ")}: ${message || name}`, "no_device");
function splitByCamera(who) {
    if (!who.cameras || who.cameras.length < 2)
        return [who];
    return who.cameras.map((camera, index) => {
        const video = camera.track && { camera: camera.track };
        const entry = { ...who, cameras: [camera], reduced: { ...(camera.reduced && { camera: camera.reduced }) } };
        const { camera: _newest, ...others } = who.tracks;
        if (index === 0)
            return { ...entry, tracks: { ...others, ...video } };
        const name = `${who.name} (${camera.label || index + 1})`;
        return { ...entry, id: `${who.id} ${camera.id}`, name, speaks: false, tracks: { ...video }, more: [] };
    });
}
const groupParticipants = (participants) => ({
    participants,
    you: participants.find(({ isYou }) => isYou) ?? null,
    tiles: participants.flatMap(splitByCamera),
    screens: participants.filter(({ isYou, on, tracks }) => !isYou && on.screen && tracks.screen),
});
