// @ts-check
/** Screen wake lock during a call, because most phones stop camera and microphone when the screen locks. */

export class ScreenWakeLock {
  /** @type {Promise<WakeLockSentinel | undefined> | undefined} */ #lock;
  #isEnded = false;

  constructor() {
    document.addEventListener("visibilitychange", this.#request); // browsers release the lock when the page is hidden
    this.#request();
  }

  #request = () => {
    if (this.#isEnded || document.hidden) return;
    this.#lock = navigator.wakeLock?.request("screen").catch(() => undefined); // refused when the battery is low
  };

  end() {
    this.#isEnded = true;
    document.removeEventListener("visibilitychange", this.#request);
    void this.#lock?.then((lock) => lock?.release());
  }
}
