"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.MAX_TIMER_MS = void 0;
exports.stopwatch = stopwatch;
exports.deadline = deadline;
const LATE_MS = 2000;
exports.MAX_TIMER_MS = 2 ** 31 - 1;
function stopwatch() {
    const [wallTime, monotonicTime] = [Date.now(), performance.now()];
    return () => Math.max(Date.now() - wallTime, performance.now() - monotonicTime);
}
function deadline(ms, onTimeout) {
    if (ms > exports.MAX_TIMER_MS)
        return () => { };
    const elapsedMs = stopwatch();
    let timer = setTimeout(() => {
        if (elapsedMs() - ms > LATE_MS)
            timer = setTimeout(onTimeout, ms);
        else
            onTimeout();
    }, ms);
    return () => clearTimeout(timer);
}
