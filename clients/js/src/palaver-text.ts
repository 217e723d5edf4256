/** Text encodings: JSON that is valid Unicode, and the parts of a JWT. */

/** Replace lone UTF-16 surrogates, such as `"😀".slice(0, 1)`, with U+FFFD, because UTF-8 cannot encode them. */
export const toWellFormed = (text: string): string => text.replace(/\p{Surrogate}/gu, "\ufffd");

/** Nesting depth from which a value counts as circular. A node accepts half of it. */
const MAX_DEPTH = 64;

/** Return the path below `value`, and the fault, of the first part that JSON would drop, empty or change. */
function findNonJson(value: any, depth: number): string | undefined {
  const type = typeof value;
  if (value === null || type === "string" || type === "boolean" || Number.isFinite(value)) return undefined;
  const fault = (what: string, remedy: string) => ` is ${what}, which JSON cannot carry: ${remedy}`;
  if (type !== "object") return fault(type === "number" || type === "undefined" ? `${value}` : `a ${type}`, "send null or text");
  if (depth > MAX_DEPTH) return " is circular or nested too deeply";
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index++) {
      const found = findNonJson(value[index], depth + 1);
      if (found) return `[${index}]${found}`;
    }
    return undefined;
  }
  const [tag, keys] = [Object.prototype.toString.call(value).slice(8, -1), Object.keys(value)];
  if (ArrayBuffer.isView(value) || /Buffer|Blob|File/.test(tag)) return fault(`of type ${tag}`, "encode it as text, for example in base64");
  if (tag === "Date") return fault("a Date", "send toISOString() or getTime()");
  if (typeof value.toJSON === "function") return findNonJson(value.toJSON(), depth + 1);
  // An instance without fields of its own has only private ones, or getters.
  if (tag !== "Object" || (keys.length === 0 && Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value)))
    return fault(`of type ${value.constructor?.name ?? tag}`, "convert it to an array or a plain object");
  for (const key of keys) {
    const found = value[key] === undefined ? undefined : findNonJson(value[key], depth + 1);
    if (found) return `.${key}${found}`;
  }
  return undefined;
}

/** Encode a value as JSON with lone surrogates replaced. `JSON.stringify` writes them as `\ud800` to `\udfff`, which few parsers accept. */
export const toJson = (value: object): string =>
  JSON.stringify(value).replace(/\\(?:ud[89a-f]..|.)/g, (escape) => (escape.length > 2 ? "\ufffd" : escape));

/** Encode a value with its numbers as a node writes them, so that both count the same size. A node takes no integer beyond 64 bits. */
export function toNodeJson(value: object): string {
  const text = toJson(value);
  if (!/\d{19}|e\+|\.0{5}/.test(text)) return text;
  return text.replace(/"(?:[^"\\]+|\\.)*"|\d[\d.e+-]*/g, (token) =>
    +token >= 2 ** 63 || (+token && +token < 1e-5) ? (+token).toExponential().replace("+", "") : token);
}

/** Encode a JSON-RPC request. Throw a TypeError, with the place and a remedy, for a value that would not arrive as it is. */
export function encodeRequest(method: string, params: unknown, envelope?: object): string {
  const found = findNonJson(params, 0);
  if (found) throw new TypeError(`${method}: params${found}`);
  return toNodeJson({ jsonrpc: "2.0", ...envelope, method, params });
}

/** Return the size of a text in UTF-8, in bytes. */
export const byteLength = (text: string): number => (/[^\0-\x7f]/.test(text) ? new Blob([text]).size : text.length);

/** Decode the header or payload of a JWT without verifying the signature. Return an empty object if the part is not a JSON object. */
export function decodeJwtPart(part = ""): Record<string, any> {
  try {
    const bytes = Uint8Array.from(atob(part.replace(/-/g, "+").replace(/_/g, "/")), (letter) => letter.charCodeAt(0));
    return Object(JSON.parse(new TextDecoder().decode(bytes)));
  } catch {
    return {};
  }
}
