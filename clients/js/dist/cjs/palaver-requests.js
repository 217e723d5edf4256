"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.PendingRequests = exports.newId = void 0;
const palaver_deadline_js_1 = require("./palaver-deadline.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_text_js_1 = require("./palaver-text.js");
const newId = () => [...crypto.getRandomValues(new Uint8Array(12))].map((byte) => byte.toString(16).padStart(2, "0")).join("");
exports.newId = newId;
class PendingRequests {
    #pending = new Map();
    #lastId = 0;
    get messages() {
        return [...this.#pending.values()].map(({ message }) => message);
    }
    create(method, params, timeoutMs, onResult, uniqueId = "") {
        const id = uniqueId || ++this.#lastId;
        const message = { id, method, text: (0, palaver_text_js_1.toJson)({ jsonrpc: "2.0", id, method, params }) };
        const reply = new Promise((resolve, reject) => {
            const cancelTimeout = (0, palaver_deadline_js_1.deadline)(timeoutMs, () => {
                this.#pending.delete(id);
                reject(new palaver_errors_js_1.PalaverError(`${method}: no answer in ${timeoutMs / 1000} s`, "timeout"));
            });
            const take = (result) => {
                try {
                    resolve(onResult(result));
                }
                catch (error) {
                    reject(new palaver_errors_js_1.PalaverError(`${method}: the answer breaks the protocol: ${error}`, "protocol_error"));
                }
            };
            this.#pending.set(id, { message, cancelTimeout, reject, resolve: take });
        });
        return { message, reply };
    }
    settle({ id, result, error }) {
        const request = this.#take(id);
        if (error)
            request?.reject(new palaver_errors_js_1.RequestRefused(request.message.method, error));
        else
            request?.resolve(result);
    }
    fail(error, matches = () => true) {
        for (const { id, method } of this.messages)
            if (matches(method))
                this.#take(id)?.reject(error);
    }
    #take(id) {
        const request = this.#pending.get(id);
        this.#pending.delete(id);
        request?.cancelTimeout();
        return request;
    }
}
exports.PendingRequests = PendingRequests;
