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

import { MAX_TIMER_MS } from "./palaver-deadline.js";
import { PalaverError } from "./palaver-errors.js";
import { decodeJwtPart, toJson, toWellFormed } from "./palaver-text.js";
import type {
  BanBody, BanResult, BanView, ChangeRoomSettings, CreateInvitation, Invitation, RevokeInvitationResult, JoinAuthorizationRequest, KickUser, KickUserResult,
  LockRoom, MuteResult, MuteTarget, ParticipantView, PreparedRoomView, PrepareRoom, CloseRoomResult, RoomView, RoomVersionResult, WebhookEvent,
  Mix, Mp4Options, RelayClientView,
} from "./protocol.js";

export type * from "./protocol.js";

/** Clock skew that is tolerated when the validity period of a token or webhook is checked, in seconds. */
export const LEEWAY_SECONDS = 60;

/** Error for a token or webhook that is signed by another key, modified, expired or not yet valid. */
export class BadSignature extends PalaverError {
  constructor(message: string) {
    super(message, "token_invalid");
  }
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
export class AdminError extends PalaverError {
  constructor(readonly status: number, reason: string, message: string) {
    super(`${message} (${reason})`, reason);
  }
}

/** Error for an admin request that reaches no node. The message has the address, and `cause` is the error of `fetch`. */
export class AdminUnreachable extends AdminError {
  constructor(url: string, override readonly cause: unknown) {
    const { message, code } = Object((cause as Error | undefined)?.cause ?? cause); // fetch itself says only "fetch failed"
    super(0, "unreachable", `no node answers at ${url}: ${message || code}`);
  }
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
    agents?: { agentName?: string | undefined; metadata?: string | undefined; restartPolicy?: string | undefined }[] | undefined;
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
  video?: (Grants & { ingressAdmin?: boolean | undefined; destinationRoom?: string | undefined }) | undefined;
  /** Private claims of your application. The token has them in its claim `claims`, which nodes never read. */
  claims?: object | undefined;
}

/** Value of `room` for a token that is meant to open every room. No string could serve instead, because even "*" is the name of a room. */
export const ANY_ROOM: unique symbol = Symbol.for("palaver-rtc.ANY_ROOM");

const CLAIMS = [
  "iss", "sub", "aud", "exp", "nbf", "iat", "jti", "name", "attributes", "role", "call", "chaos", "diag", "orig_iat", "orig_exp",
  "sha256", "room", "metadata", "kind", "roomConfig",
];
/** Name of each grant in a token, by its camelCase and its snake_case spelling. */
const GRANTS = new Map([
  "roomJoin", "roomAdmin", "roomList", "canPublish", "canSubscribe", "canPublishSources", "canPublishData", "hidden",
  "canUpdateOwnMetadata", "recorder", "roomCreate", "roomRecord", "agent",
].flatMap((grant) => [[grant, grant], [grant.replace(/[A-Z]/g, (capital) => `_${capital.toLowerCase()}`), grant]]));

/**
 * Create a token that admits an identity to a room, or with `ANY_ROOM` to every room. An example is `makeToken("prod", SECRET, "ada",
 * "demo", { canPublish: false })`.
 *
 * Rejects with a PalaverError without a secret, identity or room, and for names and values that would not have their apparent effect.
 */
export function makeToken(
  keyId: string, secret: string, identity: string, room: string | typeof ANY_ROOM, options?: TokenOptions,
): Promise<string>;
/** @deprecated The call may be rejected. Pass a room or `ANY_ROOM`, and only `TokenOptions`, with private claims in `claims`. */
export function makeToken(
  keyId: string, secret: string, identity: string, room?: string | typeof ANY_ROOM, options?: Claims & { seconds?: number | undefined },
): Promise<string>;
export async function makeToken(
  keyId: string, secret: string, identity: string, room: string | typeof ANY_ROOM = "",
  options: TokenOptions | (Claims & { seconds?: number | undefined }) = {},
): Promise<string> {
  const { seconds = 3600, video: grants = {}, ...more } = options;
  if (typeof options !== "object") throw new PalaverError("the fifth argument must be an object, such as { seconds: 600 }", "invalid_params");
  if (!Number.isFinite(seconds)) throw new PalaverError("the option seconds must be a number", "invalid_params");
  if (!secret || !identity) throw new PalaverError("a token needs a secret and an identity", "invalid_params");
  const now = Math.floor(Date.now() / 1000);
  const given: Grant[] = room ? [["room", room]] : [];
  const claims: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(grants)) given.push([GRANTS.get(name) ?? name, value]);
  for (const [name, value] of Object.entries(more)) {
    if (GRANTS.has(name)) given.push([GRANTS.get(name)!, value]);
    else claims[name] = value;
  }
  const video = { roomJoin: true, ...Object.fromEntries(given.filter(([, value]) => value !== ANY_ROOM)) };
  for (const name of Object.keys({ ...claims, ...video })) {
    const suggestion = CLAIMS.includes(name) || GRANTS.has(name) ? undefined : closest(name, [...GRANTS.keys(), ...CLAIMS]);
    if (suggestion) throw new PalaverError(`there is no claim ${name}; did you mean ${suggestion}?`, "invalid_params");
  }
  const payload = { iss: keyId, sub: identity, iat: now, exp: now + seconds, ...claims, video };
  const mistakes = [...findMistakes(given, JSON.parse(toJson(payload)))];
  if (mistakes.length) throw new PalaverError(mistakes.join("\n"), "invalid_params");
  const signed = [{ alg: "HS256", typ: "JWT" }, payload].map((part) => base64url(bytesOf(toJson(part)))).join(".");
  return `${signed}.${await sign(signed, secretVariants(secret)[0])}`;
}

/** Verify a token and return its claims. `keys` has the secrets by key id. Rejects with BadSignature if the token is invalid or expired. */
export async function readToken(token: string | null | undefined, keys: Record<string, string>): Promise<Record<string, any>> {
  const parts = (token ?? "").trim().replace(/^Bearer /, "").split(".");
  const [header, payload, signature = ""] = parts;
  const [head, claims] = [decodeJwtPart(header), decodeJwtPart(payload)];
  const secret = typeof claims.iss === "string" && Object.hasOwn(keys, claims.iss) ? keys[claims.iss] : undefined;
  const [expiresAt, notBefore] = [claims.exp, claims.nbf || 0];
  if (parts.length !== 3 || !secret || !head.alg || typeof expiresAt !== "number" || typeof notBefore !== "number")
    throw new BadSignature("this is no token of a known key");
  const expected = await Promise.all(secretVariants(secret).map((variant) => sign(`${header}.${payload}`, variant)));
  if (head.alg !== "HS256" || !expected.some((valid) => timingSafeEqual(signature, valid)))
    throw new BadSignature("the signature is another key's");
  const now = Date.now() / 1000;
  if (now < notBefore - LEEWAY_SECONDS || now > expiresAt + LEEWAY_SECONDS)
    throw new BadSignature("the token has expired, or does not hold yet: see that both clocks are right");
  return claims;
}

/**
 * Verify a join authorization request, which a node sends to the URL in the setting `auth.ask`, and return the participant and room. Reject
 * with BadSignature.
 *
 * Reply with a `JoinAuthorizationResponse` in JSON: `{ admit: true }`, or `{ admit: false, reason: "…" }`.
 */
export async function readQuestion(...request: SignedRequest): Promise<JoinAuthorizationRequest> {
  return readSigned(...request);
}

/**
 * Verify a webhook and return its event. Rejects with BadSignature.
 *
 * `body` is the raw request body, not yet parsed. An event with a known `id` is a repeated delivery.
 */
export async function readWebhook(...request: SignedRequest): Promise<WebhookEvent> {
  return readSigned(...request);
}

type SignedRequest = [
  body: Uint8Array | ArrayBuffer | string, authorization: string | null | undefined, keys: Record<string, string>,
];

async function readSigned(...[body, authorization, keys]: SignedRequest): Promise<any> {
  const claims = await readToken(authorization, keys);
  const bytes = typeof body === "string" ? bytesOf(body) : new Uint8Array(body);
  const digest = btoa(String.fromCharCode(...new Uint8Array(await crypto.subtle.digest("SHA-256", bytes))));
  if (!timingSafeEqual(String(claims.sha256), digest)) throw new BadSignature("the body is not the one that was signed");
  return JSON.parse(new TextDecoder().decode(bytes));
}

/** Client of the admin API. Any node answers for its whole cluster. */
export class Admin {
  #url: string;
  #token: string;
  #timeoutMs: number;

  /** `url` is the address of a node's HTTP port (7881 by default), and `token` the value of the setting `http.admin_token`. */
  constructor(url: string, token: string, { timeoutMs = 10_000 }: { timeoutMs?: number | undefined } = {}) {
    this.#url = url.replace(/(\/v1)?\/*$/, "");
    this.#token = unquote(token);
    this.#timeoutMs = timeoutMs;
  }

  /** Send any request of docs/admin.md. `path` may begin with `/v1/`. Rejects with AdminError, and with AdminUnreachable if no node answers. */
  async call(method: string, path: string, body?: object | null, query: Record<string, string | number> = {}): Promise<any> {
    const search = new URLSearchParams(Object.entries(query).map(([name, value]) => [name, String(value)])).toString();
    const url = `${this.#url}/v1/${path.replace(/^\/?(v1\/)?/, "")}${search && `?${search}`}`;
    const request = {
      method,
      headers: { Authorization: `Bearer ${this.#token}`, "Content-Type": "application/json" },
      body: body ? toJson(body) : null,
      signal: this.#timeoutMs > MAX_TIMER_MS ? null : AbortSignal.timeout(this.#timeoutMs),
    };
    const [response, text] = await fetch(url, request)
      .then(async (response) => [response, await response.text()] as const)
      .catch((error) => Promise.reject(new AdminUnreachable(this.#url, error)));
    try {
      if (response.ok) return JSON.parse(text);
    } catch {} // not JSON, so the server is no node
    throw toAdminError(this.#url, response.status, text);
  }

  /** Return the rooms of all nodes in the cluster. */
  rooms(): Promise<RoomView[]> {
    return this.#listAll("rooms", "rooms", { cluster: "true" });
  }

  async participants(room: string): Promise<ParticipantView[]> {
    return this.#listAll(`${pathOf(room)}/participants`, "participants");
  }

  /** Remove a participant by `peer` or `identity`. With `ban: { scope: "room", ttlS: 600 }`, also ban the identity for that time. */
  async kick(room: string, target: KickUser): Promise<KickUserResult> {
    return this.call("POST", `${pathOf(room)}/kick`, target);
  }

  /** Move a participant to another room. `token` is for the destination; by default the node signs one. */
  async move(room: string, peer: string, destination: string, token?: string): Promise<{ room: string; epoch: number }> {
    return this.call("POST", `${pathOf(room)}/participants/${encodeURIComponent(peer)}/move`, { room: destination, token });
  }

  /** Tell a participant's client to receive the producers in `subscribe`, and not those in `unsubscribe`. */
  async assign(room: string, peer: string, producers: { subscribe?: string[]; unsubscribe?: string[] }): Promise<void> {
    await this.call("POST", `${pathOf(room)}/participants/${encodeURIComponent(peer)}/subscriptions`, producers);
  }

  /** Start recording a room. With `mix`, the recording also gives one file, which the other options describe. */
  async startRecording(
    room: string,
    options: RecordingOptions = {},
  ): Promise<{ changed: boolean; mix?: Mix }> {
    return this.call("POST", `${pathOf(room)}/recording`, options);
  }

  async stopRecording(room: string): Promise<{ changed: boolean }> {
    return this.call("DELETE", `${pathOf(room)}/recording`);
  }

  /** Repeat the failed mixes and uploads of a finished recording. `s3` replaces its store and the credentials. */
  async retryRecording(id: string, options: { s3?: S3Store } = {}): Promise<{ mix: Mix }> {
    return this.call("POST", `recordings/${encodeURIComponent(id)}/retry`, options);
  }

  /** Delete a finished recording and its uploaded objects, except the `remaining` ones. `unreached` nodes follow when they return. */
  async deleteRecording(id: string): Promise<{ deleted: string; unreached: string[]; remaining?: { url: string; why: string }[] }> {
    return this.call("DELETE", `recordings/${encodeURIComponent(id)}`);
  }

  /** Return the status of the recordings' mixes at all nodes, oldest first. `unmixed` adds the recordings without a mix. */
  async mixes({ unmixed, ...filters }: { room?: string; id?: string; unmixed?: boolean } = {}): Promise<Mix[]> {
    return this.#listAll("mixes", "mixes", { cluster: "true", ...filters, ...(unmixed && { unmixed: "true" }) });
  }

  /** Return the PeerJS and y-webrtc clients of all nodes. `search` is part of an id, topic, application, identity or address. */
  async relayClients(filters: { door?: "peerjs" | "y-webrtc"; search?: string } = {}): Promise<RelayClientView[]> {
    return this.#listAll("relay-clients", "clients", { cluster: "true", ...filters });
  }

  /** Return the bans of the cluster. */
  async bans(): Promise<BanView[]> {
    return this.#listAll("bans", "bans");
  }

  /** Ban an identity from one `room` or all, for `ttlS` seconds or permanently, and end its sessions there. */
  async ban(identity: string, options: Omit<BanBody, "identity"> = {}): Promise<BanResult> {
    return this.call("POST", "bans", { identity, ...options });
  }

  /** Lift the bans of an identity for `room`, or without `room` the bans that apply to all rooms. Return the number of lifted bans. */
  async unban(identity: string, room = ""): Promise<number> {
    const bans = (await this.bans()).filter((ban) => ban.identity === identity && (ban.room ?? "") === room);
    for (const { id } of bans) await this.call("DELETE", `bans/${encodeURIComponent(id)}`);
    return bans.length;
  }

  /** Mute a `peer` or one `producer`, or everybody with `allExcept: []`. With `source: "microphone"` only that source is muted. */
  async mute(room: string, target: MuteTarget): Promise<MuteResult> {
    return this.call("POST", `${pathOf(room)}/mute`, { target });
  }

  async unmute(room: string, target: MuteTarget): Promise<MuteResult> {
    return this.call("POST", `${pathOf(room)}/unmute`, { target });
  }

  async lock(room: string, options: LockRoom = {}): Promise<RoomVersionResult> {
    return this.call("POST", `${pathOf(room)}/lock`, options);
  }

  async unlock(room: string): Promise<RoomVersionResult> {
    return this.call("POST", `${pathOf(room)}/unlock`, {});
  }

  /** Create an invitation, whose `code` guests use in place of a token. */
  async invite(room: string, options: CreateInvitation = {}): Promise<Invitation> {
    return this.call("POST", `${pathOf(room)}/invitations`, options);
  }

  async invitations(room: string): Promise<Invitation[]> {
    return (await this.call("GET", `${pathOf(room)}/invitations`)).invitations;
  }

  /** Revoke an invitation by its `id`. Its guests stay, at most as participants. */
  async revoke(room: string, invitation: string): Promise<RevokeInvitationResult> {
    return this.call("DELETE", `${pathOf(room)}/invitations/${encodeURIComponent(invitation)}`);
  }

  /** Create a room that persists across restarts until `close`, with options such as `{ maxPeers: 12, lock: { mode: "knock" } }`. */
  async prepare(room: string, options: Omit<PrepareRoom, "id"> = {}): Promise<PreparedRoomView> {
    return this.call("POST", "rooms", { ...options, id: room });
  }

  /** Change a room's `attributes` and options such as `maxPeers`, `listedPeers` and `chat`, or any option of a prepared room. */
  async update(room: string, changes: ChangeRoomSettings): Promise<RoomVersionResult> {
    return this.call("PATCH", pathOf(room), changes);
  }

  /** Close a room and remove all participants. */
  async close(room: string): Promise<CloseRoomResult> {
    return this.call("DELETE", pathOf(room));
  }

  async #listAll(path: string, field: string, query: Record<string, string> = {}): Promise<any[]> {
    const items: unknown[] = [];
    const silent = new Set<string>();
    for (;;) {
      const page = await this.call("GET", path, null, query);
      items.push(...page[field]);
      if (!page.takenOver) for (const node of page.silent ?? []) silent.add(node.name || node.id);
      if (!page.cursor) break;
      query = { ...query, cursor: page.cursor };
    }
    if (!silent.size) return items;
    const message = `the list lacks the ${field} of nodes that have not answered: ${[...silent].join(", ")}`;
    throw Object.assign(new AdminError(503, "unavailable", message), { items });
  }
}

function pathOf(room: string): string {
  // URLs treat these two names as relative path segments, even when they are escaped (URL Standard § 4.3).
  if (room === "." || room === "..") throw new PalaverError(`no URL can name the room ${room}`, "invalid_params");
  return `rooms/${encodeURIComponent(toWellFormed(room))}`;
}

function toAdminError(url: string, status: number, body: string): AdminError {
  try {
    const { data, message } = JSON.parse(body).error;
    return new AdminError(status, data.reason, message);
  } catch {
    return new AdminError(
      status, "http", `${url} answers with HTTP ${status}: is this the side port of a node with http.admin_token?`,
    );
  }
}

type Grant = [name: string, value: unknown];

const [TEXT, COUNT, FLAG] = ["a string", "a whole number, 0 or more", "true or false"];
const unchecked = (names: string[]): Record<string, null> => Object.fromEntries(names.map((name) => [name, null]));
/**
 * Claims that have an effect, with the values that nodes read. Mirrors `token_issuing.py`, as do the functions below.
 *
 * An object has its fields ("*": any name), an array the shape of its items, and a set the allowed strings. null marks a value that needs
 * no check, mostly because nodes refuse a token in which the value is invalid.
 */
const SHAPE = {
  ...unchecked(CLAIMS.filter((name) => name !== "room")),
  name: TEXT, metadata: TEXT, kind: TEXT, jti: TEXT, chaos: FLAG, diag: FLAG,
  role: new Set(["owner", "moderator", "presenter", "participant", "observer"]),
  call: new Set(["node", "p2p"]),
  attributes: { "*": TEXT },
  kindDetails: [TEXT],
  video: {
    ...Object.fromEntries([...GRANTS.values(), "ingressAdmin"].map((name) => [name, FLAG])),
    canPublishSources: [new Set(["camera", "microphone", "screen", "screenAudio", "data", "screen_share", "screen_share_audio"])],
    room: null,
    destinationRoom: TEXT,
  },
  roomConfig: {
    maxParticipants: COUNT,
    departureTimeout: COUNT,
    metadata: TEXT,
    agents: [{ agentName: TEXT, metadata: TEXT, restartPolicy: TEXT, deployment: null }],
  },
  claims: null,
};
const ARGUMENTS = [...CLAIMS, ...GRANTS.values(), "seconds", "video"];
/** Words that other libraries, the `palaver` command and the admin API have for an argument. */
const SYNONYMS = {
  "room": "roomName roomId roomSid channel meeting meetingId",
  "identity": "identity participantIdentity",
  "seconds": "ttl ttlS ttlMs ttlSeconds expires expiresIn expiry expiration validFor lifetime duration maxAge minutes hours",
  "exp": "expiresAt",
  "nbf": "notBefore",
  "aud": "audience",
  "name": "displayName participantName userName",
  "metadata": "participantMetadata",
  "attributes": "participantAttributes",
  "video": "grants videoGrants permissions",
  "canPublish": "publish",
  "canPublishSources": "sources",
  "canSubscribe": "subscribe",
  "roomAdmin": "admin isAdmin",
  "video.ingressAdmin": "ingressAdmin",
  "video.destinationRoom": "destinationRoom",
  "roomConfig.maxParticipants": "maxParticipants maxPeers",
  "roomConfig.departureTimeout": "departureTimeout",
  "roomConfig.agents": "agentName",
};

/**
 * Yield a message for each part of a call to `makeToken` that does not have its apparent effect at a node. `given` has the room and the
 * grants of the call, and `payload` is the decoded result. Messages quote no free text, which may be personal data.
 */
function* findMistakes(given: Grant[], payload: Record<string, any>): Generator<string> {
  yield* checkValue("", payload, SHAPE);
  const { video, claims } = payload;
  for (const name of typeOf(claims) === "an object" ? Object.keys(claims) : [])
    if (ARGUMENTS.includes(name) || GRANTS.has(name))
      yield `nodes ignore claims.${name}; use ${describeArgument(name)}, or rename the private claim`;
  const final = new Map(given);
  for (const [name, value] of given)
    if (value != null && value !== final.get(name) && JSON.stringify([value]) !== JSON.stringify([final.get(name)]))
      yield `${name} is given twice with different values, of which only one counts`;
  if (video.roomAdmin === false && ["owner", "moderator"].includes(payload.role))
    yield `the role ${payload.role} includes roomAdmin; to withhold that grant, choose a lower role`;
  if (video.roomAdmin === true && ["presenter", "participant", "observer"].includes(payload.role))
    yield `roomAdmin makes a moderator of the role ${payload.role}; to keep the role, leave out that grant`;
  if (video.canPublishSources?.length === 0 && video.canPublish !== false)
    yield "canPublishSources is empty; to allow no source, set canPublish to false";
  if (!video.room) {
    if (given[0]?.[1] !== ANY_ROOM)
      yield `the room is missing; set ${describeArgument("room")} to a name, or to ANY_ROOM to open every room`;
  } else if (typeof video.room !== "string") yield `nodes refuse the token; ${describeArgument("room")} must be a string`;
}

/** Yield a message for each part of a decoded claim that does not fit its part of SHAPE. */
function* checkValue(path: string, value: any, shape: any): Generator<string> {
  if (shape === null || value === null) return;
  const expected = typeof shape === "string" ? shape : typeOf(shape);
  if (shape instanceof Set) {
    if (shape.has(value)) return;
    const suggestion = typeof value === "string" && closest(value.toLowerCase(), [...shape]);
    yield `${path} must be one of ${[...shape].join(", ")}${suggestion ? `; did you mean ${suggestion}?` : ""}`;
  } else if (expected !== typeOf(value)) {
    yield `${path} must be ${expected}`;
  } else if (expected === "a list") {
    for (const item of value) yield* checkValue(path, item, shape[0]);
  } else if (expected === "an object") {
    const prefix = path && `${path}.`;
    for (const [name, item] of Object.entries(value)) {
      const field = Object.hasOwn(shape, name) ? shape[name] : shape["*"];
      if (field !== undefined) yield* checkValue(prefix + name, item, field);
      else yield `nodes ignore ${prefix}${name}; ${advise(prefix, name, Object.keys(shape))}`;
    }
  }
}

function typeOf(value: unknown): string | undefined {
  if (typeof value === "string") return TEXT;
  if (typeof value === "boolean") return FLAG;
  if (typeof value === "number") return Number.isInteger(value) && value >= 0 ? COUNT : undefined;
  return Array.isArray(value) ? "a list" : value ? "an object" : undefined;
}

/** Return what to write instead of an unknown name in the object that has `fields`. */
function advise(prefix: string, name: string, fields: string[]): string {
  if (prefix.startsWith("roomConfig.")) {
    const field = lookUp(name, fields.map((field) => [field, field]));
    return field ? `use ${prefix}${field}` : `they read only ${fields.join(", ")}`;
  }
  const synonyms = Object.entries(SYNONYMS).flatMap(([argument, words]) => words.split(" ").map((word) => [word, argument] as const));
  const argument = lookUp(name, [...ARGUMENTS.map((argument) => [argument, argument] as const), ...synonyms]);
  if (argument) return `use ${describeArgument(argument)}, or claims: {…} for a private claim`;
  return `put private claims into claims: {…}, and read them from the token's "claims"`;
}

function describeArgument(name: string): string {
  return { room: "the fourth argument (room)", identity: "the third argument (identity)" }[name] ?? `the option ${name}`;
}

/** Return the meaning of the word that is closest to `name`, regardless of case and underscores. */
function lookUp(name: string, meanings: (readonly [word: string, meaning: string])[]): string | undefined {
  const fold = (word: string): string => word.replaceAll("_", "").toLowerCase();
  const folded = new Map(meanings.map(([word, meaning]) => [fold(word), meaning]));
  return folded.get(closest(fold(name), [...folded.keys()]) ?? "");
}

/** Return the closest match for a misspelled name, if any is similar enough. Uses the rule of Python's `difflib.get_close_matches`. */
function closest(name: string, names: string[]): string | undefined {
  const rated = names.map((candidate) => [(2 * commonLength(candidate, name)) / (candidate.length + name.length), candidate] as const);
  return rated.filter(([likeness]) => likeness >= 0.8).sort(([a, one], [b, other]) => b - a || (one < other ? 1 : -1))[0]?.[1];
}

/** Count the characters that two texts share: those of the longest common part, and recursively of the text before and after that part. */
function commonLength(one: string, other: string): number {
  let [size, at, to] = [0, 0, 0];
  for (let i = 0; i < one.length; i++)
    for (let j = 0; j < other.length; j++) {
      let length = 0;
      while (i + length < one.length && one[i + length] === other[j + length]) length++;
      if (length > size) [size, at, to] = [length, i, j];
    }
  return size && size + commonLength(one.slice(0, at), other.slice(0, to)) + commonLength(one.slice(at + size), other.slice(to + size));
}

const bytesOf = (text: string): Uint8Array<ArrayBuffer> => new TextEncoder().encode(text);

/** Return a text without surrounding white space and one pair of quotes. */
function unquote(text: string): string {
  const [trimmed, , inner] = /^(["'])(.*)\1$/s.exec(text.trim()) ?? [text.trim()];
  return inner?.includes(trimmed[0]!) === false ? inner.trim() : trimmed;
}

/** Return the accepted forms of a secret: unquoted and trimmed (used for signing), then as given. Mirrors `shared_secrets.py`. */
function secretVariants(secret: string): [string, ...string[]] {
  const stripped = unquote(secret);
  const isTooShort = !stripped || (bytesOf(stripped).length < 32 && bytesOf(secret).length >= 32);
  return stripped === secret || isTooShort ? [secret] : [stripped, secret];
}

async function sign(signed: string, secret: string): Promise<string> {
  const algorithm = { name: "HMAC", hash: "SHA-256" };
  const key = await crypto.subtle.importKey("raw", bytesOf(secret), algorithm, false, ["sign"]);
  return base64url(new Uint8Array(await crypto.subtle.sign("HMAC", key, bytesOf(signed))));
}

function timingSafeEqual(one: string, other: string): boolean {
  let difference = one.length ^ other.length;
  for (let at = 0; at < other.length; at++) difference |= one.charCodeAt(at) ^ other.charCodeAt(at);
  return difference === 0;
}

function base64url(bytes: Uint8Array): string {
  const letters = Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");
  return btoa(letters).replace(/\+/g, "-").replace(/\//g, "_").replace(/=+$/, "");
}
