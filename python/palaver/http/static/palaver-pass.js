/** Guest passes. A pass is an invitation code plus a random guest id, and is sent to the node in place of a token. */
import { newId } from "./palaver-requests.js";
import { store, load } from "./palaver-storage.js";
/** Format of an invitation code. Applications pass the code to the client as its token. */
const CODE = /^\w{18}$/;
/** Prefix of the Web Storage key under which the browser keeps its guest id for an invitation. The invitation code completes the key. */
const KEY_PREFIX = "palaver.guest.";
/** Time that a reloaded page waits until the browser releases the lock of the previous page, in ms. */
const RELEASE_MS = 500;
export const isInvitation = (token) => CODE.test(token);
/**
 * Return this browser's pass for an invitation code. The pass is stored, so that the guest keeps the identity after a reload or on another
 * day. Concurrent clients, as in two tabs, get different passes.
 */
export async function takePass(code) {
    const key = KEY_PREFIX + code;
    let guest = load(key, "sessionStorage") || (globalThis.navigator?.locks ? load(key) : "");
    let release = guest && (await lock(key + guest));
    if (!release) {
        guest = newId();
        release = await lock(key + guest);
    }
    if (globalThis.document) {
        store(key, guest, "sessionStorage");
        if (!load(key))
            store(key, guest);
    }
    return { text: `${code}~${guest}`, release: release || (() => { }) };
}
/** Acquire a Web Lock and return the function that releases the lock, or null if another client holds the lock. */
const lock = (name) => new Promise((settle) => {
    if (!globalThis.document || !navigator.locks)
        return settle(() => { });
    const hold = () => new Promise((release) => settle(release));
    navigator.locks.request(name, { signal: AbortSignal.timeout(RELEASE_MS) }, hold).catch(() => settle(null));
});
