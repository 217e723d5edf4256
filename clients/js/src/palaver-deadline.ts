/** Timeouts that tolerate a suspended page. A hidden tab runs its timers up to a minute late, and a sleeping machine runs none. */

/** Timer lateness above which the page counts as suspended, in ms. Exceeds the one-second throttling of timers in background tabs. */
const LATE_MS = 2000;
/** Longest delay of a timer, in ms: 24 days. A timer with a longer one fires at once. */
export const MAX_TIMER_MS = 2 ** 31 - 1;

/** Return a function that gives the time since this call, in ms. Includes a sleep of the machine, in which `performance.now` may stop. */
export function stopwatch(): () => number {
  const [wallTime, monotonicTime] = [Date.now(), performance.now()];
  return () => Math.max(Date.now() - wallTime, performance.now() - monotonicTime);
}

/**
 * Call `onTimeout` after `ms`, or never if a timer cannot wait so long. Return a function that cancels the timeout.
 *
 * After a suspension the browser runs overdue timers before it delivers the messages that have arrived. A timer that fires late therefore
 * restarts the timeout, once.
 */
export function deadline(ms: number, onTimeout: () => void): () => void {
  if (ms > MAX_TIMER_MS) return () => {};
  const elapsedMs = stopwatch();
  let timer = setTimeout(() => {
    if (elapsedMs() - ms > LATE_MS) timer = setTimeout(onTimeout, ms);
    else onTimeout();
  }, ms);
  return () => clearTimeout(timer);
}
