"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.LateMessages = exports.SentMessages = void 0;
const MAX_REPEATED = 64;
const MAX_SENDERS = 1000;
class SentMessages {
    #requests = new Map([["", null]]);
    #unconfirmedAfter;
    #isChatClosed = false;
    add(text, { id, at }) {
        this.#unconfirmedAfter = null;
        this.#requests.set(id, { text, at });
        if (this.#requests.size > MAX_REPEATED + 1)
            this.#requests.delete(this.#requests.keys().next().value ?? "");
    }
    withdraw() {
        for (const id of this.#requests.keys())
            this.#requests.set(id, null);
    }
    followResume(lastId, chat) {
        [this.#unconfirmedAfter, this.#isChatClosed] = [lastId, chat === "moderators"];
    }
    *followChat(chat) {
        const wasClosed = this.#isChatClosed;
        this.#isChatClosed = chat === "moderators";
        if (!wasClosed || this.#isChatClosed)
            return;
        yield* this.repeatAfter(this.#unconfirmedAfter);
        this.#unconfirmedAfter = null;
    }
    *repeatAfter(lastId) {
        let isMissing = false;
        for (const [id, request] of this.#requests) {
            if (isMissing && request) {
                const params = { ...JSON.parse(request.text).params, repeats: { at: request.at } };
                if (!params.lossy)
                    yield params;
            }
            isMissing ||= id === lastId;
        }
    }
}
exports.SentMessages = SentMessages;
class LateMessages {
    #newest = new Map();
    record({ identity, id, at, firstAt }, isInSnapshot) {
        const current = { at: firstAt ?? at, id };
        const newest = this.#newest.get(identity) ?? current;
        const isLate = current.at < newest.at && (isInSnapshot || firstAt !== undefined);
        this.#newest.delete(identity);
        this.#newest.set(identity, isLate ? newest : current);
        if (this.#newest.size > MAX_SENDERS)
            this.#newest.delete(this.#newest.keys().next().value ?? "");
        return isLate;
    }
    correct(snapshot) {
        for (const { identity, id, at, firstAt } of snapshot) {
            const newest = this.#newest.get(identity);
            if (newest?.id === id)
                newest.at = Math.min(newest.at, firstAt ?? at);
        }
    }
}
exports.LateMessages = LateMessages;
