"use client";
/**
 * Calls in React 18 and 19. `Conference` is a complete call:
 *
 *     <Conference url="wss://call.example/v1" room="garden" tokenUrl="/token" />
 *
 * Calls with your own layout use the hooks `useDevices` and `useCall`, and the components `Preview` and `Tile`:
 *
 *     const { tiles, you, toggle } = useCall({ url: "wss://call.example/v1", room: "garden", token });
 *     return tiles.map((who) => <Tile key={who.id} who={who} />);
 */

import { createElement, memo, useEffect, useLayoutEffect, useMemo, useRef, useState, useSyncExternalStore } from "react";
import type { ComponentType, HTMLAttributes } from "react";
import { holderOf } from "./palaver-credentials.js";
import { Devices, type Device, type DeviceOptions } from "./palaver-devices.js";
import "./palaver-element.js";
import type { PalaverCall, PalaverPreview, PalaverTile } from "./palaver-element.js";
import { reopenWhenChosen } from "./palaver-preview.js";
import type { Participant } from "./palaver-call-state.js";
import { INITIAL_VIEW, CallController, type View, type Where } from "./palaver-call-controller.js";

export type { Devices, Participant, View, Where };

/** Result of `useDevices`: the state of the local devices before a call, and the actions for the buttons of a preview. */
export interface DevicesInReact {
  /** Devices to pass to `useCall` and `Preview`. */
  devices: Devices;
  /** Whether microphone and camera are switched on, and so will be published after the join. */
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

/** Manage microphone and camera for a preview before a call. The devices close when the component unmounts. */
export function useDevices(): DevicesInReact {
  const [devices] = useState(() => new Devices());
  const [view, setView] = useState(() => viewOf(devices, null));
  const wanted = useRef([...devices.wanted]);
  useEffect(() => {
    const draw = () => setView(({ problem }) => viewOf(devices, problem));
    for (const device of wanted.current) devices.wanted.add(device); // StrictMode has closed the devices
    const cleanups = [
      devices.on("change", draw), devices.on("options", draw), reopenWhenChosen(devices), devices.watch(),
      devices.on("problem", ({ error }) => setView(viewOf(devices, error))),
    ];
    return () => {
      for (const cleanup of cleanups) cleanup();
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

/** Result of `useCall`: the current snapshot of the call, and the actions for its buttons. */
export interface CallInReact extends View {
  /** Turn your microphone or camera on or off, or start or stop sharing your screen. */
  toggle: CallController["toggle"];
  confirmDevices: CallController["confirmDevices"];
  leave: CallController["leave"];
  /** Send a message to the chat. */
  say: (text: string) => Promise<void>;
  /** Admit a waiting guest to the room. */
  admit: (identity: string) => Promise<void>;
  /** Hide a waiting guest from `guests`. The guest continues to wait. */
  dismiss: (identity: string) => void;
  /** Choose one of `options`, and remember the choice in the browser. */
  choose: Devices["choose"];
  /** Underlying `Palaver` client, for requests and events that the hook does not expose. */
  client: CallController["client"] | null;
  call: CallController["call"] | null;
}

export interface CallRequest extends Omit<Where, "token"> {
  /** A token, an invitation code, or a function that returns either. While the value is empty, the hook joins only with `cookie`. */
  token?: Where["token"] | null | undefined;
  /** Join without a token, as the user whom the application's `authenticate` finds by the site's cookie. */
  cookie?: boolean | undefined;
  /** Devices from `useDevices`. The devices that are switched on are published after the join. */
  devices?: Devices | undefined;
}

/**
 * Join a call, and leave it when the component unmounts. The call starts when `token` is not empty, or `cookie` is true. Another `url`
 * or `room`, or a `token` for another identity, starts another call. A renewed token replaces the old one.
 * A function as `token` may be a new one at each render.
 */
export function useCall(options: CallRequest): CallInReact {
  const { url, room, token, cookie, devices } = options;
  const latest = useRef(options);
  const [controller, setController] = useState<CallController | null>(null);
  const [view, setView] = useState(INITIAL_VIEW);
  useIsomorphicLayoutEffect(() => void (latest.current = options));
  const holder = !token ? cookie && "a cookie" : typeof token === "string" ? holderOf(token) : "a function";
  useEffect(() => {
    if (!holder) return;
    const current = () => {
      const { token } = latest.current;
      return (typeof token === "function" ? token() : token) ?? "";
    };
    const credential = typeof token === "function" ? current : token || undefined;
    const controller = new CallController({ ...latest.current, url, room, token: credential }, devices);
    const unsubscribe = controller.on("view", setView);
    // StrictMode unmounts and remounts a new component at once. Without the delay, other participants would see a join and a leave.
    const timer = setTimeout(() => void controller.join());
    setController(controller);
    return () => {
      clearTimeout(timer);
      unsubscribe();
      void controller.leave();
      setController(null);
      setView(INITIAL_VIEW);
    };
  }, [url, room, holder, devices]);
  useEffect(() => {
    if (token && typeof token === "string") controller?.setToken(token);
  }, [token, controller]);
  const actions = useMemo<Omit<CallInReact, keyof View | "client" | "call">>(() => ({
    toggle: async (source) => controller?.toggle(source),
    confirmDevices: async (turnOn) => controller?.confirmDevices(turnOn),
    leave: async () => controller?.leave(),
    say: async (text) => controller?.chat.say(text),
    admit: async (identity) => controller?.guests.admit(identity),
    dismiss: (identity) => controller?.guests.dismiss(identity),
    choose: (kind, id) => controller?.devices.choose(kind, id),
  }), [controller]);
  return { ...view, ...actions, client: controller?.client ?? null, call: controller?.call ?? null };
}

/** `useLayoutEffect` in browsers, and `useEffect` on servers, where React 18 warns about layout effects. */
const useIsomorphicLayoutEffect = globalThis.document ? useLayoutEffect : useEffect;

export interface TileProps extends HTMLAttributes<HTMLElement> {
  who: Participant;
  /** Show the shared screen of the participant instead of the camera. */
  screen?: boolean;
}

/** Tile of a participant with video, audio, name and mute state. Renders again only when `who` has changed. */
export const Tile: ComponentType<TileProps> = memo(({ who, screen = false, className, hidden, ...rest }: TileProps) => {
  const tile = useRef<PalaverTile>(null);
  useIsomorphicLayoutEffect(() => {
    if (tile.current) tile.current.who = who;
  }, [who, screen]);
  // React 18 would write `hidden="false"` to a custom element, which hides it.
  const flags = { screen: screen ? "" : undefined, hidden: hidden || undefined };
  return createElement("palaver-tile", { ...rest, ref: tile, class: className, ...flags });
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
  useIsomorphicLayoutEffect(() => {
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
  /** URL of your server that returns a token as plain text for `?name=…`. Used if there is no `token`. */
  tokenUrl?: string | undefined;
  /** Display name. Without this prop, the component asks for a name, unless `token` is a JWT or a function. */
  name?: string | undefined;
  /** Whether microphone and camera are on after the join. The default is true. */
  microphone?: boolean;
  camera?: boolean;
  /** Whether the call has a chat. */
  chat?: boolean;
  /** `"all"` receives a track for every camera, also for those that are scrolled out of view. */
  videos?: "all" | undefined;
  /** `true` opens the devices at once, and `false` hides the preview. */
  preview?: boolean | undefined;
  /** Join without a click. */
  auto?: boolean;
  onJoined?: (detail: Pick<PalaverCall, "client" | "call">) => void;
  onLeft?: (detail: Pick<View, "error">) => void;
  onProblem?: (detail: { error: NonNullable<View["problem"]> }) => void;
  /** Listener that receives a snapshot of the call after each change. */
  onView?: (view: View) => void;
}

/**
 * A complete call, from the preview of your devices to the chat. Renders `<palaver-call>` with the same styles and words. Another `url` or
 * `room`, or a `token` for another identity, starts another call.
 */
export const Conference: ComponentType<ConferenceProps> = (props: ConferenceProps) => {
  const {
    url, room, token = null, tokenUrl, name, microphone = true, camera = true, chat = true, videos, preview, auto = false, className,
    onJoined, onLeft, onProblem, onView, ...rest
  } = props;
  const element = useRef<PalaverCall>(null);
  const latest = useRef(props);
  const key = JSON.stringify([url, room, typeof token === "string" ? holderOf(token) : typeof token]);
  useIsomorphicLayoutEffect(() => void (latest.current = props));
  useIsomorphicLayoutEffect(() => {
    const controller = new AbortController();
    const listen = (type: string, listener: (detail: any) => void) =>
      element.current?.addEventListener(type, (event) => listener((event as CustomEvent).detail), { signal: controller.signal });
    listen("joined", (detail) => latest.current.onJoined?.(detail));
    listen("left", (detail) => latest.current.onLeft?.(detail));
    listen("problem", (detail) => latest.current.onProblem?.(detail));
    listen("view", (view) => latest.current.onView?.(view));
    return () => controller.abort();
  }, [key]);
  useIsomorphicLayoutEffect(() => {
    const current = () => (latest.current.token as () => string | Promise<string>)();
    if (element.current) element.current.token = typeof token === "function" ? current : token;
  }, [key, typeof token === "function" || token]);
  useIsomorphicLayoutEffect(() => {
    if (!auto) return;
    element.current?.setAttribute("auto", ""); // as a prop, `auto` would join before `token` is set
    void element.current?.join();
  }, [key, auto]);
  const off = (isOn: boolean) => (isOn ? undefined : "off");
  return createElement("palaver-call", {
    ...rest, key, ref: element, class: className, url, room, "token-url": tokenUrl, name, microphone: off(microphone), camera: off(camera),
    chat: off(chat), videos, preview: preview === undefined ? undefined : preview ? "" : "off",
  });
};
