/** Timeouts that tolerate a suspended page. A hidden tab runs its timers up to a minute late, and a sleeping machine runs none. */
/** Lateness of a timer above which the page counts as having been suspended, in ms. Tabs that are only hidden run timers once a second. */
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
