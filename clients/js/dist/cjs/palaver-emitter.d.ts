/** Typed event listeners. An error in one listener is logged, and the other listeners still run. */
/** Payload type of the event `Name` in the event map `Table`, or `any` for an unknown name. */
export type Payload<Table, Name> = Name extends keyof Table ? Table[Name] : any;
/** Keys of `Table`, for completion in editors, or any other string. */
export type KeyOrString<Table> = (keyof Table & string) | (string & {});
export declare class Emitter<EventMap = Record<string, any>> {
    #private;
    /** Add a listener for an event. Return a function that removes the listener. */
    on<Name extends KeyOrString<EventMap>>(type: Name, listener: (detail: Payload<EventMap, Name>) => void): () => void;
    listenerCount(type: KeyOrString<EventMap>): number;
    emit<Name extends KeyOrString<EventMap>>(type: Name, detail: Payload<EventMap, Name>): void;
}
