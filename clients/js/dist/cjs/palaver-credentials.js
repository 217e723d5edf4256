"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Credentials = exports.isInvitation = void 0;
exports.holderOf = holderOf;
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_requests_js_1 = require("./palaver-requests.js");
const palaver_storage_js_1 = require("./palaver-storage.js");
const palaver_text_js_1 = require("./palaver-text.js");
const INVITATION_CODE = /^\w{18}$/;
const GUEST_KEY_PREFIX = "palaver.guest.";
const LOCK_TIMEOUT_MS = 500;
const isInvitation = (token) => INVITATION_CODE.test(token);
exports.isInvitation = isInvitation;
function holderOf(token) {
    const { sub, video } = (0, palaver_text_js_1.decodeJwtPart)(token.split(".")[1]);
    return sub ? JSON.stringify([sub, video?.room]) : token;
}
class Credentials {
    isUnsent = false;
    #supplied = "";
    #token = "";
    #passes = new Map();
    #latest = { text: "", at: -Infinity };
    #servers = null;
    #renewAt = Infinity;
    get room() {
        return typeof this.#token === "string" ? (0, palaver_text_js_1.decodeJwtPart)(this.#token.split(".")[1]).video?.room : undefined;
    }
    get isViewer() {
        const { role, video } = (0, palaver_text_js_1.decodeJwtPart)(typeof this.#token === "string" ? this.#token.split(".")[1] : "");
        return role === "observer" || video?.canPublish === false;
    }
    set(token) {
        this.#supplied = this.#token = token;
    }
    async replace(client, token) {
        if (token === this.#supplied)
            return;
        const previous = this.#token;
        this.set(token);
        this.isUnsent = true;
        if (client.state === "joined" && !(await this.renew(client)) && this.#token === token)
            this.#token = previous;
    }
    async token(maxAgeMs = 0) {
        const now = performance.now();
        if (this.isUnsent || now - this.#latest.at >= maxAgeMs) {
            this.isUnsent = false;
            const token = typeof this.#token === "function" ? await this.#token() : this.#token;
            if ((0, exports.isInvitation)(token) && !this.#passes.has(token))
                this.#passes.set(token, acquirePass(token));
            this.#latest = { text: (await this.#passes.get(token))?.text ?? token, at: now };
        }
        return this.#latest.text;
    }
    release() {
        for (const pass of this.#passes.values())
            void pass.then(({ release }) => release());
    }
    storeRenewed(token) {
        if (token && typeof this.#token === "string")
            this.#token = token;
    }
    storeForNewRoom(token) {
        this.#token = token;
    }
    async handleExpiry(client, token) {
        if (token || typeof this.#token === "string")
            this.storeRenewed(token);
        else
            await this.renew(client);
    }
    needsIceServers(servers, now) {
        const next = (now + Math.min(...servers.map(expiryOf))) / 2;
        if (servers !== this.#servers)
            [this.#servers, this.#renewAt] = [servers, next];
        if (now < this.#renewAt)
            return false;
        this.#renewAt = next;
        return true;
    }
    async renew(client) {
        try {
            await client.call("refreshToken", { token: await this.token() });
        }
        catch (error) {
            console.warn("no new token or TURN credentials", error);
            if (error instanceof palaver_errors_js_1.RequestRefused && error.retry === "never")
                return false;
        }
        return true;
    }
}
exports.Credentials = Credentials;
const expiryOf = ({ username }) => Number(/^\d+(?=:)/.exec(username ?? "")?.[0] ?? Infinity);
async function acquirePass(code) {
    const key = GUEST_KEY_PREFIX + code;
    let guest = (0, palaver_storage_js_1.load)(key, "sessionStorage") || (globalThis.navigator?.locks ? (0, palaver_storage_js_1.load)(key) : "");
    let release = guest && (await acquireLock(key + guest));
    if (!release) {
        guest = (0, palaver_requests_js_1.newId)();
        release = await acquireLock(key + guest);
    }
    if (globalThis.document) {
        (0, palaver_storage_js_1.store)(key, guest, "sessionStorage");
        if (!(0, palaver_storage_js_1.load)(key))
            (0, palaver_storage_js_1.store)(key, guest);
    }
    return { text: `${code}~${guest}`, release: release || (() => { }) };
}
const acquireLock = (name) => new Promise((settle) => {
    if (!globalThis.document || !navigator.locks)
        return settle(() => { });
    const hold = () => new Promise((release) => settle(release));
    navigator.locks.request(name, { signal: AbortSignal.timeout(LOCK_TIMEOUT_MS) }, hold).catch(() => settle(null));
});
