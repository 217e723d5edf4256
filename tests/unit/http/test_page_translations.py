"""Translations of the meeting page: one file per language, all with the same keys."""

import re

from harness.browsers.page_modules import MEETING, needs_node, run_in_node

pytestmark = needs_node

SPEAK = r"""async () => {
    const { LANGUAGES } = await import("./demo-language.js");
    const forms = (text) => (typeof text === "string" ? { text } : text);
    const told = {};
    for (const language of Object.keys(LANGUAGES)) {
        const { default: words } = await import(`./demo-words-${language}.js`);
        const plurals = new Intl.PluralRules(language);
        const counted = new Set([0, 1, 2, 5, 21].map((count) => plurals.select(count)));
        told[language] = Object.fromEntries(Object.entries(words).map(([key, text]) => [key, {
            values: [...new Set(Object.values(forms(text)).flatMap((form) => form.match(/{\w+}/g) ?? []))].sort(),
            lacks: typeof text === "string" ? [] : [...counted].filter((form) => !text[form]),
        }]));
    }
    return told;
}"""


def test_each_meeting_page_translation_has_the_same_keys_and_placeholders_as_english() -> None:
    told = run_in_node(SPEAK)
    english = told.pop("en")
    assert len(told) >= 4
    for language, words in told.items():
        assert words == english, language


def test_meeting_page_uses_exactly_the_defined_translation_keys() -> None:
    known = set(run_in_node(SPEAK)["en"])
    html = (MEETING / "index.html").read_text("utf-8")
    asked = set(re.findall(r'data-(?:text|label|placeholder)="([^"]+)"', html))
    assert asked <= known
    scripts = "".join(each.read_text("utf-8") for each in MEETING.glob("*.js") if "-words-" not in each.name)
    # `reason.${reason}` and `${source}.mute` ask for all keys that begin or end so.
    families = re.findall(r"`([\w.]+\.)\$\{", scripts) + re.findall(r"\$\{\w+\}(\.\w+)`", scripts)
    unsaid = {key for key in known - asked if f'"{key}"' not in scripts}
    assert {key for key in unsaid if not key.startswith(tuple(families)) and not key.endswith(tuple(families))} == set()


def test_meeting_page_translation_inserts_values_literally_and_selects_plurals() -> None:
    script = """async () => {
        const { translate } = await import("./demo-language.js");
        return [
            translate("lobby.joinRoom", { room: "{name} $& <b>" }),
            ...[1, 2].map((count) => translate("people.count", { count })),
        ];
    }"""
    assert run_in_node(script) == ["Join {name} $& <b>.", "People: only you", "People: 2"]
