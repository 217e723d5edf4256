// @ts-check
/** Retry of scripts and style sheets that fail to load. This classic script runs before all others, so that it sees their errors. */

(() => {
  const MAX_TRIES = 5;
  const PAUSE_MS = 1000;
  /** Required by the page's Content Security Policy (Trusted Types). @type {{createScriptURL: (url: string) => string}} */
  const trusted = /** @type {any} */ (globalThis).trustedTypes?.createPolicy("starting", { createScriptURL: String }) ?? { createScriptURL: String };
  let tries = 0;

  /** Return the URL with a new query for each retry, because browsers cache a failed module by its URL. @param {string} address */
  const retryUrl = (address) => {
    const url = new URL(address);
    url.searchParams.set("try", String(tries));
    return url.href;
  };

  addEventListener("error", ({ target }) => {
    const isScript = target instanceof HTMLScriptElement;
    if (!isScript && !(target instanceof HTMLLinkElement && target.rel === "stylesheet")) return;
    if (++tries > MAX_TRIES) return;
    setTimeout(() => {
      if (!isScript) return void (target.href = retryUrl(target.href));
      const next = Object.assign(document.createElement("script"), { type: target.type, src: trusted.createScriptURL(retryUrl(target.src)) });
      target.replaceWith(next);
    }, PAUSE_MS * tries);
  }, true);
})();
