"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Visit = exports.NOBODY = void 0;
const palaver_call_js_1 = require("./palaver-call.js");
const palaver_chat_js_1 = require("./palaver-chat.js");
const palaver_devices_js_1 = require("./palaver-devices.js");
const palaver_emitter_js_1 = require("./palaver-emitter.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_guests_js_1 = require("./palaver-guests.js");
const palaver_media_js_1 = require("./palaver-media.js");
const palaver_sending_js_1 = require("./palaver-sending.js");
const palaver_js_1 = require("./palaver.js");
exports.NOBODY = {
    state: "idle", error: null, problem: null, participants: [], you: null, screens: [], recorded: false,
    messages: [], guests: [], options: { microphone: [], camera: [], speaker: [] },
};
class Visit extends palaver_emitter_js_1.Emitter {
    devices;
    client;
    view;
    chat;
    guests;
    #where;
    #media = null;
    #hasLeft = false;
    #ears;
    constructor(where, devices = new palaver_devices_js_1.Devices(), client = new palaver_js_1.Palaver(where.url)) {
        super();
        this.devices = devices;
        this.client = client;
        this.#where = where;
        this.chat = new palaver_chat_js_1.Chat(client);
        this.guests = new palaver_guests_js_1.WaitingGuests(client);
        this.view = { ...exports.NOBODY, options: devices.options };
        this.chat.on("message", () => this.#show({ messages: this.chat.messages }));
        this.guests.on("change", (guests) => this.#show({ guests }));
        this.#ears = [
            devices.on("problem", ({ error, missing }) => this.#show({ problem: error.reason ? error : noDevice(missing, error) })),
            devices.on("options", (options) => this.#show({ options })),
            devices.watch(),
            client.on("youRole", () => this.#show({})),
            client.on("state", ({ state, error = null }) => {
                if (state === "closed")
                    this.#end(this.#hasLeft ? null : error);
                else if (state === "waiting")
                    this.#wait(error);
                else if (state !== "connecting" || this.view.state === "idle")
                    this.#enter(state);
            }),
        ];
    }
    get call() {
        return this.#media?.call ?? null;
    }
    async join() {
        const { room, token, name, attributes, call } = this.#where;
        setTimeout(palaver_call_js_1.prepareConnections);
        await this.client.join({ room, token, name: name || undefined, attributes, call, wait: true }).catch(() => { });
    }
    setToken(token) {
        this.#where = { ...this.#where, token };
        this.client.setToken(token);
    }
    #wait(error) {
        const state = error?.reason === "room_locked" ? "knocking" : "waiting";
        const problem = state === "waiting" ? error : null;
        if (state !== this.view.state || problem?.reason !== this.view.problem?.reason)
            this.#show({ state, problem });
    }
    #enter(state) {
        if (state === "joined" && !this.#media) {
            this.#show({ problem: null });
            this.#begin(palaver_devices_js_1.DEVICES.filter((device) => this.#where[device] !== false && this.devices.wanted.has(device)));
        }
        this.#show({ state });
    }
    #begin(wanted) {
        const call = this.makeCall();
        const sending = this.makeSending(call);
        this.#media = { call, sending };
        call.on("problem", ({ error }) => {
            if (error.reason === "other_call")
                this.#beginAgain();
            else
                this.#show({ problem: error });
        });
        call.on("state", ({ participants, recorded }) => {
            if (participants !== this.view.participants || recorded !== this.view.recorded)
                this.#show({ ...sorted(participants), recorded });
        });
        this.emit("call", this.#media);
        call.start();
        call.state.changed();
        void sending.open(wanted.filter((device) => this.maySend(device)));
    }
    makeCall() {
        return (0, palaver_media_js_1.callOf)(this.client);
    }
    makeSending(call) {
        return new palaver_sending_js_1.Sending(call, this.devices);
    }
    #beginAgain() {
        const wanted = palaver_devices_js_1.DEVICES.filter((device) => this.view.you?.on[device]);
        this.#stop();
        this.#begin(wanted);
    }
    maySend(source) {
        const { role = "observer", grants = {} } = this.client.you ?? {};
        const sources = grants["canPublishSources"];
        const isListed = !Array.isArray(sources) || sources.length === 0 || sources.includes(source);
        return role !== "observer" && grants["canPublish"] !== false && !grants["hidden"] && isListed;
    }
    async toggle(source) {
        if (this.view.problem)
            this.#show({ problem: null });
        await this.#media?.sending.toggle(source);
    }
    async leave() {
        this.#hasLeft = true;
        this.#end(null);
        await this.client.leave();
    }
    #stop() {
        if (!this.#media)
            return;
        const { devices } = this;
        const wanted = palaver_devices_js_1.DEVICES.filter((device) => this.view.you?.on[device]);
        this.#media.sending.end();
        this.#media.call.close();
        this.#media = null;
        devices.close();
        void devices.open([]).then(() => {
            for (const device of wanted)
                devices.wanted.add(device);
            devices.emit("change", {});
        });
    }
    #end(error) {
        if (this.view.state === "closed")
            return;
        this.#stop();
        for (const unlisten of this.#ears)
            unlisten();
        this.#show({ ...exports.NOBODY, state: "closed", error, messages: this.view.messages, options: this.view.options });
    }
    #show(change) {
        this.view = { ...this.view, ...change };
        this.emit("view", this.view);
    }
}
exports.Visit = Visit;
const noDevice = (missing, { message, name }) => new palaver_errors_js_1.PalaverError(`the browser gives no ${missing.join(" and no ")}: ${message || name}`, "no_device");
const sorted = (participants) => ({
    participants,
    you: participants.find(({ isYou }) => isYou) ?? null,
    screens: participants.filter(({ isYou, on, tracks }) => !isYou && on.screen && tracks.screen),
});
