/** Timeouts that tolerate a suspended page. A hidden tab runs its timers up to a minute late, and a sleeping machine runs none. */
/** Longest delay of a timer, in ms: 24 days. A timer with a longer one fires at once. */
export declare const MAX_TIMER_MS: number;
/** Return a function that gives the time since this call, in ms. Includes a sleep of the machine, in which `performance.now` may stop. */
export declare function stopwatch(): () => number;
/**
 * Call `onTimeout` after `ms`, or never if a timer cannot wait so long. Return a function that cancels the timeout.
 *
 * After a suspension the browser runs overdue timers before it delivers the messages that have arrived. A timer that fires late therefore
 * restarts the timeout, once.
 */
export declare function deadline(ms: number, onTimeout: () => void): () => void;
