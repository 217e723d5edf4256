/** Controller of a whole call, from the waiting room to leaving. Shared by the React hook, `<palaver-call>` and the meeting page. */
import { watchAbsence } from "./palaver-absence.js";
import { prepareConnections } from "./palaver-call.js";
import { Chat } from "./palaver-chat.js";
import { DevicePublisher } from "./palaver-device-publisher.js";
import { DEVICES, Devices, rememberSwitch } from "./palaver-devices.js";
import { Emitter } from "./palaver-emitter.js";
import { PalaverError } from "./palaver-errors.js";
import { WaitingGuests } from "./palaver-guests.js";
import { callOf } from "./palaver-media.js";
import { Palaver } from "./palaver.js";
/** Initial view, used before a call and for server-side rendering. */
export const INITIAL_VIEW = {
    state: "idle", error: null, problem: null, participants: [], you: null, tiles: [], screens: [], recorded: false,
    audience: 0, messages: [], guests: [], options: { microphone: [], camera: [], speaker: [] }, absence: null,
};
/**
 * Controller that joins a room once, runs the media call, chat and waiting room, and exposes their state as `view`. Joining again needs a
 * new `CallController`. Tracks that a preview has opened in `devices` are published right after the join.
 */
export class CallController extends Emitter {
    devices;
    client;
    view;
    chat;
    guests;
    #options;
    /** Media call and the controller of its local tracks. Null before the join, because the room determines the kind of call. */
    #media = null;
    #hasLeft = false;
    #cleanups;
    constructor(options, devices = new Devices(), client = new Palaver(options.url)) {
        super();
        this.devices = devices;
        this.client = client;
        this.#options = options;
        this.chat = new Chat(client);
        this.guests = new WaitingGuests(client);
        this.view = { ...INITIAL_VIEW, options: devices.options };
        for (const change of ["message", "deleted"])
            this.chat.on(change, () => this.#update({ messages: this.chat.messages }));
        this.guests.on("change", (guests) => this.#update({ guests }));
        this.#cleanups = [
            devices.on("problem", ({ error, missing }) => this.#update({ problem: error.reason ? error : noDeviceError(missing, error) })),
            devices.on("options", (options) => this.#update({ options })),
            devices.watch(),
            watchAbsence(client, (reason) => this.#media || this.#closePreview(reason)), // a call mutes its own tracks
            client.on("youRole", () => this.#update({})), // new grants change `maySend`, which is not part of the view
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
    /** Devices that are sent, or before the join those that will be. */
    get #activeDevices() {
        const you = this.call?.state.participants[0];
        return DEVICES.filter((device) => (you ? you.on[device] : this.#options[device] !== false && this.devices.wanted.has(device)));
    }
    /** Join the room without waiting for the devices to open. Never rejects: a failure appears as `view.error`. */
    async join() {
        const { room, token, name, attributes, call } = this.#options;
        setTimeout(prepareConnections); // after the join request is on its way
        await this.client.join({ room, token, name: name || undefined, attributes, call, wait: true }).catch(() => { }); // the view has the error
    }
    /** Replace the token by a newer one for the same identity and room, in any state of the call. */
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
    /** Close the devices after an absence before the join, as in the waiting room. */
    #closePreview(reason) {
        const sources = this.#activeDevices;
        this.devices.close();
        if (sources.length > 0)
            this.#update({ absence: { reason, sources } });
    }
    /** Answer the question `view.absence`: turn its sources on again, or leave them off. The browser asks again which screen to share. */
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
    /** Create and start the media call, and publish the `wanted` devices as far as the token allows. */
    #startCall(wanted) {
        const call = this.makeCall();
        const publisher = this.makePublisher(call);
        this.#media = { call, publisher };
        call.on("problem", ({ error }) => {
            if (error.reason === "other_call")
                this.#startCall(this.#stopCall()); // the room was recreated with the other kind of call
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
            for (const device of DEVICES)
                if (call.local.has(device))
                    rememberSwitch(device, participants[0]?.on[device] === true);
            const absence = Object.values(participants[0]?.on ?? {}).includes(true) ? null : this.view.absence;
            this.#update({ ...groupParticipants(participants), recorded, audience, absence });
        });
        this.emit("call", this.#media);
        call.start({ videos: this.#options.videos ?? "auto" });
        call.state.changed();
        void publisher.open(wanted.filter((device) => this.maySend(device)));
    }
    makeCall() {
        return callOf(this.client);
    }
    makePublisher(call) {
        return new DevicePublisher(call, this.devices);
    }
    /** Return whether your token and role allow you to send a source. */
    maySend(source) {
        const { role = "observer", grants = {} } = this.client.you ?? {};
        const sources = grants["canPublishSources"];
        const isListed = !Array.isArray(sources) || sources.length === 0 || sources.includes(source);
        return role !== "observer" && grants["canPublish"] !== false && !grants["hidden"] && isListed;
    }
    /** Turn your microphone or camera on or off, also while you wait for the join, or start or stop sharing your screen. */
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
            return this.#update({ problem: new PalaverError("join first to share your screen", "wrong_state") });
        if (this.#activeDevices.includes(source))
            return this.devices.close([source]);
        this.#options = { ...this.#options, [source]: true };
        this.#cleanups.push(() => this.devices.close([source])); // leaving before the join closes no other device
        await this.devices.open([source]);
    }
    /** Turn your devices off and leave the room. */
    async leave() {
        this.#hasLeft = true;
        this.#end(null);
        await this.client.leave();
    }
    /**
     * End the media call and close the devices, but remember and return which devices were on. Without a media call, do nothing, so that a
     * preview keeps its devices.
     */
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
        this.#update({ ...INITIAL_VIEW, state: "closed", error, messages: this.view.messages, options: this.view.options });
    }
    #update(change) {
        this.view = { ...this.view, ...change };
        this.emit("view", this.view);
    }
}
const noDeviceError = (missing, { message, name }) => new PalaverError(`the browser gives no ${missing.join(" and no ")}: ${message || name}`, "no_device");
/**
 * Return one entry for each camera of a participant who has several, and any other participant unchanged. Only the first entry has the
 * participant's `id` and audio.
 */
export function splitByCamera(who) {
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
