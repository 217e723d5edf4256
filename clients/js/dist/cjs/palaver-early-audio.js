"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.EarlyAudio = void 0;
const palaver_playback_js_1 = require("./palaver-playback.js");
class EarlyAudio {
    #video;
    #standIn;
    constructor(video) {
        this.#video = video;
        for (const type of ["play", "pause", "volumechange", "loadedmetadata"])
            video.addEventListener(type, () => this.update());
    }
    update() {
        const { srcObject, readyState, paused, muted, volume, isConnected } = this.#video;
        const stream = srcObject;
        const isWaiting = readyState === HTMLMediaElement.HAVE_NOTHING && (this.#standIn || stream?.getVideoTracks().length);
        const tracks = (isWaiting && isConnected && !paused && !muted && stream?.getAudioTracks()) || [];
        const playing = this.#standIn?.tracks ?? [];
        if (tracks.length !== playing.length || tracks.some((track) => !playing.includes(track))) {
            this.end();
            if (tracks.length === 0)
                return;
            const audio = Object.assign(new Audio(), { srcObject: new MediaStream(tracks) });
            this.#standIn = { audio, tracks, unregisterSpeaker: (0, palaver_playback_js_1.playThroughSpeaker)(audio) };
            audio.play().catch(() => { });
        }
        if (this.#standIn)
            this.#standIn.audio.volume = volume;
    }
    end() {
        if (!this.#standIn)
            return;
        this.#standIn.unregisterSpeaker();
        this.#standIn.audio.srcObject = null;
        this.#standIn = undefined;
    }
}
exports.EarlyAudio = EarlyAudio;
