/** Credentials of a client and their renewal: the access token or guest pass, and the user names and passwords for TURN. */
import type { Palaver } from "./palaver.js";
/** A JWT, an invitation code, or a function that returns either. The client calls a function for each join, reconnect and renewal. */
export type Token = string | (() => string | Promise<string>);
export declare const isInvitation: (token: string) => boolean;
/** Return a string that identifies a JWT's identity and room, and so survives a renewal. Return a token that is no JWT unchanged. */
export declare function holderOf(token: string): string;
export declare class Credentials {
    #private;
    /** Whether the application has replaced the token since the client last sent a token to the node. */
    isUnsent: boolean;
    /** Room that the token names, without verification. Undefined for other tokens than JWTs, and for a function. */
    get room(): string | undefined;
    /** Whether the token is a JWT that forbids publishing, as the tokens of an audience do. */
    get isViewer(): boolean;
    set(token: Token): void;
    /** Use a new token for all later attempts, and send it now if the client has joined. Restore the old token if the node refuses. */
    replace(client: Palaver, token: Token): Promise<void>;
    /** Return the token to send, which for an invitation code is the guest's pass. Reuse the previous result for up to `maxAgeMs`. */
    token(maxAgeMs?: number): Promise<string>;
    /** Unlock the guest ids that this client holds for invitation codes, so that the next client in this browser joins as the same guest. */
    release(): void;
    /** Store a renewed token for later attempts. Does nothing if the application supplies tokens by a function. */
    storeRenewed(token?: string): void;
    /** Store the token for the destination of a move. The token replaces a function, too, whose tokens are for the previous room. */
    storeForNewRoom(token: string): void;
    /** Handle the event `youToken`: store the token that the node has renewed. If the node sent none, ask the application for one. */
    handleExpiry(client: Palaver, token?: string): Promise<void>;
    /** Return whether the TURN credentials are due for renewal, which is at half of their remaining lifetime. `now` is in Unix seconds. */
    needsIceServers(servers: readonly RTCIceServer[], now: number): boolean;
    /** Send the current token with `refreshToken`, which also renews the TURN credentials. Return false if the node refuses the token. */
    renew(client: Palaver): Promise<boolean>;
}
