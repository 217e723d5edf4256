// @ts-check
/** Bidi isolation of user-supplied text, so that a change of the writing direction in the text does not affect the surrounding text. */

const PLAIN = /^[\0-\u02ff]*$/; // Latin letters and signs, which are always left to right
const [BEGIN, END] = ["\u2068", "\u2069"]; // FSI and PDI of the Unicode bidirectional algorithm (UAX #9)

/**
 * Return the text in a bidirectional isolate, for elements, attributes and titles. `<bdi>` is not enough, because an extra PDI in the text
 * would end its isolate.
 * @param {string} text
 */
export function isolated(text) {
  if (PLAIN.test(text)) return text;
  let [depth, inside] = [0, ""];
  for (const letter of text) {
    if (letter === END && depth === 0) continue;
    if (letter === END) depth--;
    else if (letter >= "\u2066" && letter <= BEGIN) depth++;
    inside += letter;
  }
  return BEGIN + inside + END.repeat(depth + 1);
}
