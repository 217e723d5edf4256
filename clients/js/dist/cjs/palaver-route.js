"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Route = void 0;
exports.alternatives = alternatives;
exports.withRoomHint = withRoomHint;
const palaver_text_js_1 = require("./palaver-text.js");
const MAX_ROOM_LENGTH = 128;
const NODES_BEFORE_SILENT = 3;
const allowedUrls = (urls, home) => urls.filter((url) => (home.startsWith("wss:") ? /^wss:\/\// : /^wss?:\/\//).test(url));
function alternatives(reason, home) {
    return allowedUrls(reason.split(" "), home);
}
function withRoomHint(url, { room, spreads } = {}) {
    if (typeof room !== "string" || !room || room.length > MAX_ROOM_LENGTH || /[?&]room=|#/.test(url))
        return url;
    return `${url}${url.includes("?") ? "&" : "?"}room=${encodeURIComponent((0, palaver_text_js_1.toWellFormed)(room)).replaceAll("'", "%27")}${spreads ? "&spread=1" : ""}`;
}
class Route {
    home;
    current;
    untried = [];
    #candidates;
    #cluster;
    constructor(home) {
        this.home = this.current = home.replace(/^\w+:/, (scheme) => scheme.toLowerCase().replace("http", "ws"));
        this.#candidates = this.#cluster = [this.home];
    }
    setClusterUrls(nodes) {
        this.#cluster = [this.current, ...allowedUrls(nodes, this.home)];
    }
    lost({ code, message }, isSilent = false) {
        const suggested = code === 4001 ? alternatives(message, this.home) : [];
        const order = suggested.length ? [...suggested, this.home, this.current] : [this.current, this.home];
        this.#candidates = [...new Set([...order, ...this.#cluster])];
        if (isSilent)
            this.#candidates.splice(NODES_BEFORE_SILENT, 0, ...this.#candidates.splice(0, 1));
        this.untried = [];
    }
    sent(error) {
        if (error.code !== 4001 || !alternatives(error.message, this.home).length)
            return false;
        this.lost(error);
        return true;
    }
    beginRound(pending) {
        this.untried = this.#candidates.filter((url) => !pending?.has(url));
    }
    next() {
        if (!this.untried.length)
            this.beginRound();
        this.current = this.untried.shift() ?? this.home;
        return this.current;
    }
    refused() {
        const excluded = this.#cluster.includes(this.current) ? [this.current, ...this.#cluster] : [this.current];
        const others = this.#candidates.filter((url) => !excluded.includes(url));
        if (!this.#candidates.includes(this.current) || !others.length)
            return false;
        this.#candidates = others;
        this.untried = this.untried.filter((url) => !excluded.includes(url));
        return true;
    }
}
exports.Route = Route;
