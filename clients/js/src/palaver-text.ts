/** Text encodings: JSON that is valid Unicode, and the parts of a JWT. */

/** Replace lone UTF-16 surrogates, such as `"😀".slice(0, 1)`, with U+FFFD, because UTF-8 cannot encode them. */
export const toWellFormed = (text: string): string => text.replace(/\p{Surrogate}/gu, "\ufffd");

/** Encode a value as JSON with lone surrogates replaced. `JSON.stringify` writes them as `\ud800` to `\udfff`, which few parsers accept. */
export const toJson = (value: object): string =>
  JSON.stringify(value).replace(/\\(?:ud[89a-f]..|.)/g, (escape) => (escape.length > 2 ? "\ufffd" : escape));

/** Decode the header or payload of a JWT without verifying the signature. Return an empty object if the part is not a JSON object. */
export function decodeJwtPart(part = ""): Record<string, any> {
  try {
    const bytes = Uint8Array.from(atob(part.replace(/-/g, "+").replace(/_/g, "/")), (letter) => letter.charCodeAt(0));
    return Object(JSON.parse(new TextDecoder().decode(bytes)));
  } catch {
    return {};
  }
}
