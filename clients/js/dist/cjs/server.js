"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Admin = exports.ANY_ROOM = exports.AdminUnreachable = exports.AdminError = exports.BadSignature = exports.LEEWAY_SECONDS = void 0;
exports.makeToken = makeToken;
exports.readToken = readToken;
exports.readQuestion = readQuestion;
exports.readWebhook = readWebhook;
const palaver_deadline_js_1 = require("./palaver-deadline.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_text_js_1 = require("./palaver-text.js");
exports.LEEWAY_SECONDS = 60;
class BadSignature extends palaver_errors_js_1.PalaverError {
    constructor(message) {
        super(message, "token_invalid");
    }
}
exports.BadSignature = BadSignature;
class AdminError extends palaver_errors_js_1.PalaverError {
    status;
    constructor(status, reason, message) {
        super(`${message} (${reason})`, reason);
        this.status = status;
    }
}
exports.AdminError = AdminError;
class AdminUnreachable extends AdminError {
    cause;
    constructor(url, cause) {
        const { message, code } = Object(cause?.cause ?? cause);
        super(0, "unreachable", `no node answers at ${url}: ${message || code}`);
        this.cause = cause;
    }
}
exports.AdminUnreachable = AdminUnreachable;
exports.ANY_ROOM = Symbol.for("palaver-rtc.ANY_ROOM");
const CLAIMS = [
    "iss", "sub", "aud", "exp", "nbf", "iat", "jti", "name", "attributes", "role", "call", "chaos", "diag", "orig_iat", "orig_exp",
    "sha256", "room", "metadata", "kind", "roomConfig",
];
const GRANTS = new Map([
    "roomJoin", "roomAdmin", "roomList", "canPublish", "canSubscribe", "canPublishSources", "canPublishData", "hidden",
    "canUpdateOwnMetadata", "recorder", "roomCreate", "roomRecord", "agent",
].flatMap((grant) => [[grant, grant], [grant.replace(/[A-Z]/g, (capital) => `_${capital.toLowerCase()}`), grant]]));
async function makeToken(keyId, secret, identity, room = "", options = {}) {
    const { seconds = 3600, video: grants = {}, ...more } = options;
    if (typeof options !== "object")
        throw new palaver_errors_js_1.PalaverError("the fifth argument must be an object, such as { seconds: 600 }", "invalid_params");
    if (!Number.isFinite(seconds))
        throw new palaver_errors_js_1.PalaverError("the option seconds must be a number", "invalid_params");
    if (!secret || !identity)
        throw new palaver_errors_js_1.PalaverError("a token needs a secret and an identity", "invalid_params");
    const now = Math.floor(Date.now() / 1000);
    const given = room ? [["room", room]] : [];
    const claims = {};
    for (const [name, value] of Object.entries(grants))
        given.push([GRANTS.get(name) ?? name, value]);
    for (const [name, value] of Object.entries(more)) {
        if (GRANTS.has(name))
            given.push([GRANTS.get(name), value]);
        else
            claims[name] = value;
    }
    const video = { roomJoin: true, ...Object.fromEntries(given.filter(([, value]) => value !== exports.ANY_ROOM)) };
    for (const name of Object.keys({ ...claims, ...video })) {
        const suggestion = CLAIMS.includes(name) || GRANTS.has(name) ? undefined : closest(name, [...GRANTS.keys(), ...CLAIMS]);
        if (suggestion)
            throw new palaver_errors_js_1.PalaverError(`there is no claim ${name}; did you mean ${suggestion}?`, "invalid_params");
    }
    const payload = { iss: keyId, sub: identity, iat: now, exp: now + seconds, ...claims, video };
    const mistakes = [...findMistakes(given, JSON.parse((0, palaver_text_js_1.toJson)(payload)))];
    if (mistakes.length)
        throw new palaver_errors_js_1.PalaverError(mistakes.join("\n"), "invalid_params");
    const signed = [{ alg: "HS256", typ: "JWT" }, payload].map((part) => base64url(bytesOf((0, palaver_text_js_1.toJson)(part)))).join(".");
    return `${signed}.${await sign(signed, secretVariants(secret)[0])}`;
}
async function readToken(token, keys) {
    const parts = (token ?? "").trim().replace(/^Bearer /, "").split(".");
    const [header, payload, signature = ""] = parts;
    const [head, claims] = [(0, palaver_text_js_1.decodeJwtPart)(header), (0, palaver_text_js_1.decodeJwtPart)(payload)];
    const secret = typeof claims.iss === "string" && Object.hasOwn(keys, claims.iss) ? keys[claims.iss] : undefined;
    const [expiresAt, notBefore] = [claims.exp, claims.nbf || 0];
    if (parts.length !== 3 || !secret || !head.alg || typeof expiresAt !== "number" || typeof notBefore !== "number")
        throw new BadSignature("this is no token of a known key");
    const expected = await Promise.all(secretVariants(secret).map((variant) => sign(`${header}.${payload}`, variant)));
    if (head.alg !== "HS256" || !expected.some((valid) => timingSafeEqual(signature, valid)))
        throw new BadSignature("the signature is another key's");
    const now = Date.now() / 1000;
    if (now < notBefore - exports.LEEWAY_SECONDS || now > expiresAt + exports.LEEWAY_SECONDS)
        throw new BadSignature("the token has expired, or does not hold yet: see that both clocks are right");
    return claims;
}
async function readQuestion(...request) {
    return readSigned(...request);
}
async function readWebhook(...request) {
    return readSigned(...request);
}
async function readSigned(...[body, authorization, keys]) {
    const claims = await readToken(authorization, keys);
    const bytes = typeof body === "string" ? bytesOf(body) : new Uint8Array(body);
    const digest = btoa(String.fromCharCode(...new Uint8Array(await crypto.subtle.digest("SHA-256", bytes))));
    if (!timingSafeEqual(String(claims.sha256), digest))
        throw new BadSignature("the body is not the one that was signed");
    return JSON.parse(new TextDecoder().decode(bytes));
}
class Admin {
    #url;
    #token;
    #timeoutMs;
    constructor(url, token, { timeoutMs = 10_000 } = {}) {
        this.#url = url.replace(/(\/v1)?\/*$/, "");
        this.#token = unquote(token);
        this.#timeoutMs = timeoutMs;
    }
    async call(method, path, body, query = {}) {
        const search = new URLSearchParams(Object.entries(query).map(([name, value]) => [name, String(value)])).toString();
        const url = `${this.#url}/v1/${path.replace(/^\/?(v1\/)?/, "")}${search && `?${search}`}`;
        const request = {
            method,
            headers: { Authorization: `Bearer ${this.#token}`, "Content-Type": "application/json" },
            body: body ? (0, palaver_text_js_1.toJson)(body) : null,
            signal: this.#timeoutMs > palaver_deadline_js_1.MAX_TIMER_MS ? null : AbortSignal.timeout(this.#timeoutMs),
        };
        const [response, text] = await fetch(url, request)
            .then(async (response) => [response, await response.text()])
            .catch((error) => Promise.reject(new AdminUnreachable(this.#url, error)));
        try {
            if (response.ok)
                return JSON.parse(text);
        }
        catch { }
        throw toAdminError(this.#url, response.status, text);
    }
    rooms() {
        return this.#listAll("rooms", "rooms", { cluster: "true" });
    }
    async participants(room) {
        return this.#listAll(`${pathOf(room)}/participants`, "participants");
    }
    async kick(room, target) {
        return this.call("POST", `${pathOf(room)}/kick`, target);
    }
    async move(room, peer, destination, token) {
        return this.call("POST", `${pathOf(room)}/participants/${encodeURIComponent(peer)}/move`, { room: destination, token });
    }
    async assign(room, peer, producers) {
        await this.call("POST", `${pathOf(room)}/participants/${encodeURIComponent(peer)}/subscriptions`, producers);
    }
    async startRecording(room, options = {}) {
        return this.call("POST", `${pathOf(room)}/recording`, options);
    }
    async stopRecording(room) {
        return this.call("DELETE", `${pathOf(room)}/recording`);
    }
    async retryRecording(id, options = {}) {
        return this.call("POST", `recordings/${encodeURIComponent(id)}/retry`, options);
    }
    async deleteRecording(id) {
        return this.call("DELETE", `recordings/${encodeURIComponent(id)}`);
    }
    async mixes({ unmixed, ...filters } = {}) {
        return this.#listAll("mixes", "mixes", { cluster: "true", ...filters, ...(unmixed && { unmixed: "true" }) });
    }
    async relayClients(filters = {}) {
        return this.#listAll("relay-clients", "clients", { cluster: "true", ...filters });
    }
    async bans() {
        return this.#listAll("bans", "bans");
    }
    async ban(identity, options = {}) {
        return this.call("POST", "bans", { identity, ...options });
    }
    async unban(identity, room = "") {
        const bans = (await this.bans()).filter((ban) => ban.identity === identity && (ban.room ?? "") === room);
        for (const { id } of bans)
            await this.call("DELETE", `bans/${encodeURIComponent(id)}`);
        return bans.length;
    }
    async mute(room, target) {
        return this.call("POST", `${pathOf(room)}/mute`, { target });
    }
    async unmute(room, target) {
        return this.call("POST", `${pathOf(room)}/unmute`, { target });
    }
    async lock(room, options = {}) {
        return this.call("POST", `${pathOf(room)}/lock`, options);
    }
    async unlock(room) {
        return this.call("POST", `${pathOf(room)}/unlock`, {});
    }
    async invite(room, options = {}) {
        return this.call("POST", `${pathOf(room)}/invitations`, options);
    }
    async invitations(room) {
        return (await this.call("GET", `${pathOf(room)}/invitations`)).invitations;
    }
    async revoke(room, invitation) {
        return this.call("DELETE", `${pathOf(room)}/invitations/${encodeURIComponent(invitation)}`);
    }
    async prepare(room, options = {}) {
        return this.call("POST", "rooms", { ...options, id: room });
    }
    async update(room, changes) {
        return this.call("PATCH", pathOf(room), changes);
    }
    async close(room) {
        return this.call("DELETE", pathOf(room));
    }
    async #listAll(path, field, query = {}) {
        const items = [];
        const silent = new Set();
        for (;;) {
            const page = await this.call("GET", path, null, query);
            items.push(...page[field]);
            if (!page.takenOver)
                for (const node of page.silent ?? [])
                    silent.add(node.name || node.id);
            if (!page.cursor)
                break;
            query = { ...query, cursor: page.cursor };
        }
        if (!silent.size)
            return items;
        const message = `the list lacks the ${field} of nodes that have not answered: ${[...silent].join(", ")}`;
        throw Object.assign(new AdminError(503, "unavailable", message), { items });
    }
}
exports.Admin = Admin;
function pathOf(room) {
    if (room === "." || room === "..")
        throw new palaver_errors_js_1.PalaverError(`no URL can name the room ${room}`, "invalid_params");
    return `rooms/${encodeURIComponent((0, palaver_text_js_1.toWellFormed)(room))}`;
}
function toAdminError(url, status, body) {
    try {
        const { data, message } = JSON.parse(body).error;
        return new AdminError(status, data.reason, message);
    }
    catch {
        return new AdminError(status, "http", `${url} answers with HTTP ${status}: is this the side port of a node with http.admin_token?`);
    }
}
const [TEXT, COUNT, FLAG] = ["a string", "a whole number, 0 or more", "true or false"];
const unchecked = (names) => Object.fromEntries(names.map((name) => [name, null]));
const SHAPE = {
    ...unchecked(CLAIMS.filter((name) => name !== "room")),
    name: TEXT, metadata: TEXT, kind: TEXT, jti: TEXT, chaos: FLAG, diag: FLAG,
    role: new Set(["owner", "moderator", "presenter", "participant", "observer"]),
    call: new Set(["node", "p2p"]),
    attributes: { "*": TEXT },
    kindDetails: [TEXT],
    video: {
        ...Object.fromEntries([...GRANTS.values(), "ingressAdmin"].map((name) => [name, FLAG])),
        canPublishSources: [new Set(["camera", "microphone", "screen", "screenAudio", "data", "screen_share", "screen_share_audio"])],
        room: null,
        destinationRoom: TEXT,
    },
    roomConfig: {
        maxParticipants: COUNT,
        departureTimeout: COUNT,
        metadata: TEXT,
        agents: [{ agentName: TEXT, metadata: TEXT, restartPolicy: TEXT, deployment: null }],
    },
    claims: null,
};
const ARGUMENTS = [...CLAIMS, ...GRANTS.values(), "seconds", "video"];
const SYNONYMS = {
    "room": "roomName roomId roomSid channel meeting meetingId",
    "identity": "identity participantIdentity",
    "seconds": "ttl ttlS ttlMs ttlSeconds expires expiresIn expiry expiration validFor lifetime duration maxAge minutes hours",
    "exp": "expiresAt",
    "nbf": "notBefore",
    "aud": "audience",
    "name": "displayName participantName userName",
    "metadata": "participantMetadata",
    "attributes": "participantAttributes",
    "video": "grants videoGrants permissions",
    "canPublish": "publish",
    "canPublishSources": "sources",
    "canSubscribe": "subscribe",
    "roomAdmin": "admin isAdmin",
    "video.ingressAdmin": "ingressAdmin",
    "video.destinationRoom": "destinationRoom",
    "roomConfig.maxParticipants": "maxParticipants maxPeers",
    "roomConfig.departureTimeout": "departureTimeout",
    "roomConfig.agents": "agentName",
};
function* findMistakes(given, payload) {
    yield* checkValue("", payload, SHAPE);
    const { video, claims } = payload;
    for (const name of typeOf(claims) === "an object" ? Object.keys(claims) : [])
        if (ARGUMENTS.includes(name) || GRANTS.has(name))
            yield `nodes ignore claims.${name}; use ${describeArgument(name)}, or rename the private claim`;
    const final = new Map(given);
    for (const [name, value] of given)
        if (value != null && value !== final.get(name) && JSON.stringify([value]) !== JSON.stringify([final.get(name)]))
            yield `${name} is given twice with different values, of which only one counts`;
    if (video.roomAdmin === false && ["owner", "moderator"].includes(payload.role))
        yield `the role ${payload.role} includes roomAdmin; to withhold that grant, choose a lower role`;
    if (video.roomAdmin === true && ["presenter", "participant", "observer"].includes(payload.role))
        yield `roomAdmin makes a moderator of the role ${payload.role}; to keep the role, leave out that grant`;
    if (video.canPublishSources?.length === 0 && video.canPublish !== false)
        yield "canPublishSources is empty; to allow no source, set canPublish to false";
    if (!video.room) {
        if (given[0]?.[1] !== exports.ANY_ROOM)
            yield `the room is missing; set ${describeArgument("room")} to a name, or to ANY_ROOM to open every room`;
    }
    else if (typeof video.room !== "string")
        yield `nodes refuse the token; ${describeArgument("room")} must be a string`;
}
function* checkValue(path, value, shape) {
    if (shape === null || value === null)
        return;
    const expected = typeof shape === "string" ? shape : typeOf(shape);
    if (shape instanceof Set) {
        if (shape.has(value))
            return;
        const suggestion = typeof value === "string" && closest(value.toLowerCase(), [...shape]);
        yield `${path} must be one of ${[...shape].join(", ")}${suggestion ? `; did you mean ${suggestion}?` : ""}`;
    }
    else if (expected !== typeOf(value)) {
        yield `${path} must be ${expected}`;
    }
    else if (expected === "a list") {
        for (const item of value)
            yield* checkValue(path, item, shape[0]);
    }
    else if (expected === "an object") {
        const prefix = path && `${path}.`;
        for (const [name, item] of Object.entries(value)) {
            const field = Object.hasOwn(shape, name) ? shape[name] : shape["*"];
            if (field !== undefined)
                yield* checkValue(prefix + name, item, field);
            else
                yield `nodes ignore ${prefix}${name}; ${advise(prefix, name, Object.keys(shape))}`;
        }
    }
}
function typeOf(value) {
    if (typeof value === "string")
        return TEXT;
    if (typeof value === "boolean")
        return FLAG;
    if (typeof value === "number")
        return Number.isInteger(value) && value >= 0 ? COUNT : undefined;
    return Array.isArray(value) ? "a list" : value ? "an object" : undefined;
}
function advise(prefix, name, fields) {
    if (prefix.startsWith("roomConfig.")) {
        const field = lookUp(name, fields.map((field) => [field, field]));
        return field ? `use ${prefix}${field}` : `they read only ${fields.join(", ")}`;
    }
    const synonyms = Object.entries(SYNONYMS).flatMap(([argument, words]) => words.split(" ").map((word) => [word, argument]));
    const argument = lookUp(name, [...ARGUMENTS.map((argument) => [argument, argument]), ...synonyms]);
    if (argument)
        return `use ${describeArgument(argument)}, or claims: {…} for a private claim`;
    return `put private claims into claims: {…}, and read them from the token's "claims"`;
}
function describeArgument(name) {
    return { room: "the fourth argument (room)", identity: "the third argument (identity)" }[name] ?? `the option ${name}`;
}
function lookUp(name, meanings) {
    const fold = (word) => word.replaceAll("_", "").toLowerCase();
    const folded = new Map(meanings.map(([word, meaning]) => [fold(word), meaning]));
    return folded.get(closest(fold(name), [...folded.keys()]) ?? "");
}
function closest(name, names) {
    const rated = names.map((candidate) => [(2 * commonLength(candidate, name)) / (candidate.length + name.length), candidate]);
    return rated.filter(([likeness]) => likeness >= 0.8).sort(([a, one], [b, other]) => b - a || (one < other ? 1 : -1))[0]?.[1];
}
function commonLength(one, other) {
    let [size, at, to] = [0, 0, 0];
    for (let i = 0; i < one.length; i++)
        for (let j = 0; j < other.length; j++) {
            let length = 0;
            while (i + length < one.length && one[i + length] === other[j + length])
                length++;
            if (length > size)
                [size, at, to] = [length, i, j];
        }
    return size && size + commonLength(one.slice(0, at), other.slice(0, to)) + commonLength(one.slice(at + size), other.slice(to + size));
}
const bytesOf = (text) => new TextEncoder().encode(text);
function unquote(text) {
    const [trimmed, , inner] = /^(["'])(.*)\1$/s.exec(text.trim()) ?? [text.trim()];
    return inner?.includes(trimmed[0]) === false ? inner.trim() : trimmed;
}
function secretVariants(secret) {
    const stripped = unquote(secret);
    const isTooShort = !stripped || (bytesOf(stripped).length < 32 && bytesOf(secret).length >= 32);
    return stripped === secret || isTooShort ? [secret] : [stripped, secret];
}
async function sign(signed, secret) {
    const algorithm = { name: "HMAC", hash: "SHA-256" };
    const key = await crypto.subtle.importKey("raw", bytesOf(secret), algorithm, false, ["sign"]);
    return base64url(new Uint8Array(await crypto.subtle.sign("HMAC", key, bytesOf(signed))));
}
function timingSafeEqual(one, other) {
    let difference = one.length ^ other.length;
    for (let at = 0; at < other.length; at++)
        difference |= one.charCodeAt(at) ^ other.charCodeAt(at);
    return difference === 0;
}
function base64url(bytes) {
    const letters = Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");
    return btoa(letters).replace(/\+/g, "-").replace(/\//g, "_").replace(/=+$/, "");
}
