/** Adaptive subscription of one video: requests the simulcast layer that fits the displayed size, and pauses an invisible video. */
import type { DisplaySize } from "./palaver-viewing.js";
import type { Palaver } from "./palaver.js";
export declare class LayerRequester {
    #private;
    private readonly client;
    private readonly id;
    private readonly sharpness;
    /** `id` names a video consumer that is not paused. `sharpness` is the number of video pixels to request per displayed pixel. */
    constructor(client: Palaver, id: string, sharpness?: number);
    setSize(size: DisplaySize): void;
    /** Send the last requested size again. Needed after the publisher's layers have changed, because another layer may fit now. */
    repeat(): void;
    end(): void;
}
