"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.stopwatch = stopwatch;
exports.deadline = deadline;
const LATE_MS = 2000;
function stopwatch() {
    const [wallTime, monotonicTime] = [Date.now(), performance.now()];
    return () => Math.max(Date.now() - wallTime, performance.now() - monotonicTime);
}
function deadline(ms, onTimeout) {
    const elapsedMs = stopwatch();
    let timer = setTimeout(() => {
        if (elapsedMs() - ms > LATE_MS)
            timer = setTimeout(onTimeout, ms);
        else
            onTimeout();
    }, ms);
    return () => clearTimeout(timer);
}
