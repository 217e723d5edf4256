"use client";
/**
 * Calls in React 18 and 19. `Conference` is a complete call:
 *
 *     <Conference url="wss://call.example/v1" room="garden" tokenUrl="/token" />
 *
 * Calls with your own layout use the hooks `useDevices` and `useCall`, and the components `Preview` and `Tile`:
 *
 *     const { participants, you, toggle } = useCall({ url: "wss://call.example/v1", room: "garden", token });
 *     return participants.map((who) => <Tile key={who.peer} who={who} />);
 */

import { createElement, memo, useEffect, useLayoutEffect, useMemo, useRef, useState, useSyncExternalStore } from "react";
import type { ComponentType, HTMLAttributes } from "react";
import { holderOf } from "./palaver-credentials.js";
import { Devices } from "./palaver-devices.js";
import type { Device, DeviceOptions } from "./palaver-devices.js";
import "./palaver-element.js";
import type { PalaverCall, PalaverPreview, PalaverTile } from "./palaver-element.js";
import { followChoice } from "./palaver-preview.js";
import type { Participant } from "./palaver-state.js";
import { NOBODY, Visit } from "./palaver-visit.js";
import type { View, Where } from "./palaver-visit.js";

export type { Devices, Participant, View, Where };

/** State of your devices before a call, and the actions for the buttons of a preview. */
export interface DevicesInReact {
  /** Devices to pass to `useCall` and `Preview`. */
  devices: Devices;
  /** Whether a call begins with the device. */
  on: Record<Device, boolean>;
  /** Tracks of the open devices. */
  tracks: Devices["tracks"];
  /** Available microphones, cameras and speakers. */
  options: DeviceOptions;
  /** Error of the browser from the latest attempt to open a device. */
  problem: Error | null;
  /** Open the devices that are on. The browser may ask for permission. */
  open: () => Promise<void>;
  /** Turn a device on or off. */
  toggle: (device: Device) => Promise<void>;
  /** Choose one of `options`, and remember the choice in the browser. */
  choose: Devices["choose"];
}

const viewOf = ({ wanted, tracks, options }: Devices, problem: Error | null) =>
  ({ on: { microphone: wanted.has("microphone"), camera: wanted.has("camera") }, tracks: { ...tracks }, options, problem });

/** Return your devices for a preview. They close when the component unmounts. */
export function useDevices(): DevicesInReact {
  const [devices] = useState(() => new Devices());
  const [view, setView] = useState(() => viewOf(devices, null));
  const wanted = useRef([...devices.wanted]);
  useEffect(() => {
    const draw = () => setView(({ problem }) => viewOf(devices, problem));
    for (const device of wanted.current) devices.wanted.add(device); // StrictMode has closed the devices
    const ears = [
      devices.on("change", draw), devices.on("options", draw), followChoice(devices), devices.watch(),
      devices.on("problem", ({ error }) => setView(viewOf(devices, error))),
    ];
    return () => {
      for (const unlisten of ears) unlisten();
      wanted.current = [...devices.wanted];
      devices.close();
    };
  }, [devices]);
  const actions = useMemo<Omit<DevicesInReact, keyof typeof view>>(() => {
    const open = (wanted: Device[]) => {
      setView(viewOf(devices, null));
      return devices.open(wanted);
    };
    return {
      devices,
      open: () => open([...devices.wanted]),
      toggle: async (device) => (devices.wanted.has(device) ? devices.close([device]) : open([device])),
      choose: (kind, id) => devices.choose(kind, id),
    };
  }, [devices]);
  return { ...view, ...actions };
}

/** Everything that a component shows of a call, and the actions for its buttons. */
export interface CallInReact extends View {
  /** Turn your microphone or camera on or off, or start or stop sharing your screen. */
  toggle: Visit["toggle"];
  leave: Visit["leave"];
  /** Send a message to the chat. */
  say: (text: string) => Promise<void>;
  /** Let one of `guests` in. */
  admit: (identity: string) => Promise<void>;
  /** Remove one of `guests` from the list. The guest stays outside. */
  dismiss: (identity: string) => void;
  /** Choose one of `options`, and remember the choice in the browser. */
  choose: Devices["choose"];
  /** Client of the call, for everything else: `client.on("message", …)`. */
  client: Visit["client"] | null;
  call: Visit["call"] | null;
}

export interface CallRequest extends Omit<Where, "token"> {
  /** A token or invitation code. The call starts when it is not empty. */
  token: Where["token"] | null | undefined;
  /** Devices of `useDevices`. The call begins with those that are on. */
  devices?: Devices | undefined;
}

/**
 * Join a call, and leave it when the component unmounts. The call starts when `token` is not empty. Another `url` or `room`, or a `token`
 * for another identity, starts another call. A renewed token replaces the old one. A function as `token` may be a new one at each render.
 */
export function useCall(where: CallRequest): CallInReact {
  const { url, room, token, devices } = where;
  const latest = useRef(where);
  const [visit, setVisit] = useState<Visit | null>(null);
  const [view, setView] = useState(NOBODY);
  useLayoutIfThere(() => void (latest.current = where));
  const who = typeof token === "string" ? holderOf(token) : token && "a function";
  useEffect(() => {
    if (!who) return;
    const current = () => {
      const { token } = latest.current;
      return (typeof token === "function" ? token() : token) ?? "";
    };
    const visit = new Visit({ ...latest.current, url, room, token: typeof token === "string" ? token : current }, devices);
    const unlisten = visit.on("view", setView);
    // StrictMode unmounts the first component at once. Without the delay, others would see it join and leave.
    const timer = setTimeout(() => void visit.join());
    setVisit(visit);
    return () => {
      clearTimeout(timer);
      unlisten();
      void visit.leave();
      setVisit(null);
      setView(NOBODY);
    };
  }, [url, room, who, devices]);
  useEffect(() => {
    if (token && typeof token === "string") visit?.setToken(token);
  }, [token, visit]);
  const actions = useMemo<Omit<CallInReact, keyof View | "client" | "call">>(() => ({
    toggle: async (source) => visit?.toggle(source),
    leave: async () => visit?.leave(),
    say: async (text) => visit?.chat.say(text),
    admit: async (identity) => visit?.guests.admit(identity),
    dismiss: (identity) => visit?.guests.dismiss(identity),
    choose: (kind, id) => visit?.devices.choose(kind, id),
  }), [visit]);
  return { ...view, ...actions, client: visit?.client ?? null, call: visit?.call ?? null };
}

/** `useLayoutEffect` in browsers. On a server, it causes a warning in React 18. */
const useLayoutIfThere = globalThis.document ? useLayoutEffect : useEffect;

export interface TileProps extends HTMLAttributes<HTMLElement> {
  who: Participant;
  /** Show the shared screen of the participant instead of the camera. */
  screen?: boolean;
}

/** Tile of a participant with video, audio, name and mute state. Renders again only when `who` has changed. */
export const Tile: ComponentType<TileProps> = memo(({ who, screen = false, className, ...rest }: TileProps) => {
  const tile = useRef<PalaverTile>(null);
  useLayoutIfThere(() => {
    if (tile.current) tile.current.who = who;
  }, [who, screen]);
  return createElement("palaver-tile", { ...rest, ref: tile, class: className, screen: screen ? "" : undefined });
});

export interface PreviewProps extends HTMLAttributes<HTMLElement> {
  /** Devices from `useDevices`. */
  devices: Devices;
  /** Open the devices at once, without a click. */
  auto?: boolean;
}

/** Preview of your camera and the level of your microphone, with a choice of devices. */
export const Preview: ComponentType<PreviewProps> = ({ devices, auto = false, className, ...rest }: PreviewProps) => {
  const preview = useRef<PalaverPreview>(null);
  // The element creates its content when it is defined, and React refuses to hydrate an element with unexpected content.
  const isInBrowser = useSyncExternalStore(neverChanges, () => true, () => false);
  useLayoutIfThere(() => {
    if (preview.current) preview.current.devices = devices;
  }, [devices, isInBrowser]);
  useEffect(() => {
    if (auto) void preview.current?.open();
  }, [auto, devices, isInBrowser]);
  return isInBrowser ? createElement("palaver-preview", { ...rest, ref: preview, class: className }) : null;
};

const neverChanges = () => () => {};

export interface ConferenceProps extends HTMLAttributes<HTMLElement> {
  /** Address of the gateway, `wss://…/v1`. */
  url: string;
  /** Name of the room. The default is the room of the token. */
  room?: string | undefined;
  /** A token, the code of an invitation, or a function that returns one. */
  token?: Where["token"] | null | undefined;
  /** Address of your server that returns a token for `?name=…`. Replaces `token`. */
  tokenUrl?: string | undefined;
  /** Display name for the other participants. Without one, visitors may enter theirs. */
  name?: string | undefined;
  /** Whether the call begins with the device. */
  microphone?: boolean;
  camera?: boolean;
  /** Whether the call has a chat. */
  chat?: boolean;
  /** `true` opens the devices at once, and `false` hides the preview. */
  preview?: boolean | undefined;
  /** Join without a click. */
  auto?: boolean;
  onJoined?: (detail: Pick<PalaverCall, "client" | "call">) => void;
  onLeft?: (detail: Pick<View, "error">) => void;
  onProblem?: (detail: { error: NonNullable<View["problem"]> }) => void;
  /** Called after each change with everything that the call shows. */
  onView?: (view: View) => void;
}

/**
 * A complete call, from the preview of your devices to the chat. Renders `<palaver-call>` with the same styles and words. Another `url` or
 * `room`, or a `token` for another identity, starts another call.
 */
export const Conference: ComponentType<ConferenceProps> = (props: ConferenceProps) => {
  const {
    url, room, token = null, tokenUrl, name, microphone = true, camera = true, chat = true, preview, auto = false, className,
    onJoined, onLeft, onProblem, onView, ...rest
  } = props;
  const element = useRef<PalaverCall>(null);
  const latest = useRef(props);
  const key = JSON.stringify([url, room, typeof token === "string" ? holderOf(token) : typeof token]);
  useLayoutIfThere(() => void (latest.current = props));
  useLayoutIfThere(() => {
    const end = new AbortController();
    const hear = (type: string, tell: (detail: any) => void) =>
      element.current?.addEventListener(type, (event) => tell((event as CustomEvent).detail), { signal: end.signal });
    hear("joined", (detail) => latest.current.onJoined?.(detail));
    hear("left", (detail) => latest.current.onLeft?.(detail));
    hear("problem", (detail) => latest.current.onProblem?.(detail));
    hear("view", (view) => latest.current.onView?.(view));
    return () => end.abort();
  }, [key]);
  useLayoutIfThere(() => {
    const current = () => (latest.current.token as () => string | Promise<string>)();
    if (element.current) element.current.token = typeof token === "function" ? current : token;
  }, [key, typeof token === "function" || token]);
  useLayoutIfThere(() => {
    if (!auto) return;
    element.current?.setAttribute("auto", ""); // set by React, it would join without the token
    void element.current?.join();
  }, [key, auto]);
  const off = (isOn: boolean) => (isOn ? undefined : "off");
  return createElement("palaver-call", {
    ...rest, key, ref: element, class: className, url, room, "token-url": tokenUrl, name, microphone: off(microphone), camera: off(camera),
    chat: off(chat), preview: preview === undefined ? undefined : preview ? "" : "off",
  });
};
