/**
 * Tools for application servers: create and verify tokens, verify webhooks, and call the admin API of a node.
 *
 *     import { Admin, makeToken, readWebhook } from "palaver-rtc/server";
 *
 *     const token = await makeToken("prod", SECRET, "alice", "demo");
 *     await new Admin("http://127.0.0.1:7881", ADMIN_TOKEN).kick("demo", { identity: "mallory" });
 *     const event = await readWebhook(body, request.headers.get("Authorization"), { prod: SECRET });
 *
 * Secrets are the values of `[auth.keys]` by key id. A line break at the end, as in a file, is ignored. Runs on every platform with
 * WebCrypto and fetch: Node, Deno, Bun and workers.
 */
import { PalaverError } from "./palaver-errors.js";
import type { BanBody, BanResult, BanView, ChangeRoomSettings, CreateInvitation, Invitation, RevokeInvitationResult, JoinAuthorizationRequest, KickUser, KickUserResult, LockRoom, MuteResult, MuteTarget, ParticipantView, PreparedRoomView, PrepareRoom, CloseRoomResult, RoomView, RoomVersionResult, WebhookEvent, Mix, Mp4Options, RelayClientView } from "./protocol.js";
export type * from "./protocol.js";
/** Clock skew that is tolerated when the validity period of a token or webhook is checked, in seconds. */
export declare const LEEWAY_SECONDS = 60;
/** Error for a token or webhook that is signed by another key, modified, expired or not yet valid. */
export declare class BadSignature extends PalaverError {
    constructor(message: string);
}
/** Bucket and credentials for the upload of one recording. Without `endpoint`, the store is Amazon S3. */
export interface S3Store {
    bucket: string;
    endpoint?: string;
    region?: string;
    accessKey?: string;
    secret?: string;
    sessionToken?: string;
    forcePathStyle?: boolean;
    metadata?: Record<string, string>;
    tagging?: string;
    contentDisposition?: string;
}
export interface RecordingOptions extends Pick<Mix, "channels" | "labels"> {
    mix?: "none" | Mix["layout"];
    format?: "mp4" | "ogg" | "mp3";
    mp4?: Mp4Options;
    s3?: S3Store;
}
/** Refusal of an admin request. `status` is the HTTP status, and `reason` is stable. */
export declare class AdminError extends PalaverError {
    readonly status: number;
    constructor(status: number, reason: string, message: string);
}
/** Error for an admin request that reaches no node. The message has the address, and `cause` is the error of `fetch`. */
export declare class AdminUnreachable extends AdminError {
    readonly cause: unknown;
    constructor(url: string, cause: unknown);
}
/** Permissions of a token's holder, as described in docs/tokens.md. */
export interface Grants {
    roomJoin?: boolean | undefined;
    roomAdmin?: boolean | undefined;
    roomList?: boolean | undefined;
    roomCreate?: boolean | undefined;
    roomRecord?: boolean | undefined;
    canPublish?: boolean | undefined;
    canSubscribe?: boolean | undefined;
    canPublishSources?: ("camera" | "microphone" | "screen" | "screenAudio")[] | undefined;
    canPublishData?: boolean | undefined;
    hidden?: boolean | undefined;
    canUpdateOwnMetadata?: boolean | undefined;
    recorder?: boolean | undefined;
    agent?: boolean | undefined;
}
/** Claims of a token, with grants at the top level. Allows any name; `TokenOptions` has only those that take effect. */
export interface Claims extends Grants {
    name?: string | undefined;
    role?: "owner" | "moderator" | "presenter" | "participant" | "observer" | undefined;
    /** Attributes that other participants see. */
    attributes?: Record<string, string> | undefined;
    /** Grants as in the JWT's `video` claim, as an alternative to the grants at the top level. */
    video?: Record<string, unknown> | undefined;
    [more: string]: unknown;
}
/** Options of `makeToken`: the claims and grants of docs/tokens.md. */
export interface TokenOptions extends Grants, Pick<Claims, "name" | "role" | "attributes"> {
    /** Lifetime of the token, by default 3600. */
    seconds?: number | undefined;
    metadata?: string | undefined;
    kind?: string | undefined;
    kindDetails?: readonly string[] | undefined;
    call?: "node" | "p2p" | undefined;
    roomConfig?: {
        maxParticipants?: number | undefined;
        departureTimeout?: number | undefined;
        metadata?: string | undefined;
        agents?: {
            agentName?: string | undefined;
            metadata?: string | undefined;
            restartPolicy?: string | undefined;
        }[] | undefined;
    } | undefined;
    chaos?: boolean | undefined;
    diag?: boolean | undefined;
    aud?: string | string[] | undefined;
    exp?: number;
    nbf?: number | undefined;
    iat?: number | undefined;
    jti?: string | undefined;
    sha256?: string | undefined;
    /** Grants as one object. Only here, LiveKit's `ingressAdmin` and `destinationRoom` take effect. */
    video?: (Grants & {
        ingressAdmin?: boolean | undefined;
        destinationRoom?: string | undefined;
    }) | undefined;
    /** Private claims of your application. The token has them in its claim `claims`, which nodes never read. */
    claims?: object | undefined;
}
/** Value of `room` for a token that is meant to open every room. No string could serve instead, because even "*" is the name of a room. */
export declare const ANY_ROOM: unique symbol;
/**
 * Create a token that admits an identity to a room, or with `ANY_ROOM` to every room. An example is `makeToken("prod", SECRET, "ada",
 * "demo", { canPublish: false })`.
 *
 * Rejects with a PalaverError without a secret, identity or room, and for names and values that would not have their apparent effect.
 */
export declare function makeToken(keyId: string, secret: string, identity: string, room: string | typeof ANY_ROOM, options?: TokenOptions): Promise<string>;
/** @deprecated The call may be rejected. Pass a room or `ANY_ROOM`, and only `TokenOptions`, with private claims in `claims`. */
export declare function makeToken(keyId: string, secret: string, identity: string, room?: string | typeof ANY_ROOM, options?: Claims & {
    seconds?: number | undefined;
}): Promise<string>;
/** Verify a token and return its claims. `keys` has the secrets by key id. Rejects with BadSignature if the token is invalid or expired. */
export declare function readToken(token: string | null | undefined, keys: Record<string, string>): Promise<Record<string, any>>;
/**
 * Verify a join authorization request, which a node sends to the URL in the setting `auth.ask`, and return the participant and room. Reject
 * with BadSignature.
 *
 * Reply with a `JoinAuthorizationResponse` in JSON: `{ admit: true }`, or `{ admit: false, reason: "…" }`.
 */
export declare function readQuestion(...request: SignedRequest): Promise<JoinAuthorizationRequest>;
/**
 * Verify a webhook and return its event. Rejects with BadSignature.
 *
 * `body` is the raw request body, not yet parsed. An event with a known `id` is a repeated delivery.
 */
export declare function readWebhook(...request: SignedRequest): Promise<WebhookEvent>;
type SignedRequest = [
    body: Uint8Array | ArrayBuffer | string,
    authorization: string | null | undefined,
    keys: Record<string, string>
];
/** Client of the admin API. Any node answers for its whole cluster. */
export declare class Admin {
    #private;
    /** `url` is the address of a node's HTTP port (7881 by default), and `token` the value of the setting `http.admin_token`. */
    constructor(url: string, token: string, { timeoutMs }?: {
        timeoutMs?: number | undefined;
    });
    /** Send any request of docs/admin.md. `path` may begin with `/v1/`. Rejects with AdminError, and with AdminUnreachable if no node answers. */
    call(method: string, path: string, body?: object | null, query?: Record<string, string | number>): Promise<any>;
    /** Return the rooms of all nodes in the cluster. */
    rooms(): Promise<RoomView[]>;
    participants(room: string): Promise<ParticipantView[]>;
    /** Remove a participant by `peer` or `identity`. With `ban: { scope: "room", ttlS: 600 }`, also ban the identity for that time. */
    kick(room: string, target: KickUser): Promise<KickUserResult>;
    /** Move a participant to another room. `token` is for the destination; by default the node signs one. */
    move(room: string, peer: string, destination: string, token?: string): Promise<{
        room: string;
        epoch: number;
    }>;
    /** Tell a participant's client to receive the producers in `subscribe`, and not those in `unsubscribe`. */
    assign(room: string, peer: string, producers: {
        subscribe?: string[];
        unsubscribe?: string[];
    }): Promise<void>;
    /** Start recording a room. With `mix`, the recording also gives one file, which the other options describe. */
    startRecording(room: string, options?: RecordingOptions): Promise<{
        changed: boolean;
        mix?: Mix;
    }>;
    stopRecording(room: string): Promise<{
        changed: boolean;
    }>;
    /** Repeat the failed mixes and uploads of a finished recording. `s3` replaces its store and the credentials. */
    retryRecording(id: string, options?: {
        s3?: S3Store;
    }): Promise<{
        mix: Mix;
    }>;
    /** Delete a finished recording and its uploaded objects, except the `remaining` ones. `unreached` nodes follow when they return. */
    deleteRecording(id: string): Promise<{
        deleted: string;
        unreached: string[];
        remaining?: {
            url: string;
            why: string;
        }[];
    }>;
    /** Return the status of the recordings' mixes at all nodes, oldest first. `unmixed` adds the recordings without a mix. */
    mixes({ unmixed, ...filters }?: {
        room?: string;
        id?: string;
        unmixed?: boolean;
    }): Promise<Mix[]>;
    /** Return the PeerJS and y-webrtc clients of all nodes. `search` is part of an id, topic, application, identity or address. */
    relayClients(filters?: {
        door?: "peerjs" | "y-webrtc";
        search?: string;
    }): Promise<RelayClientView[]>;
    /** Return the bans of the cluster. */
    bans(): Promise<BanView[]>;
    /** Ban an identity from one `room` or all, for `ttlS` seconds or permanently, and end its sessions there. */
    ban(identity: string, options?: Omit<BanBody, "identity">): Promise<BanResult>;
    /** Lift the bans of an identity for `room`, or without `room` the bans that apply to all rooms. Return the number of lifted bans. */
    unban(identity: string, room?: string): Promise<number>;
    /** Mute a `peer` or one `producer`, or everybody with `allExcept: []`. With `source: "microphone"` only that source is muted. */
    mute(room: string, target: MuteTarget): Promise<MuteResult>;
    unmute(room: string, target: MuteTarget): Promise<MuteResult>;
    lock(room: string, options?: LockRoom): Promise<RoomVersionResult>;
    unlock(room: string): Promise<RoomVersionResult>;
    /** Create an invitation, whose `code` guests use in place of a token. */
    invite(room: string, options?: CreateInvitation): Promise<Invitation>;
    invitations(room: string): Promise<Invitation[]>;
    /** Revoke an invitation by its `id`. Its guests stay, at most as participants. */
    revoke(room: string, invitation: string): Promise<RevokeInvitationResult>;
    /** Create a room that persists across restarts until `close`, with options such as `{ maxPeers: 12, lock: { mode: "knock" } }`. */
    prepare(room: string, options?: Omit<PrepareRoom, "id">): Promise<PreparedRoomView>;
    /** Change a room's `attributes` and options such as `maxPeers`, `listedPeers` and `chat`, or any option of a prepared room. */
    update(room: string, changes: ChangeRoomSettings): Promise<RoomVersionResult>;
    /** Close a room and remove all participants. */
    close(room: string): Promise<CloseRoomResult>;
}
