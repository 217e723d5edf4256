/** JSON-RPC requests that wait for a reply. The client sends pending requests again after resuming a session on a new socket. */
import { deadline } from "./palaver-deadline.js";
import { PalaverError, RequestRefused } from "./palaver-errors.js";
import { toJson } from "./palaver-text.js";
/** Return a random id for a new producer, consumer or message. An id chosen by the client makes the creating request idempotent. */
export const newId = () => [...crypto.getRandomValues(new Uint8Array(12))].map((byte) => byte.toString(16).padStart(2, "0")).join("");
export class PendingRequests {
    #pending = new Map();
    #lastId = 0;
    /** Pending requests in the order of their creation. */
    get messages() {
        return [...this.#pending.values()].map(({ message }) => message);
    }
    /**
     * Register a request, which the caller must send. `onResult` runs synchronously with the reply, because an event in the same batch may
     * refer to the result. Throw a TypeError for params that JSON cannot represent.
     */
    create(method, params, timeoutMs, onResult, uniqueId = "") {
        const id = uniqueId || ++this.#lastId;
        const message = { id, method, text: toJson({ jsonrpc: "2.0", id, method, params }) };
        const reply = new Promise((resolve, reject) => {
            const cancelTimeout = deadline(timeoutMs, () => {
                this.#pending.delete(id);
                reject(new PalaverError(`${method}: no answer in ${timeoutMs / 1000} s`, "timeout"));
            });
            const take = (result) => {
                try {
                    resolve(onResult(result));
                }
                catch (error) {
                    reject(new PalaverError(`${method}: the answer breaks the protocol: ${error}`, "protocol_error"));
                }
            };
            this.#pending.set(id, { message, cancelTimeout, reject, resolve: take });
        });
        return { message, reply };
    }
    /** Resolve or reject the request that a reply belongs to. Ignore a reply to a request that is no longer pending. */
    settle({ id, result, error }) {
        const request = this.#take(id);
        if (error)
            request?.reject(new RequestRefused(request.message.method, error));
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
