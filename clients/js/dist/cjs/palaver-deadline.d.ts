/** Timeouts that tolerate a suspended page. A hidden tab runs its timers up to a minute late, and a sleeping machine runs none. */
/** Return a function that gives the time since this call, in ms. Includes a sleep of the machine, in which `performance.now` may stop. */
export declare function stopwatch(): () => number;
/**
 * Call `onTimeout` after `ms`. Return a function that cancels the timeout.
 *
 * After a suspension the browser runs overdue timers before it delivers the messages that have arrived. A timer that fires late therefore
 * restarts the timeout, once.
 */
export declare function deadline(ms: number, onTimeout: () => void): () => void;
