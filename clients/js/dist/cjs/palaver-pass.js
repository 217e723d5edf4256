"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isInvitation = void 0;
exports.takePass = takePass;
const palaver_requests_js_1 = require("./palaver-requests.js");
const palaver_storage_js_1 = require("./palaver-storage.js");
const CODE = /^\w{18}$/;
const KEY_PREFIX = "palaver.guest.";
const RELEASE_MS = 500;
const isInvitation = (token) => CODE.test(token);
exports.isInvitation = isInvitation;
async function takePass(code) {
    const key = KEY_PREFIX + code;
    let guest = (0, palaver_storage_js_1.load)(key, "sessionStorage") || (globalThis.navigator?.locks ? (0, palaver_storage_js_1.load)(key) : "");
    let release = guest && (await lock(key + guest));
    if (!release) {
        guest = (0, palaver_requests_js_1.newId)();
        release = await lock(key + guest);
    }
    if (globalThis.document) {
        (0, palaver_storage_js_1.store)(key, guest, "sessionStorage");
        if (!(0, palaver_storage_js_1.load)(key))
            (0, palaver_storage_js_1.store)(key, guest);
    }
    return { text: `${code}~${guest}`, release: release || (() => { }) };
}
const lock = (name) => new Promise((settle) => {
    if (!globalThis.document || !navigator.locks)
        return settle(() => { });
    const hold = () => new Promise((release) => settle(release));
    navigator.locks.request(name, { signal: AbortSignal.timeout(RELEASE_MS) }, hold).catch(() => settle(null));
});
