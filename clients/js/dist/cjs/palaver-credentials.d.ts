/** Credentials of a client and their renewal: the access token or guest pass, and the user names and passwords for TURN. */
import { PalaverError } from "./palaver-errors.js";
import type { Palaver } from "./palaver.js";
/** A JWT, an invitation code, or a function that returns either. The client calls a function only when it has no token that will last. */
export type Token = string | (() => string | Promise<string>);
/** Code that an anonymous client uses in place of an invitation's. */
export declare const ANONYMOUS = "anonymous";
export declare const isInvitation: (token: string) => boolean;
/** Return a string that identifies a JWT's identity and room, and so survives a renewal. Return a token that is no JWT unchanged. */
export declare function holderOf(token: string): string;
/** Keeper of the last valid token. Only a node judges a token's expiry, because the client's clocks may be wrong or stand still. */
export declare class Credentials {
    #private;
    private readonly ended;
    /** Whether the node needs another token, because the application has replaced the last one, or that token is about to expire. */
    isDue: boolean;
    /** `ended` rejects when the client closes, which ends the wait for a token function. */
    constructor(ended: Promise<never>);
    /** Room that the token names, without verification. Undefined for other tokens than JWTs. */
    get room(): string | undefined;
    /** Whether the token is a JWT that forbids publishing, as the tokens of an audience do. */
    get isViewer(): boolean;
    set(token: Token): void;
    /** Use a new token for all later attempts, and send it now if the client has joined. Restore the old token if the node refuses. */
    replace(client: Palaver, token: Token): Promise<void>;
    /** Return the last valid token, or the guest's pass for an invitation code. Call the token function if there is none, or with `isNew`. */
    token(isNew?: boolean): Promise<string | undefined>;
    /** Throw the error of a `join` or `auth`. Discard a refused token that the function can replace, and throw `token_unavailable`. */
    readonly rethrow: (error: PalaverError) => never;
    /** Unlock the guest ids that this client holds for invitation codes, so that the next client in this browser joins as the same guest. */
    release(): void;
    /** Store a renewed token for later attempts. */
    storeRenewed(token?: string): void;
    /** Store the token for the destination of a move. The token replaces a function, too, whose tokens are for the previous room. */
    storeForNewRoom(token: string): void;
    /** Handle the event `youToken`: store the token that the node has renewed. If the node sent none, ask the application for one. */
    handleExpiry(client: Palaver, token?: string): Promise<void>;
    /** Return whether the TURN credentials are due for renewal, which is at half of their remaining lifetime. `now` is in Unix seconds. */
    needsIceServers(servers: readonly RTCIceServer[], now: number): boolean;
    /** Send `refreshToken`, whose reply has new TURN credentials. Return false if the node refuses the token. */
    renew(client: Palaver, isNew?: boolean): Promise<boolean>;
}
