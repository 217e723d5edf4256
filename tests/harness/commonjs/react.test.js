const { createElement } = require("react");
const { renderToString } = require("react-dom/server");
const { Conference, Preview, Tile, useCall, useDevices } = require("palaver-rtc/react");
require("palaver-rtc/element");

function Page() {
  const { state, participants } = useCall({ url: "ws://localhost/v1", room: "demo", token: "a token" });
  return createElement("main", null, `${state}, ${participants.length} here`);
}

test("server-side rendering outputs a page that uses the React call hook, and a participant tile", () => {
  expect(renderToString(createElement(Page))).toBe("<main>idle, 0 here</main>");
  const tile = createElement(Tile, { who: { peer: "ann" }, className: "large", screen: true });
  expect(renderToString(tile)).toBe('<palaver-tile class="large" screen=""></palaver-tile>');
});

test("server-side rendering outputs the React conference without its token and omits the device preview", () => {
  const conference = createElement(Conference, { url: "ws://localhost/v1", token: "a secret", camera: false, auto: true, onLeft() {} });
  expect(renderToString(conference)).toBe('<palaver-call url="ws://localhost/v1" camera="off"></palaver-call>');
  const Door = () => {
    const { devices, on } = useDevices();
    return createElement("main", null, String(on.camera), createElement(Preview, { devices }));
  };
  expect(renderToString(createElement(Door))).toBe("<main>true</main>");
});
