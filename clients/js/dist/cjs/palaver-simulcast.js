"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.SimulcastState = exports.canReuse = exports.CAMERA_CONSTRAINTS = void 0;
exports.allowUpgrade = allowUpgrade;
exports.encodingsOf = encodingsOf;
exports.setEncodings = setEncodings;
exports.sendUpTo = sendUpTo;
exports.CAMERA_CONSTRAINTS = { width: { ideal: 640 }, height: { ideal: 360 } };
const HD_CONSTRAINTS = { width: { ideal: 1280 }, height: { ideal: 720 } };
const HD_HEIGHT = 720;
const MIN_SIMULCAST_HEIGHT = 270;
const HD_BITRATE = 1_700_000;
const SCREEN_BITRATE = 2_500_000;
const SMALL_SCREEN_BITRATE = 150_000;
const LARGE_SCREEN_HEIGHT = 540;
const LINGER_MS = 5000;
const RIDS = { 4: "q", 2: "h", 1: "f" };
const upgradable = new WeakSet();
const layerTimers = new WeakMap();
function allowUpgrade(track) {
    upgradable.add(track);
}
async function upgrade(track) {
    if (upgradable.delete(track))
        await track.applyConstraints(HD_CONSTRAINTS).catch(() => { });
}
function sizeOf(track) {
    const { width = 1280, height = HD_HEIGHT } = track.getSettings();
    if (!upgradable.has(track))
        return [width, height];
    const shortSide = Math.min(width, height);
    const target = Math.min(HD_HEIGHT, track.getCapabilities?.().height?.max ?? shortSide);
    return [width, height].map((side) => Math.round(side * Math.max(1, target / shortSide)));
}
function encodingsOf(source, track) {
    if (track.kind === "audio")
        return [{}];
    const shortSide = Math.min(...sizeOf(track));
    const isScreen = source === "screen";
    const scales = shortSide < MIN_SIMULCAST_HEIGHT ? [1] : shortSide < (isScreen ? LARGE_SCREEN_HEIGHT : HD_HEIGHT) ? [2, 1] : [4, 2, 1];
    const screenBitrate = (scale) => (scale > 1 && scale === scales[0] ? SMALL_SCREEN_BITRATE : SCREEN_BITRATE / scale ** 2);
    return scales.map((scale) => ({
        rid: RIDS[scale],
        scaleResolutionDownBy: scale,
        maxBitrate: Math.round(isScreen ? screenBitrate(scale) : HD_BITRATE * (shortSide / scale / HD_HEIGHT) ** 1.75),
        scalabilityMode: "L1T3",
    }));
}
const canReuse = (sender, wanted) => [1, wanted.length].includes(sender.getParameters().encodings.length);
exports.canReuse = canReuse;
async function setEncodings(sender, wanted) {
    const parameters = sender.getParameters();
    const used = wanted.slice(-parameters.encodings.length);
    parameters.encodings = parameters.encodings.map(({ rid }, index) => ({ ...used[index], ...(rid && { rid }) }));
    await sender.setParameters(parameters).catch(() => { });
}
function announcedEncodings(sender, track) {
    const [width, height] = sizeOf(track);
    return sender.getParameters().encodings.map(({ rid = "", scaleResolutionDownBy: scale = 1, maxBitrate }) => ({
        rid, scaleResolutionDownBy: scale, ...(maxBitrate && { maxBitrate }),
        scaleResolutionDownTo: { maxWidth: Math.round(width / scale), maxHeight: Math.round(height / scale) },
    }));
}
async function sendFullResolution(sender) {
    const parameters = sender.getParameters();
    const [only, ...others] = parameters.encodings;
    if (!only || others.length > 0 || (only.scaleResolutionDownBy ?? 1) === 1)
        return;
    only.scaleResolutionDownBy = 1;
    delete only.maxBitrate;
    await sender.setParameters(parameters);
}
function sendUpTo(sender, top) {
    const { encodings } = sender.getParameters();
    if (encodings.length < 2)
        return;
    clearTimeout(layerTimers.get(sender));
    const isReduction = encodings.some(({ active }, index) => active !== false && index > Math.max(0, top));
    layerTimers.set(sender, setTimeout(() => void activateLayers(sender, Math.max(0, top)), isReduction ? LINGER_MS : 0));
}
async function activateLayers(sender, top) {
    const parameters = sender.getParameters();
    for (const [index, encoding] of parameters.encodings.entries())
        encoding.active = index <= top;
    await sender.setParameters(parameters).catch(() => { });
}
class SimulcastState {
    client;
    #isAccepted = false;
    #announced = new WeakMap();
    constructor(client) {
        this.client = client;
    }
    readAnswer(sdp) {
        this.#isAccepted = /^a=simulcast:recv [^;\s]+;/m.test(sdp);
    }
    encodingsToAnnounce(local, sender) {
        const encodings = this.#isAccepted && local.kind === "video" ? announcedEncodings(sender, local.track) : [];
        this.#announced.set(local, encodings);
        return encodings;
    }
    async raiseResolution(local, sender) {
        if (local.kind === "audio")
            return;
        if (!this.#isAccepted)
            return sendFullResolution(sender).catch(() => { });
        await upgrade(local.track);
        const before = JSON.stringify(this.#announced.get(local));
        const encodings = this.encodingsToAnnounce(local, sender);
        if (JSON.stringify(encodings) === before || encodings.length === 0)
            return;
        await this.client.call("changeEncoding", { id: local.producer, encodings }).catch(() => { });
    }
}
exports.SimulcastState = SimulcastState;
