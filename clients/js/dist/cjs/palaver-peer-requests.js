"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.PeerRequests = void 0;
const palaver_deadline_js_1 = require("./palaver-deadline.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_requests_js_1 = require("./palaver-requests.js");
const REQUEST_TOPIC = "palaver.ask";
const REPLY_TOPIC = "palaver.answer";
const MAX_RUNNING = 100;
class PeerRequests {
    send;
    methods = new Map();
    #pending = new Map();
    #running = new Set();
    constructor(send) {
        this.send = send;
    }
    async ask(to, method, params, timeoutMs) {
        if (!to)
            throw new palaver_errors_js_1.PeerRefused("gone", `${method}: there is no such peer in the room`);
        if (to.role === "observer")
            throw new palaver_errors_js_1.PeerRefused("forbidden", `${method}: observers say nothing, so they cannot answer`);
        const [id, { peer }] = [(0, palaver_requests_js_1.newId)(), to];
        let cancelTimeout = () => { };
        const answer = new Promise((resolve, reject) => {
            cancelTimeout = (0, palaver_deadline_js_1.deadline)(timeoutMs, () => reject(new palaver_errors_js_1.PalaverError(`${method}: no answer in ${timeoutMs / 1000} s`, "timeout")));
            this.#pending.set(id, { peer, method, resolve, reject });
            this.#sendTo(peer, REQUEST_TOPIC, { id, method, params }, { timeoutMs }).catch((error) => reject(error.reason === "not_found" ? new palaver_errors_js_1.PeerRefused("gone", `${method}: the peer has left`) : withoutEnvelope(method, error)));
        });
        return answer.finally(() => (cancelTimeout(), this.#pending.delete(id)));
    }
    handleEvent(type, params, peers) {
        if (type === "peerLeft")
            this.fail(new palaver_errors_js_1.PeerRefused("gone", "the peer has left without an answer"), params.peer);
        if (type !== "message" || ![REQUEST_TOPIC, REPLY_TOPIC].includes(params.topic))
            return false;
        const [peer, body] = [peers.get(params.from), Object(params.data)];
        if (peer && params.topic === REPLY_TOPIC)
            this.#settle(peer, body);
        else if (peer)
            void this.#runHandler(peer, body);
        return true;
    }
    fail(error, peer) {
        for (const request of this.#pending.values())
            if (request.peer === (peer ?? request.peer))
                request.reject(error);
    }
    #settle({ peer }, { id, result, error }) {
        const request = this.#pending.get(id);
        if (request?.peer !== peer)
            return;
        if (!error)
            return request.resolve(result);
        request.reject(new palaver_errors_js_1.PeerRefused(String(error.reason), `${request.method}: ${error.message || "refused"}`, error.data));
    }
    #sendTo(peer, topic, data, options) {
        return this.send({ topic, data, to: [peer], id: (0, palaver_requests_js_1.newId)() }, options);
    }
    async #runHandler(from, { id, method, params }) {
        const reply = (outcome) => this.#sendTo(from.peer, REPLY_TOPIC, { id, ...outcome });
        try {
            const handler = this.methods.get(method);
            if (!handler)
                throw new palaver_errors_js_1.PeerRefused("method_not_found", "the peer has no handler for this method");
            if (this.#running.size >= MAX_RUNNING)
                throw new palaver_errors_js_1.PeerRefused("limit", `the peer already runs ${MAX_RUNNING} handlers: await earlier answers`);
            await reply({ result: (await this.#count(() => handler(params, from))) ?? null });
        }
        catch (error) {
            const refuse = (cause) => reply({ error: errorReply(method, cause) });
            await refuse(error).catch((cause) => (cause instanceof TypeError || cause.reason === "too_large") && refuse(cause)).catch(() => { });
        }
    }
    async #count(run) {
        const timer = setTimeout(() => this.#running.add(run));
        try {
            return await run();
        }
        finally {
            clearTimeout(timer);
            this.#running.delete(run);
        }
    }
}
exports.PeerRequests = PeerRequests;
function withoutEnvelope(method, error) {
    const [, place] = error instanceof TypeError ? error.message.split("sendMessage: params.data.") : [];
    return place ? new TypeError(`${method}: ${place}`) : error;
}
function errorReply(method, error) {
    if (error instanceof palaver_errors_js_1.PeerRefused)
        return { reason: error.reason, message: error.message, data: error.data };
    if (error instanceof palaver_errors_js_1.RequestRefused && error.reason === "too_large")
        return { reason: "too_large", message: "the answer is too large" };
    console.error(`the answer to ${method} failed`, withoutEnvelope(method, error));
    return { reason: "internal", message: "the answer failed" };
}
