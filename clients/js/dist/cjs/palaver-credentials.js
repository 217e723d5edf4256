"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Credentials = void 0;
exports.holderOf = holderOf;
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_pass_js_1 = require("./palaver-pass.js");
function holderOf(token) {
    try {
        const payload = token.split(".")[1]?.replace(/-/g, "+").replace(/_/g, "/") ?? "";
        const { sub, video } = JSON.parse(atob(payload));
        return JSON.stringify([sub, video?.room]);
    }
    catch {
        return token;
    }
}
class Credentials {
    isUnsent = false;
    #supplied = "";
    #token = "";
    #passes = new Map();
    #latest = { text: "", at: -Infinity };
    #servers = null;
    #next = Infinity;
    begin(token) {
        this.#supplied = this.#token = token;
    }
    async replace(client, token) {
        if (token === this.#supplied)
            return;
        const previous = this.#token;
        this.begin(token);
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
    keep(token) {
        if (token && typeof this.#token === "string")
            this.#token = token;
    }
    async aged(client, token) {
        if (token || typeof this.#token === "string")
            this.keep(token);
        else
            await this.renew(client);
    }
    aging(servers, now) {
        const next = (now + Math.min(...servers.map(endOf))) / 2;
        if (servers !== this.#servers)
            [this.#servers, this.#next] = [servers, next];
        if (now < this.#next)
            return false;
        this.#next = next;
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
const endOf = ({ username }) => Number(/^\d+(?=:)/.exec(username ?? "")?.[0] ?? Infinity);
