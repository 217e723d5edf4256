/** Credentials of a client and their renewal: the access token or guest pass, and the user names and passwords for TURN. */
import { RequestRefused } from "./palaver-errors.js";
import { newId } from "./palaver-requests.js";
import { store, load } from "./palaver-storage.js";
import { decodeJwtPart } from "./palaver-text.js";
/** Format of an invitation code. Applications pass the code to the client as its token. */
const INVITATION_CODE = /^\w{18}$/;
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
export class Credentials {
    /** Whether the application has replaced the token since the client last sent a token to the node. */
    isUnsent = false;
    /** Token that the application supplied last, kept to ignore a repeated `setToken`. `#token` differs after a renewal or refusal. */
    #supplied = "";
    #token = "";
    /** Guest passes by invitation code. */
    #passes = new Map();
    #latest = { text: "", at: -Infinity };
    #servers = null;
    #renewAt = Infinity;
    /** Room that the token names, without verification. Undefined for other tokens than JWTs, and for a function. */
    get room() {
        return typeof this.#token === "string" ? decodeJwtPart(this.#token.split(".")[1]).video?.room : undefined;
    }
    /** Whether the token is a JWT that forbids publishing, as the tokens of an audience do. */
    get isViewer() {
        const { role, video } = decodeJwtPart(typeof this.#token === "string" ? this.#token.split(".")[1] : "");
        return role === "observer" || video?.canPublish === false;
    }
    set(token) {
        this.#supplied = this.#token = token;
    }
    /** Use a new token for all later attempts, and send it now if the client has joined. Restore the old token if the node refuses. */
    async replace(client, token) {
        if (token === this.#supplied)
            return;
        const previous = this.#token;
        this.set(token);
        this.isUnsent = true;
        if (client.state === "joined" && !(await this.renew(client)) && this.#token === token)
            this.#token = previous;
    }
    /** Return the token to send, which for an invitation code is the guest's pass. Reuse the previous result for up to `maxAgeMs`. */
    async token(maxAgeMs = 0) {
        const now = performance.now();
        if (this.isUnsent || now - this.#latest.at >= maxAgeMs) {
            this.isUnsent = false;
            const token = typeof this.#token === "function" ? await this.#token() : this.#token;
            if (isInvitation(token) && !this.#passes.has(token))
                this.#passes.set(token, acquirePass(token));
            this.#latest = { text: (await this.#passes.get(token))?.text ?? token, at: now };
        }
        return this.#latest.text;
    }
    /** Unlock the guest ids that this client holds for invitation codes, so that the next client in this browser joins as the same guest. */
    release() {
        for (const pass of this.#passes.values())
            void pass.then(({ release }) => release());
    }
    /** Store a renewed token for later attempts. Does nothing if the application supplies tokens by a function. */
    storeRenewed(token) {
        if (token && typeof this.#token === "string")
            this.#token = token;
    }
    /** Store the token for the destination of a move. The token replaces a function, too, whose tokens are for the previous room. */
    storeForNewRoom(token) {
        this.#token = token;
    }
    /** Handle the event `youToken`: store the token that the node has renewed. If the node sent none, ask the application for one. */
    async handleExpiry(client, token) {
        if (token || typeof this.#token === "string")
            this.storeRenewed(token);
        else
            await this.renew(client);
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
    /** Send the current token with `refreshToken`, which also renews the TURN credentials. Return false if the node refuses the token. */
    async renew(client) {
        try {
            await client.call("refreshToken", { token: await this.token() });
        }
        catch (error) {
            console.warn("no new token or TURN credentials", error); // a later heartbeat or join tries again
            if (error instanceof RequestRefused && error.retry === "never")
                return false;
        }
        return true;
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
