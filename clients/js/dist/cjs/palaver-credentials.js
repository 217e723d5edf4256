"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Credentials = exports.isInvitation = exports.ANONYMOUS = void 0;
exports.holderOf = holderOf;
const palaver_deadline_js_1 = require("./palaver-deadline.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_requests_js_1 = require("./palaver-requests.js");
const palaver_storage_js_1 = require("./palaver-storage.js");
const palaver_text_js_1 = require("./palaver-text.js");
const TOKEN_MS = 10_000;
const FRESH_MS = 5000;
const TOKEN = /^["']?(bearer +)?([\w=+/-]+(\.[\w=+/-]*){2}|\w{18})(~[\w-]+)?["']?$/i;
const INVITATION_CODE = /^\w{18}$/;
exports.ANONYMOUS = "anonymous";
const GUEST_KEY_PREFIX = "palaver.guest.";
const LOCK_TIMEOUT_MS = 500;
const isInvitation = (token) => INVITATION_CODE.test(token);
exports.isInvitation = isInvitation;
function holderOf(token) {
    const { sub, video } = (0, palaver_text_js_1.decodeJwtPart)(token.split(".")[1]);
    return sub ? JSON.stringify([sub, video?.room]) : token;
}
class Credentials {
    ended;
    isDue = false;
    #supplied = "";
    #token = "";
    #source = null;
    #ageMs = () => Infinity;
    #passes = new Map();
    #servers = null;
    #renewAt = Infinity;
    constructor(ended) {
        this.ended = ended;
    }
    get room() {
        return (0, palaver_text_js_1.decodeJwtPart)(String(this.#token).split(".")[1]).video?.room;
    }
    get isViewer() {
        const { role, video } = (0, palaver_text_js_1.decodeJwtPart)(String(this.#token).split(".")[1]);
        return role === "observer" || video?.canPublish === false;
    }
    set(token) {
        this.#supplied = token;
        [this.#token, this.#source] = typeof token === "function" ? ["", token] : [token, null];
    }
    async replace(client, token) {
        if (token === this.#supplied)
            return;
        const previous = [this.#token, this.#source];
        this.set(token);
        if (client.you)
            this.#token ||= previous[0];
        this.isDue = true;
        if (client.state === "joined" && !(await this.renew(client)) && this.#supplied === token)
            [this.#token, this.#source] = previous;
    }
    async token(isNew = false) {
        if (!this.#source || !this.#token || isNew)
            this.isDue = false;
        let token = this.#token;
        if (this.#source && (isNew || !token))
            token = await callTokenFunction(this.#source, this.ended);
        if (!this.#token)
            [this.#token, this.#ageMs] = [token, (0, palaver_deadline_js_1.stopwatch)()];
        if (((0, exports.isInvitation)(token) || token === exports.ANONYMOUS) && !this.#passes.has(token))
            this.#passes.set(token, acquirePass(token));
        return (await this.#passes.get(token))?.text ?? (token || undefined);
    }
    rethrow = (error) => {
        if (!this.#source || !(error instanceof palaver_errors_js_1.RequestRefused) || !error.reason.startsWith("token_") || this.#ageMs() < FRESH_MS)
            throw error;
        this.#token = "";
        throw new palaver_errors_js_1.PalaverError(error.message, "token_unavailable");
    };
    release() {
        for (const pass of this.#passes.values())
            void pass.then(({ release }) => release());
    }
    storeRenewed(token) {
        if (token)
            this.#token = token;
    }
    storeForNewRoom(token) {
        [this.#token, this.#source] = [token, null];
    }
    async handleExpiry(client, token) {
        if (token || !this.#source)
            this.storeRenewed(token);
        else
            await this.renew(client, true);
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
    async renew(client, isNew = this.isDue) {
        try {
            await client.call("refreshToken", { token: await this.token(isNew) });
        }
        catch (error) {
            console.warn("no new token or TURN credentials", error);
            if (error instanceof palaver_errors_js_1.RequestRefused && error.retry === "never")
                return false;
            this.isDue ||= isNew;
        }
        return true;
    }
}
exports.Credentials = Credentials;
async function callTokenFunction(source, ended) {
    let cancel = () => { };
    const timeout = new Promise((_, reject) => (cancel = (0, palaver_deadline_js_1.deadline)(TOKEN_MS, () => reject(`no result in ${TOKEN_MS / 1000} s`))));
    try {
        const result = await Promise.race([source(), timeout, ended]);
        if (typeof result === "string" && TOKEN.test(result.trim()))
            return result.trim();
        throw new Error(`its result is no token: ${JSON.stringify(result)?.slice(0, 40)}`);
    }
    catch (cause) {
        throw Object.assign(new palaver_errors_js_1.PalaverError(`the token function failed: ${cause?.message ?? cause}`, "token_unavailable"), { cause });
    }
    finally {
        cancel();
    }
}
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
