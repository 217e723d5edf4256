"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Credentials = void 0;
exports.holderOf = holderOf;
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_pass_js_1 = require("./palaver-pass.js");
const palaver_text_js_1 = require("./palaver-text.js");
function holderOf(token) {
    const { sub, video } = (0, palaver_text_js_1.decodeJwtPart)(token.split(".")[1]);
    return sub ? JSON.stringify([sub, video?.room]) : token;
}
class Credentials {
    isUnsent = false;
    #supplied = "";
    #token = "";
    #passes = new Map();
    #latest = { text: "", at: -Infinity };
    #servers = null;
    #renewAt = Infinity;
    set(token) {
        this.#supplied = this.#token = token;
    }
    async replace(client, token) {
        if (token === this.#supplied)
            return;
        const previous = this.#token;
        this.set(token);
        this.isUnsent = true;
        if (client.state === "joined" && !(await this.renew(client)) && this.#token === token)
            this.#token = previous;
    }
    async token(maxAgeMs = 0) {
        const now = performance.now();
        if (this.isUnsent || now - this.#latest.at >= maxAgeMs) {
            this.isUnsent = false;
            const token = typeof this.#token === "function" ? await this.#token() : this.#token;
            if ((0, palaver_pass_js_1.isInvitation)(token) && !this.#passes.has(token))
                this.#passes.set(token, (0, palaver_pass_js_1.takePass)(token));
            this.#latest = { text: (await this.#passes.get(token))?.text ?? token, at: now };
        }
        return this.#latest.text;
    }
    release() {
        for (const pass of this.#passes.values())
            void pass.then(({ release }) => release());
    }
    store(token) {
        if (token && typeof this.#token === "string")
            this.#token = token;
    }
    async handleExpiry(client, token) {
        if (token || typeof this.#token === "string")
            this.store(token);
        else
            await this.renew(client);
    }
    needsIceServers(servers, now) {
        const next = (now + Math.min(...servers.map(expiryOf))) / 2;
        if (servers !== this.#servers)
            [this.#servers, this.#renewAt] = [servers, next];
        if (now < this.#renewAt)
            return false;
        this.#renewAt = next;
        return true;
    }
    async renew(client) {
        try {
            await client.call("refreshToken", { token: await this.token() });
        }
        catch (error) {
            console.warn("no new token or TURN credentials", error);
            if (error instanceof palaver_errors_js_1.RequestRefused && error.retry === "never")
                return false;
        }
        return true;
    }
}
exports.Credentials = Credentials;
const expiryOf = ({ username }) => Number(/^\d+(?=:)/.exec(username ?? "")?.[0] ?? Infinity);
