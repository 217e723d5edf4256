"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.ChannelHub = exports.ChannelGroup = void 0;
const palaver_channel_pair_js_1 = require("./palaver-channel-pair.js");
const palaver_channel_js_1 = require("./palaver-channel.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const MAX_COPIED_BYTES = 64 << 10;
const DEPARTURES = {
    kicked: "the peer was removed from the room",
    replaced: "the peer has joined again",
    timeout: "the peer has lost its connection",
};
function obstacleOf(participant, who) {
    const { role, grants = {} } = participant ?? {};
    const need = role === "observer" ? "canPublishData" : ["canPublishData", "canSubscribe"].find((grant) => grants[grant] === false);
    if (!need && !grants["hidden"])
        return undefined;
    const cause = grants["hidden"] ? "is hidden" : `lacks the grant ${need}`;
    return new palaver_errors_js_1.PalaverError(`${who} ${cause}, and so can have no channels`, "forbidden");
}
function toMessage(data) {
    if (data instanceof Blob)
        return data;
    const isText = typeof data === "string";
    const view = isText ? new TextEncoder().encode(data) : viewOf(data);
    const { length: size } = view;
    const bytes = isText || size > MAX_COPIED_BYTES ? view : view.slice();
    return { size, isText, read: (start, end) => bytes.subarray(start, end) };
}
function viewOf(data) {
    if (ArrayBuffer.isView(data))
        return new Uint8Array(data.buffer, data.byteOffset, data.byteLength);
    if (/ArrayBuffer]$/.test(Object.prototype.toString.call(data)))
        return new Uint8Array(data);
    throw new palaver_errors_js_1.PalaverError("a message is a string, an ArrayBuffer, a typed array or a Blob: use JSON.stringify for objects", "invalid_params");
}
class Link {
    call;
    remote;
    pc;
    incoming = new Map();
    pairs = new Map();
    obstacle;
    mayOfferAgain = false;
    #connection;
    #closing = new Set();
    #retired = [];
    constructor(call, remote) {
        this.call = call;
        this.remote = remote;
    }
    get peer() {
        return this.remote.address.to;
    }
    get identity() {
        return this.remote.identity ?? "";
    }
    close(channel) {
        if (channel.readyState === "closed")
            return;
        this.#closing.add(channel);
        channel.addEventListener("close", () => {
            this.#closing.delete(channel);
            for (const pair of [...this.pairs.values()])
                pair.update();
        });
        channel.close();
    }
    isClosing(label) {
        return [...this.#closing].some((channel) => channel.label === label && channel.readyState !== "closed");
    }
    retire(label, protocol) {
        this.#retired = [`${label} ${protocol}`, ...this.#retired].slice(0, palaver_channel_js_1.MAX_CHANNELS);
        const incoming = this.incoming.get(label);
        if (incoming?.channel.protocol === protocol)
            incoming.close();
    }
    update() {
        const { you, peers } = this.call.client;
        const { connection } = this.remote;
        const previous = this.obstacle;
        const obstacle = (this.obstacle = obstacleOf(you, you?.identity ?? "") ?? obstacleOf(peers.get(this.peer), this.identity));
        if (obstacle && !previous)
            for (const pair of [...this.pairs.values()])
                pair.end(obstacle, obstacle.message);
        if (connection !== this.#connection)
            for (const channels of [this.incoming, this.#closing])
                channels.clear();
        [this.#connection, this.pc] = [connection, obstacle ? undefined : connection?.pc];
        if (connection)
            this.#collect(connection.dataChannels);
        for (const pair of [...this.pairs.values()]) {
            pair.update();
            if (this.remote.isSettled)
                pair.confirmPeer();
        }
        return previous !== undefined && !obstacle;
    }
    #collect(channels) {
        for (const [label, { channel }] of this.incoming)
            if (channel.readyState !== "open")
                this.incoming.delete(label);
        for (const channel of channels) {
            channels.delete(channel);
            if (!palaver_channel_pair_js_1.PROTOCOL.test(channel.protocol) || channel.readyState !== "open")
                continue;
            const [incoming, older] = [new palaver_channel_pair_js_1.Incoming(channel, () => this.obstacle), this.incoming.get(channel.label)];
            if (this.#retired.includes(`${channel.label} ${channel.protocol}`))
                incoming.close();
            else if (!older && this.incoming.size >= palaver_channel_js_1.MAX_CHANNELS)
                incoming.close(`a peer can have at most ${palaver_channel_js_1.MAX_CHANNELS} channels`);
            else {
                this.incoming.set(channel.label, incoming);
                older?.close();
            }
        }
    }
}
class ChannelGroup {
    hub;
    channel;
    #loss;
    #isClosed = false;
    #waiting = [];
    constructor(hub, channel) {
        this.hub = hub;
        this.channel = channel;
        channel.on("open", () => this.#wake());
    }
    get #pairs() {
        return [...this.hub.links.values()].flatMap(({ pairs }) => pairs.get(this) ?? []);
    }
    get peers() {
        return this.#pairs.flatMap(({ peer }) => peer ?? []);
    }
    async waitForPeer() {
        for (;;) {
            this.#checkOpen();
            const [peer] = this.peers;
            if (peer !== undefined)
                return peer;
            await new Promise((resolve) => this.#waiting.push(resolve));
        }
    }
    #wake() {
        for (const resolve of this.#waiting.splice(0))
            resolve();
    }
    #checkOpen() {
        if (this.#isClosed || this.hub.call.client.state === "closed")
            throw new palaver_errors_js_1.PalaverError(`the channel "${this.channel.name}" is closed`, "closed");
    }
    async send(data, options = {}) {
        (0, palaver_channel_js_1.checkOptions)("send", options, ["to"]);
        const { to } = options;
        if (to !== undefined && !(Array.isArray(to) && [...to].every((id) => typeof id === "string")))
            throw new palaver_errors_js_1.PalaverError("`to` is an array of peer ids, which are strings", "invalid_params");
        const message = toMessage(data);
        this.#checkOpen();
        const obstacle = obstacleOf(this.hub.call.client.you, "this participant");
        if (obstacle)
            throw obstacle;
        for (const outcome of await Promise.allSettled(this.#choosePairs(to).map((pair) => pair.send(message))))
            if (outcome.status === "rejected" && (to || this.#isClosed || outcome.reason.reason === "unreadable"))
                this.#throwLoss(outcome.reason);
    }
    #choosePairs(to) {
        const open = this.#pairs.filter(({ peer }) => peer !== undefined);
        if (to)
            return [...new Set(to.map((id) => open.find((pair) => pair.peer === id || pair.link.peer === id) ?? this.#refuse(id)))];
        if (open.length > 0 || !this.channel.options.reliable)
            return open;
        throw new palaver_errors_js_1.PalaverError(`the channel "${this.channel.name}" is open to nobody: await waitForPeer(), or wait for the event "open"`, "not_open");
    }
    onLoss(error) {
        this.#loss = error;
    }
    #throwLoss(error) {
        if (error === this.#loss)
            this.#loss = undefined;
        throw error;
    }
    #refuse(peer) {
        const link = [...this.hub.links.values()].find((candidate) => candidate.peer === peer);
        const cause = link?.obstacle ?? link?.pairs.get(this)?.lastError;
        const message = cause?.message ?? (link ? "the peer has not asked for it, or is not connected yet" : "there is no such peer in the room");
        const reason = link?.obstacle?.reason ?? (link ? "not_open" : "not_found");
        throw Object.assign(new palaver_errors_js_1.PalaverError(`the channel "${this.channel.name}" is not open to ${peer}: ${message}`, reason), { peer });
    }
    async flush() {
        const earlierLoss = this.#loss;
        await Promise.all(this.#pairs.map((pair) => pair.flush())).catch((error) => this.#throwLoss(error));
        if (earlierLoss)
            this.#throwLoss(earlierLoss);
    }
    close() {
        if (this.#isClosed)
            return;
        this.#isClosed = true;
        this.#wake();
        this.hub.groups.delete(this.channel.name);
        for (const { pairs } of [...this.hub.links.values()]) {
            const pair = pairs.get(this);
            pairs.delete(this);
            pair?.dispose(new palaver_errors_js_1.PalaverError("this side has closed the channel", "closed"), this.hub.call.closed);
        }
    }
}
exports.ChannelGroup = ChannelGroup;
class ChannelHub {
    call;
    remotes;
    groups = new Map();
    links = new Map();
    constructor(call, remotes) {
        this.call = call;
        this.remotes = remotes;
    }
    add(channel) {
        this.groups.get(channel.name)?.close();
        const group = new ChannelGroup(this, channel);
        this.groups.set(channel.name, group);
        if (this.call.closed)
            group.close();
        const obstacle = obstacleOf(this.call.client.you, "this participant");
        if (obstacle)
            this.call.problem(obstacle);
        for (const remote of this.remotes.values())
            this.#offer(this.#linkTo(remote));
        return group;
    }
    isWanted(remote) {
        return this.groups.size > 0 && !this.update(remote).obstacle;
    }
    addSection(remote) {
        if (!this.isWanted(remote))
            return false;
        const link = this.#linkTo(remote);
        const { sdp = "" } = link.pc?.currentRemoteDescription ?? {};
        const { mayOfferAgain } = link;
        link.mayOfferAgain = false;
        return !link.pc?.sctp && (mayOfferAgain || !sdp.includes("m=application"));
    }
    update(remote) {
        const link = this.#linkTo(remote);
        if (link.update())
            this.#offer(link);
        return link;
    }
    remove(remote, reason = "closed") {
        const pairs = [...(this.links.get(remote)?.pairs.values() ?? [])];
        const message = this.call.client.state === "closed" ? "this side has left the room" : (DEPARTURES[reason] ?? "the peer has left the room");
        this.links.delete(remote);
        for (const pair of pairs)
            pair.dispose(new palaver_errors_js_1.PalaverError(message, reason));
    }
    close() {
        for (const group of [...this.groups.values()])
            group.close();
    }
    #offer(link) {
        link.mayOfferAgain = true;
        link.remote.publish();
    }
    #linkTo(remote) {
        const link = this.links.get(remote) ?? new Link(this.call, remote);
        this.links.set(remote, link);
        if (link.pairs.size < this.groups.size)
            for (const group of this.groups.values())
                if (!link.pairs.has(group))
                    link.pairs.set(group, new palaver_channel_pair_js_1.ChannelPair(group, link));
        return link;
    }
}
exports.ChannelHub = ChannelHub;
