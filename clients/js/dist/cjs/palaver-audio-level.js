"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.watchLevel = watchLevel;
exports.detectSpeech = detectSpeech;
exports.createMeter = createMeter;
const palaver_dom_js_1 = require("./palaver-dom.js");
const MEASURE_MS = 100;
const SAMPLES = 8192;
const REPORT_MS = 1000;
const SPEECH_LEVEL = 0.02;
const GAIN = 8;
let context;
function createContext() {
    const created = new AudioContext();
    (0, palaver_dom_js_1.onGesture)(() => {
        if (created.state !== "running")
            void created.resume().catch(() => { });
    });
    return created;
}
function watchLevel(track, onLevel) {
    try {
        return measure(track, onLevel);
    }
    catch (error) {
        console.warn("this browser cannot measure the level of the microphone", error);
        return () => { };
    }
}
function measure(track, onLevel) {
    context ??= createContext();
    const source = context.createMediaStreamSource(new MediaStream([track]));
    const analyser = new AnalyserNode(context, { fftSize: SAMPLES });
    source.connect(analyser);
    const samples = new Float32Array(SAMPLES);
    const end = () => {
        clearInterval(timer);
        source.disconnect();
    };
    const timer = setInterval(() => {
        if (track.readyState === "ended")
            return end();
        analyser.getFloatTimeDomainData(samples);
        onLevel(Math.min(1, Math.sqrt(samples.reduce((sum, value) => sum + value * value, 0) / samples.length)));
    }, MEASURE_MS);
    return end;
}
function detectSpeech(onSpeech) {
    let reportedAt = -REPORT_MS;
    return (level) => {
        if (level <= SPEECH_LEVEL || performance.now() - reportedAt < REPORT_MS)
            return;
        reportedAt = performance.now();
        onSpeech(level);
    };
}
function createMeter(element) {
    let current;
    let stop;
    const draw = (level) => {
        const fraction = Math.min(1, level * GAIN);
        element.style.setProperty("--level", String(fraction));
        element.setAttribute("aria-valuenow", String(Math.round(fraction * 100)));
    };
    return (microphone) => {
        element.hidden = !microphone;
        if (microphone === current)
            return;
        stop?.();
        [current, stop] = [microphone, microphone && watchLevel(microphone, draw)];
        draw(0);
    };
}
