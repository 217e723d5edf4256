"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.RECONNECT_MS = void 0;
exports.openFirst = openFirst;
const palaver_deadline_js_1 = require("./palaver-deadline.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_route_js_1 = require("./palaver-route.js");
const SUBPROTOCOLS = ["palaver.v1", "palaver.reset"];
const CONNECT_MS = 10_000;
exports.RECONNECT_MS = 20_000;
const STAGGER_MS = 300;
const staggerMs = (count) => STAGGER_MS * (count < 3 ? 1 : 5 * (count - 2));
function createSocket(url, Socket, hint) {
    try {
        return new Socket((0, palaver_route_js_1.withRoomHint)(url, hint), SUBPROTOCOLS);
    }
    catch (error) {
        throw new palaver_errors_js_1.PalaverError(`${url} cannot be opened: ${error.message}`, "invalid_params");
    }
}
function open(url, signal, Socket, timeoutMs, hint) {
    return new Promise((resolve, reject) => {
        const socket = createSocket(url, Socket, hint);
        const settle = () => {
            cancelTimeout();
            signal.removeEventListener("abort", abort);
            socket.onopen = socket.onclose = null;
            socket.onerror = () => { };
        };
        const fail = (code, text, detail = {}) => {
            settle();
            socket.close();
            reject(Object.assign(new palaver_errors_js_1.ConnectionLost(code, text), detail));
        };
        const abort = () => fail(1006, "given up");
        const cancelTimeout = (0, palaver_deadline_js_1.deadline)(timeoutMs, () => fail(1006, `nobody answers at ${url} in time`, { isSlow: true }));
        signal.addEventListener("abort", abort);
        socket.onerror = () => fail(1006, "");
        socket.onopen = () => (settle(), resolve({ url, socket }));
        socket.onclose = ({ code, reason }) => fail(code, reason);
    });
}
function openFirst(steps, race, Socket = WebSocket, hint, { timeoutMs = () => CONNECT_MS, check, pending = new Set() } = {}) {
    return new Promise((resolve, reject) => {
        let timer;
        let isPaused = false;
        const next = (failure) => {
            clearTimeout(timer);
            const step = race.signal.aborted ? null : steps.next();
            if (!step || step.done) {
                if (!pending.size)
                    reject(failure);
                return;
            }
            const { value } = step;
            isPaused = typeof value === "number";
            if (typeof value === "number")
                return void (timer = setTimeout(next, value, failure));
            timer = setTimeout(next, staggerMs(pending.add(value).size), failure);
            const dial = () => open(value, race.signal, Socket, timeoutMs(value), hint);
            (check?.(value, race.signal, timeoutMs(value))?.then(dial) ?? dial()).then((first) => {
                clearTimeout(timer);
                resolve(first);
                race.abort();
            }, (error) => {
                pending.delete(value);
                if (!isPaused || !pending.size)
                    next(error);
            });
        };
        next(new palaver_errors_js_1.ConnectionLost(1006, "given up"));
    });
}
