"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.PendingRequests = exports.newId = void 0;
const palaver_deadline_js_1 = require("./palaver-deadline.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_text_js_1 = require("./palaver-text.js");
const QUEUES = [
    /^(app\..*|sendMessage|deleteMessages|update(Peer|Room)|(un)?(lockRoom|mute)|kickUser|setRole|admit|(create|revoke)Invitation|(start|stop)Recording)$/,
    /^((pause|resume)(Producer|Consumer)|preferredLayers|replaceTrack|updateProducer|changeEncoding)$/,
];
const APPLIED_ONCE = /^(app\..*|update(Peer|Room)|(un)?lockRoom)$/;
const MAX_WINDOW = 64;
const WINDOW_BYTES = 128 * 1024;
const MAX_BACKLOG_REQUESTS = 10_000;
const MAX_BACKLOG_BYTES = 8 << 20;
const MAX_DATA_BYTES = 16 * 1024;
const MIN_PAUSE_MS = 50;
const OFFER_RETRY_MS = 1000;
const REPLY_MS = 2000;
const HARMLESS_BYTES = 1024;
const RESTART = ',"restart":true}';
const newQueue = (isShared) => ({ isShared, requests: [], bytes: 0, window: MAX_WINDOW, advancedAt: -Infinity });
const isSent = ({ sentAt }) => sentAt !== undefined;
const lastTurnAt = ({ expiresAt, isPatient, queue, timeoutMs }) => Math.max(expiresAt, isPatient ? queue.advancedAt + timeoutMs : 0);
const timeoutOf = ({ method, timeoutMs }) => new palaver_errors_js_1.PalaverError(`${method}: no answer in ${timeoutMs / 1000} s`, "timeout");
const tooLarge = (method, message, data) => new palaver_errors_js_1.RequestRefused(method, { code: -32015, message, data: { reason: "too_large", ...data } });
const newId = () => [...crypto.getRandomValues(new Uint8Array(12))].map((byte) => byte.toString(16).padStart(2, "0")).join("");
exports.newId = newId;
class PendingRequests {
    maxBytes = Infinity;
    nodeHasQueues = false;
    #pending = new Map();
    #queues = [newQueue(true), newQueue(true)];
    #lastId = 0;
    #send;
    #maySend;
    constructor(send, maySend) {
        [this.#send, this.#maySend] = [send, maySend];
    }
    get sent() {
        return [...this.#pending.values()].filter(isSent);
    }
    run(method, params, options, onResult) {
        return new Promise((resolve, reject) => {
            const id = APPLIED_ONCE.test(method) ? (0, exports.newId)() : ++this.#lastId;
            const number = QUEUES.findIndex((methods) => methods.test(method));
            const queue = this.#queues[number] ?? newQueue(false);
            const text = (0, palaver_text_js_1.encodeRequest)(method, params, { id, queue: queue.isShared ? number : undefined });
            const take = (result) => {
                try {
                    resolve(onResult(result, text));
                }
                catch (error) {
                    reject(new palaver_errors_js_1.PalaverError(`${method}: the answer breaks the protocol: ${error}`, "protocol_error"));
                }
            };
            const expiresAt = performance.now() + options.timeoutMs;
            const request = { ...options, id, method, text, bytes: (0, palaver_text_js_1.byteLength)(text), queue, expiresAt, resolve: take, reject };
            const error = this.#checkSize(request);
            if (error)
                throw error;
            const max = MAX_DATA_BYTES;
            if (method === "sendMessage" && request.bytes > max && (0, palaver_text_js_1.byteLength)((0, palaver_text_js_1.toNodeJson)([params.data])) - "[]".length > max)
                throw tooLarge(method, `a message can have at most ${max} bytes as JSON`, { path: "$.data", limit: { name: "dataBytes", max } });
            const isFull = queue.requests.length >= MAX_BACKLOG_REQUESTS || (queue.bytes && queue.bytes + request.bytes > MAX_BACKLOG_BYTES);
            if (isFull && options.repetition === undefined) {
                const message = `at most ${MAX_BACKLOG_REQUESTS} requests of 8 MiB in all can wait: await earlier ones`;
                throw new palaver_errors_js_1.RequestRefused(method, { code: -32014, message, data: { reason: "limit", retry: "same" } });
            }
            this.#pending.set(id, request);
            queue.requests.splice(options.repetition ?? Infinity, 0, request);
            queue.bytes += request.bytes;
            request.cancelTimeout = (0, palaver_deadline_js_1.deadline)(options.timeoutMs, () => this.#expire(request, expiresAt));
            this.#advance(queue, request);
        });
    }
    drain() {
        const [queue] = this.#queues;
        return queue.requests.every(isSent) ? null : new Promise((resolve) => (queue.onEmpty = resolve));
    }
    repeatMessages(repetitions, timeoutMs) {
        let repetition = 0;
        for (const params of repetitions)
            this.run("sendMessage", params, { timeoutMs, isPatient: true, repetition: repetition++ }, () => { }).catch(() => { });
    }
    resume(repetitions = [], timeoutMs = 0) {
        for (const request of this.#pending.values()) {
            request.isInDoubt ||= isSent(request);
            request.sentAt = undefined;
            if (request.repetition !== undefined)
                this.#remove(request);
        }
        this.repeatMessages(repetitions, timeoutMs);
        for (const request of this.#pending.values())
            this.#advance(request.queue, request);
    }
    settle({ id, result, error }) {
        const request = this.#pending.get(id);
        if (!request)
            return;
        if (error)
            this.#onRefusal(request, new palaver_errors_js_1.RequestRefused(request.method, error));
        else
            this.#onResult(request, result);
        this.#advance(request.queue);
    }
    fail(error, matches = () => true) {
        for (const request of this.#pending.values())
            if (matches(request.method))
                this.#remove(request).reject(error);
    }
    failLargest(cause) {
        const bytes = Math.max(0, ...this.sent.map((request) => request.bytes));
        for (const request of this.#pending.values())
            if (request.bytes >= bytes && bytes > HARMLESS_BYTES)
                this.#remove(request).reject(tooLarge(request.method, `a request of ${bytes} bytes has closed the connection: ${cause}`));
    }
    #checkSize({ method, bytes, queue }) {
        const [size, max] = [bytes + (queue.isShared ? RESTART.length - 1 : 0), this.maxBytes];
        if (size <= max || method === "auth" || method === "join")
            return undefined;
        return tooLarge(method, `the request has ${size} bytes, but the node takes at most ${max}`, { limit: { name: "messageBytes", max } });
    }
    #remove(request) {
        const { queue } = request;
        this.#pending.delete(request.id);
        queue.requests.splice(queue.requests.indexOf(request), 1);
        queue.bytes -= request.bytes;
        if (queue.requests.length === 0)
            [queue.window, queue.refusal] = [MAX_WINDOW, undefined];
        if (queue.requests.length === 0)
            queue.onEmpty?.();
        request.cancelTimeout?.();
        clearTimeout(request.pause);
        return request;
    }
    #advance(queue, last) {
        for (let index = 0, bytes = 0, request; index < queue.window && (request = queue.requests[index]); index++) {
            bytes += request.bytes;
            if (!isSent(request)) {
                if (request.pause || (index && bytes > WINDOW_BYTES) || !(request.isDirect || this.#maySend()))
                    return;
                if (queue.mustRestart && queue.requests.slice(index).some(isSent))
                    return;
                const error = this.#checkSize(request);
                if (error) {
                    this.#remove(request).reject(error);
                    return this.#advance(queue);
                }
                const text = queue.mustRestart ? request.text.slice(0, -1) + RESTART : request.text;
                [request.sentAt, request.refusal, queue.mustRestart] = [performance.now(), undefined, false];
                this.#send(request.method, text);
            }
            if (request === last)
                return;
        }
    }
    #onResult(request, result) {
        const { queue } = request;
        const overtaken = queue.requests.slice(0, queue.requests.indexOf(request));
        for (const earlier of overtaken) {
            earlier.isOvertaken = true;
            if (earlier.refusal)
                this.#remove(earlier).reject(earlier.refusal);
        }
        if (overtaken.length === 0)
            queue.advancedAt = performance.now();
        if (this.nodeHasQueues && queue.window < MAX_WINDOW)
            queue.window++;
        this.#remove(request).resolve(result);
    }
    #onRefusal(request, refusal) {
        const { queue } = request;
        let waitMs = refusal.waitMs ?? (request.method === "sdpOffer" && refusal.reason === "timeout" ? OFFER_RETRY_MS : null);
        if (waitMs !== null && queue.isShared) {
            [queue.mustRestart, queue.window] = [true, Math.min(queue.window, queue.requests.indexOf(request) + 1)];
            if (waitMs || !queue.refusal)
                queue.refusal = refusal;
            waitMs = Math.max(waitMs, MIN_PAUSE_MS);
        }
        if (waitMs === null || request.isDirect || request.isOvertaken)
            return this.#remove(request).reject(refusal);
        if (performance.now() + waitMs > lastTurnAt(request))
            return this.#remove(request).reject(request.isInDoubt ? timeoutOf(request) : refusal);
        [request.sentAt, request.refusal] = [undefined, refusal];
        request.pause = setTimeout(() => ((request.pause = undefined), this.#advance(queue)), waitMs);
    }
    #expire(request, now) {
        const { queue, sentAt, method } = request;
        let dueAt = lastTurnAt(request);
        if (sentAt !== undefined && queue.isShared)
            dueAt = Math.max(dueAt, Math.min(sentAt, dueAt) + Math.min(request.timeoutMs, REPLY_MS));
        if (dueAt > now + 1)
            return void (request.cancelTimeout = (0, palaver_deadline_js_1.deadline)(dueAt - now, () => this.#expire(request, dueAt)));
        const cause = isSent(request) || request.isInDoubt ? undefined : queue.refusal;
        this.#remove(request).reject(cause ? new palaver_errors_js_1.RequestRefused(method, cause) : timeoutOf(request));
        if (queue.isShared)
            setTimeout(() => this.#advance(queue));
    }
}
exports.PendingRequests = PendingRequests;
