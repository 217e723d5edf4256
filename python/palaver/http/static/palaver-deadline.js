/** Timeouts that tolerate a suspended page. A hidden tab runs its timers up to a minute late, and a sleeping machine runs none. */
/** Timer lateness above which the page counts as suspended, in ms. Exceeds the one-second throttling of timers in background tabs. */
const LATE_MS = 2000;
/**
 * Call `onTimeout` after `ms`. Return a function that cancels the timeout.
 *
 * After a suspension the browser runs overdue timers before it delivers the messages that have arrived. A timer that fires late therefore
 * restarts the timeout, once.
 */
export function deadline(ms, onTimeout) {
    const due = Date.now() + ms; // performance.now() may stop while the machine sleeps
    let timer = setTimeout(() => {
        if (Date.now() - due > LATE_MS)
            timer = setTimeout(onTimeout, ms);
        else
            onTimeout();
    }, ms);
    return () => clearTimeout(timer);
}
