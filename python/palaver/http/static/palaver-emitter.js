/** Typed event listeners. An error in one listener is logged, and the other listeners still run. */
export class Emitter {
    #listeners = new Map();
    /** Add a listener for an event. Return a function that removes the listener. */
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
