/** One visit to a call, from waiting outside to leaving. Shared by the React hook, `<palaver-call>` and the meeting page. */
import { prepareConnections } from "./palaver-call.js";
import { Chat } from "./palaver-chat.js";
import { DEVICES, Devices } from "./palaver-devices.js";
import { Emitter } from "./palaver-emitter.js";
import { PalaverError } from "./palaver-errors.js";
import { WaitingGuests } from "./palaver-guests.js";
import { callOf } from "./palaver-media.js";
import { Sending } from "./palaver-sending.js";
import { Palaver } from "./palaver.js";
/** View before a call, and on a server. */
export const NOBODY = {
    state: "idle", error: null, problem: null, participants: [], you: null, screens: [], recorded: false,
    messages: [], guests: [], options: { microphone: [], camera: [], speaker: [] },
};
/** A single visit; create another one to join again. Devices that a preview has opened in `devices` are published at once. */
export class Visit extends Emitter {
    devices;
    client;
    view;
    chat;
    guests;
    #where;
    /** Current call. Null before you have joined, because the room decides the kind of call. */
    #media = null;
    #hasLeft = false;
    #ears;
    constructor(where, devices = new Devices(), client = new Palaver(where.url)) {
        super();
        this.devices = devices;
        this.client = client;
        this.#where = where;
        this.chat = new Chat(client);
        this.guests = new WaitingGuests(client);
        this.view = { ...NOBODY, options: devices.options };
        this.chat.on("message", () => this.#show({ messages: this.chat.messages }));
        this.guests.on("change", (guests) => this.#show({ guests }));
        this.#ears = [
            devices.on("problem", ({ error, missing }) => this.#show({ problem: error.reason ? error : noDevice(missing, error) })),
            devices.on("options", (options) => this.#show({ options })),
            devices.watch(),
            client.on("youRole", () => this.#show({})), // new grants change `maySend`, which is not part of the view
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
    /** Join the room. Never rejects: a failure is the `error` of the view. Does not wait for your devices. */
    async join() {
        const { room, token, name, attributes, call } = this.#where;
        setTimeout(prepareConnections); // after the join request is on its way
        await this.client.join({ room, token, name: name || undefined, attributes, call, wait: true }).catch(() => { }); // the view has the error
    }
    /** Replace the token by a newer one for the same identity and room, in any state of the visit. */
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
            this.#begin(DEVICES.filter((device) => this.#where[device] !== false && this.devices.wanted.has(device)));
        }
        this.#show({ state });
    }
    /** Create the kind of call that the room has, and publish the wanted devices. */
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
        return callOf(this.client);
    }
    makeSending(call) {
        return new Sending(call, this.devices);
    }
    /** Create another call after the room was created anew with the other kind. */
    #beginAgain() {
        const wanted = DEVICES.filter((device) => this.view.you?.on[device]);
        this.#stop();
        this.#begin(wanted);
    }
    /** Return whether your token and role allow you to send a source. */
    maySend(source) {
        const { role = "observer", grants = {} } = this.client.you ?? {};
        const sources = grants["canPublishSources"];
        const isListed = !Array.isArray(sources) || sources.length === 0 || sources.includes(source);
        return role !== "observer" && grants["canPublish"] !== false && !grants["hidden"] && isListed;
    }
    /** Turn your microphone or camera on or off, or start or stop sharing your screen. */
    async toggle(source) {
        if (this.view.problem)
            this.#show({ problem: null });
        await this.#media?.sending.toggle(source);
    }
    /** Turn your devices off and leave the room. */
    async leave() {
        this.#hasLeft = true;
        this.#end(null);
        await this.client.leave();
    }
    /**
     * End the call and close the devices. The next call begins with the devices that were on. Without a call, do nothing, so that a preview
     * continues.
     */
    #stop() {
        if (!this.#media)
            return;
        const { devices } = this;
        const wanted = DEVICES.filter((device) => this.view.you?.on[device]);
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
        this.#show({ ...NOBODY, state: "closed", error, messages: this.view.messages, options: this.view.options });
    }
    #show(change) {
        this.view = { ...this.view, ...change };
        this.emit("view", this.view);
    }
}
const noDevice = (missing, { message, name }) => new PalaverError(`the browser gives no ${missing.join(" and no ")}: ${message || name}`, "no_device");
const sorted = (participants) => ({
    participants,
    you: participants.find(({ isYou }) => isYou) ?? null,
    screens: participants.filter(({ isYou, on, tracks }) => !isYou && on.screen && tracks.screen),
});
