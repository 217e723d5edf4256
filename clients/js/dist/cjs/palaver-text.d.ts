/** Text encodings: JSON that is valid Unicode, and the parts of a JWT. */
/** Replace lone UTF-16 surrogates, such as `"😀".slice(0, 1)`, with U+FFFD, because UTF-8 cannot encode them. */
export declare const toWellFormed: (text: string) => string;
/** Encode a value as JSON with lone surrogates replaced. `JSON.stringify` writes them as `\ud800` to `\udfff`, which few parsers accept. */
export declare const toJson: (value: object) => string;
/** Encode a value with its numbers as a node writes them, so that both count the same size. A node takes no integer beyond 64 bits. */
export declare function toNodeJson(value: object): string;
/** Encode a JSON-RPC request. Throw a TypeError, with the place and a remedy, for a value that would not arrive as it is. */
export declare function encodeRequest(method: string, params: unknown, envelope?: object): string;
/** Return the size of a text in UTF-8, in bytes. */
export declare const byteLength: (text: string) => number;
/** Decode the header or payload of a JWT without verifying the signature. Return an empty object if the part is not a JSON object. */
export declare function decodeJwtPart(part?: string): Record<string, any>;
