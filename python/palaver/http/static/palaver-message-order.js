/** Order of one sender's messages across network faults: the sender repeats lost ones, and the receiver marks late ones. */
/** Maximum number of messages that a client repeats. A node recognizes as many by their ids. */
const MAX_REPEATED = 64;
/** Number of recent senders whose late messages a client recognizes. */
const MAX_SENDERS = 1000;
/** Last acknowledged messages of one session. An owner that was cut off may have acknowledged them alone. */
export class SentMessages {
    /** Encoded request and the `at` of its reply by message id, oldest first. The empty id is the session's start. */
    #requests = new Map([["", null]]);
    /** Id of the last message that the room had at the resume. A closed chat may have refused the later ones. */
    #unconfirmedAfter;
    #isChatClosed = false;
    add(text, { id, at }) {
        this.#unconfirmedAfter = null;
        this.#requests.set(id, { text, at });
        if (this.#requests.size > MAX_REPEATED + 1)
            this.#requests.delete(this.#requests.keys().next().value ?? "");
    }
    /** Exclude the messages so far from repetition, which could undo a moderator's deletion or reach a stranger. */
    withdraw() {
        for (const id of this.#requests.keys())
            this.#requests.set(id, null);
    }
    /** Record the room's last message of this sender, and its chat mode. */
    followResume(lastId, chat) {
        [this.#unconfirmedAfter, this.#isChatClosed] = [lastId, chat === "moderators"];
    }
    /** Record the room's chat mode. When the chat opens, yield the repetitions of the last resume once more. */
    *followChat(chat) {
        const wasClosed = this.#isChatClosed;
        this.#isChatClosed = chat === "moderators";
        if (!wasClosed || this.#isChatClosed)
            return;
        yield* this.repeatAfter(this.#unconfirmedAfter);
        this.#unconfirmedAfter = null;
    }
    /** Yield the params that repeat the messages after `lastId`. Yield none for an unknown id, so that none is overtaken. */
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
/** Detector of messages that arrive after a newer one of their sender. */
export class LateMessages {
    /** Time in ms and id of the newest message, by identity. The most recent sender is last. */
    #newest = new Map();
    /** Record a new message, and return whether it is late. Undelayed events never are, whatever the nodes' clocks say. */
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
    /** Take the earlier times of known messages from a snapshot. A stalled node accepts a request long after its repetition. */
    correct(snapshot) {
        for (const { identity, id, at, firstAt } of snapshot) {
            const newest = this.#newest.get(identity);
            if (newest?.id === id)
                newest.at = Math.min(newest.at, firstAt ?? at);
        }
    }
}
