"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.deadline = deadline;
const LATE_MS = 2000;
function deadline(ms, onTimeout) {
    const due = Date.now() + ms;
    let timer = setTimeout(() => {
        if (Date.now() - due > LATE_MS)
            timer = setTimeout(onTimeout, ms);
        else
            onTimeout();
    }, ms);
    return () => clearTimeout(timer);
}
