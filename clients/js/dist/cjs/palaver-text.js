"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.toJson = exports.toWellFormed = void 0;
exports.decodeJwtPart = decodeJwtPart;
const toWellFormed = (text) => text.replace(/\p{Surrogate}/gu, "\ufffd");
exports.toWellFormed = toWellFormed;
const toJson = (value) => JSON.stringify(value).replace(/\\(?:ud[89a-f]..|.)/g, (escape) => (escape.length > 2 ? "\ufffd" : escape));
exports.toJson = toJson;
function decodeJwtPart(part = "") {
    try {
        const bytes = Uint8Array.from(atob(part.replace(/-/g, "+").replace(/_/g, "/")), (letter) => letter.charCodeAt(0));
        return Object(JSON.parse(new TextDecoder().decode(bytes)));
    }
    catch {
        return {};
    }
}
