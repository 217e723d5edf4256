/**
 * TypeScript types of the client protocol. `make client` generates them from the Structs with which a node decodes messages.
 *
 * `palaver schema` also has the limits of sizes and the patterns of texts.
 */

export interface AbsentPeer {
  peer: string;
  identity: string;
  joinedAt: number;
}

/** Event with the ids of the peers that currently speak, loudest first. Repeated when their audio levels change. */
export interface ActiveSpeakers {
  peers: string[];
  levels?: number[] | undefined;
}

export interface Admit {
  identity: string;
}

export interface AdmitResult {
  /** Whether the person was waiting for admission. */
  changed: boolean;
}

export interface AgentReportParams {
  /** Number of jobs that the worker has. */
  jobs?: number | undefined;
  /** Number of further jobs that the worker accepts. */
  free?: number | undefined;
  /** State of the agent's job, which the next agent gets if this one fails. */
  state?: string | null | undefined;
  /** Offers that the worker has accepted. */
  offers?: JobOfferStatus[] | undefined;
  /** Last event that the agent has received. The next agent gets later messages. */
  seqSeen?: number | null | undefined;
  /** Hand the job over to another worker now. This does not count as a failure. */
  release?: boolean | undefined;
}

export interface AgentWorkerView {
  /** Number of agents that the worker runs. */
  jobs: number;
  /** Number of further agents that it can run. */
  free: number;
}

/** Event with the number of participants who are counted and not listed. Sent at most every two seconds. */
export interface AudienceSize {
  size: number;
  listed: number;
}

export interface AudioLevel {
  /** Level of the microphone, from 0 (silence) to 1 (maximum). */
  level: number;
  /** Time for which you count as speaking, by default 2000. 0 ends your speech. */
  holdMs?: number | null | undefined;
}

export interface AudioLevelResult {
  /** Your `holdMs` if it applies, or 0 if the media node detects your speech itself. */
  holdMs?: number | null | undefined;
}

export interface Auth {
  token?: string | null | undefined;
  client?: ClientInfo | null | undefined;
}

export interface AuthResult {
  session: string;
  identity: string;
  name: string;
  grants: Record<string, unknown>;
  expiresAt: number;
  server: Record<string, string>;
  pingMs: number;
  graceMs: number;
  limits: Record<string, number>;
  role?: "moderator" | "observer" | "owner" | "participant" | "presenter" | undefined;
}

export interface Ban {
  scope?: "all" | "room" | undefined;
  ttlS?: number | null | undefined;
}

export interface BanBody {
  identity: string;
  /** Name of the room. Omitted: all rooms. */
  room?: string | null | undefined;
  ttlS?: number | null | undefined;
  reason?: string | undefined;
}

export interface BanResult {
  ban: BanView;
  /** Number of ended sessions, at the nodes that have answered. */
  ended: number;
}

export interface BanView {
  id: string;
  identity: string;
  /** Seconds since the Unix epoch. */
  madeAt: number;
  by: string;
  /** Name of the room. Omitted: all rooms. */
  room?: string | undefined;
  /** Unix time of the expiry. Omitted if permanent. */
  until?: number | null | undefined;
  reason?: string | undefined;
}

/** W3C RTCIceCandidateInit (webrtc-pc § 4.8.1.1) with its own field names. An empty `candidate` means end-of-candidates. */
export interface Candidate {
  candidate: string;
  sdpMid?: string | null | undefined;
  sdpMLineIndex?: number | null | undefined;
  usernameFragment?: string | null | undefined;
}

/** RTCIceCandidateInit as a client may send it. A missing or null `candidate` means end-of-candidates. */
export interface CandidateInit {
  candidate?: string | null | undefined;
  sdpMid?: string | number | null | undefined;
  sdpMLineIndex?: number | string | null | undefined;
  usernameFragment?: string | null | undefined;
}

export interface ChangeEncoding {
  id: string;
  encodings: Encoding[];
  ifVersion?: number | null | undefined;
}

export interface ChangeEncodingResult {
  applied: Encoding[];
  version: number;
}

/** Admin API request that changes a room. null resets a setting.

The lock, call topology and times can only be changed for rooms that were configured in advance. */
export interface ChangeRoomSettings {
  /** Attributes to set, or to remove with null. Others stay unchanged. */
  attributes?: Record<string, string | null> | undefined;
  /** Maximum number of participants; 0: the node's limit. */
  maxPeers?: number | null | undefined;
  ifVersion?: number | null | undefined;
  /** Number of listed participants from which newcomers join the audience; 0: the node's setting. */
  listedPeers?: number | null | undefined;
  /** Group that may chat. `participants`, the default, excludes observers. */
  chat?: "everybody" | "moderators" | "participants" | null | undefined;
  lock?: LockRoom | null | undefined;
  call?: "node" | "p2p" | null | undefined;
  /** Opening time in seconds since the Unix epoch. Earlier joins are refused (`room_not_open`). */
  opensAt?: number | null | undefined;
  /** Closing time in seconds since the Unix epoch. The room then stays closed (`room_over`). */
  endsAt?: number | null | undefined;
  /** Time that the empty room stays open, in seconds. Default: `rooms.empty_seconds`. */
  emptyS?: number | null | undefined;
}

export interface ChangedFlagResult {
  changed: boolean;
}

export interface ChaosInject {
  fault: "delay" | "drain" | "drop" | "duplicate" | "killSession" | "mediaFail" | "partition" | "reorder" | "slowConsumer";
  scope?: "node" | "room" | "self" | "session" | undefined;
  /** Probability of the fault for each message. */
  p?: number | undefined;
  ms?: number | undefined;
  ttlS?: number | undefined;
}

export interface ChaosInjectResult {
  faultId: string;
  /** Milliseconds since the Unix epoch. */
  until: number;
}

/** Request to acquire or extend a lease, a named lock that one participant of a room holds at a time. */
export interface ClaimLease {
  /** Name of the lease, chosen by the application. */
  name: string;
  /** Lifetime in milliseconds, which a new claim extends. Omitted: until the connection is lost. */
  ttlMs?: number | null | undefined;
  /** Renew only: fail with not_found unless the caller holds the lease with this fencing token. */
  number?: number | null | undefined;
}

export interface ClaimResult {
  /** Fencing token, higher than those of all previous holders. */
  number: number;
}

export interface ClientInfo {
  sdk?: string | undefined;
  version?: string | undefined;
  os?: string | undefined;
}

export interface CloseProducer {
  id: string;
  reason?: string | undefined;
}

export interface CloseRoomResult {
  /** Number of ended sessions. */
  closed: number;
}

export interface ConnectTransport {
  transport: string;
  dtls: DtlsParameters;
}

export interface ConnectTransportResult {
  state: "closed" | "connected" | "connecting" | "failed" | "new";
}

export interface ConsumerBatchItem {
  producer: string;
  transport?: string | null | undefined;
  id?: string | null | undefined;
  layers?: Record<string, number> | null | undefined;
  priority?: number | null | undefined;
  paused?: boolean | undefined;
  /** Whether to receive the track in one stream with others of the participant, for lip sync. */
  sync?: boolean | undefined;
  /** Whether to send padding for a paused producer. Pion reports a track only with its first packet. */
  pad?: boolean | undefined;
}

export interface ConsumerClosed {
  id: string;
  producer: string;
  reason?: string | undefined;
}

export interface ConsumerIdsParams {
  id?: string | null | undefined;
  ids?: string[] | null | undefined;
}

/** Event with the simulcast layer that a subscriber now receives, or the reason why the subscriber receives none. */
export interface ConsumerLayers {
  id: string;
  spatial: number;
  temporal: number;
  reason?: "asked" | "codec" | "line" | "publisher" | undefined;
  overloaded?: boolean | undefined;
}

export interface CreateConsumer {
  producer?: string | null | undefined;
  transport?: string | null | undefined;
  id?: string | null | undefined;
  layers?: Record<string, number> | null | undefined;
  priority?: number | null | undefined;
  paused?: boolean | undefined;
  /** Whether to receive the track in one stream with others of the participant, for lip sync. */
  sync?: boolean | undefined;
  /** Whether to send padding for a paused producer. Pion reports a track only with its first packet. */
  pad?: boolean | undefined;
  items?: ConsumerBatchItem[] | null | undefined;
}

export interface CreateConsumerResult {
  id: string;
  producer: string;
  kind: "audio" | "data" | "video";
  producerPaused: boolean;
  paused: boolean;
  mid?: string | null | undefined;
}

export interface CreateConsumersResult {
  items: unknown[];
}

export interface CreateInvitation {
  /** Role of the guests, at most the creator's. */
  role?: "moderator" | "observer" | "owner" | "participant" | "presenter" | undefined;
  /** Lifetime in seconds. Default: one week; null: unlimited. */
  ttlS?: number | null | undefined;
  /** Maximum number of guests. Omitted: unlimited. */
  uses?: number | null | undefined;
  /** Whether a moderator has to admit each guest (`admit`). */
  knock?: boolean | undefined;
  /** Label, and default name of the guests. */
  name?: string | undefined;
  /** Idempotency key. Requests with the same key return the same invitation. */
  key?: string | null | undefined;
}

export interface CreateProducer {
  transport: string;
  kind: "audio" | "data" | "video";
  source: "camera" | "data" | "microphone" | "screen" | "screenAudio";
  id?: string | null | undefined;
  mid?: string | null | undefined;
  encodings?: Encoding[] | undefined;
  paused?: boolean | undefined;
  label?: string | undefined;
  allow?: string[] | null | undefined;
  /** Whether the media are end-to-end encrypted. Only receivers with the key can decode them. */
  encrypted?: boolean | undefined;
  /** Name of a codec in SDP, such as `VP9` or `opus`. */
  codec?: string | undefined;
  /** Name of a codec in SDP, such as `VP9` or `opus`. */
  backupCodec?: string | undefined;
  metadata?: string | undefined;
}

export interface CreateProducerResult {
  id: string;
  paused: boolean;
  layers: Encoding[];
  limits: Record<string, number>;
  /** Whether the media are end-to-end encrypted. Only receivers with the key can decode them. */
  encrypted?: boolean | undefined;
}

export interface DebugPing {
  target?: "media" | "node" | "owner" | undefined;
  hops?: number | null | undefined;
  pad?: string | null | undefined;
}

export interface DebugPingResult {
  serverTime: number;
  owner: string | null;
  epoch: number | null;
  load: Record<string, number>;
  path?: Record<string, unknown>[] | undefined;
}

export interface DeleteMessages {
  /** Identity of the sender, who may have left. */
  identity: string;
  /** Id of one message. Omitted: all messages of the sender. */
  id?: string | null | undefined;
}

/** Messages of one sender that a moderator has deleted. */
export interface Deletion {
  identity: string;
  until: number;
  id?: string | undefined;
}

export interface Disconnect {
  keep?: boolean | undefined;
}

export interface DisconnectResult {
  /** Milliseconds since the Unix epoch. */
  graceUntil?: number | null | undefined;
}

export interface DtlsFingerprint {
  algorithm: string;
  value: string;
}

export interface DtlsParameters {
  role: "active" | "actpass" | "auto" | "client" | "passive" | "server";
  fingerprints: (string | DtlsFingerprint)[];
}

/** Options of a recording that only LiveKit's Egress service sets. */
export interface EgressOptions {
  /** Whether the background is white. */
  light?: boolean | undefined;
  /** Whether the largest tile fills the frame. */
  singleTile?: boolean | undefined;
  images?: ImageOutput[] | undefined;
  webhooks?: EgressWebhook[] | undefined;
  /** LiveKit's request, without paths and credentials. */
  request?: Record<string, unknown> | undefined;
}

/** Receiver of the events of one egress, in LiveKit's format. */
export interface EgressWebhook {
  url: string;
  /** Id of a secret in `auth.keys`. Default: `webhooks.key`. */
  signingKey?: string | undefined;
  skippedStates?: ("aborted" | "complete" | "failed" | "mixing" | "recording" | "starting")[] | undefined;
}

export type Empty = Record<string, never>;

/** Simulcast layer, with the fields of W3C RTCRtpEncodingParameters. */
export interface Encoding {
  rid?: string | undefined;
  active?: boolean | undefined;
  maxBitrate?: number | undefined;
  maxFramerate?: number | undefined;
  scaleResolutionDownBy?: number | undefined;
  scalabilityMode?: string | undefined;
  scaleResolutionDownTo?: Resolution | undefined;
}

/** Limit because of which a request was refused: the `limit` in the `data` of an error. */
export interface ExceededLimit {
  name: string;
  max: number;
}

export interface FirstReply {
  /** Milliseconds since the Unix epoch. */
  at: number;
}

export interface Heartbeat {
  t: number;
  rttMs?: number | null | undefined;
  seqSeen?: number | null | undefined;
  /** Whether the node may answer at its next tick, and add the wait to `t`. */
  mayWait?: boolean | undefined;
}

export interface HeartbeatResult {
  t: number;
  serverTime: number;
  seq: number;
  /** WebSocket URLs of other nodes that could continue the session, best first, up to 8. */
  nodes?: string[] | null | undefined;
}

export interface IceCandidate {
  transport: string;
  generation: number;
  candidates?: (string | CandidateInit | null)[] | null | undefined;
  to?: string | null | undefined;
  end?: boolean | undefined;
}

export interface IceRestart {
  transport: string;
  reason?: string | undefined;
  /** The other peer of a peer-to-peer transport. */
  to?: string | null | undefined;
}

export interface IceRestartResult {
  /** Generation for the next offer. */
  generation: number;
  iceServers: IceServer[];
  sdp?: string | null | undefined;
}

export interface IceServer {
  urls: string[];
  username?: string | null | undefined;
  credential?: string | null | undefined;
}

/** Request for JPEG images of a mix at a fixed interval. */
export interface ImageOutput {
  /** Prefix of the keys in a store, without `recording.s3_prefix`. */
  key: string;
  /** Prefix of the paths below `recording.folder`, if there is no store. */
  file: string;
  suffix: "index" | "none" | "timestamp";
  intervalS: number;
  width: number;
  height: number;
}

/** Images of one output in one part of a recording. */
export interface ImageSeries {
  count: number;
  /** Prefix of the keys in a store, or of the absolute paths. */
  prefix?: string | undefined;
}

export interface Invitation {
  id: string;
  room: string;
  role: "moderator" | "observer" | "owner" | "participant" | "presenter";
  /** Identity of the creator. */
  by: string;
  /** Code with which guests join. Omitted if you could not create this invitation yourself. */
  code?: string | null | undefined;
  /** Unix time of the expiry. Omitted if unlimited. */
  until?: number | null | undefined;
  uses?: number | null | undefined;
  /** Number of guests. Only counted with `uses` or `knock`. */
  used?: number | undefined;
  knock?: boolean | undefined;
  name?: string | undefined;
}

export interface InvitationList {
  invitations: Invitation[];
}

/** Progress of a job offer that an agent worker has accepted. */
export interface JobOfferStatus {
  job: string;
  /** Number of the offer. */
  number: number;
  /** `starting` lasts as long as the agent runs. `done` ends the job, `failed` the attempt. */
  state: "done" | "failed" | "starting";
  /** Reason why the attempt has failed. */
  error?: string | undefined;
}

/** Offer of a job, which only one agent worker receives. To accept the offer, join the room with the token. */
export interface JobOffered {
  job: string;
  room: string;
  token: string;
  attempt: number;
  metadata?: string | undefined;
  state?: string | undefined;
  number?: number | undefined;
  messages?: Message[] | undefined;
  participant?: string | undefined;
}

/** Job of an agent in a room. */
export interface JobView {
  /** Id of the job, and the identity of the agent unless `identity` is set. */
  id: string;
  agent: string;
  metadata: string;
  restart: "always" | "never";
  /** Number of workers that have had the job. */
  attempts: number;
  /** Participant, once an agent has joined. */
  peer?: string | null | undefined;
  /** Whether a worker has the job right now. */
  connected?: boolean | undefined;
  /** A failed job gets no agent until it is retried. */
  state?: "failed" | "running" | "waiting" | null | undefined;
  /** Reason why the last attempt of a failed job has failed. */
  error?: string | undefined;
  /** Identity that a LiveKit worker has chosen for the agent. */
  identity?: string | undefined;
}

export interface Join {
  room: string;
  token?: string | null | undefined;
  name?: string | null | undefined;
  attributes?: Record<string, string> | null | undefined;
  subscribe?: "auto" | "none" | undefined;
  onDuplicate?: "reject" | "replace" | undefined;
  resume?: Resume | null | undefined;
  producers?: CreateProducer[] | undefined;
  offer?: JoinOffer | null | undefined;
  /** Kind of call, if this join creates the room and may choose. The reply has the actual kind. */
  call?: "node" | "p2p" | null | undefined;
  traits?: Record<string, string> | null | undefined;
  /** Whether the client takes data packets from LiveKit's data channels instead of messages. */
  dataPackets?: boolean | undefined;
  /** Whether a busy node may hold this join for 60 s, which saves both sides the retries. */
  keepWaiting?: boolean | undefined;
  /** Lost session that the client replaces unasked. */
  previous?: Resume | null | undefined;
}

/** Request in which a node asks the application's server to authorize a join. */
export interface JoinAuthorizationRequest {
  /** Id of the request, unchanged when the node retries. */
  id: string;
  /** Node that owns the room and sends the request. */
  node: string;
  room: string;
  identity: string;
  /** IP address of the client. */
  address: string;
  role: "moderator" | "observer" | "owner" | "participant" | "presenter";
  /** All grants, in the format of a token's `video`. */
  grants: Record<string, unknown>;
  name?: string | undefined;
  attributes?: Record<string, string> | undefined;
  /** Invitation id of a guest. Omitted for others. */
  invitation?: string | undefined;
  /** Private data from `authenticate`. Only for `on_join`. */
  private?: Record<string, string> | undefined;
}

/** Decision of the application's server about a join. Omitted fields keep the values from the token or the join request.

Unknown fields make the reply invalid, because a misspelt one could have been meant to remove a right. */
export interface JoinAuthorizationResponse {
  admit: boolean;
  /** Reason for a refusal, shown to the client. */
  reason?: string | undefined;
  role?: "moderator" | "observer" | "owner" | "participant" | "presenter" | null | undefined;
  grants?: JoinGrants | null | undefined;
  name?: string | null | undefined;
  /** Attributes to add or replace. */
  attributes?: Record<string, string> | undefined;
}

/** Permissions of a participant that the application's server can override. null keeps the value from the token. */
export interface JoinGrants {
  canPublish?: boolean | null | undefined;
  canPublishData?: boolean | null | undefined;
  canPublishSources?: ("camera" | "data" | "microphone" | "screen" | "screenAudio")[] | null | undefined;
  canSubscribe?: boolean | null | undefined;
  canUpdateOwnMetadata?: boolean | null | undefined;
  hidden?: boolean | null | undefined;
  roomList?: boolean | null | undefined;
}

export interface JoinOffer {
  transport: string;
  sdp: string;
  generation?: number | undefined;
  direction?: "recv" | "send" | undefined;
}

export interface JoinResult {
  session: SessionInfo;
  you: OwnPeerInfo;
  room: RoomProperties;
  peers: PeerInfo[];
  producers: ProducerInfo[];
  iceServers: IceServer[];
  seq: number;
  resumed: boolean;
  missed?: unknown[] | "snapshot" | null | undefined;
  answer?: JoinSdpAnswer | null | undefined;
  /** WebSocket URLs of other nodes that could continue the session, best first, up to 8. */
  nodes?: string[] | null | undefined;
  /** Stored messages, the oldest first. */
  messages?: Message[] | undefined;
  /** Whether the media node supports data channels. */
  dataChannels?: boolean | undefined;
  /** Your limits: `consumers`, `mediaTransports`, `messageBytes` and `sdpBytes`. */
  limits?: Record<string, number> | undefined;
  /** Recently deleted messages, which you may still show. */
  deletions?: Deletion[] | undefined;
  /** `seq` of the event of each of `messages`, by message id, where the node knows it. */
  messageSeqs?: Record<string, number> | undefined;
  /** `seq` of the last change of a property, by event and peer, such as `peerUpdated p1`. */
  changeSeqs?: Record<string, number> | undefined;
  /** Whether the snapshot of a resume may lack messages that you have missed. */
  mayLackMessages?: boolean | null | undefined;
}

export interface JoinSdpAnswer {
  transport: string;
  sdp: string;
  generation: number;
}

export interface KeepPeers {
  /** Suspended or lost peers to whom your connection works. */
  peers: AbsentPeer[];
}

export interface KeepPeersResult {
  /** Peers who may stay in the call, each with the sources that a moderator has muted. */
  kept: Record<string, ("camera" | "data" | "microphone" | "screen" | "screenAudio")[]>;
  /** Your own muted sources. Absent peers do not hear of mutes. */
  muted?: ("camera" | "data" | "microphone" | "screen" | "screenAudio")[] | undefined;
}

export interface KickUser {
  peer?: string | null | undefined;
  identity?: string | null | undefined;
  reason?: string | undefined;
  ban?: Ban | null | undefined;
  revokeBefore?: number | null | undefined;
  /** Whether to delete the identity's messages in this room. */
  deleteMessages?: boolean | undefined;
}

export interface KickUserResult {
  kicked: boolean;
  /** Whether the ban or revocation already applies on all nodes. */
  converged: boolean;
  banId?: string | null | undefined;
}

export interface LayerIndices {
  spatial: number;
  temporal: number;
}

/** Current holder of a lease, with the fencing token. */
export interface Lease {
  peer: string;
  number: number;
}

export interface LeaseEnded {
  name: string;
  peer: string;
  number: number;
  reason: "disconnected" | "expired" | "forbidden" | "left" | "released";
  by?: string | null | undefined;
}

/** Event for a participant who has acquired a lease, a named lock of the room. `number` is the fencing token. */
export interface LeaseTaken {
  name: string;
  peer: string;
  number: number;
}

export interface Leave {
  reason?: string | undefined;
  mayReturn?: boolean | undefined;
}

export type ListInvitations = Record<string, never>;

export interface LockRoom {
  mode?: "closed" | "knock" | undefined;
  message?: string | undefined;
  /** Identities that may join despite the lock. */
  admit?: string[] | undefined;
  ifVersion?: number | null | undefined;
  /** Whether to keep the exceptions (`admit`) of the previous lock. */
  keepAdmitted?: boolean | undefined;
}

export interface LockView {
  mode: "closed" | "knock";
  message?: string | undefined;
  admit?: string[] | undefined;
}

export interface MediaErrorReport {
  where: string;
  name: string;
  message?: string | undefined;
  transport?: string | null | undefined;
  generation?: number | null | undefined;
}

export interface MediaErrorResult {
  ref: string;
  advice: "ice_restart" | "none" | "rejoin" | "turn_tls";
}

export interface MediaMuted {
  peer: string;
  producers: string[];
  by: string;
  sources?: ("camera" | "data" | "microphone" | "screen" | "screenAudio")[] | undefined;
}

/** One of the media nodes of a room. */
export interface MediaNodeView {
  id: string;
  name: string;
  /** Number of the room's participants who use the node. */
  participants: number;
  /** Number of tracks that the node receives from other media nodes. */
  pipes?: number | undefined;
}

/** A transport between a participant and the media node. */
export interface MediaTransportView {
  id: string;
  state: "closed" | "connected" | "connecting" | "failed" | "new";
  direction?: "recv" | "send" | null | undefined;
}

export interface MediaUnmuted {
  peer: string;
  producers: string[];
  by: string;
  sources?: ("camera" | "data" | "microphone" | "screen" | "screenAudio")[] | undefined;
}

/** Chat or application message of a participant: text or any other JSON value. */
export interface Message {
  from: string;
  identity: string;
  topic: string;
  data: unknown;
  id: string;
  at: number;
  name?: string | undefined;
  firstAt?: number | undefined;
}

/** Event that tells all clients, including the moderator's, to remove messages. The fields are those of `Deletion`. */
export interface MessagesDeleted {
  by: string;
  identity: string;
  until: number;
  id?: string | undefined;
}

/** Status of a recording. Times are seconds since the Unix epoch. */
export interface Mix {
  /** Id of the recording, and name of its folder. */
  id: string;
  room: string;
  /** Epoch of the room. */
  epoch: number;
  layout: "audio" | "grid" | "none" | "speaker";
  mp4: Mp4Options;
  /** `aborted`: the recording has ended before anybody sent media. */
  state: "aborted" | "complete" | "failed" | "mixing" | "recording" | "starting";
  started: number;
  updated: number;
  /** Time at which the state became final. */
  ended?: number | undefined;
  /** Part of the recording that has been mixed, from 0 to 1. */
  progress?: number | undefined;
  /** Cause of the state `failed` or `aborted`. */
  error?: string | undefined;
  /** Media that the file lacks, with the reasons. */
  missing?: string[] | undefined;
  /** Absolute path of the file of the first part, at its node. */
  path?: string | undefined;
  bytes?: number | undefined;
  /** Time that the beginning of the file shows. */
  firstMedia?: number | undefined;
  /** Duration of the file. */
  seconds?: number | undefined;
  /** `agent`: agents left, all others right. `alternate`: participants left and right in turn. */
  channels?: "agent" | "alternate" | "mixed" | undefined;
  /** Whether the tiles show names. */
  labels?: boolean | undefined;
  /** Current obstacle of an unfinished recording, if any. */
  problem?: string | undefined;
  /** Time at which the room stopped being recorded. */
  stopped?: number | undefined;
  /** One part for each disk on which a recorder has run. */
  parts?: RecordingPart[] | undefined;
  /** Periods that no part of a finished recording covers. */
  gaps?: Period[] | undefined;
  /** Key of the mix of an egress in a store, without `recording.s3_prefix`. */
  key?: string | undefined;
  /** Whether the recording had a store for its upload when it began. */
  hasStore?: boolean | undefined;
  /** Number of admin requests that have repeated failed steps. */
  retries?: number | undefined;
  egress?: EgressOptions | null | undefined;
}

/** Name and encoding of the mix of a recording. */
export interface Mp4Options {
  /** Path below `recording.folder`, ending in `.mp4`, `.ogg` or `.mp3`. If the file exists, the new one gets a number. Default: `room.mp4` in the folder of the recording. */
  file?: string | undefined;
  width?: number | undefined;
  height?: number | undefined;
  fps?: number | undefined;
  /** H.264 profile. */
  profile?: "baseline" | "high" | "main" | undefined;
  /** Video bitrate; 0: constant quality. */
  videoKbps?: number | undefined;
  /** Maximum interval of key frames, in seconds. */
  keyFrameS?: number | undefined;
  /** Whether the file has audio. */
  audio?: boolean | undefined;
  audioKbps?: number | undefined;
  sampleRate?: 16000 | 24000 | 32000 | 44100 | 48000 | undefined;
}

export interface Mute {
  target: "self" | MuteTarget;
  /** Only for `mute`. False: participants can unmute themselves. */
  lasting?: boolean | undefined;
}

export interface MuteResult {
  /** Number of producers whose effective state changed. */
  affected: number;
  /** Number of participants who were asked to unmute themselves. */
  asked: number;
}

export interface MuteTarget {
  peer?: string | null | undefined;
  producer?: string | null | undefined;
  allExcept?: string[] | null | undefined;
  source?: "camera" | "data" | "microphone" | "screen" | "screenAudio" | null | undefined;
}

export interface NetworkQualityParams {
  peer?: string | null | undefined;
  rttMs?: number | null | undefined;
  lossUp?: number | null | undefined;
  lossDown?: number | null | undefined;
  jitterMs?: number | null | undefined;
  bitrateUp?: number | null | undefined;
  bitrateDown?: number | null | undefined;
  /** Outcome of your attempt to connect with `peer` directly, for the node's metrics and health. */
  connection?: "connected" | "failed" | null | undefined;
  relay?: "tcp" | "tls" | "udp" | null | undefined;
  browser?: string | null | undefined;
  /** Connection with `peer` that `hasData` describes. */
  transport?: string | null | undefined;
  /** Whether the connection has an accepted `m=application` section, for operators. */
  hasData?: boolean | null | undefined;
}

export interface NetworkQualityResult {
  /** From 0 (unusable) to 5 (excellent); null before a report. */
  score: number | null;
  trend: "down" | "steady" | "up";
}

/** Id and name of a node of the cluster. */
export interface NodeRef {
  id: string;
  name: string;
}

export interface NotModifiedResult {
  unchanged: boolean;
}

/** The caller's own participant, in the result of a join. */
export interface OwnPeerInfo {
  peer: string;
  identity: string;
  role: "moderator" | "observer" | "owner" | "participant" | "presenter";
  grants: Record<string, unknown>;
  /** Your own producers, the oldest first. */
  producers: OwnProducerInfo[];
  name?: string | undefined;
  attributes?: Record<string, string> | undefined;
  /** Whether you are counted in the room's audience right now. */
  unlisted?: boolean | undefined;
  /** Time of the join, in milliseconds since the Unix epoch. */
  joinedAt?: number | undefined;
  /** Sequence number of your last data packet, after a resume. */
  lastPacket?: number | undefined;
  /** Id of your last message that the room has, or empty. Only set after a resume. */
  lastMessage?: string | null | undefined;
}

/** Current state of one of the caller's own producers, in the result of a join. */
export interface OwnProducerInfo {
  id: string;
  paused: boolean;
  layers: Encoding[];
  limits: Record<string, number>;
  /** Whether the media are end-to-end encrypted. Only receivers with the key can decode them. */
  encrypted?: boolean | undefined;
  transport: string;
  kind: "audio" | "data" | "video";
  source: "camera" | "data" | "microphone" | "screen" | "screenAudio";
  pausedBy: ProducerPauseFlags;
  label?: string | undefined;
  mid?: string | null | undefined;
  /** Identities that may receive the track. Missing if everybody may. */
  allow?: string[] | null | undefined;
  /** Name of a codec in SDP, such as `VP9` or `opus`. */
  codec?: string | undefined;
  /** Name of a codec in SDP, such as `VP9` or `opus`. */
  backupCodec?: string | undefined;
  backupMid?: string | null | undefined;
  metadata?: string | undefined;
}

export interface ParticipantView {
  peer: string;
  identity: string;
  role: "moderator" | "observer" | "owner" | "participant" | "presenter";
  state: "joined" | "suspended";
  session: string;
  consumers: number;
  producers: ProducerInfo[];
  name?: string | undefined;
  attributes?: Record<string, string> | undefined;
  hidden?: boolean | undefined;
  /** Node of the client. Omitted without a cluster. */
  node?: NodeRef | null | undefined;
  /** IP address of the client. Behind a proxy, it requires `gateway.trusted_proxies`. */
  address?: string | undefined;
  /** Sources muted by a moderator or the operator. */
  muted?: ("camera" | "data" | "microphone" | "screen" | "screenAudio")[] | undefined;
  /** Reported network quality, from 0 (unusable) to 5 (excellent). */
  quality?: number | null | undefined;
  /** Connections to the media node. */
  lines?: MediaTransportView[] | undefined;
  /** Number of direct connections to other participants. */
  links?: number | undefined;
  /** Current permissions of the participant, as in `youRole`. */
  grants?: Record<string, unknown> | undefined;
  /** Load of a worker for agents, in the room where it is registered. */
  worker?: AgentWorkerView | null | undefined;
  /** Whether the participant is in the room's audience. */
  unlisted?: boolean | undefined;
  /** Time of the join, in milliseconds since the Unix epoch. */
  joinedAt?: number | undefined;
  /** Features of the client program, which the other participants can read. */
  traits?: Record<string, string> | undefined;
  /** Name of the participant's media node. Omitted: none yet. */
  mediaNode?: string | undefined;
  /** Whether this agent with a chosen identity awaits its replacement. */
  vacant?: boolean | undefined;
  /** Number of the room's changes. Only in answers for LiveKit's API. */
  version?: number | undefined;
  /** Number of `links` that carry data channels. */
  dataLinks?: number | undefined;
  /** Whether the participant has neither a token nor an invitation. */
  anonymous?: boolean | undefined;
}

export interface PauseProducerResult {
  paused: ProducerPauseFlags;
  changed: boolean;
}

export interface PeerInfo {
  peer: string;
  identity: string;
  role: "moderator" | "observer" | "owner" | "participant" | "presenter";
  name?: string | undefined;
  attributes?: Record<string, string> | undefined;
  suspended?: boolean | undefined;
  muted?: ("camera" | "data" | "microphone" | "screen" | "screenAudio")[] | undefined;
  /** Time of the join, in milliseconds since the Unix epoch. */
  joinedAt?: number | undefined;
  /** Grants to publish, subscribe and update oneself that differ from the defaults. */
  grants?: Record<string, unknown> | undefined;
  /** Features of the client program, which the other participants can read. */
  traits?: Record<string, string> | undefined;
  /** Quality of the connection, as in `peerQuality`. */
  quality?: number | null | undefined;
}

export interface PeerJoined {
  peer: string;
  identity: string;
  role: "moderator" | "observer" | "owner" | "participant" | "presenter";
  name?: string | undefined;
  attributes?: Record<string, string> | undefined;
  /** Time of the join, in milliseconds since the Unix epoch. */
  joinedAt?: number | undefined;
  /** Grants to publish, subscribe and update oneself that differ from the defaults. */
  grants?: Record<string, unknown> | undefined;
  /** Features of the client program, which the other participants can read. */
  traits?: Record<string, string> | undefined;
}

/** Event for moderators about a person who waits for admission to the room. */
export interface PeerKnocking {
  identity: string;
  name?: string | undefined;
}

export interface PeerLeft {
  peer: string;
  reason: "closed" | "kicked" | "left" | "replaced" | "timeout";
  by?: string | null | undefined;
  identity?: string | undefined;
  mediaLoss?: "connection" | "node" | null | undefined;
  unlisted?: boolean | undefined;
}

export interface PeerQuality {
  peer: string;
  score: number;
  trend: "down" | "steady" | "up";
}

export interface PeerResumed {
  peer: string;
}

/** Event for a change of another participant's role or grants. */
export interface PeerRole {
  peer: string;
  role: "moderator" | "observer" | "owner" | "participant" | "presenter";
  by: string;
  /** Grants to publish, subscribe and update oneself that differ from the defaults. */
  grants?: Record<string, unknown> | undefined;
}

/** Event for a participant who has lost the connection and may still resume the session. */
export interface PeerSuspended {
  peer: string;
}

/** Event with the changed name, attributes and traits of a participant. Empty fields are omitted. */
export interface PeerUpdated {
  peer: string;
  by: string;
  name?: string | undefined;
  attributes?: Record<string, string> | undefined;
  /** Features of the client program, which the other participants can read. */
  traits?: Record<string, string> | undefined;
}

/** Period of time, in seconds since the Unix epoch. */
export interface Period {
  start: number;
  end: number;
}

export interface PreferredLayers {
  id: string;
  spatial?: number | null | undefined;
  temporal?: number | null | undefined;
  width?: number | null | undefined;
  height?: number | null | undefined;
  fps?: number | null | undefined;
  priority?: number | null | undefined;
}

export interface PreferredLayersResult {
  effective: LayerIndices;
}

export interface PrepareRoom {
  id: string;
  attributes?: Record<string, string> | undefined;
  /** Maximum number of participants; 0: the node's limit. */
  maxPeers?: number | null | undefined;
  lock?: LockRoom | null | undefined;
  /** Omitted: the first participant chooses. */
  call?: "node" | "p2p" | null | undefined;
  /** Opening time in seconds since the Unix epoch. Earlier joins are refused (`room_not_open`). */
  opensAt?: number | null | undefined;
  /** Closing time in seconds since the Unix epoch. The room then stays closed (`room_over`). */
  endsAt?: number | null | undefined;
  /** Time that the empty room stays open, in seconds. Default: `rooms.empty_seconds`. */
  emptyS?: number | null | undefined;
  /** Number of listed participants from which newcomers join the audience; 0: the node's setting. */
  listedPeers?: number | null | undefined;
  /** Group that may chat. `participants`, the default, excludes observers. */
  chat?: "everybody" | "moderators" | "participants" | null | undefined;
}

/** Settings of a room that an operator has configured in advance. Times are seconds since the Unix epoch. */
export interface PreparedRoomView {
  id: string;
  version: number;
  attributes?: Record<string, string> | undefined;
  maxPeers?: number | null | undefined;
  lock?: LockView | null | undefined;
  call?: "node" | "p2p" | null | undefined;
  opensAt?: number | null | undefined;
  endsAt?: number | null | undefined;
  emptyS?: number | null | undefined;
  listedPeers?: number | null | undefined;
  /** Group that may chat. `participants`, the default, excludes observers. */
  chat?: "everybody" | "moderators" | "participants" | null | undefined;
}

export interface ProducerAdded {
  id: string;
  peer: string;
  kind: "audio" | "data" | "video";
  source: "camera" | "data" | "microphone" | "screen" | "screenAudio";
  paused: boolean;
  label?: string | undefined;
  sizes?: Resolution[] | undefined;
  encrypted?: boolean | undefined;
  codec?: string | undefined;
  backupCodec?: string | undefined;
  metadata?: string | undefined;
}

export interface ProducerClosed {
  id: string;
  peer: string;
  reason?: string | undefined;
}

export interface ProducerIdParams {
  id: string;
}

export interface ProducerInfo {
  id: string;
  peer: string;
  kind: "audio" | "data" | "video";
  source: "camera" | "data" | "microphone" | "screen" | "screenAudio";
  /** Whether the owner or a moderator has paused the producer. */
  paused: boolean;
  label?: string | undefined;
  mid?: string | null | undefined;
  /** Sizes of the simulcast layers of a video, the smallest first, if the publisher has named them. */
  sizes?: Resolution[] | undefined;
  /** Whether the media are end-to-end encrypted. Only receivers with the key can decode them. */
  encrypted?: boolean | undefined;
  /** Name of a codec in SDP, such as `VP9` or `opus`. */
  codec?: string | undefined;
  /** Name of a codec in SDP, such as `VP9` or `opus`. */
  backupCodec?: string | undefined;
  metadata?: string | undefined;
}

/** Event for subscribers when a publisher has changed the simulcast layers of a track. */
export interface ProducerLayers {
  id: string;
  layers: Encoding[];
  version: number;
}

/** Independent pause flags of a producer: that of its publisher (`self`), and that of the moderators. */
export interface ProducerPauseFlags {
  self: boolean;
  moderator: boolean;
}

export interface ProducerPaused {
  id: string;
  peer: string;
}

export interface ProducerReplaced {
  id: string;
  peer: string;
  source: "camera" | "data" | "microphone" | "screen" | "screenAudio";
  generation: number;
  label?: string | undefined;
  mid?: string | null | undefined;
}

export interface ProducerResumed {
  id: string;
  peer: string;
}

/** Event for a change of the metadata that a publisher has attached to a track. */
export interface ProducerUpdated {
  id: string;
  peer: string;
  metadata?: string | undefined;
}

/** Event that tells a publisher which spatial layers have subscribers. The publisher can stop encoding the others. */
export interface ProducerWanted {
  id: string;
  layers: number[];
  backup?: boolean | undefined;
}

/** File that an object store has confirmed. */
export interface RecordedObject {
  key: string;
  url: string;
  bytes: number;
}

export interface RecordingEnded {
  reason?: string | undefined;
}

/** Share of a recording that is on one disk. Times are seconds since the Unix epoch. */
export interface RecordingPart {
  id: string;
  /** Position among the parts, from 1. */
  number: number;
  /** Name of the node that has the files. */
  node: string;
  /** `aborted`: without media. */
  state: "aborted" | "complete" | "failed" | "pending";
  started: number;
  updated: number;
  error?: string | undefined;
  missing?: string[] | undefined;
  /** Absolute path of the mixed file, or of the folder if there is no mix. */
  path?: string | undefined;
  bytes?: number | undefined;
  /** Time that the beginning of the file shows. */
  firstMedia?: number | undefined;
  seconds?: number | undefined;
  /** Periods that the part covers. */
  spans?: Period[] | undefined;
  /** Uploaded files, beginning with the mixed one. */
  objects?: RecordedObject[] | undefined;
  /** Images of an egress, which `objects` omits. */
  images?: ImageSeries[] | undefined;
}

/** Event for moderators when media do not reach the disk or the store. Has no `seq`, and is repeated after a resume. */
export interface RecordingProblem {
  problem?: string | undefined;
}

/** Event for the start of a recording of the room. */
export type RecordingStarted = Record<string, never>;

export interface RefreshToken {
  token?: string | null | undefined;
}

export interface RefreshTokenResult {
  expiresAt: number;
  iceServers: IceServer[];
  token?: string | null | undefined;
  /** Current permissions in the room, as in `youRole`. */
  grants?: Record<string, unknown> | null | undefined;
}

/** WebSocket of a PeerJS or y-webrtc client. */
export interface RelayClientView {
  /** Position in the list. */
  id: string;
  /** `peerjs` or `y-webrtc`. */
  door: string;
  /** Room of the token, or else PeerJS's `key` or y-webrtc's path. */
  application: string;
  /** PeerJS id, or up to 20 topics with matches of `search` first. */
  names: string[];
  /** Number of all ids or topics of the client. */
  nameCount: number;
  /** IP address of the client. Behind a proxy, it requires `gateway.trusted_proxies`. */
  address: string;
  /** Seconds since the Unix epoch. */
  connectedAt: number;
  /** Identity of the token. Omitted for an anonymous client. */
  identity?: string | undefined;
  /** Node of the client. Omitted without a cluster. */
  node?: NodeRef | null | undefined;
}

export interface RelayDeliveryResult {
  delivered: boolean;
}

export interface Release {
  name: string;
  /** Fencing token of the lease. Default: the current one. */
  number?: number | null | undefined;
}

export interface ReplaceTrack {
  id: string;
  generation: number;
  mid?: string | null | undefined;
  source?: "camera" | "data" | "microphone" | "screen" | "screenAudio" | null | undefined;
  label?: string | null | undefined;
}

export interface ReportRecording {
  /** Reason why published media do not reach the disk. Empty: all do. */
  problem?: string | undefined;
}

export interface RequestOffer {
  transport: string;
  /** `ice` for new ICE credentials, `connection` if the client has a new RTCPeerConnection. */
  restart?: "connection" | "ice" | null | undefined;
  /** Whether the media node opens LiveKit's data channels on a new connection. */
  dataPackets?: boolean | undefined;
}

export interface RequestOfferResult {
  /** Offer of the media node. */
  sdp: string;
  /** Generation for the answer. */
  generation: number;
  iceServers: IceServer[];
  /** Mid of the media section by consumer id. */
  consumers?: Record<string, string> | undefined;
  /** Number of media sections that the SDP of this transport may have. */
  maxSections?: number | undefined;
}

export interface Resolution {
  maxWidth: number;
  maxHeight: number;
}

export interface Resume {
  ticket: string;
  lastSeq: number;
  /** Epoch of the room to which `lastSeq` belongs. */
  epoch?: number | null | undefined;
  /** `you.joinedAt` of the session. A later one stays. */
  joinedAt?: number | null | undefined;
}

export interface RevokeInvitation {
  id: string;
}

export interface RevokeInvitationResult {
  /** False if the invitation was already revoked, or had no effect left. */
  changed: boolean;
}

export interface RoomInfo {
  room?: string | null | undefined;
  fields?: ("counts" | "peers" | "producers")[] | null | undefined;
  cursor?: string | null | undefined;
  ifVersion?: number | null | undefined;
  /** Whether `peers` lists the audience instead. Needs `roomAdmin`. */
  audience?: boolean | undefined;
  /** Identity to which the list is restricted. */
  identity?: string | null | undefined;
}

export interface RoomInfoResult {
  room: RoomProperties;
  version: number;
  counts?: Record<string, number> | null | undefined;
  peers?: PeerInfo[] | null | undefined;
  producers?: ProducerInfo[] | null | undefined;
  cursor?: string | null | undefined;
}

export interface RoomLocked {
  by: string;
  mode: "closed" | "knock";
  message?: string | undefined;
}

/** Properties of a room, without its participants and tracks. */
export interface RoomProperties {
  id: string;
  epoch: number;
  locked: boolean;
  attributes: Record<string, string>;
  version: number;
  maxPeers?: number | undefined;
  lock?: "closed" | "knock" | undefined;
  /** Kind of call: media node or peer to peer. */
  call?: "node" | "p2p" | undefined;
  leases?: Record<string, Lease> | undefined;
  /** Whether the call is being recorded. */
  recorded?: boolean | undefined;
  listedPeers?: number | undefined;
  /** Number of unlisted participants, if any. It changes without a new version. */
  audience?: number | undefined;
  /** Group that may chat. Omitted: `participants`. */
  chat?: "everybody" | "moderators" | "participants" | undefined;
}

export interface RoomUnlocked {
  by: string;
}

/** Event with the changed attributes and participant limits of the room. Empty fields are omitted. */
export interface RoomUpdated {
  by: string;
  attributes?: Record<string, string> | undefined;
  maxPeers?: number | null | undefined;
  listedPeers?: number | null | undefined;
  chat?: "everybody" | "moderators" | "participants" | undefined;
}

export interface RoomVersionResult {
  version: number;
  changed: boolean;
}

export interface RoomView {
  id: string;
  epoch: number;
  version: number;
  locked: boolean;
  participants: number;
  producers: number;
  lock?: LockView | null | undefined;
  attributes?: Record<string, string> | undefined;
  /** Maximum number of participants. Omitted: the node's limit. */
  maxPeers?: number | null | undefined;
  /** Name of the media node with the most participants. */
  mediaNode?: string | undefined;
  /** Number of participants without a connection. */
  suspended?: number | undefined;
  /** Owner of the room. Omitted without a cluster. */
  node?: NodeRef | null | undefined;
  /** Node that takes over if the owner fails. */
  successor?: NodeRef | null | undefined;
  /** Increases whenever another node takes over the room. */
  term?: number | undefined;
  /** Unix time when `node` opened or took over the room. */
  since?: number | null | undefined;
  /** Sources muted for everybody, even later. */
  muted?: ("camera" | "data" | "microphone" | "screen" | "screenAudio")[] | undefined;
  /** Kind of call: media node or peer to peer. */
  call?: "node" | "p2p" | null | undefined;
  /** Settings of a prepared room. `epoch` is 0 before it opens. */
  prepared?: PreparedRoomView | null | undefined;
  /** Whether the call is being recorded. */
  recorded?: boolean | undefined;
  /** Folder of the recording, below `recording.folder`. */
  recording?: string | undefined;
  /** Reason why media do not reach the disk or store now. */
  recordingProblem?: string | undefined;
  /** Requested agents. */
  agents?: JobView[] | undefined;
  /** Size of the list. Omitted: the node's setting. */
  listedPeers?: number | null | undefined;
  /** Group that may chat. `participants`, the default, excludes observers. */
  chat?: "everybody" | "moderators" | "participants" | null | undefined;
  /** Number of unlisted participants, who are among `participants`. */
  audience?: number | undefined;
  /** Number of participants who publish audio or video. */
  publishers?: number | undefined;
  /** `waitS` of the request that has opened the room. */
  waitS?: number | null | undefined;
  /** Time that the empty room stays open, in seconds. Omitted: the node's setting. */
  emptyS?: number | null | undefined;
  /** Media nodes, most participants first. */
  mediaNodes?: MediaNodeView[] | undefined;
  /** Number of recorders, which are among `participants`. */
  recorders?: number | undefined;
  /** Number of agents and recorders, which are among `participants`. */
  dependents?: number | undefined;
  /** Number of anonymous participants, who are among `participants`. */
  anonymous?: number | undefined;
  /** Number of direct connections between participants. */
  links?: number | undefined;
  /** Number of `links` that carry data channels. */
  dataLinks?: number | undefined;
}

export interface SdpAnswer {
  transport: string;
  sdp: string;
  generation: number;
  to?: string | null | undefined;
}

export interface SdpOffer {
  transport: string;
  direction: "p2p" | "recv" | "send";
  sdp: string;
  generation: number;
  to?: string | null | undefined;
}

export interface SdpOfferResult {
  sdp: string;
  generation: number;
  iceServers: IceServer[];
  consumers?: Record<string, string> | undefined;
  /** Number of media sections that the SDP of this transport may have. */
  maxSections?: number | undefined;
  /** Whether another machine could take over from a silent media node. */
  canMove?: boolean | undefined;
}

export interface SdpReject {
  transport: string;
  to: string;
  /** Generation of the offer or answer. */
  generation: number;
  /** Cause, such as your WebRTC library's error. */
  message: string;
}

export interface SendMessage {
  topic: string;
  /** Text or any other JSON value, up to 16 KiB. */
  data: unknown;
  /** Peer ids of the recipients. Omitted: everybody. */
  to?: string[] | "moderators" | null | undefined;
  /** Whether to retain the message for participants who join later. */
  keep?: boolean | undefined;
  /** Whether slow recipients may miss the message. */
  lossy?: boolean | undefined;
  /** Messages with the same id are delivered once. */
  id?: string | null | undefined;
  /** Earlier reply, if you repeat a message after a resume. */
  repeats?: FirstReply | null | undefined;
}

export interface SendMessageResult {
  id: string;
  /** Milliseconds since the Unix epoch. */
  at: number;
}

export interface SessionInfo {
  id: string;
  ticket: string;
  pingMs: number;
  graceMs: number;
  /** Whether a resume tells why the session has ended. */
  confirmsEnds?: boolean | undefined;
  /** Whether a refused request stops its `queue`. */
  hasQueues?: boolean | undefined;
}

export interface SetRole {
  peer: string;
  role: "moderator" | "observer" | "owner" | "participant" | "presenter";
}

export interface SetRoleResult {
  role: "moderator" | "observer" | "owner" | "participant" | "presenter";
  grants: Record<string, unknown>;
  version: number;
}

export interface StartRecording {
  /** Layout of one MP4 file that is made after the recording. Default: `recording.mix`. */
  mix?: "audio" | "grid" | "none" | "speaker" | null | undefined;
}

export interface StatsParams {
  producer?: string | null | undefined;
  consumer?: string | null | undefined;
  samples?: (Record<string, number | boolean | string | Record<string, number> | null>)[] | null | undefined;
}

export interface StatsResult {
  stats: Record<string, unknown>[];
}

export interface StopRecording {
  /** Reason for an unexpected end, shown to all participants. */
  reason?: string | undefined;
}

/** Event with a named debugging marker that a participant has published with the request `traceEvent`. */
export interface Trace {
  peer: string;
  name: string;
  t?: number | null | undefined;
  attributes?: Record<string, unknown> | undefined;
  traceparent?: string | null | undefined;
}

export interface TraceEvent {
  name?: string | null | undefined;
  t?: number | null | undefined;
  attributes?: Record<string, number | boolean | string | null> | null | undefined;
  traceparent?: string | null | undefined;
  subscribe?: string[] | null | undefined;
  ttlS?: number | undefined;
}

export interface TransportAnswer {
  from: string;
  transport: string;
  sdp: string;
  generation: number;
  muted?: ("camera" | "data" | "microphone" | "screen" | "screenAudio")[] | undefined;
}

export interface TransportIce {
  from: string;
  transport: string;
  generation: number;
  candidates: (string | Candidate)[];
  end?: boolean | undefined;
}

export interface TransportOffer {
  from: string;
  transport: string;
  sdp: string;
  generation: number;
  glare?: boolean | undefined;
  muted?: ("camera" | "data" | "microphone" | "screen" | "screenAudio")[] | undefined;
}

/** Event for a peer whose offer or answer the remote peer cannot use. */
export interface TransportRejected {
  from: string;
  transport: string;
  generation: number;
  message: string;
}

/** Event for a peer whose remote peer is about to restart ICE. */
export interface TransportRestart {
  from: string;
  transport: string;
  generation: number;
  reason?: string | undefined;
}

export interface TransportState {
  transport: string;
  state: "closed" | "connected" | "connecting" | "failed" | "new";
}

export interface UnlockRoom {
  ifVersion?: number | null | undefined;
}

export interface UpdatePeer {
  /** Peer id of the participant. Default: your own. */
  peer?: string | null | undefined;
  name?: string | null | undefined;
  /** Attributes to set, or to remove with null. Others stay unchanged. */
  attributes?: Record<string, string | null> | undefined;
}

export interface UpdatePeerResult {
  version: number;
  name?: string | undefined;
  attributes?: Record<string, string> | undefined;
}

export interface UpdateProducer {
  id: string;
  metadata?: string | undefined;
  /** Media section that sends the track in `backupCodec`; null: none. */
  backupMid?: string | null | undefined;
}

export interface UpdateRoom {
  /** Attributes to set, or to remove with null. Others stay unchanged. */
  attributes?: Record<string, string | null> | undefined;
  /** Maximum number of participants; 0: the node's limit. */
  maxPeers?: number | null | undefined;
  ifVersion?: number | null | undefined;
  /** Number of listed participants from which newcomers join the audience; 0: the node's setting. */
  listedPeers?: number | null | undefined;
  /** Group that may chat. `participants`, the default, excludes observers. */
  chat?: "everybody" | "moderators" | "participants" | null | undefined;
}

export interface ValidateToken {
  token?: string | null | undefined;
  room?: string | null | undefined;
  action?: "admin" | "chaos" | "diag" | "enter" | "join" | "list" | "publish" | "publishData" | "subscribe" | undefined;
}

export interface ValidateTokenResult {
  valid: boolean;
  claims: Record<string, unknown> | null;
  wouldAllow: boolean;
  /** Reason why the action is not allowed; null if it is. */
  why: string | null;
  /** For a refused `enter`: the reason of the join's error. */
  reason?: string | undefined;
  /** For a refused `enter`: the message of that error. */
  message?: string | undefined;
}

/** Participant who caused an event. For the admin API, `identity` and `sid` are both `operator`. */
export interface WebhookActor {
  identity: string;
  /** Peer id. Omitted if the actor is not in the room. */
  sid?: string | undefined;
}

/** Ban of a participant, or revocation of their tokens. */
export interface WebhookBanOrRevocation {
  id: string;
  identity: string;
  /** Name of the room. Omitted if it applies to all rooms. */
  room?: string | undefined;
  /** Unix time when a ban expires. Omitted if permanent. */
  until?: number | null | undefined;
  /** Unix time. Tokens issued before are revoked. */
  before?: number | null | undefined;
  reason?: string | undefined;
}

/** Acknowledged decision that has lost against a conflicting one from the other side of a network partition. */
export interface WebhookDecision {
  /** What was decided, such as `lock`, `role` or `attribute`. */
  kind: string;
  /** Value that was decided. null for a removal, such as an unlock. */
  value: unknown;
  /** Value that applies instead. */
  kept: unknown;
  /** Participant whom the decision concerns, if any. */
  identity?: string | undefined;
  /** Name of the attribute, option, grant or track source, if any. */
  key?: string | undefined;
}

export interface WebhookEvent {
  event: "ban_lifted" | "decision_overruled" | "guest_admitted" | "invitation_created" | "invitation_revoked" | "job_failed" | "message_sent" | "mix_updated" | "participant_banned" | "participant_joined" | "participant_left" | "participant_muted" | "participant_unmuted" | "participant_updated" | "recording_ended" | "recording_finished" | "recording_problem" | "recording_started" | "role_changed" | "room_finished" | "room_locked" | "room_muted" | "room_started" | "room_unlocked" | "room_unmuted" | "room_updated" | "tokens_revoked" | "track_published" | "track_unpublished";
  /** Event id, unchanged in repeated deliveries. */
  id: string;
  /** Seconds since the Unix epoch. */
  createdAt: number;
  /** Number among all events of this node, for `after`. */
  number: number;
  /** Number within this incarnation of the room, from 1 without gaps. */
  seq: number;
  node: string;
  room: WebhookRoom;
  participant?: WebhookParticipant | null | undefined;
  track?: WebhookTrack | null | undefined;
  /** Reason why a participant left, or why a room, track or recording ended. */
  reason?: string | undefined;
  /** Participant who caused the event, if any. */
  by?: WebhookActor | null | undefined;
  /** Reason given by the participant who caused the event. */
  note?: string | undefined;
  /** Number of changes that this `participant_updated` summarizes. */
  changes?: number | undefined;
  lock?: WebhookLock | null | undefined;
  mute?: WebhookMute | null | undefined;
  ruling?: WebhookBanOrRevocation | null | undefined;
  message?: WebhookMessage | null | undefined;
  invitation?: WebhookInvitation | null | undefined;
  mix?: Mix | null | undefined;
  job?: WebhookJob | null | undefined;
  /** Reason why the participant of `participant_left` had lost its media. */
  mediaLoss?: "connection" | "node" | null | undefined;
  /** Only if `webhooks.format` is `livekit`. */
  state?: WebhookState | null | undefined;
  decision?: WebhookDecision | null | undefined;
  quality?: WebhookQuality | null | undefined;
}

/** Invitation link for guests, without its secret code. The guests' identities begin with `guest-` and the invitation's id. */
export interface WebhookInvitation {
  id: string;
  role: "moderator" | "observer" | "owner" | "participant" | "presenter";
  /** Unix time of the expiry. Omitted if unlimited. */
  until?: number | null | undefined;
  /** Maximum number of guests. Omitted if unlimited. */
  uses?: number | null | undefined;
  /** Whether a moderator has to admit each guest. */
  knock?: boolean | undefined;
  name?: string | undefined;
  /** Identity of the admitted guest, in `guest_admitted`. */
  guest?: string | undefined;
}

/** Job of an agent that the node has given up. */
export interface WebhookJob {
  id: string;
  agent: string;
  attempts: number;
  /** Reason why the last attempt has failed. */
  error: string;
}

export interface WebhookLock {
  mode: "closed" | "knock";
  message?: string | undefined;
  /** Identities that may join despite the lock. */
  admit?: string[] | undefined;
}

/** Message of a participant. Only reported if the setting `events.messages` lists the message's topic. */
export interface WebhookMessage {
  id: string;
  topic: string;
  /** Omitted if larger than `events.message_bytes`. */
  data?: unknown | undefined;
  /** Size of `data` as JSON, in bytes. */
  bytes?: number | undefined;
  /** Peer ids of the recipients. Omitted: everybody. */
  to?: string[] | undefined;
}

/** Track sources and participants that a moderator has muted or unmuted. Also applies to tracks published later. */
export interface WebhookMute {
  sources: ("CAMERA" | "MICROPHONE" | "SCREEN_SHARE" | "SCREEN_SHARE_AUDIO" | "UNKNOWN")[];
  /** Muted identities. Omitted: everybody, even later. */
  identities?: string[] | undefined;
  /** Identities excluded from a mute of everybody. */
  allExcept?: string[] | undefined;
}

export interface WebhookParticipant {
  /** Peer id. */
  sid: string;
  identity: string;
  role: "moderator" | "observer" | "owner" | "participant" | "presenter";
  name?: string | undefined;
  attributes?: Record<string, string> | undefined;
  /** Time of the join, in milliseconds since the Unix epoch. */
  joinedAt?: number | undefined;
}

/** Quality of a call: the mean score of each of up to 24 intervals, and the highest mean losses and delay among them. */
export interface WebhookQuality {
  poor: boolean;
  scores: number[];
  seconds: number;
  loss: number;
  lossUp: number;
  lossDown: number;
  rttMs: number;
  path?: string | undefined;
  relay?: string | undefined;
  browser?: string | undefined;
}

export interface WebhookRoom {
  /** Id of the room from its opening to its closing. */
  sid: string;
  name: string;
  epoch: number;
  /** All current attributes. Only in `room_updated`. */
  attributes?: Record<string, string> | undefined;
  /** Maximum number of participants; null: the node's limit. Only in `room_updated`. */
  maxPeers?: number | null | undefined;
  /** The attribute `lk.metadata`. Only if `webhooks.format` is `livekit`. */
  metadata?: string | undefined;
  /** Number of listed participants, if the room sets it. Only in `room_updated`. */
  listedPeers?: number | undefined;
  /** Group that may chat, unless `participants`. Only in `room_updated`. */
  chat?: "everybody" | "moderators" | "participants" | undefined;
}

/** State of the room and of the event's participant after an event. The fields are those of the admin API. */
export interface WebhookState {
  participants?: number | undefined;
  publishers?: number | undefined;
  recorded?: boolean | undefined;
  maxPeers?: number | null | undefined;
  waitS?: number | null | undefined;
  emptyS?: number | null | undefined;
  grants?: Record<string, unknown> | undefined;
  traits?: Record<string, string> | undefined;
  producers?: ProducerInfo[] | undefined;
  dependents?: number | undefined;
  version?: number | undefined;
}

export interface WebhookTrack {
  /** Producer id. */
  sid: string;
  type: "AUDIO" | "DATA" | "VIDEO";
  source: "CAMERA" | "MICROPHONE" | "SCREEN_SHARE" | "SCREEN_SHARE_AUDIO" | "UNKNOWN";
  name?: string | undefined;
  muted?: boolean | undefined;
  /** Sizes of the simulcast layers of a video, the smallest first, if the publisher has named them. */
  sizes?: Resolution[] | undefined;
  /** Whether the media are end-to-end encrypted. Only receivers with the key can decode them. */
  encrypted?: boolean | undefined;
  /** Name of a codec in SDP, such as `VP9` or `opus`. */
  codec?: string | undefined;
  /** Name of a codec in SDP, such as `VP9` or `opus`. */
  backupCodec?: string | undefined;
  metadata?: string | undefined;
}

/** Event for a participant whom a moderator removes from the room. */
export interface YouKicked {
  by: string;
  reason?: string | undefined;
  banId?: string | null | undefined;
}

/** Event for a participant who must leave the room and join another one. A participant who stays is removed. */
export interface YouMoved {
  by: string;
  room: string;
  roomEpoch: number;
  token?: string | null | undefined;
}

/** Event for a participant whom a moderator has muted. */
export interface YouMuted {
  by: string;
  producers: string[];
}

/** Event for a participant whose own role or grants have changed. */
export interface YouRole {
  role: "moderator" | "observer" | "owner" | "participant" | "presenter";
  grants: Record<string, unknown>;
  by: string;
}

/** Event that tells a client to start or stop receiving producers, whether or not the client subscribes automatically. */
export interface YouSubscriptions {
  by: string;
  subscribe?: string[] | undefined;
  unsubscribe?: string[] | undefined;
}

/** Event at half of the token's lifetime, with a renewed token. If `token` is missing, the client must call refreshToken. */
export interface YouToken {
  expiresAt: number;
  token?: string | null | undefined;
}

/** Event for a participant whom a moderator asks to turn on the microphone or camera again. */
export interface YouUnmuteRequested {
  by: string;
  producers: string[];
}

/** Further fields of every room event: the epoch of the room, the event's sequence number, and that of your previous event. */
export interface EventHead {
  epoch?: number;
  seq?: number;
  prev?: number;
}

/** Params and result of each method. */
export interface Verbs {
  /** Authenticate the session with a token. */
  auth: { params: Auth; result: AuthResult };
  /** Check what a token allows. */
  validateToken: { params: ValidateToken; result: ValidateTokenResult };
  /** Replace the session's token by a newer one, which the client or the node supplies. */
  refreshToken: { params: RefreshToken; result: RefreshTokenResult };
  /** Join a room, or resume a session in it. */
  join: { params: Join; result: JoinResult };
  /** Leave the room. */
  leave: { params: Leave; result: Empty };
  /** Close the socket and keep the session for the grace period. */
  disconnect: { params: Disconnect; result: DisconnectResult | Empty };
  /** Keep the session alive, compare clocks, and acknowledge events. The node drops events that everybody has acknowledged. With `mayWait`, a busy node answers at its next tick, and adds the wait to `t`. */
  heartbeat: { params: Heartbeat; result: HeartbeatResult };
  /** Keep peers in the call who have lost their node, but not their connection to you. */
  keepPeers: { params: KeepPeers; result: KeepPeersResult };
  /** Get the state of your room, or of any room with the grant roomList. */
  roomInfo: { params: RoomInfo; result: RoomInfoResult | NotModifiedResult };
  /** Publish a track. */
  createProducer: { params: CreateProducer; result: CreateProducerResult };
  /** Close a producer and its consumers. */
  closeProducer: { params: CloseProducer; result: ChangedFlagResult };
  /** Pause a producer. Pauses by the publisher and by moderators are independent. */
  pauseProducer: { params: ProducerIdParams; result: PauseProducerResult };
  /** Withdraw your own pause of a producer. */
  resumeProducer: { params: ProducerIdParams; result: PauseProducerResult };
  /** Replace the track of a producer. */
  replaceTrack: { params: ReplaceTrack; result: ChangedFlagResult };
  /** Change the metadata of a producer, or the media section of its backup codec. */
  updateProducer: { params: UpdateProducer; result: ChangedFlagResult };
  /** Change the simulcast layers of a producer. */
  changeEncoding: { params: ChangeEncoding; result: ChangeEncodingResult };
  /** Subscribe to one or more producers. */
  createConsumer: { params: CreateConsumer; result: CreateConsumerResult | CreateConsumersResult };
  /** Unsubscribe from producers. */
  closeConsumer: { params: ConsumerIdsParams; result: ChangedFlagResult };
  /** Pause consumers. */
  pauseConsumer: { params: ConsumerIdsParams; result: ChangedFlagResult };
  /** Resume consumers. */
  resumeConsumer: { params: ConsumerIdsParams; result: ChangedFlagResult };
  /** Set the preferred simulcast layers of a consumer. */
  preferredLayers: { params: PreferredLayers; result: PreferredLayersResult };
  /** Send an SDP offer to the media node or a peer. */
  sdpOffer: { params: SdpOffer; result: SdpOfferResult | RelayDeliveryResult };
  /** Request an SDP offer of the media node for a transport on which you receive. */
  requestOffer: { params: RequestOffer; result: RequestOfferResult };
  /** Answer the SDP offer of a peer, or of the media node. */
  sdpAnswer: { params: SdpAnswer; result: Empty };
  /** Tell a peer that you cannot use its SDP offer or answer, and why. */
  sdpReject: { params: SdpReject; result: Empty };
  /** Send ICE candidates. */
  iceCandidate: { params: IceCandidate; result: Empty };
  /** Get ICE servers and the next offer generation for an ICE restart. */
  iceRestart: { params: IceRestart; result: IceRestartResult };
  /** Set the DTLS fingerprints that a transport must have. */
  connectTransport: { params: ConnectTransport; result: ConnectTransportResult };
  /** Mute yourself, another participant or everybody. */
  mute: { params: Mute; result: MuteResult };
  /** Lift a mute. Unmuting another participant only asks them to turn on their device. */
  unmute: { params: Mute; result: MuteResult };
  /** Report the quality of your connection, or get that of another participant. */
  networkQuality: { params: NetworkQualityParams; result: NetworkQualityResult };
  /** Report your audio level while you speak: once a second, or before `holdMs` is over. */
  audioLevel: { params: AudioLevel; result: AudioLevelResult };
  /** Upload or fetch video statistics of a producer or consumer. */
  videoStats: { params: StatsParams; result: Empty | StatsResult };
  /** Upload or fetch audio statistics of a producer or consumer. */
  audioStats: { params: StatsParams; result: Empty | StatsResult };
  /** Report a media error and get advice. */
  mediaError: { params: MediaErrorReport; result: MediaErrorResult };
  /** Send a message to everybody or to some participants. */
  sendMessage: { params: SendMessage; result: SendMessageResult };
  /** Delete one message or all messages of a sender. */
  deleteMessages: { params: DeleteMessages; result: Empty };
  /** Change your name and attributes, or those of another participant. */
  updatePeer: { params: UpdatePeer; result: UpdatePeerResult };
  /** Change the attributes, size limits or chat mode of the room. */
  updateRoom: { params: UpdateRoom; result: RoomVersionResult };
  /** Acquire or extend an exclusive lease. */
  claim: { params: ClaimLease; result: ClaimResult };
  /** Release a lease. Moderators can release any participant's lease. */
  release: { params: Release; result: ChangedFlagResult };
  /** Report that an agent or its worker is alive, twice a second. */
  reportAgent: { params: AgentReportParams; result: Empty };
  /** Lock the room against new participants. */
  lockRoom: { params: LockRoom; result: RoomVersionResult };
  /** Unlock the room. */
  unlockRoom: { params: UnlockRoom; result: RoomVersionResult };
  /** Start recording the call. All participants are notified. */
  startRecording: { params: StartRecording; result: ChangedFlagResult };
  /** Stop the recording. */
  stopRecording: { params: StopRecording; result: ChangedFlagResult };
  /** Tell the node, as a recorder, whether the media reach the disk. */
  reportRecording: { params: ReportRecording; result: Empty };
  /** Remove a participant, optionally with a ban or token revocation. */
  kickUser: { params: KickUser; result: KickUserResult };
  /** Change the role of a participant. */
  setRole: { params: SetRole; result: SetRoleResult };
  /** Create an invitation link for guests. */
  createInvitation: { params: CreateInvitation; result: Invitation };
  /** List the invitations of the room. */
  listInvitations: { params: ListInvitations; result: InvitationList };
  /** Revoke an invitation. */
  revokeInvitation: { params: RevokeInvitation; result: RevokeInvitationResult };
  /** Admit a person from the waiting room. */
  admit: { params: Admit; result: AdmitResult };
  /** Measure the latency and load of the node. */
  debugPing: { params: DebugPing; result: DebugPingResult };
  /** Record a diagnostic trace event, or subscribe to trace events. */
  traceEvent: { params: TraceEvent; result: Empty };
  /** Inject a fault for tests. */
  chaosInject: { params: ChaosInject; result: ChaosInjectResult };
}

/** Fields of each event. */
export interface Events {
  peerJoined: PeerJoined & EventHead;
  peerUpdated: PeerUpdated & EventHead;
  peerLeft: PeerLeft & EventHead;
  peerSuspended: PeerSuspended & EventHead;
  peerResumed: PeerResumed & EventHead;
  audienceSize: AudienceSize & EventHead;
  producerAdded: ProducerAdded & EventHead;
  producerUpdated: ProducerUpdated & EventHead;
  producerClosed: ProducerClosed & EventHead;
  producerPaused: ProducerPaused & EventHead;
  producerResumed: ProducerResumed & EventHead;
  consumerClosed: ConsumerClosed & EventHead;
  transportOffer: TransportOffer & EventHead;
  transportAnswer: TransportAnswer & EventHead;
  transportIce: TransportIce & EventHead;
  transportState: TransportState & EventHead;
  mediaMuted: MediaMuted & EventHead;
  mediaUnmuted: MediaUnmuted & EventHead;
  youMuted: YouMuted & EventHead;
  youUnmuteRequested: YouUnmuteRequested & EventHead;
  producerReplaced: ProducerReplaced & EventHead;
  producerLayers: ProducerLayers & EventHead;
  producerWanted: ProducerWanted & EventHead;
  consumerLayers: ConsumerLayers & EventHead;
  transportRejected: TransportRejected & EventHead;
  transportRestart: TransportRestart & EventHead;
  activeSpeakers: ActiveSpeakers & EventHead;
  peerQuality: PeerQuality & EventHead;
  message: Message & EventHead;
  messagesDeleted: MessagesDeleted & EventHead;
  roomUpdated: RoomUpdated & EventHead;
  roomLocked: RoomLocked & EventHead;
  roomUnlocked: RoomUnlocked & EventHead;
  recordingStarted: RecordingStarted & EventHead;
  recordingProblem: RecordingProblem & EventHead;
  recordingEnded: RecordingEnded & EventHead;
  leaseTaken: LeaseTaken & EventHead;
  leaseEnded: LeaseEnded & EventHead;
  jobOffered: JobOffered & EventHead;
  peerKnocking: PeerKnocking & EventHead;
  youKicked: YouKicked & EventHead;
  youMoved: YouMoved & EventHead;
  youSubscriptions: YouSubscriptions & EventHead;
  peerRole: PeerRole & EventHead;
  youRole: YouRole & EventHead;
  youToken: YouToken & EventHead;
  trace: Trace & EventHead;
}

/** Reasons for which a node refuses a request. */
export type ErrorReason =
  | "parse_error"
  | "invalid_request"
  | "method_not_found"
  | "invalid_params"
  | "internal"
  | "unauthenticated"
  | "token_expired"
  | "token_revoked"
  | "token_invalid"
  | "forbidden"
  | "wrong_state"
  | "not_found"
  | "conflict"
  | "held"
  | "invitation_over"
  | "room_locked"
  | "room_full"
  | "banned"
  | "room_not_open"
  | "room_over"
  | "session_ended"
  | "limit"
  | "too_large"
  | "rate_limited"
  | "codec_unsupported"
  | "bad_sdp"
  | "stale_generation"
  | "media_unavailable"
  | "node_draining"
  | "unavailable"
  | "timeout";

/** Values of `ExceededLimit.name`. Later releases may add names. */
export type LimitName =
  | "agents"
  | "allowedIdentities"
  | "attributeBytes"
  | "bans"
  | "batch"
  | "bodyBytes"
  | "consumers"
  | "dataBytes"
  | "earlyCandidates"
  | "eventStreams"
  | "faults"
  | "invitations"
  | "leases"
  | "listedParticipants"
  | "lockExceptions"
  | "maxPeers"
  | "mediaTransports"
  | "messagesPerSecond"
  | "namesPerAddress"
  | "nesting"
  | "paramsBytes"
  | "pendingRequests"
  | "prepared"
  | "producers"
  | "roomBans"
  | "roomParticipants"
  | "rooms"
  | "roomsPerAddress"
  | "sdpBytes"
  | "sdpLines"
  | "sdpSections"
  | "sessions"
  | "stateBytes"
  | "timeoutMs"
  | "tokenBytes"
  | "tokenSeconds"
  | "transports";
