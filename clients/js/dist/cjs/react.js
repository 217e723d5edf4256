"use strict";
"use client";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Conference = exports.Preview = exports.Tile = void 0;
exports.useDevices = useDevices;
exports.useCall = useCall;
const react_1 = require("react");
const palaver_credentials_js_1 = require("./palaver-credentials.js");
const palaver_devices_js_1 = require("./palaver-devices.js");
require("./palaver-element.js");
const palaver_preview_js_1 = require("./palaver-preview.js");
const palaver_call_controller_js_1 = require("./palaver-call-controller.js");
const viewOf = ({ wanted, tracks, options }, problem) => ({ on: { microphone: wanted.has("microphone"), camera: wanted.has("camera") }, tracks: { ...tracks }, options, problem });
function useDevices() {
    const [devices] = (0, react_1.useState)(() => new palaver_devices_js_1.Devices());
    const [view, setView] = (0, react_1.useState)(() => viewOf(devices, null));
    const wanted = (0, react_1.useRef)([...devices.wanted]);
    (0, react_1.useEffect)(() => {
        const draw = () => setView(({ problem }) => viewOf(devices, problem));
        for (const device of wanted.current)
            devices.wanted.add(device);
        const cleanups = [
            devices.on("change", draw), devices.on("options", draw), (0, palaver_preview_js_1.reopenWhenChosen)(devices), devices.watch(),
            devices.on("problem", ({ error }) => setView(viewOf(devices, error))),
        ];
        return () => {
            for (const cleanup of cleanups)
                cleanup();
            wanted.current = [...devices.wanted];
            devices.close();
        };
    }, [devices]);
    const actions = (0, react_1.useMemo)(() => {
        const open = (wanted) => {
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
function useCall(options) {
    const { url, room, token, cookie, devices } = options;
    const latest = (0, react_1.useRef)(options);
    const [controller, setController] = (0, react_1.useState)(null);
    const [view, setView] = (0, react_1.useState)(palaver_call_controller_js_1.INITIAL_VIEW);
    useIsomorphicLayoutEffect(() => void (latest.current = options));
    const holder = !token ? cookie && "a cookie" : typeof token === "string" ? (0, palaver_credentials_js_1.holderOf)(token) : "a function";
    (0, react_1.useEffect)(() => {
        if (!holder)
            return;
        const current = () => {
            const { token } = latest.current;
            return (typeof token === "function" ? token() : token) ?? "";
        };
        const credential = typeof token === "function" ? current : token || undefined;
        const controller = new palaver_call_controller_js_1.CallController({ ...latest.current, url, room, token: credential }, devices);
        const unsubscribe = controller.on("view", setView);
        const timer = setTimeout(() => void controller.join());
        setController(controller);
        return () => {
            clearTimeout(timer);
            unsubscribe();
            void controller.leave();
            setController(null);
            setView(palaver_call_controller_js_1.INITIAL_VIEW);
        };
    }, [url, room, holder, devices]);
    (0, react_1.useEffect)(() => {
        if (token && typeof token === "string")
            controller?.setToken(token);
    }, [token, controller]);
    const actions = (0, react_1.useMemo)(() => ({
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
const useIsomorphicLayoutEffect = globalThis.document ? react_1.useLayoutEffect : react_1.useEffect;
exports.Tile = (0, react_1.memo)(({ who, screen = false, className, hidden, ...rest }) => {
    const tile = (0, react_1.useRef)(null);
    useIsomorphicLayoutEffect(() => {
        if (tile.current)
            tile.current.who = who;
    }, [who, screen]);
    const flags = { screen: screen ? "" : undefined, hidden: hidden || undefined };
    return (0, react_1.createElement)("palaver-tile", { ...rest, ref: tile, class: className, ...flags });
});
const Preview = ({ devices, auto = false, className, ...rest }) => {
    const preview = (0, react_1.useRef)(null);
    const isInBrowser = (0, react_1.useSyncExternalStore)(neverChanges, () => true, () => false);
    useIsomorphicLayoutEffect(() => {
        if (preview.current)
            preview.current.devices = devices;
    }, [devices, isInBrowser]);
    (0, react_1.useEffect)(() => {
        if (auto)
            void preview.current?.open();
    }, [auto, devices, isInBrowser]);
    return isInBrowser ? (0, react_1.createElement)("palaver-preview", { ...rest, ref: preview, class: className }) : null;
};
exports.Preview = Preview;
const neverChanges = () => () => { };
const Conference = (props) => {
    const { url, room, token = null, tokenUrl, name, microphone = true, camera = true, chat = true, videos, preview, auto = false, className, onJoined, onLeft, onProblem, onView, ...rest } = props;
    const element = (0, react_1.useRef)(null);
    const latest = (0, react_1.useRef)(props);
    const key = JSON.stringify([url, room, typeof token === "string" ? (0, palaver_credentials_js_1.holderOf)(token) : typeof token]);
    useIsomorphicLayoutEffect(() => void (latest.current = props));
    useIsomorphicLayoutEffect(() => {
        const controller = new AbortController();
        const listen = (type, listener) => element.current?.addEventListener(type, (event) => listener(event.detail), { signal: controller.signal });
        listen("joined", (detail) => latest.current.onJoined?.(detail));
        listen("left", (detail) => latest.current.onLeft?.(detail));
        listen("problem", (detail) => latest.current.onProblem?.(detail));
        listen("view", (view) => latest.current.onView?.(view));
        return () => controller.abort();
    }, [key]);
    useIsomorphicLayoutEffect(() => {
        const current = () => latest.current.token();
        if (element.current)
            element.current.token = typeof token === "function" ? current : token;
    }, [key, typeof token === "function" || token]);
    useIsomorphicLayoutEffect(() => {
        if (!auto)
            return;
        element.current?.setAttribute("auto", "");
        void element.current?.join();
    }, [key, auto]);
    const off = (isOn) => (isOn ? undefined : "off");
    return (0, react_1.createElement)("palaver-call", {
        ...rest, key, ref: element, class: className, url, room, "token-url": tokenUrl, name, microphone: off(microphone), camera: off(camera),
        chat: off(chat), videos, preview: preview === undefined ? undefined : preview ? "" : "off",
    });
};
exports.Conference = Conference;
