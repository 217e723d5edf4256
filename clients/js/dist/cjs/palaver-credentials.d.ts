/** Credentials of a client and their renewal: the access token, and the user names and passwords of the TURN servers. */
import type { Palaver } from "./palaver.js";
/** A token or the code of an invitation. A function is called for a new token at each attempt, so that a call may outlive its first token. */
export type Token = string | (() => string | Promise<string>);
/** Return identity and room of a token as one text, by which a page recognises a renewed token. Return other texts unchanged. */
export declare function holderOf(token: string): string;
export declare class Credentials {
    #private;
    /** Whether the application has replaced the token since the client last sent a token to the node. */
    isUnsent: boolean;
    begin(token: Token): void;
    /** Use another token for all later attempts, and send it now if the client has joined. If the node refuses it, keep the previous one. */
    replace(client: Palaver, token: Token): Promise<void>;
    /** Return a token, or the pass for an invitation. The previous one is used again if it was returned at most `maxAgeMs` ago. */
    token(maxAgeMs?: number): Promise<string>;
    /** Release the pass, so that the next client of this browser can use it. */
    release(): void;
    /** Store a renewed token for later attempts. Does nothing if the application supplies tokens by a function. */
    keep(token?: string): void;
    /** Renew the token at half of its lifetime. If the node has sent no new one, the function of the application is called for it. */
    aged(client: Palaver, token?: string): Promise<void>;
    /** Return whether to renew the TURN credentials, at each half of their remaining lifetime. `now` is the clock of the node, in seconds. */
    aging(servers: readonly RTCIceServer[], now: number): boolean;
    /** Send a current token to the node, which replies with new TURN credentials. Return false if the node refuses the token. */
    renew(client: Palaver): Promise<boolean>;
}
