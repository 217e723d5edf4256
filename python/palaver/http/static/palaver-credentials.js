/** Credentials of a client and their renewal: the access token or guest pass, and the user names and passwords for TURN. */
import { deadline, stopwatch } from "./palaver-deadline.js";
import { PalaverError, RequestRefused } from "./palaver-errors.js";
import { newId } from "./palaver-requests.js";
import { store, load } from "./palaver-storage.js";
import { decodeJwtPart } from "./palaver-text.js";
/** Timeout of the application's token function, in ms. Allows for the cold start of a server. */
const TOKEN_MS = 10_000;
/** Age up to which the refusal of a token function's result is final, in ms. Another call would give no better token. */
const FRESH_MS = 5000;
/** Format of a JWT or invitation code, with what nodes tolerate around one. The same is in python/palaver/client/credentials.py. */
const TOKEN = /^["']?(bearer +)?([\w=+/-]+(\.[\w=+/-]*){2}|\w{18})(~[\w-]+)?["']?$/i;
/** Format of an invitation code. Applications pass the code to the client as its token. */
const INVITATION_CODE = /^\w{18}$/;
/** Code that an anonymous client uses in place of an invitation's. */
export const ANONYMOUS = "anonymous";
/** Prefix of the Web Storage key under which the browser keeps its guest id for an invitation. The invitation code completes the key. */
const GUEST_KEY_PREFIX = "palaver.guest.";
/** Time that a reloaded page waits until the browser releases the lock of the previous page, in ms. */
const LOCK_TIMEOUT_MS = 500;
export const isInvitation = (token) => INVITATION_CODE.test(token);
/** Return a string that identifies a JWT's identity and room, and so survives a renewal. Return a token that is no JWT unchanged. */
export function holderOf(token) {
    const { sub, video } = decodeJwtPart(token.split(".")[1]);
    return sub ? JSON.stringify([sub, video?.room]) : token;
}
/** Keeper of the last valid token. Only a node judges a token's expiry, because the client's clocks may be wrong or stand still. */
export class Credentials {
    ended;
    /** Whether the node needs another token, because the application has replaced the last one, or that token is about to expire. */
    isDue = false;
    /** Token that the application supplied last, kept to ignore a repeated `setToken`. */
    #supplied = "";
    /** Token for the next attempt. Empty while `#source` has to provide one. */
    #token = "";
    #source = null;
    /** Time since `#source` has provided a token for an attempt, in ms. */
    #ageMs = () => Infinity;
    /** Guest passes by invitation code. */
    #passes = new Map();
    #servers = null;
    #renewAt = Infinity;
    /** `ended` rejects when the client closes, which ends the wait for a token function. */
    constructor(ended) {
        this.ended = ended;
    }
    /** Room that the token names, without verification. Undefined for other tokens than JWTs. */
    get room() {
        return decodeJwtPart(String(this.#token).split(".")[1]).video?.room;
    }
    /** Whether the token is a JWT that forbids publishing, as the tokens of an audience do. */
    get isViewer() {
        const { role, video } = decodeJwtPart(String(this.#token).split(".")[1]);
        return role === "observer" || video?.canPublish === false;
    }
    set(token) {
        this.#supplied = token;
        [this.#token, this.#source] = typeof token === "function" ? ["", token] : [token, null];
    }
    /** Use a new token for all later attempts, and send it now if the client has joined. Restore the old token if the node refuses. */
    async replace(client, token) {
        if (token === this.#supplied)
            return;
        const previous = [this.#token, this.#source];
        this.set(token);
        if (client.you)
            this.#token ||= previous[0]; // a resume does not wait for the new function
        this.isDue = true;
        if (client.state === "joined" && !(await this.renew(client)) && this.#supplied === token)
            [this.#token, this.#source] = previous;
    }
    /** Return the last valid token, or the guest's pass for an invitation code. Call the token function if there is none, or with `isNew`. */
    async token(isNew = false) {
        if (!this.#source || !this.#token || isNew)
            this.isDue = false;
        let token = this.#token;
        if (this.#source && (isNew || !token))
            token = await callTokenFunction(this.#source, this.ended);
        if (!this.#token)
            [this.#token, this.#ageMs] = [token, stopwatch()];
        if ((isInvitation(token) || token === ANONYMOUS) && !this.#passes.has(token))
            this.#passes.set(token, acquirePass(token));
        return (await this.#passes.get(token))?.text ?? (token || undefined);
    }
    /** Throw the error of a `join` or `auth`. Discard a refused token that the function can replace, and throw `token_unavailable`. */
    rethrow = (error) => {
        if (!this.#source || !(error instanceof RequestRefused) || !error.reason.startsWith("token_") || this.#ageMs() < FRESH_MS)
            throw error;
        this.#token = "";
        throw new PalaverError(error.message, "token_unavailable");
    };
    /** Unlock the guest ids that this client holds for invitation codes, so that the next client in this browser joins as the same guest. */
    release() {
        for (const pass of this.#passes.values())
            void pass.then(({ release }) => release());
    }
    /** Store a renewed token for later attempts. */
    storeRenewed(token) {
        if (token)
            this.#token = token;
    }
    /** Store the token for the destination of a move. The token replaces a function, too, whose tokens are for the previous room. */
    storeForNewRoom(token) {
        [this.#token, this.#source] = [token, null];
    }
    /** Handle the event `youToken`: store the token that the node has renewed. If the node sent none, ask the application for one. */
    async handleExpiry(client, token) {
        if (token || !this.#source)
            this.storeRenewed(token);
        else
            await this.renew(client, true);
    }
    /** Return whether the TURN credentials are due for renewal, which is at half of their remaining lifetime. `now` is in Unix seconds. */
    needsIceServers(servers, now) {
        const next = (now + Math.min(...servers.map(expiryOf))) / 2;
        if (servers !== this.#servers)
            [this.#servers, this.#renewAt] = [servers, next];
        if (now < this.#renewAt)
            return false;
        this.#renewAt = next;
        return true;
    }
    /** Send `refreshToken`, whose reply has new TURN credentials. Return false if the node refuses the token. */
    async renew(client, isNew = this.isDue) {
        try {
            await client.call("refreshToken", { token: await this.token(isNew) });
        }
        catch (error) {
            console.warn("no new token or TURN credentials", error); // a later heartbeat or join tries again
            if (error instanceof RequestRefused && error.retry === "never")
                return false;
            this.isDue ||= isNew;
        }
        return true;
    }
}
/** Call the application's token function. Reject with the reason `token_unavailable` if it throws, hangs, or returns no token. */
async function callTokenFunction(source, ended) {
    let cancel = () => { };
    const timeout = new Promise((_, reject) => (cancel = deadline(TOKEN_MS, () => reject(`no result in ${TOKEN_MS / 1000} s`))));
    try {
        const result = await Promise.race([source(), timeout, ended]);
        if (typeof result === "string" && TOKEN.test(result.trim()))
            return result.trim();
        throw new Error(`its result is no token: ${JSON.stringify(result)?.slice(0, 40)}`);
    }
    catch (cause) {
        throw Object.assign(new PalaverError(`the token function failed: ${cause?.message ?? cause}`, "token_unavailable"), { cause });
    }
    finally {
        cancel();
    }
}
/** Return the expiry of TURN credentials in Unix seconds, which is the prefix of the user name (draft-uberti-behave-turn-rest-00). */
const expiryOf = ({ username }) => Number(/^\d+(?=:)/.exec(username ?? "")?.[0] ?? Infinity);
/**
 * Return this browser's pass for an invitation code. The pass is stored, so that the guest keeps the identity after a reload or on another
 * day. Concurrent clients, as in two tabs, get different passes.
 */
async function acquirePass(code) {
    const key = GUEST_KEY_PREFIX + code;
    let guest = load(key, "sessionStorage") || (globalThis.navigator?.locks ? load(key) : "");
    let release = guest && (await acquireLock(key + guest));
    if (!release) {
        guest = newId();
        release = await acquireLock(key + guest);
    }
    if (globalThis.document) {
        store(key, guest, "sessionStorage");
        if (!load(key))
            store(key, guest);
    }
    return { text: `${code}~${guest}`, release: release || (() => { }) };
}
/** Acquire a Web Lock and return the function that releases the lock, or null if another client holds the lock. */
const acquireLock = (name) => new Promise((settle) => {
    if (!globalThis.document || !navigator.locks)
        return settle(() => { });
    const hold = () => new Promise((release) => settle(release));
    navigator.locks.request(name, { signal: AbortSignal.timeout(LOCK_TIMEOUT_MS) }, hold).catch(() => settle(null));
});
