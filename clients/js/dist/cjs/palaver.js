"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Palaver = exports.RequestRefused = exports.PeerRefused = exports.PalaverError = exports.Emitter = exports.ConnectionLost = void 0;
const palaver_asking_js_1 = require("./palaver-asking.js");
const palaver_credentials_js_1 = require("./palaver-credentials.js");
const palaver_emitter_js_1 = require("./palaver-emitter.js");
Object.defineProperty(exports, "Emitter", { enumerable: true, get: function () { return palaver_emitter_js_1.Emitter; } });
const palaver_errors_js_1 = require("./palaver-errors.js");
Object.defineProperty(exports, "ConnectionLost", { enumerable: true, get: function () { return palaver_errors_js_1.ConnectionLost; } });
Object.defineProperty(exports, "PalaverError", { enumerable: true, get: function () { return palaver_errors_js_1.PalaverError; } });
Object.defineProperty(exports, "PeerRefused", { enumerable: true, get: function () { return palaver_errors_js_1.PeerRefused; } });
Object.defineProperty(exports, "RequestRefused", { enumerable: true, get: function () { return palaver_errors_js_1.RequestRefused; } });
const palaver_heartbeat_js_1 = require("./palaver-heartbeat.js");
const palaver_opening_js_1 = require("./palaver-opening.js");
const palaver_lossy_js_1 = require("./palaver-lossy.js");
const palaver_requests_js_1 = require("./palaver-requests.js");
const palaver_room_js_1 = require("./palaver-room.js");
const palaver_route_js_1 = require("./palaver-route.js");
const palaver_way_back_js_1 = require("./palaver-way-back.js");
const OPEN = 1;
const CALL_MS = 15_000;
const ASK_MS = 10_000;
const MAX_SENT = 4;
const WAITING_TOKEN_MS = 20_000;
class Palaver extends palaver_emitter_js_1.Emitter {
    state = "idle";
    iceServers = [];
    rttMs = null;
    #WebSocket;
    #socket = null;
    #requests = new palaver_requests_js_1.Requests();
    #room = new palaver_room_js_1.Room();
    #asking = new palaver_asking_js_1.Asking((params, options) => this.call("sendMessage", params, options));
    #lossy = new palaver_lossy_js_1.Lossy((type, params) => this.#event(type, params));
    #hasDataChannels = false;
    #seq = 0;
    #ticket = null;
    #ticketFrom = "";
    #route;
    #request = null;
    #credentials = new palaver_credentials_js_1.Credentials();
    #heartbeat = new palaver_heartbeat_js_1.Heartbeat();
    #opening = null;
    #wake = () => { };
    #changed = ({ type }) => {
        this.#wake();
        this.#heartbeat.look(type === "online" || type === "offline" ? palaver_heartbeat_js_1.CHANGED_MS : undefined);
    };
    #hidden = (event) => {
        if ("persisted" in event && event.persisted)
            return;
        this.#sendLeave();
        this.#end(new palaver_errors_js_1.ConnectionLost(1000, "the page was closed"));
    };
    #endedBy = null;
    #over = () => { };
    #ended = new Promise((_, reject) => (this.#over = reject));
    constructor(url, { WebSocket } = {}) {
        super();
        this.#WebSocket = WebSocket;
        this.#route = new palaver_route_js_1.Route(url);
        this.#ended.catch(() => { });
    }
    get url() {
        return this.#route.current;
    }
    get you() {
        return this.#room.you;
    }
    get room() {
        return this.#room.head;
    }
    get peers() {
        return this.#room.peers;
    }
    get producers() {
        return this.#room.producers;
    }
    get leases() {
        return this.#room.leases;
    }
    async join({ token, wait = false, ...rest }) {
        await this.#begin("join", token, () => this.#enter(rest, wait));
    }
    authenticate(token) {
        return this.#begin("authenticate", token, async () => {
            const result = await this.#authenticate();
            this.#become("open");
            for (const message of this.#requests.messages)
                this.#send(message);
            return result;
        });
    }
    setToken(token) {
        void this.#credentials.replace(this, token);
    }
    async call(method, params = {}, { timeoutMs = CALL_MS } = {}) {
        const ends = Date.now() + timeoutMs;
        for (;;) {
            if (this.state === "closed" || this.state === "idle") {
                const cause = this.#endedBy ? `the session has ended: ${this.#endedBy.message}` : "not in a room";
                throw new palaver_errors_js_1.PalaverError(`${method}: ${cause}`, "wrong_state");
            }
            try {
                return await this.#call(method, params, ends - Date.now(), ["joined", "open"].includes(this.state), (result) => {
                    this.#room.replied(method, params, result);
                    if (method === "refreshToken")
                        this.#credentials.keep(result.token ?? params.token);
                    if (result.iceServers)
                        this.iceServers = result.iceServers;
                    this.emit("changed", {});
                    return result;
                });
            }
            catch (error) {
                const waitMs = error instanceof palaver_errors_js_1.RequestRefused ? error.waitMs : null;
                if (waitMs === null || Date.now() + waitMs > ends)
                    throw error;
                await this.#pause(waitMs);
            }
        }
    }
    async say(data, { topic = "chat", ...how } = {}) {
        const message = { topic, data, ...how, id: (0, palaver_requests_js_1.newId)() };
        if (how.lossy && !how.keep && this.#room.takesMessage(how.to) && this.#lossy.send(message))
            return message.id;
        return (await this.call("sendMessage", message)).id;
    }
    carryLossy(pc) {
        if (this.#hasDataChannels)
            this.#lossy.open(pc);
    }
    checkSocket() {
        this.#heartbeat.look(palaver_heartbeat_js_1.MEDIA_STOPPED_MS);
    }
    async ask(peer, method, params = null, { timeoutMs = ASK_MS } = {}) {
        return this.#asking.ask(this.peers.get(peer), method, params, timeoutMs);
    }
    answer(method, answering) {
        this.#asking.methods.set(method, answering);
        return () => void this.#asking.methods.delete(method);
    }
    async leave() {
        if (this.state === "joined")
            await this.call("leave", {}, { timeoutMs: 2000 }).catch(() => { });
        else
            this.#sendLeave();
        this.#end(new palaver_errors_js_1.ConnectionLost(1000, "you left"));
    }
    #sendLeave() {
        if (this.#request && this.state !== "closed")
            this.#call("leave", {}, CALL_MS, true, () => { }).catch(() => { });
    }
    #call(method, params, timeoutMs, send, onResult) {
        const { message, reply } = this.#requests.make(method, params, timeoutMs, onResult);
        if (send)
            this.#send(message);
        return reply;
    }
    #send(message) {
        if (this.#socket?.readyState === OPEN)
            this.#socket.send(message.text);
    }
    async #pause(ms) {
        let timer;
        const wait = new Promise((resolve) => (timer = setTimeout(resolve, ms)));
        await Promise.race([wait, this.#ended]).finally(() => clearTimeout(timer));
    }
    async #begin(verb, token, enter) {
        const isFirst = this.state === "idle" || (this.state === "open" && verb === "join");
        if (!isFirst)
            throw new palaver_errors_js_1.PalaverError(`${verb} may be called once`, "wrong_state");
        if (!this.#WebSocket && !globalThis.WebSocket)
            throw new palaver_errors_js_1.PalaverError("no WebSocket here: take Node 22, or give a class, new Palaver(url, { WebSocket })", "unsupported");
        this.#credentials.begin(token);
        this.#watch("addEventListener");
        this.#become("connecting");
        try {
            return await Promise.race([enter(), this.#ended]);
        }
        catch (error) {
            this.#end(error);
            throw error;
        }
    }
    async #authenticate() {
        await this.#connect();
        return this.#call("auth", { token: await this.#credentials.token() }, CALL_MS, true, (reply) => reply);
    }
    async #enter({ room, ...request }, isPatient) {
        let ends = Date.now() + CALL_MS;
        for (let sent = 0;;) {
            try {
                await this.#connect();
                this.#request ??= { ...request, room: room ?? String((await this.#authenticate()).grants.room) };
                await this.#attempt();
                return;
            }
            catch (error) {
                const soonMs = error instanceof palaver_errors_js_1.RequestRefused && error.reason === "unavailable" ? error.waitMs : null;
                const waitMs = isPatient ? (0, palaver_way_back_js_1.waitOutside)(error) : null;
                if (soonMs !== null && Date.now() + soonMs < ends) {
                    if (this.#socket)
                        this.#lost(this.#socket, 1000);
                    await this.#pause(soonMs);
                }
                else if (sent < MAX_SENT && this.#route.sent(error)) {
                    sent++;
                    this.#route.next();
                }
                else if (waitMs !== null) {
                    if (this.#socket && !error.reason.startsWith("room_"))
                        this.#lost(this.#socket, 1000);
                    this.#become("waiting", { error });
                    await this.#pause(waitMs);
                    [ends, sent] = [Date.now() + CALL_MS, 0];
                }
                else
                    throw error;
            }
        }
    }
    async #connect() {
        if (this.#socket)
            return;
        await this.#open((race) => (0, palaver_opening_js_1.openFirst)([this.url].values(), race, this.#WebSocket)).catch(async (lost) => {
            throw this.state !== "closed" && lost.code === 1006 ? await (0, palaver_errors_js_1.askWhy)(lost, this.url) : lost;
        });
    }
    async #attempt() {
        const ticket = this.#ticket;
        const call = this.room?.call;
        const token = await this.#credentials.token(this.state === "waiting" ? WAITING_TOKEN_MS : 0);
        const params = { ...this.#request, ...(call && { call }), token };
        const join = (params) => this.#socket ? this.#call("join", params, CALL_MS, true, (reply) => this.#joined(reply)) : Promise.reject(new palaver_errors_js_1.ConnectionLost(1006));
        if (ticket) {
            const resume = { ticket, lastSeq: this.#seq, epoch: this.room?.epoch };
            try {
                return await join({ ...params, resume, producers: undefined, offer: undefined });
            }
            catch (error) {
                if (!(error instanceof palaver_errors_js_1.RequestRefused) || error.retry !== "never")
                    throw error;
                if (this.url === this.#ticketFrom)
                    this.#ticket = null;
            }
        }
        return join(params);
    }
    async #open(open) {
        this.#opening = new AbortController();
        const { url, socket } = await open(this.#opening);
        if (this.state === "closed") {
            socket.close(1000);
            throw new palaver_errors_js_1.ConnectionLost(1000, "you left");
        }
        this.#route.current = url;
        this.#socket = socket;
        socket.onmessage = ({ data }) => this.#message(socket, data);
        socket.onclose = ({ code, reason }) => this.#lost(socket, code, reason);
    }
    #lost(socket, code, text = "") {
        if (socket !== this.#socket)
            return;
        this.#socket = null;
        this.#heartbeat.stop();
        socket.close(code >= 4000 ? code : 1000);
        const error = new palaver_errors_js_1.ConnectionLost(code, text);
        if (code === 4501 && this.state !== "joined")
            Object.assign(error, { reason: "timeout", final: false });
        this.#requests.fail(error, (method) => ["auth", "join", "heartbeat"].includes(method));
        if (this.state === "open" || (this.state === "joined" && error.final))
            this.#end(error);
        else if (this.state !== "joined")
            return;
        else
            void this.#reconnect(error);
    }
    async #reconnect(loss) {
        let cause = loss;
        const way = new palaver_way_back_js_1.WayBack(loss, this.#route, (next) => this.#become("reconnecting", next));
        this.#wake = () => way.wake();
        for (;;) {
            try {
                await this.#open((race) => way.open(cause, race, this.#WebSocket));
                await this.#attempt();
                return;
            }
            catch (error) {
                cause = error;
                this.#route.sent(error);
                if (this.state === "closed")
                    return;
                const isFull = error.reason === "limit";
                if (error.final || (error.retry === "never" && !this.#route.refused(isFull)))
                    return this.#end(error);
                const socket = this.#socket;
                if (socket)
                    this.#lost(socket, 1000);
            }
        }
    }
    #end(error) {
        if (this.state === "closed")
            return;
        this.#endedBy = error;
        this.#watch("removeEventListener");
        this.#become("closed", { error });
        this.#over(error);
        this.#wake();
        this.#opening?.abort();
        this.#heartbeat.stop();
        const socket = this.#socket;
        this.#socket = null;
        socket?.close(1000);
        this.#requests.fail(error);
        this.#asking.fail(error);
        this.#credentials.release();
    }
    #watch(how) {
        for (const change of ["online", "offline", "pageshow"])
            globalThis[how]?.(change, this.#changed);
        globalThis.document?.[how]("visibilitychange", this.#changed);
        globalThis[how]?.("pagehide", this.#hidden);
    }
    #become(state, detail = {}) {
        this.state = state;
        this.emit("state", { state, ...detail });
    }
    #message(socket, data) {
        if (socket !== this.#socket)
            return;
        this.#heartbeat.heard();
        try {
            const parsed = JSON.parse(data);
            for (const message of Array.isArray(parsed) ? parsed : [parsed]) {
                if (socket !== this.#socket)
                    return;
                if (message.method !== undefined)
                    this.#event(message.method, message.params ?? {});
                else
                    this.#requests.settle(message);
            }
        }
        catch (error) {
            console.error("not a message of this protocol", error);
            this.#lost(socket, 1002, "not a message of this protocol");
        }
    }
    #event(type, params, replayed = false) {
        if (params.seq !== undefined) {
            const gap = !replayed && (params.prev !== this.#seq || params.epoch !== this.room?.epoch);
            if (gap) {
                if (this.#socket)
                    this.#lost(this.#socket, 4010, "an event is missing");
                return;
            }
            this.#seq = params.seq;
        }
        if (type === "peerLeft")
            for (const { id, peer } of [...this.producers.values()])
                if (peer === params.peer)
                    this.#event("producerClosed", { id, peer, reason: params.reason });
        if (type === "youToken")
            void this.#credentials.aged(this, params.token);
        if (!this.#room.apply(type, params) || this.#asking.hears(type, params, this.peers))
            return;
        this.emit(type, params);
        this.emit("changed", {});
    }
    #joined(reply) {
        [this.#ticket, this.#ticketFrom] = [reply.session.ticket, this.url];
        this.#route.know(reply.nodes ?? []);
        this.iceServers = (reply.iceServers ?? []);
        this.#hasDataChannels = reply.dataChannels ?? false;
        const again = this.you !== null;
        const resumed = again && reply.resumed;
        if (!resumed && again) {
            const lost = new palaver_errors_js_1.PalaverError("the session was lost", "rejoined");
            this.#requests.fail(lost);
            this.#asking.fail(lost);
        }
        const waiting = this.#requests.messages;
        this.state = "joined";
        if (resumed && Array.isArray(reply.missed)) {
            this.#room.head = reply.room;
            for (const { method, params } of reply.missed)
                this.#event(method, params, true);
        }
        else {
            const changes = this.#room.replace(reply, !resumed);
            this.emit("snapshot", { fresh: !resumed });
            for (const [type, params] of changes)
                if (!this.#asking.hears(type, params, this.peers))
                    this.emit(type, params);
            this.emit("changed", {});
        }
        this.#seq = reply.seq;
        for (const message of waiting)
            this.#send(message);
        if (this.#credentials.isUnsent)
            void this.#credentials.renew(this);
        const silent = () => this.#socket && this.#lost(this.#socket, 4003, "the server is silent");
        this.#heartbeat.start(reply.session.pingMs, () => this.#beat(), silent, () => this.rttMs ?? 0);
        this.emit("state", { state: "joined", resumed: Boolean(resumed) });
    }
    #beat() {
        const t = Date.now();
        this.call("heartbeat", { t, rttMs: this.rttMs ?? undefined, seqSeen: this.#seq }).then(({ serverTime, nodes }) => {
            if (nodes)
                this.#route.know(nodes);
            this.rttMs = Date.now() - t;
            if (this.#credentials.aging(this.iceServers, serverTime / 1000))
                void this.#credentials.renew(this);
        }, () => { });
    }
}
exports.Palaver = Palaver;
