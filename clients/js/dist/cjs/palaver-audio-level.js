"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.SpeechReporter = void 0;
exports.watchLevel = watchLevel;
exports.createMeter = createMeter;
const palaver_dom_js_1 = require("./palaver-dom.js");
const palaver_speaker_levels_js_1 = require("./palaver-speaker-levels.js");
const MEASURE_MS = 100;
const SAMPLES = 8192;
const REPORT_MS = { unconfirmed: 1000, held: 5000, detected: 60_000 };
const HOLD_MS = 7000;
const PAUSE_MS = 1500;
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
        const level = Math.min(1, Math.sqrt(samples.reduce((sum, value) => sum + value * value, 0) / samples.length));
        palaver_speaker_levels_js_1.localLevels.set(track, level);
        onLevel(level);
    }, MEASURE_MS);
    return end;
}
class SpeechReporter {
    send;
    #latest = { at: 0, intervalMs: 0 };
    #needsEnd = false;
    #endTimer;
    constructor(send) {
        this.send = send;
    }
    onLevel(level) {
        if (level <= SPEECH_LEVEL)
            return;
        clearTimeout(this.#endTimer);
        this.#endTimer = setTimeout(() => this.#end(), PAUSE_MS);
        if (performance.now() - this.#latest.at < this.#latest.intervalMs)
            return;
        const report = (this.#latest = { at: performance.now(), intervalMs: REPORT_MS.unconfirmed });
        this.#needsEnd = true;
        this.send({ level, holdMs: HOLD_MS }).then(({ holdMs }) => {
            if (report !== this.#latest)
                return;
            this.#needsEnd = Boolean(holdMs);
            if (holdMs !== undefined)
                report.intervalMs = holdMs ? REPORT_MS.held : REPORT_MS.detected;
        }, () => { });
    }
    reset() {
        this.#latest = { at: 0, intervalMs: 0 };
    }
    #end() {
        if (!this.#needsEnd)
            return;
        this.reset();
        this.send({ level: 0, holdMs: 0 }).catch(() => { });
    }
}
exports.SpeechReporter = SpeechReporter;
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
