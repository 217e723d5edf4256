/** Typed event listeners. An error in one listener is logged, and the other listeners still run. */

/** Payload type of the event `Name` in the event map `Table`, or `any` for an unknown name. */
export type Payload<Table, Name> = Name extends keyof Table ? Table[Name] : any;
/** Keys of `Table`, for completion in editors, or any other string. */
export type KeyOrString<Table> = (keyof Table & string) | (string & {});

export class Emitter<EventMap = Record<string, any>> {
  #listeners = new Map<string, Set<(detail: any) => void>>();

  /** Add a listener for an event. Return a function that removes the listener. */
  on<Name extends KeyOrString<EventMap>>(type: Name, listener: (detail: Payload<EventMap, Name>) => void): () => void {
    const listeners = this.#listeners.get(type) ?? new Set();
    this.#listeners.set(type, listeners.add(listener));
    return () => void listeners.delete(listener);
  }

  listenerCount(type: KeyOrString<EventMap>): number {
    return this.#listeners.get(type)?.size ?? 0;
  }

  emit<Name extends KeyOrString<EventMap>>(type: Name, detail: Payload<EventMap, Name>): void {
    for (const listener of [...(this.#listeners.get(type) ?? [])]) {
      try {
        listener(detail);
      } catch (error) {
        console.error(`a listener of ${type} failed`, error);
      }
    }
  }
}
