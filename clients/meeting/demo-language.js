// @ts-check
/** Localization of the meeting page. The texts of each language are in demo-words-xx.js. */

import english from "./demo-words-en.js";
import { isolated } from "./isolated.js";
import { store, load } from "./palaver-storage.js";

/** @typedef {typeof english} Words */
/** @typedef {keyof Words} Key */
/** @typedef {{[Name in Key]: Words[Name] extends string ? string : {other: string} & Record<string, string>}} Translation */

/** Name of each language in that language. */
export const LANGUAGES = { en: "English", de: "Deutsch", fr: "Français", es: "Español", pt: "Português" };
const STORAGE_KEY = "palaver.language";

/** @type {Record<string, string | Record<string, string>>} */ let words = english;
let language = "en";
let plurals = new Intl.PluralRules(language);

/** Return the code of the current language, for `Intl` formats. */
export const currentLanguage = () => language;

/** @param {string} key @returns {key is Key} */
export const isTextKey = (key) => Object.hasOwn(english, key);

/** Return the translated text for a key, with each placeholder's value in a bidi isolate. `count` selects the plural form.
 * @param {Key} key @param {Record<string, string | number>} [values] */
export function translate(key, values = {}) {
  const text = words[key] ?? english[key];
  const form = typeof text === "string" ? text : (text[plurals.select(Number(values.count))] ?? text.other);
  return form.replace(/\{(\w+)\}/g, (_, name) => isolated(String(values[name])));
}

/** Format a list in the current language, as in "a, b and c". @param {string[]} items */
export const formatList = (items) => new Intl.ListFormat(language, { type: "conjunction" }).format(items);

/** Set an element's content to a translated text that follows changes of the language.
 * @template {HTMLElement} T @param {T} element @param {Key} key */
export function withText(element, key) {
  element.dataset.text = key;
  element.textContent = translate(key);
  return element;
}

/**
 * Insert the texts into the page. The attributes hold the key of a text: `data-text` for the content of an element, `data-label` for its
 * accessible name, `data-placeholder` for the hint in an empty field.
 */
function fill() {
  /** @param {string} name @param {(element: any, text: string) => void} put */
  const fillAll = (name, put) => {
    for (const element of document.querySelectorAll(`[data-${name}]`))
      put(element, translate(/** @type {Key} */ (element.getAttribute(`data-${name}`))));
  };
  fillAll("text", (element, text) => (element.textContent = text));
  fillAll("placeholder", (element, text) => (element.placeholder = text));
  fillAll("label", (element, text) => {
    element.setAttribute("aria-label", text);
    if (element.localName === "button") element.title = text;
  });
}

/** Return the stored language, or else the first supported language among the browser's preferences. */
function preferredLanguage() {
  const languages = navigator.languages.map((tag) => tag.split("-")[0].toLowerCase());
  return [load(STORAGE_KEY), ...languages].find((tag) => Object.hasOwn(LANGUAGES, tag));
}

/** Switch to a language. If its file fails to load, the page keeps the current one. @param {string} chosen */
async function applyLanguage(chosen) {
  try {
    words = chosen === "en" ? english : (await import(`./demo-words-${chosen}.js`)).default;
  } catch {
    chosen = language;
  }
  language = chosen;
  plurals = new Intl.PluralRules(language);
  document.documentElement.lang = language;
  fill();
}

/** Load the initial language. Must be called before any text is shown. */
export const initLanguage = () => applyLanguage(preferredLanguage() ?? "en");

/** Switch to a language and remember it. The window then gets the event `languagechosen`, to update texts that `fill` does not cover.
 * @param {string} chosen */
export async function chooseLanguage(chosen) {
  store(STORAGE_KEY, chosen);
  await applyLanguage(chosen);
  dispatchEvent(new Event("languagechosen"));
}
