"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Palaver = exports.RequestRefused = exports.PeerRefused = exports.PalaverError = exports.Emitter = exports.ConnectionLost = void 0;
const palaver_absent_peers_js_1 = require("./palaver-absent-peers.js");
const palaver_credentials_js_1 = require("./palaver-credentials.js");
const palaver_deadline_js_1 = require("./palaver-deadline.js");
const palaver_emitter_js_1 = require("./palaver-emitter.js");
Object.defineProperty(exports, "Emitter", { enumerable: true, get: function () { return palaver_emitter_js_1.Emitter; } });
const palaver_errors_js_1 = require("./palaver-errors.js");
Object.defineProperty(exports, "ConnectionLost", { enumerable: true, get: function () { return palaver_errors_js_1.ConnectionLost; } });
Object.defineProperty(exports, "PalaverError", { enumerable: true, get: function () { return palaver_errors_js_1.PalaverError; } });
Object.defineProperty(exports, "PeerRefused", { enumerable: true, get: function () { return palaver_errors_js_1.PeerRefused; } });
Object.defineProperty(exports, "RequestRefused", { enumerable: true, get: function () { return palaver_errors_js_1.RequestRefused; } });
const palaver_happy_eyeballs_js_1 = require("./palaver-happy-eyeballs.js");
const palaver_heartbeat_js_1 = require("./palaver-heartbeat.js");
const palaver_lease_keeper_js_1 = require("./palaver-lease-keeper.js");
const palaver_message_order_js_1 = require("./palaver-message-order.js");
const palaver_peer_requests_js_1 = require("./palaver-peer-requests.js");
const palaver_reconnector_js_1 = require("./palaver-reconnector.js");
const palaver_requests_js_1 = require("./palaver-requests.js");
const palaver_room_js_1 = require("./palaver-room.js");
const palaver_route_js_1 = require("./palaver-route.js");
const palaver_text_js_1 = require("./palaver-text.js");
const palaver_unreliable_channel_js_1 = require("./palaver-unreliable-channel.js");
const OPEN = 1;
const REQUEST_MS = 15_000;
const MEDIA_SETUP = ["sdpOffer", "createProducer", "createConsumer", "resumeConsumer"];
const MEDIA_SETUP_MS = 60_000;
const SMALL_JOIN_BYTES = 4096 - 128;
const KEEP_WAITING_MS = 60_000;
const LEAVE_MS = 2000;
const PEER_REQUEST_MS = 10_000;
const UNAUTHENTICATED = [4501, 4505];
const OVERSIZED = [1009, 4409];
const SESSION_ENDS = [4502, 4503, 4504, 4506];
const MAX_REDIRECTS = 4;
const SILENCE_MS = 5000;
class Palaver extends palaver_emitter_js_1.Emitter {
    state = "idle";
    iceServers = [];
    rttMs = null;
    limits = {};
    #WebSocket;
    #socket = null;
    #silent = null;
    #mayReplaceItself = false;
    #suspectedEnd = null;
    #doubtsCloseCodes = false;
    #previous;
    #reconnector = null;
    #needsOtherNode = false;
    #joinMs = REQUEST_MS;
    #requests = new palaver_requests_js_1.PendingRequests(this.#send.bind(this), () => ["joined", "open"].includes(this.state) || this.#silent !== null);
    #authenticatedSocket = null;
    #room = new palaver_room_js_1.Room();
    #peerRequests = new palaver_peer_requests_js_1.PeerRequests((params, options) => this.call("sendMessage", params, options));
    #leaseKeeper = new palaver_lease_keeper_js_1.LeaseKeeper(this.#room.leases, (method, params, expiresAt) => this.#request(method, params, expiresAt && Math.round(expiresAt - performance.now())), this.#onEvent.bind(this));
    #absentPeers = new palaver_absent_peers_js_1.AbsentPeers(this.#room, {
        isJoined: () => this.state === "joined",
        keepPeers: (params, timeoutMs) => this.call("keepPeers", params, { timeoutMs }),
        handleEvent: (type, params) => this.#onEvent(type, params),
    });
    #unreliableChannel = new palaver_unreliable_channel_js_1.UnreliableChannel((type, params) => this.#onEvent(type, params));
    #hasDataChannels = false;
    #seq = 0;
    #sentMessages = new palaver_message_order_js_1.SentMessages();
    #lateMessages = new palaver_message_order_js_1.LateMessages();
    #ticket = null;
    #ticketIssuer = "";
    #session = null;
    #route;
    #joinParams = null;
    #heartbeat = new palaver_heartbeat_js_1.Heartbeat();
    #opening = null;
    #onNetworkChange = ({ type }) => {
        this.#reconnector?.wake();
        this.#heartbeat.probe(type === "online" || type === "offline" ? palaver_heartbeat_js_1.NETWORK_CHANGED_MS : undefined);
    };
    #onPageHide = (event) => {
        if ("persisted" in event && event.persisted)
            return;
        this.#sendLeave({ mayReturn: true });
        this.#end(new palaver_errors_js_1.ConnectionLost(1000, "the page was closed"));
    };
    #closeError = null;
    #rejectEnded = () => { };
    #ended = new Promise((_, reject) => (this.#rejectEnded = reject));
    #credentials = new palaver_credentials_js_1.Credentials(this.#ended);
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
        return this.#room.details;
    }
    get peers() {
        return this.#room.peers;
    }
    get producers() {
        return this.#room.producers;
    }
    get leases() {
        return this.#room.leases.prune();
    }
    async join({ token, anonymous, wait = false, ...rest }) {
        if (anonymous && !token && !rest.room)
            throw new palaver_errors_js_1.PalaverError("an anonymous join needs a `room`", "invalid_params");
        await this.#start("join", token || (anonymous ? palaver_credentials_js_1.ANONYMOUS : ""), () => this.#joinFirstTime(rest, wait));
    }
    authenticate(token = "", room) {
        return this.#start("authenticate", token, async () => {
            const result = await this.#authenticate(room);
            this.state = "open";
            this.#requests.resume();
            this.#setState("open");
            return result;
        });
    }
    setToken(token) {
        void this.#credentials.replace(this, token);
    }
    getToken = () => this.#credentials.token();
    async call(method, params = {}, { timeoutMs } = {}) {
        if (method !== "claim" && method !== "release")
            return this.#request(method, params, timeoutMs);
        return this.#leaseKeeper.call(method, params, performance.now() + (timeoutMs ?? REQUEST_MS)).finally(() => this.emit("changed", {}));
    }
    async #request(method, params, timeoutMs) {
        if (this.state === "closed" || this.state === "idle") {
            const cause = this.#closeError ? `the session has ended: ${this.#closeError.message}` : "not in a room";
            throw new palaver_errors_js_1.PalaverError(`${method}: ${cause}`, "wrong_state");
        }
        const options = { timeoutMs: timeoutMs ?? (MEDIA_SETUP.includes(method) ? MEDIA_SETUP_MS : REQUEST_MS), isPatient: timeoutMs === undefined };
        return this.#requests.run(method, params, options, (result, text) => {
            if (method === "sendMessage" && params.id)
                this.#sentMessages.add(text, result);
            this.#room.applyReply(method, params, result);
            if (method === "refreshToken")
                this.#credentials.storeRenewed(result.token ?? params.token);
            if (result.iceServers && !method.startsWith("app."))
                this.iceServers = result.iceServers;
            this.emit("changed", {});
            return result;
        });
    }
    async say(data, { topic = "chat", ...delivery } = {}) {
        if (data === undefined)
            throw new TypeError("say: data is undefined, which JSON cannot carry: send null");
        if (typeof delivery.to === "string" && delivery.to !== "moderators")
            throw new TypeError('say: `to` takes an array of peer ids, or "moderators"');
        const message = { topic, data, ...delivery, id: (0, palaver_requests_js_1.newId)() };
        const isLossy = delivery.lossy && !delivery.keep && this.#room.acceptsMessage(delivery.to);
        if (isLossy && this.#unreliableChannel.send(message))
            return message.id;
        return (await this.call("sendMessage", message)).id;
    }
    carryLossy(pc) {
        if (this.#hasDataChannels)
            this.#unreliableChannel.open(pc);
    }
    keepPeers(isConnected) {
        return this.#absentPeers.keep(isConnected);
    }
    probeMediaNode() {
        return this.#unreliableChannel.probe();
    }
    checkSocket(timeoutMs = palaver_heartbeat_js_1.MEDIA_STOPPED_MS) {
        this.#heartbeat.probe(timeoutMs);
    }
    async ask(peer, method, params = null, { timeoutMs = PEER_REQUEST_MS } = {}) {
        return this.#peerRequests.ask(this.peers.get(peer), method, params, timeoutMs);
    }
    answer(method, handler) {
        this.#peerRequests.methods.set(method, handler);
        return () => void this.#peerRequests.methods.delete(method);
    }
    async leave() {
        const backlog = this.state === "joined" && this.#requests.drain();
        if (backlog)
            await Promise.race([backlog, this.#sleep(LEAVE_MS)]).catch(() => { });
        if (this.state === "joined")
            await this.call("leave", {}, { timeoutMs: LEAVE_MS }).catch(() => { });
        else
            this.#sendLeave();
        this.#end(new palaver_errors_js_1.ConnectionLost(1000, "you left"));
    }
    #sendLeave(params = {}) {
        if (this.#joinParams && this.state !== "closed")
            this.#callNow("leave", params).catch(() => { });
    }
    #callNow(method, params, onResult = (result) => result, timeoutMs = REQUEST_MS) {
        return this.#requests.run(method, params, { timeoutMs, isDirect: true }, onResult);
    }
    #send(method, text) {
        if (method === "leave" || method === "disconnect")
            this.#doubtsCloseCodes = false;
        if (method === "leave")
            this.#leaseKeeper.setPeer("", "left");
        if (method === "leave")
            this.#suspectedEnd = new palaver_errors_js_1.ConnectionLost(1000, "you left");
        const sockets = ["auth", "join"].includes(method) || !this.#silent ? [this.#socket] : [this.#silent.socket, method === "leave" ? this.#socket : null];
        for (const socket of sockets)
            if (socket?.readyState === OPEN)
                socket.send(text);
    }
    async #sleep(ms) {
        let timer;
        const wait = new Promise((resolve) => (timer = setTimeout(resolve, ms)));
        await Promise.race([wait, this.#ended]).finally(() => clearTimeout(timer));
    }
    async #start(verb, token, connect) {
        const isFirst = this.state === "idle" || (this.state === "open" && verb === "join");
        if (!isFirst)
            throw new palaver_errors_js_1.PalaverError(`${verb} may be called once, even if it fails: create a new client`, "wrong_state");
        if (!this.#WebSocket && !globalThis.WebSocket)
            throw new palaver_errors_js_1.PalaverError("no WebSocket here: take Node 26, or give a class, new Palaver(url, { WebSocket })", "unsupported");
        this.#credentials.set(token);
        this.#watchPage("addEventListener");
        this.#setState("connecting");
        try {
            return await Promise.race([connect(), this.#ended]);
        }
        catch (error) {
            this.#end(error);
            throw error;
        }
    }
    async #authenticate(room) {
        await this.#connect(room);
        return this.#sendAuth(await this.#credentials.token()).catch(this.#credentials.rethrow);
    }
    #sendAuth(token) {
        return this.#callNow("auth", { token }, (reply) => {
            [this.#authenticatedSocket, this.#requests.maxBytes] = [this.#socket, reply.limits?.messageBytes ?? Infinity];
            return reply;
        });
    }
    async #joinFirstTime({ room, ...request }, shouldWait) {
        let expiresAt = performance.now() + REQUEST_MS;
        for (let redirects = 0, wasRefused = false, isQueued = false;;) {
            try {
                await this.#connect(room);
                this.#joinParams ??= { ...request, room: room ?? String((await this.#authenticate()).grants.room) };
                await this.#joinOrResume(isQueued);
                return;
            }
            catch (error) {
                let quickRetryMs = ["unavailable", "rate_limited"].includes(error.reason) ? error.waitMs ?? null : null;
                if (wasRefused && UNAUTHENTICATED.includes(error.code))
                    quickRetryMs = 0;
                wasRefused = error instanceof palaver_errors_js_1.RequestRefused;
                const waitMs = shouldWait ? (0, palaver_reconnector_js_1.joinRetryMs)(error) : null;
                isQueued = shouldWait && Boolean(error.data?.busy);
                if (quickRetryMs !== null && !isQueued && performance.now() + quickRetryMs < expiresAt) {
                    await this.#sleep(quickRetryMs);
                }
                else if (redirects < MAX_REDIRECTS && this.#route.sent(error)) {
                    redirects++;
                    this.#route.next();
                }
                else if (waitMs !== null) {
                    if (error.retry !== "same" && error.reason !== "room_locked")
                        this.#dropSocket(1000);
                    this.#needsOtherNode ||= error.retry === "elsewhere";
                    this.#setState("waiting", { error });
                    await this.#sleep(waitMs);
                    [expiresAt, redirects] = [performance.now() + REQUEST_MS, 0];
                }
                else
                    throw error;
            }
        }
    }
    async #connect(room) {
        if (this.#socket)
            return;
        const timeoutMs = this.state === "waiting" ? () => palaver_happy_eyeballs_js_1.RECONNECT_MS : undefined;
        const hint = await this.#prepare(room);
        await this.#open((race) => (0, palaver_happy_eyeballs_js_1.openFirst)([this.url].values(), race, this.#WebSocket, hint, { timeoutMs })).catch(async (lost) => {
            throw this.state !== "closed" && lost.code === 1006 && !lost.isSlow ? await (0, palaver_errors_js_1.diagnoseHandshake)(lost, this.url) : lost;
        });
    }
    async #prepare(room = this.#joinParams?.room) {
        await Promise.race([this.#credentials.token(), this.#ended]);
        return { room: room ?? this.#credentials.room, spreads: this.#credentials.isViewer || Boolean(this.room?.audience) || this.#needsOtherNode };
    }
    async #joinOrResume(keepWaiting = false) {
        const [socket, ticket] = [this.#socket, this.#ticket];
        const call = this.room?.call;
        const token = await this.#credentials.token();
        const params = { ...this.#joinParams, ...(call && { call }), ...(keepWaiting && { keepWaiting }), token };
        const join = async (params) => {
            const sendJoin = () => {
                if (!socket || socket !== this.#socket)
                    throw new palaver_errors_js_1.ConnectionLost(1006);
                return this.#callNow("join", params, this.#onJoined.bind(this), this.#joinMs + (keepWaiting ? KEEP_WAITING_MS : 0));
            };
            const isNew = socket && socket === this.#socket && socket !== this.#authenticatedSocket;
            const reply = isNew && (0, palaver_text_js_1.byteLength)((0, palaver_text_js_1.encodeRequest)("join", params)) > SMALL_JOIN_BYTES
                ? this.#sendAuth(token).then(sendJoin, (error) => (error.reason === "wrong_state" ? sendJoin() : Promise.reject(error)))
                : sendJoin();
            reply.catch((error) => error.reason === "timeout" && !error.code && (this.#joinMs = Math.min(2 * this.#joinMs, 4 * REQUEST_MS)));
            if (this.#silent) {
                this.#mayReplaceItself = true;
                this.#announceSilence();
            }
            return reply.catch(this.#credentials.rethrow).catch((error) => {
                const { move, closeCode = 4503 } = error.data ?? {};
                if (move) {
                    this.#ticket = null;
                    this.#onEvent("youMoved", move);
                }
                const hasEnded = error.reason === "session_ended" || (this.#previous && error.reason === "banned" && error.retry === "same");
                throw hasEnded ? new palaver_errors_js_1.ConnectionLost(move ? 4010 : closeCode, error.message) : error;
            });
        };
        if (ticket) {
            const resume = { ticket, lastSeq: this.#seq, epoch: this.room?.epoch };
            try {
                return await join({ ...params, resume, producers: undefined, offer: undefined });
            }
            catch (error) {
                if (!(error instanceof palaver_errors_js_1.RequestRefused) || error.retry !== "never" || this.#silent?.hasAnswered)
                    throw error;
                if (this.#suspectedEnd)
                    throw this.#suspectedEnd;
                if (this.#reconnector && error.reason === "not_found")
                    this.#reconnector.seat = null;
                if (this.url === this.#ticketIssuer && error.reason === "not_found")
                    this.#ticket = null;
            }
        }
        return join({ ...params, previous: this.#previous });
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
        socket.onmessage = ({ data }) => this.#onMessage(socket, data);
        socket.onclose = ({ code, reason }) => this.#isInUse(socket) && this.#dropSocket(code, reason, socket, this.#doubtsCloseCodes);
    }
    get #isJoining() {
        return this.#requests.sent.some(({ method }) => method === "join");
    }
    #isInUse(socket) {
        return socket === this.#socket || socket === this.#silent?.socket;
    }
    #dropSocket(code, text = "", socket = this.#socket, isInDoubt = false) {
        if (!socket)
            return;
        const silent = socket === this.#silent?.socket ? this.#silent : null;
        const hadSession = silent !== null || (this.state === "joined" && !this.#silent);
        if (silent)
            this.#takeSilent();
        else
            this.#socket = null;
        if (hadSession)
            this.#heartbeat.stop();
        socket.close(code >= 4000 ? code : 1000);
        const error = new palaver_errors_js_1.ConnectionLost(code, text);
        if (!hadSession && UNAUTHENTICATED.includes(code))
            Object.assign(error, { reason: "timeout", final: false });
        if (isInDoubt)
            Object.assign(error, { final: false });
        if (hadSession && (OVERSIZED.includes(code) || code === 4505)) {
            if (code === 4505)
                this.#sentMessages.withdraw();
            else
                this.#requests.failLargest(error.message);
            Object.assign(error, { final: false });
        }
        const mayHaveEnded = hadSession && (isInDoubt ? SESSION_ENDS.includes(code) : code === 4504 && this.#mayReplaceItself);
        if (mayHaveEnded)
            this.#suspectedEnd = new palaver_errors_js_1.ConnectionLost(code, text);
        const isLost = (method) => (method === "heartbeat" ? hadSession : !silent && ["auth", "join"].includes(method));
        this.#requests.fail(error, isLost);
        if (this.state === "open" || (hadSession && error.final && !mayHaveEnded))
            this.#end(error);
        else if (silent)
            this.#announceSilence(silent);
        else if (hadSession)
            void this.#reconnect(error);
        else if (error.reason !== "timeout")
            this.#reconnector?.wake();
    }
    #onReset(socket, reason) {
        if (this.state !== "joined" || this.#silent || this.#isJoining)
            return this.#dropSocket(4010, reason, socket);
        const error = new palaver_errors_js_1.ConnectionLost(4010, reason);
        this.#heartbeat.stop();
        this.#requests.fail(error, (method) => method === "heartbeat");
        void this.#reconnect(error);
        this.#setState("reconnecting", { attempt: 0, waitMs: 0, error, url: this.url });
    }
    #onSilence(hasNetworkChanged) {
        if (this.#silent)
            this.#silent.hasAnswered = false;
        if (this.#silent || !this.#socket)
            return;
        const cancelAnnouncement = (0, palaver_deadline_js_1.deadline)(SILENCE_MS, () => this.#announceSilence());
        [this.#silent, this.#socket] = [{ socket: this.#socket, url: this.url, hasAnswered: false, cancelAnnouncement }, null];
        void this.#reconnect(new palaver_errors_js_1.ConnectionLost(4003, "the server is silent"), !hasNetworkChanged);
    }
    #announceSilence(silent = this.#silent) {
        if (silent && this.state === "joined")
            this.#setState("reconnecting", silent.attempt);
    }
    #takeSilent() {
        const silent = this.#silent;
        this.#silent = null;
        silent?.cancelAnnouncement();
        return silent?.socket;
    }
    #returnToSilent() {
        if (!this.#silent)
            return;
        this.#stopReconnecting();
        this.#dropSocket(1000);
        this.#route.current = this.#silent.url;
        this.#socket = this.#takeSilent() ?? null;
        if (this.state === "reconnecting")
            this.#setState("joined", { resumed: true });
    }
    #stopReconnecting() {
        this.#reconnector?.wake();
        this.#reconnector = null;
        this.#opening?.abort();
    }
    async #reconnect(loss, isSilent = false) {
        let cause = loss;
        const onAttempt = (attempt) => {
            if (this.#silent && this.state === "joined")
                this.#silent.attempt = attempt;
            else
                this.#setState("reconnecting", attempt);
        };
        const reconnector = (this.#reconnector = new palaver_reconnector_js_1.Reconnector(loss, this.#route, onAttempt, isSilent, this.#ticket ? this.#session : null));
        const isStopped = () => this.#reconnector !== reconnector;
        while (!isStopped()) {
            try {
                if (!this.#socket)
                    await this.#open((race) => reconnector.open(cause, race, this.#WebSocket, () => this.#prepare()));
                await this.#joinOrResume();
                return;
            }
            catch (error) {
                if (isStopped())
                    return;
                if (this.#silent?.hasAnswered)
                    return this.#returnToSilent();
                cause = error;
                this.#route.sent(error);
                this.#announceSilence();
                const isFull = error.reason === "limit";
                const isFinal = error.final || (error.retry === "never" && !isFull && !this.#route.refused(error.reason));
                if (isStopped())
                    return;
                this.#needsOtherNode ||= error.retry !== "same" && !(error instanceof palaver_errors_js_1.ConnectionLost) && error.reason !== "token_unavailable";
                if (error.retry === "same")
                    await reconnector.pauseOnSocket(error);
                else
                    this.#dropSocket(1000);
                if (isFinal && this.#silent)
                    await reconnector.pause(SILENCE_MS);
                if (isFinal && !isStopped())
                    this.#end(error);
            }
        }
    }
    #end(error) {
        if (this.state === "closed")
            return;
        this.#closeError = error;
        this.#watchPage("removeEventListener");
        this.#setState("closed", { error });
        this.#leaseKeeper.setPeer("");
        this.#rejectEnded(error);
        this.#stopReconnecting();
        this.#takeSilent()?.close(1000);
        this.#heartbeat.stop();
        const socket = this.#socket;
        this.#socket = null;
        socket?.close(1000);
        this.#requests.fail(error);
        this.#peerRequests.fail(error);
        this.#credentials.release();
    }
    #watchPage(method) {
        for (const change of ["online", "offline", "pageshow"])
            globalThis[method]?.(change, this.#onNetworkChange);
        globalThis.document?.[method]("visibilitychange", this.#onNetworkChange);
        globalThis[method]?.("pagehide", this.#onPageHide);
    }
    #setState(state, detail = {}) {
        this.state = state;
        this.emit("state", { state, ...detail });
    }
    #onMessage(socket, data) {
        if (!this.#isInUse(socket))
            return;
        if (socket === this.#silent?.socket) {
            this.#silent.hasAnswered = true;
            if (!this.#isJoining)
                this.#returnToSilent();
        }
        if (socket !== this.#socket || !this.#silent)
            this.#heartbeat.onMessage();
        try {
            const parsed = JSON.parse(data);
            for (const message of Array.isArray(parsed) ? parsed : [parsed]) {
                if (!this.#isInUse(socket))
                    return;
                if (message.method === "socketKeepalive" && message.params?.nodes)
                    this.#route.setClusterUrls(message.params.nodes);
                if (message.method === "socketKeepalive")
                    continue;
                if (message.method === "socketReset")
                    this.#onReset(socket, message.params.reason);
                else if (message.method === "socketClosing")
                    this.#dropSocket(message.params.code, message.params.reason, socket);
                else if (message.method !== undefined)
                    this.#onEvent(message.method, message.params ?? {});
                else
                    this.#requests.settle(message);
            }
        }
        catch (error) {
            console.error("not a message of this protocol", error);
            if (this.#isInUse(socket))
                this.#dropSocket(1002, "not a message of this protocol", socket);
        }
    }
    #onEvent(type, params, replayed = false) {
        if (params.seq !== undefined) {
            const hasGap = !replayed && (params.prev !== this.#seq || params.epoch !== this.room?.epoch);
            if (hasGap)
                return this.#dropSocket(4010, "an event is missing", this.#silent?.socket);
            this.#seq = params.seq;
        }
        if (type === "peerLeft" && this.#room.holdsBack(params)) {
            if (!this.peers.get(params.peer)?.suspended)
                this.#onEvent("peerSuspended", { peer: params.peer });
            return;
        }
        if (type === "peerLeft")
            for (const { id, peer } of [...this.producers.values()])
                if (peer === params.peer)
                    this.#onEvent("producerClosed", { id, peer, reason: params.reason });
        if (type === "youToken")
            void this.#credentials.handleExpiry(this, params.token);
        if (type === "youMoved")
            queueMicrotask(() => this.#followMove(params));
        if (!this.#room.apply(type, params) || this.#intercept(type, params))
            return;
        if (type === "peerJoined")
            this.#absentPeers.followReturn(params.identity);
        this.#deliver(type, params, false);
        this.emit("changed", {});
    }
    #deliver(type, params, isInSnapshot) {
        if (type === "message" && this.#lateMessages.record(params, isInSnapshot))
            params.late = true;
        else if (type === "messagesDeleted" && params.identity === this.you?.identity)
            this.#sentMessages.withdraw();
        else if (type === "roomUpdated")
            this.#requests.repeatMessages(this.#sentMessages.followChat(params.chat), REQUEST_MS);
        this.emit(type, params);
    }
    #intercept(type, params) {
        return this.#peerRequests.handleEvent(type, params, this.peers) || this.#leaseKeeper.handleEvent(type, params);
    }
    #followMove({ room, roomEpoch, token }) {
        const { name, attributes } = this.you ?? {};
        this.#joinParams = { ...this.#joinParams, room, ...(name && { name }), ...(attributes && { attributes }) };
        this.#previous &&= { ...this.#previous, epoch: roomEpoch, ...(this.#ticket && { joinedAt: null }) };
        this.#ticket = null;
        this.#leaseKeeper.setPeer("", "left");
        this.#returnToSilent();
        if (token)
            this.#credentials.storeForNewRoom(token);
        if (this.#socket?.readyState === OPEN)
            this.#socket.send(JSON.stringify({ jsonrpc: "2.0", method: "leave", params: {} }));
        this.#dropSocket(4010, "moved to another room");
    }
    #onJoined(reply) {
        [this.#needsOtherNode, this.#joinMs] = [false, REQUEST_MS];
        [this.#ticket, this.#ticketIssuer, this.#session] = [reply.session.ticket, this.url, reply.session];
        [this.#mayReplaceItself, this.#suspectedEnd, this.#doubtsCloseCodes] = [false, null, Boolean(reply.session.confirmsEnds)];
        this.#previous = { ticket: this.#ticket, lastSeq: 0, epoch: reply.room.epoch, joinedAt: reply.you.joinedAt ?? null };
        this.#takeSilent()?.close(4003);
        this.#requests.fail(new palaver_errors_js_1.ConnectionLost(4003), (method) => method === "heartbeat");
        this.#route.setClusterUrls(reply.nodes ?? []);
        this.iceServers = (reply.iceServers ?? []);
        this.#hasDataChannels = reply.dataChannels ?? false;
        this.limits = reply.limits ?? {};
        this.#authenticatedSocket = this.#socket;
        [this.#requests.maxBytes, this.#requests.nodeHasQueues] = [reply.limits?.["messageBytes"] ?? Infinity, Boolean(reply.session.hasQueues)];
        const hadJoined = this.you !== null;
        const resumed = hadJoined && reply.resumed;
        if (!resumed && hadJoined) {
            const lost = new palaver_errors_js_1.PalaverError("the session was lost", "rejoined");
            this.#requests.fail(lost);
            this.#peerRequests.fail(lost);
            this.#sentMessages = new palaver_message_order_js_1.SentMessages();
        }
        this.#leaseKeeper.setPeer(reply.you.peer);
        this.#sentMessages.followResume();
        const withheld = resumed && !Array.isArray(reply.missed) ? this.#withholdMessages(reply) : [];
        this.state = "joined";
        this.#requests.resume(this.#sentMessages.repeatAfter(reply.you.lastMessage), REQUEST_MS);
        if (resumed && Array.isArray(reply.missed)) {
            this.#room.details = reply.room;
            for (const { method, params } of reply.missed)
                if (!(params.seq <= this.#seq))
                    this.#onEvent(method, params, true);
        }
        else {
            this.#lateMessages.correct(reply.messages ?? []);
            const changes = this.#room.replace(reply, !resumed);
            this.emit("snapshot", { fresh: !resumed });
            for (const [type, params] of changes)
                if (!this.#intercept(type, params))
                    this.#deliver(type, params, true);
            this.emit("changed", {});
        }
        this.#seq = reply.seq;
        if (withheld.length > 0)
            this.emit("messagesWithheld", { ids: withheld });
        this.#sentMessages.followResume(reply.you.lastMessage, reply.room.chat);
        if (this.#credentials.isDue)
            void this.#credentials.renew(this);
        const onTimeout = (timeoutMs) => this.#onSilence(timeoutMs === palaver_heartbeat_js_1.NETWORK_CHANGED_MS);
        this.#heartbeat.start(reply.session.pingMs, (mayWait) => this.#sendHeartbeat(mayWait), onTimeout, () => this.rttMs ?? 0);
        this.#absentPeers.report();
        const mayLack = resumed && !Array.isArray(reply.missed) && reply.mayLackMessages !== false;
        this.emit("state", { state: "joined", resumed: Boolean(resumed), ...(mayLack && { mayLackMessages: true }) });
    }
    #withholdMessages({ room, peers, you }) {
        const known = new Set([...this.peers.values()].map(({ identity }) => identity));
        if (!this.room?.locked || room.locked || peers.every(({ identity }) => known.has(identity)))
            return [];
        const ids = [...this.#sentMessages.repeatAfter(you.lastMessage)].map(({ id }) => id ?? "");
        this.#sentMessages.withdraw();
        const conflict = { code: -32008, message: "the room has lost its lock, and has a stranger", data: { reason: "conflict" } };
        this.#requests.fail(new palaver_errors_js_1.RequestRefused("sendMessage", conflict), (method) => method === "sendMessage");
        return ids;
    }
    #sendHeartbeat(mayWait) {
        const [sentAt, bytesAhead] = [performance.now(), this.#requests.sent.reduce((sum, { bytes }) => sum + bytes, 0)];
        const timestamp = Date.now();
        this.call("heartbeat", { t: timestamp, rttMs: this.rttMs ?? undefined, seqSeen: this.#seq, mayWait }).then(({ t, serverTime, nodes }) => {
            if (nodes)
                this.#route.setClusterUrls(nodes);
            this.rttMs = Math.max(0, Math.round(performance.now() - sentAt - (t - timestamp)));
            this.#heartbeat.wasMissed = false;
            if (this.#credentials.needsIceServers(this.iceServers, serverTime / 1000) || this.#credentials.isDue)
                void this.#credentials.renew(this);
        }, () => { });
        return bytesAhead;
    }
}
exports.Palaver = Palaver;
