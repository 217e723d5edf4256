/** Public exports of `palaver-rtc`. The reference above adds the DOM types, which the exports need, to projects for Node. */
/// <reference lib="dom" preserve="true" />
export * from "./palaver.js";
export * from "./palaver-media.js";
export type { CallEvents, Local, MissingTrack, ReceiveOptions, Source, TrackOf, Tracks } from "./palaver-call.js";
export type { Channel, ChannelData, ChannelEvents, ChannelOptions, ChannelPeer, SendOptions } from "./palaver-channel.js";
export type * from "./protocol.js";
export type { CallState, Camera, Kind, Participant } from "./palaver-call-state.js";
export type { Limits, MissingReason, VideoPolicy } from "./palaver-subscriptions.js";
export { watchAbsence, type AbsenceReason } from "./palaver-absence.js";
export { Viewer } from "./palaver-viewer.js";
export type { CallStats, Line, Quality } from "./palaver-stats.js";
