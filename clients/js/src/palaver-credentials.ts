/** Credentials of a client and their renewal: the access token, and the user names and passwords of the TURN servers. */

import { RequestRefused } from "./palaver-errors.js";
import { isInvitation, takePass } from "./palaver-pass.js";
import type { Pass } from "./palaver-pass.js";
import type { Palaver } from "./palaver.js";

/** A token or the code of an invitation. A function is called for a new token at each attempt, so that a call may outlive its first token. */
export type Token = string | (() => string | Promise<string>);

/** Return identity and room of a token as one text, by which a page recognises a renewed token. Return other texts unchanged. */
export function holderOf(token: string): string {
  try {
    const payload = token.split(".")[1]?.replace(/-/g, "+").replace(/_/g, "/") ?? "";
    const { sub, video } = JSON.parse(atob(payload)) as { sub: string; video?: { room?: string } };
    return JSON.stringify([sub, video?.room]);
  } catch {
    return token;
  }
}

export class Credentials {
  /** Whether the application has replaced the token since the client last sent a token to the node. */
  isUnsent = false;
  /** Latest token of the application. `#token` differs after the node has renewed or refused this token. */
  #supplied: Token = "";
  #token: Token = "";
  /** Passes by invitation code. */
  readonly #passes = new Map<string, Promise<Pass>>();
  #latest = { text: "", at: -Infinity };
  #servers: readonly RTCIceServer[] | null = null;
  #next = Infinity;

  begin(token: Token): void {
    this.#supplied = this.#token = token;
  }

  /** Use another token for all later attempts, and send it now if the client has joined. If the node refuses it, keep the previous one. */
  async replace(client: Palaver, token: Token): Promise<void> {
    if (token === this.#supplied) return;
    const previous = this.#token;
    this.begin(token);
    this.isUnsent = true;
    if (client.state === "joined" && !(await this.renew(client)) && this.#token === token) this.#token = previous;
  }

  /** Return a token, or the pass for an invitation. The previous one is used again if it was returned at most `maxAgeMs` ago. */
  async token(maxAgeMs = 0): Promise<string> {
    const now = performance.now();
    if (this.isUnsent || now - this.#latest.at >= maxAgeMs) {
      this.isUnsent = false;
      const token = typeof this.#token === "function" ? await this.#token() : this.#token;
      if (isInvitation(token) && !this.#passes.has(token)) this.#passes.set(token, takePass(token));
      this.#latest = { text: (await this.#passes.get(token))?.text ?? token, at: now };
    }
    return this.#latest.text;
  }

  /** Release the pass, so that the next client of this browser can use it. */
  release(): void {
    for (const pass of this.#passes.values()) void pass.then(({ release }) => release());
  }

  /** Store a renewed token for later attempts. Does nothing if the application supplies tokens by a function. */
  keep(token?: string): void {
    if (token && typeof this.#token === "string") this.#token = token;
  }

  /** Renew the token at half of its lifetime. If the node has sent no new one, the function of the application is called for it. */
  async aged(client: Palaver, token?: string): Promise<void> {
    if (token || typeof this.#token === "string") this.keep(token);
    else await this.renew(client);
  }

  /** Return whether to renew the TURN credentials, at each half of their remaining lifetime. `now` is the clock of the node, in seconds. */
  aging(servers: readonly RTCIceServer[], now: number): boolean {
    const next = (now + Math.min(...servers.map(endOf))) / 2;
    if (servers !== this.#servers) [this.#servers, this.#next] = [servers, next];
    if (now < this.#next) return false;
    this.#next = next;
    return true;
  }

  /** Send a current token to the node, which replies with new TURN credentials. Return false if the node refuses the token. */
  async renew(client: Palaver): Promise<boolean> {
    try {
      await client.call("refreshToken", { token: await this.token() });
    } catch (error) {
      console.warn("no new token or TURN credentials", error); // a later heartbeat or join tries again
      if (error instanceof RequestRefused && error.retry === "never") return false;
    }
    return true;
  }
}

/** Return when TURN credentials expire. Their user name begins with that time in seconds (draft-uberti-behave-turn-rest-00). */
const endOf = ({ username }: RTCIceServer): number => Number(/^\d+(?=:)/.exec(username ?? "")?.[0] ?? Infinity);
