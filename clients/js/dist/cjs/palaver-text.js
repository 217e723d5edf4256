"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.byteLength = exports.toJson = exports.toWellFormed = void 0;
exports.toNodeJson = toNodeJson;
exports.encodeRequest = encodeRequest;
exports.decodeJwtPart = decodeJwtPart;
const toWellFormed = (text) => text.replace(/\p{Surrogate}/gu, "\ufffd");
exports.toWellFormed = toWellFormed;
const MAX_DEPTH = 64;
function findNonJson(value, depth) {
    const type = typeof value;
    if (value === null || type === "string" || type === "boolean" || Number.isFinite(value))
        return undefined;
    const fault = (what, remedy) => ` is ${what}, which JSON cannot carry: ${remedy}`;
    if (type !== "object")
        return fault(type === "number" || type === "undefined" ? `${value}` : `a ${type}`, "send null or text");
    if (depth > MAX_DEPTH)
        return " is circular or nested too deeply";
    if (Array.isArray(value)) {
        for (let index = 0; index < value.length; index++) {
            const found = findNonJson(value[index], depth + 1);
            if (found)
                return `[${index}]${found}`;
        }
        return undefined;
    }
    const [tag, keys] = [Object.prototype.toString.call(value).slice(8, -1), Object.keys(value)];
    if (ArrayBuffer.isView(value) || /Buffer|Blob|File/.test(tag))
        return fault(`of type ${tag}`, "encode it as text, for example in base64");
    if (tag === "Date")
        return fault("a Date", "send toISOString() or getTime()");
    if (typeof value.toJSON === "function")
        return findNonJson(value.toJSON(), depth + 1);
    if (tag !== "Object" || (keys.length === 0 && Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value)))
        return fault(`of type ${value.constructor?.name ?? tag}`, "convert it to an array or a plain object");
    for (const key of keys) {
        const found = value[key] === undefined ? undefined : findNonJson(value[key], depth + 1);
        if (found)
            return `.${key}${found}`;
    }
    return undefined;
}
const toJson = (value) => JSON.stringify(value).replace(/\\(?:ud[89a-f]..|.)/g, (escape) => (escape.length > 2 ? "\ufffd" : escape));
exports.toJson = toJson;
function toNodeJson(value) {
    const text = (0, exports.toJson)(value);
    if (!/\d{19}|e\+|\.0{5}/.test(text))
        return text;
    return text.replace(/"(?:[^"\\]+|\\.)*"|\d[\d.e+-]*/g, (token) => +token >= 2 ** 63 || (+token && +token < 1e-5) ? (+token).toExponential().replace("+", "") : token);
}
function encodeRequest(method, params, envelope) {
    const found = findNonJson(params, 0);
    if (found)
        throw new TypeError(`${method}: params${found}`);
    return toNodeJson({ jsonrpc: "2.0", ...envelope, method, params });
}
const byteLength = (text) => (/[^\0-\x7f]/.test(text) ? new Blob([text]).size : text.length);
exports.byteLength = byteLength;
function decodeJwtPart(part = "") {
    try {
        const bytes = Uint8Array.from(atob(part.replace(/-/g, "+").replace(/_/g, "/")), (letter) => letter.charCodeAt(0));
        return Object(JSON.parse(new TextDecoder().decode(bytes)));
    }
    catch {
        return {};
    }
}
