"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.onGesture = onGesture;
const ACTIVATIONS = ["touchend", "click", "keydown"];
function onGesture(listener) {
    const controller = new AbortController();
    for (const type of ACTIVATIONS)
        addEventListener(type, listener, { capture: true, passive: true, signal: controller.signal });
    return () => controller.abort();
}
