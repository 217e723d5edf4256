"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Emitter = void 0;
class Emitter {
    #listeners = new Map();
    on(type, listener) {
        const listeners = this.#listeners.get(type) ?? new Set();
        this.#listeners.set(type, listeners.add(listener));
        return () => void listeners.delete(listener);
    }
    listenerCount(type) {
        return this.#listeners.get(type)?.size ?? 0;
    }
    emit(type, detail) {
        for (const listener of [...(this.#listeners.get(type) ?? [])]) {
            try {
                listener(detail);
            }
            catch (error) {
                console.error(`a listener of ${type} failed`, error);
            }
        }
    }
}
exports.Emitter = Emitter;
