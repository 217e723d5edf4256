"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Route = void 0;
exports.alternatives = alternatives;
exports.withRoomHint = withRoomHint;
const palaver_deadline_js_1 = require("./palaver-deadline.js");
const palaver_text_js_1 = require("./palaver-text.js");
const MAX_ROOM_LENGTH = 128;
const NODES_BEFORE_SILENT = 3;
const MAX_FORMER = 2;
const FORMER_MS = 3_600_000;
const URL_PARTS = /^(wss?:\/\/)?([^/?#]*@)?([^?#]*)\??([^#]*)/;
function inherit(url, home) {
    const [, , homeUser = "", , homeQuery = ""] = URL_PARTS.exec(home) ?? [];
    const [, scheme, user = homeUser, place, query = ""] = URL_PARTS.exec(url) ?? [];
    const names = query.split("&").map((pair) => pair.split("=")[0]);
    const pairs = [query, ...homeQuery.split("&").filter((pair) => !names.includes(pair.split("=")[0]))].filter(Boolean);
    return `${scheme}${user}${place}${pairs.length ? "?" : ""}${pairs.join("&")}`;
}
const allowedUrls = (urls, home) => urls.filter((url) => (home.startsWith("wss:") ? /^wss:\/\// : /^wss?:\/\//).test(url)).map((url) => inherit(url, home));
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
    #former = [];
    constructor(home) {
        this.home = this.current = home.replace(/^\w+:/, (scheme) => scheme.toLowerCase().replace("http", "ws"));
        this.#candidates = this.#cluster = [this.home];
    }
    setClusterUrls(nodes) {
        const former = [...[...new Set(this.#cluster)].map((url) => ({ url, ageMs: (0, palaver_deadline_js_1.stopwatch)() })), ...this.#former];
        this.#cluster = [this.current, ...allowedUrls(nodes, this.home)];
        this.#former = former.filter(({ url }) => url !== this.home && !this.#cluster.includes(url)).slice(0, MAX_FORMER);
    }
    lost({ code, message }, isSilent = false) {
        const suggested = code === 4001 ? alternatives(message, this.home) : [];
        const order = suggested.length ? [...suggested, this.home, this.current] : [this.current, this.home];
        const former = this.#former.filter(({ ageMs }) => ageMs() < FORMER_MS).map(({ url }) => url);
        this.#candidates = [...new Set([...order, ...this.#cluster, ...former])];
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
    refused(reason = "") {
        const speaksForAll = this.#cluster.includes(this.current) && (reason !== "unauthenticated" || this.current === this.home);
        const excluded = speaksForAll ? [...this.#cluster, ...this.#former.map(({ url }) => url)] : [this.current];
        const others = this.#candidates.filter((url) => !excluded.includes(url));
        if (!this.#candidates.includes(this.current) || !others.length)
            return false;
        this.#candidates = others;
        this.untried = this.untried.filter((url) => !excluded.includes(url));
        return true;
    }
}
exports.Route = Route;
