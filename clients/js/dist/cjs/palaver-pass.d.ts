/** Guest passes. A pass is an invitation code plus a random guest id, and is sent to the node in place of a token. */
export declare const isInvitation: (token: string) => boolean;
export interface Pass {
    text: string;
    /** Release the Web Lock that reserves the guest id for this client, so that the next client in this browser joins as the same guest. */
    release: () => void;
}
/**
 * Return this browser's pass for an invitation code. The pass is stored, so that the guest keeps the identity after a reload or on another
 * day. Concurrent clients, as in two tabs, get different passes.
 */
export declare function takePass(code: string): Promise<Pass>;
