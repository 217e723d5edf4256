"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.PalaverCall = exports.PalaverTile = exports.PalaverPreview = void 0;
const palaver_call_controller_js_1 = require("./palaver-call-controller.js");
const palaver_chat_js_1 = require("./palaver-chat.js");
const palaver_credentials_js_1 = require("./palaver-credentials.js");
const palaver_device_publisher_js_1 = require("./palaver-device-publisher.js");
const palaver_devices_js_1 = require("./palaver-devices.js");
const palaver_dom_js_1 = require("./palaver-dom.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_preview_js_1 = require("./palaver-preview.js");
Object.defineProperty(exports, "PalaverPreview", { enumerable: true, get: function () { return palaver_preview_js_1.PalaverPreview; } });
const palaver_storage_js_1 = require("./palaver-storage.js");
const palaver_tile_grid_js_1 = require("./palaver-tile-grid.js");
const palaver_tile_js_1 = require("./palaver-tile.js");
Object.defineProperty(exports, "PalaverTile", { enumerable: true, get: function () { return palaver_tile_js_1.PalaverTile; } });
const STYLES = (0, palaver_dom_js_1.styleSheet)(`
:host { display: flex; flex-direction: column; justify-content: safe center; gap: 0.75rem; box-sizing: border-box; padding: 0.75rem;
  min-height: 12rem; max-height: 100vh; max-height: 100dvh; overflow: auto; overflow-wrap: anywhere; font: 1rem/1.4 system-ui, sans-serif;
  border-radius: var(--palaver-radius, 0.5rem); background: var(--palaver-background, #12181f); color: var(--palaver-text, #fff) }
:host([hidden]), [hidden] { display: none !important }
.frame { display: contents }
.frame > * { flex: none }
p, ul, ol { margin: 0; padding: 0; list-style: none }
input, .plain { font: inherit; padding: 0.5rem 1rem; border: 1px solid color-mix(in srgb, currentColor 50%, transparent);
  border-radius: var(--palaver-radius, 0.5rem); background: color-mix(in srgb, currentColor 7%, transparent); color: inherit }
.plain { cursor: pointer }
.plain:hover { background: color-mix(in srgb, currentColor 18%, transparent) }
.strong, .strong:hover { border-color: transparent; background: var(--palaver-accent, #1f7a52); color: #fff }
@media (pointer: coarse) { input, .plain { min-height: 2.75rem } }
:focus-visible { outline: 3px solid currentColor; outline-offset: 2px }
.strong:focus-visible { outline-color: var(--palaver-text, #fff) }

[part=lobby] { display: flex; flex-wrap: wrap; justify-content: center; align-items: center; gap: 1.5rem; padding: 0.5rem }
[part=preview] { flex: 1 1 17rem; max-width: 30rem }
[part=door] { flex: 0 1 17rem; display: grid; gap: 1rem }
[part=label] { display: grid; gap: 0.35rem; font-size: 0.9rem }
[part=title] { font-size: 1.5rem; text-align: center }
[part~=join] { min-height: 3rem; font-weight: 600 }
.narrow [part=door] { flex: 1 1 17rem; max-width: 30rem }
[part=status], [part=recorded], [part=audience] { text-align: center }
[part=status] { align-self: center; padding: 0.5rem 1.1rem; border-radius: var(--palaver-radius, 0.5rem);
  background: color-mix(in srgb, currentColor 12%, transparent) }
[part=status]:empty { display: none }
[part=recorded]::before { content: "● "; color: #f0645a }

[part=guests] { display: grid; gap: 0.4rem; max-height: 8.5rem; overflow: auto; padding: 3px }
[part=guest], [part=absence] { display: flex; flex-wrap: wrap; align-items: center; gap: 0.5rem; padding: 0.4rem 0.5rem 0.4rem 1rem;
  border-radius: var(--palaver-radius, 0.5rem); background: color-mix(in srgb, currentColor 12%, transparent) }
[part=guest] > span, [part=absence] > span { flex: 1 1 10rem }
[part=guest] > button { padding: 0.35rem 0.9rem }
.narrow :is([part=guest], [part=absence]) > span { flex-basis: 100% }

.frame > [part=stage] { flex: 0 1 auto; display: grid; grid-template-columns: minmax(0, 1fr); gap: 0.75rem; min-height: 0 }
.beside { grid-template-columns: minmax(0, 1fr) 19rem !important; grid-template-rows: minmax(min(20rem, 60vh), 1fr) }
[part=tiles] { display: flex; flex-wrap: wrap; justify-content: center; align-content: safe center; gap: 0.5rem; min-height: 0; padding: 3px;
  overflow: auto; overflow-anchor: none } /* the grid must not scroll after a tile that makes way for a speaker */
palaver-tile { flex: none; width: calc((100% - (var(--columns, 1) - 1) * 0.5rem) / var(--columns, 1));
  max-height: max(7rem, calc((100vh - 12rem) / var(--rows, 1))) }
palaver-tile[part~=screen] { width: 100%; order: -1; max-height: 62vh }
.presenting { --columns: 5 !important }
.narrow [part=tiles] { --columns: 1 !important }
.narrow .many, .narrow .presenting { --columns: 2 !important }

[part=panel] { position: relative; min-height: 0; border-radius: var(--palaver-radius, 0.5rem);
  background: color-mix(in srgb, currentColor 8%, transparent) }
[part=panel] > * { position: absolute; inset: 0; overflow: auto; padding: 0.75rem }
.narrow .beside { display: flex; flex-direction: column; flex: 1 1 24rem }
.narrow .beside > [part=tiles] { flex: none; flex-wrap: nowrap; justify-content: safe center }
.narrow .beside palaver-tile { width: auto; height: 7rem }
.narrow [part=panel] { flex: 1 1 16rem; min-height: 11rem }
[part=chat-panel] { display: flex; flex-direction: column; gap: 0.6rem }
[part=messages] { flex: 1; display: flex; flex-direction: column-reverse; min-height: 0; overflow: auto } /* stays scrolled down */
[part=messages] > ol { flex: 1 0 auto; display: flex; flex-direction: column; justify-content: end; gap: 0.6rem }
[part~=message] { max-width: 88%; align-self: start; white-space: pre-wrap }
[part~=own] { align-self: end }
[part=text] { padding: 0.4rem 0.75rem; border-radius: 0.9rem; background: color-mix(in srgb, currentColor 13%, transparent) }
[part~=own] > [part=text] { background: var(--palaver-accent, #1f7a52); color: #fff }
[part=link] { color: inherit }
[part=author] { display: block; margin: 0 0.75rem 0.1rem; font-size: 0.8rem; opacity: 0.85 }
[part=say] { display: flex; gap: 0.4rem }
[part=say] > input { flex: 1; min-width: 0; padding: 0.5rem 0.75rem }
[part=say] > button { padding: 0.5rem 0.9rem }

[part=controls] { display: flex; flex-wrap: wrap; justify-content: center; gap: 0.4rem; outline: none }
.narrow [part=controls] { gap: 0.3rem }
.narrow [part=controls] > button { min-width: 0; padding: 0 }
.narrow [part=controls] > button > svg { padding: 0.6rem }
.narrow [part=stage]:not([hidden]) ~ [part=controls] [part=caption] { position: absolute; overflow: hidden; width: 1px; height: 1px;
  clip-path: inset(50%) }
[part=unread] { position: absolute; top: 0; right: calc(50% - 1.7rem); min-width: 1.2rem; padding: 0.05rem 0.25rem; box-sizing: border-box;
  border-radius: 1rem; background: #b8392f; color: #fff; font-weight: 600 }
`);
const NARROW_PX = 640;
const NAME_KEY = "palaver.name";
const WORDS = {
    ...palaver_preview_js_1.PalaverPreview.words,
    ready: "Ready to join?",
    name: "Your name",
    join: "Join",
    leave: "Leave",
    screen: "Share screen",
    sharing: "Sharing screen",
    chat: "Chat",
    unread: "{name}, {count} unread",
    message: "Message",
    send: "Send",
    devices: "Devices",
    participants: "Participants",
    controls: "Call controls",
    guest: "{name} would like to come in.",
    admit: "Let in",
    dismiss: "Not now",
    recall: "Show who waits outside",
    connecting: "Connecting…",
    reconnecting: "Reconnecting…",
    knocking: "Somebody inside has to let you in.",
    waiting: "Waiting for the server. {reason}",
    busy: "The server is busy. You will be let in automatically.",
    room_not_open: "The call opens at {time}. You join by yourself then.",
    away: "You were away for a while. Nobody can see or hear you now.",
    strangers: "The call has started again with other people. Nobody can see or hear you now.",
    turn_on: "Turn on: {devices}",
    stay_off: "Stay off",
    alone: "Nobody else is here yet.",
    recorded: "This call is recorded.",
    audience: "Audience: {count}",
    banned: "You may not come into this room.",
    invitation_over: "This invitation lets nobody in any more.",
    media_blocked: "No sound or video gets through. The server or your network may be at fault: try another network, or tell the host.",
    kicked: "A moderator removed you from the call.",
    replaced: "You joined again in another window.",
    room_closed: "The call is over.",
    room_full: "The room is full. Try again when somebody has left.",
    room_locked: "The room is locked.",
    token_expired: "Your time in this call is over.",
};
const SOURCES = [...palaver_devices_js_1.DEVICES, "screen"];
const PANELS = ["chat", "devices"];
class PalaverCall extends palaver_dom_js_1.ElementBase {
    static words = WORDS;
    static observedAttributes = [...palaver_devices_js_1.DEVICES, "token"];
    view = palaver_call_controller_js_1.INITIAL_VIEW;
    devices = new palaver_devices_js_1.Devices();
    #token = null;
    #controller = null;
    #hasJoined = false;
    #panel = null;
    #deviceError = "";
    #frame;
    #guests;
    #chat;
    #selectors;
    #tiles;
    #preview;
    #name;
    #controls;
    constructor() {
        super();
        this.devices.on("problem", ({ error, missing }) => (this.#deviceError = (0, palaver_preview_js_1.explainDeviceError)(this.#words, error, missing)));
    }
    get token() {
        return this.#token;
    }
    set token(token) {
        this.#token = token;
        this.#applyToken(token);
    }
    get client() {
        return this.#controller?.client ?? null;
    }
    get call() {
        return this.#controller?.call ?? null;
    }
    get #words() {
        return this.constructor.words;
    }
    connectedCallback() {
        (0, palaver_dom_js_1.upgradeProperty)(this, "token");
        if (!this.#frame) {
            this.#build();
            if (this.hasAttribute("auto"))
                void this.join();
        }
        this.#draw();
    }
    disconnectedCallback() {
        queueMicrotask(() => {
            if (this.isConnected)
                return;
            void this.leave();
            this.devices.close();
        });
    }
    attributeChangedCallback(name, _before, value) {
        if (name === "token")
            return this.#applyToken(value);
        if (this.call)
            return;
        if (value === "off")
            return this.devices.close([name]);
        this.devices.wanted.add(name);
        this.devices.emit("change", {});
    }
    async join() {
        if (this.#controller)
            return;
        const [url, room, name] = ["url", "room", "name"].map((attribute) => this.getAttribute(attribute) || undefined);
        const displayName = name ?? this.#name.value.trim();
        const from = this.getAttribute("token-url");
        const token = this.#token ?? this.getAttribute("token") ?? (from === null ? "" : () => this.#requestToken(from, displayName));
        if (!url)
            return this.#onView({ ...palaver_call_controller_js_1.INITIAL_VIEW, state: "closed", error: new Error("<palaver-call> needs a url") });
        this.#hasJoined = false;
        const videos = this.getAttribute("videos") === "all" ? "all" : "shown";
        this.#controller = new palaver_call_controller_js_1.CallController({ url, room, token, name: displayName, videos }, this.devices);
        this.#controller.on("view", (view) => this.#onView(view));
        await this.#controller.join();
    }
    async leave() {
        await this.#controller?.leave();
    }
    async toggle(source) {
        await this.#controller?.toggle(source);
    }
    #applyToken(token) {
        if (token)
            this.#controller?.setToken(token);
        this.#draw();
    }
    async #requestToken(from, name) {
        const url = new URL(from, document.baseURI);
        url.searchParams.set("name", name);
        return fetchToken(url);
    }
    #onView(view) {
        const [before, { client, call }] = [this.view, this];
        this.#hasJoined ||= view.state === "joined";
        this.view = view.error?.reason === "token_expired" && !this.#hasJoined ? { ...view, error: this.#explainExpired(view.error) } : view;
        const { state, error, problem } = this.view;
        if (state === "closed")
            [this.#controller, this.#panel] = [null, null];
        this.#draw();
        const dispatch = (type, detail) => this.dispatchEvent(new CustomEvent(type, { detail }));
        if (state === "joined" && !["joined", "reconnecting"].includes(before.state))
            dispatch("joined", { client, call });
        if (problem && problem !== before.problem)
            dispatch("problem", { error: problem });
        if (state === "closed" && before.state !== "closed")
            dispatch("left", { error });
        dispatch("view", this.view);
    }
    #explainExpired({ message }) {
        const url = this.#token === null && !this.hasAttribute("token") && this.getAttribute("token-url");
        const from = url ? `${addressOf(new URL(url, document.baseURI))} gave an old token` : "<palaver-call> has an old token";
        return new palaver_errors_js_1.PalaverError(`${from}: ${message}`, "token_expired");
    }
    #build() {
        const words = this.#words;
        this.#preview = Object.assign(new palaver_preview_js_1.PalaverPreview(), { devices: this.devices, words });
        this.#preview.setAttribute("part", "preview");
        this.#preview.toggleAttribute("auto", this.hasAttribute("preview"));
        this.#name = (0, palaver_dom_js_1.make)("input", "input");
        Object.assign(this.#name, { required: true, autocomplete: "name", value: (0, palaver_storage_js_1.load)(NAME_KEY) });
        const form = (0, palaver_dom_js_1.make)("form", "door", "", (0, palaver_dom_js_1.make)("p", "title", words["ready"]), (0, palaver_dom_js_1.make)("label", "label", words["name"], this.#name), textButton("join", words["join"], true));
        form.onsubmit = (event) => {
            event.preventDefault();
            if (!this.#name.disabled)
                (0, palaver_storage_js_1.store)(NAME_KEY, this.#name.value.trim());
            void this.join();
        };
        this.#guests = new GuestList(words, {
            admit: (identity) => void this.#controller?.guests.admit(identity).catch((error) => this.call?.problem(error)),
            dismiss: (identity) => this.#controller?.guests.dismiss(identity),
            recall: () => this.#controller?.guests.recall(),
        });
        this.#chat = new ChatPanel(words, async (text) => {
            await this.#controller?.chat.say(text).catch((error) => {
                this.call?.problem(error);
                throw error;
            });
        });
        this.#selectors = new palaver_preview_js_1.DeviceSelectors(words, (kind, id) => this.devices.choose(kind, id));
        this.#tiles = new palaver_tile_grid_js_1.TileGrid();
        Object.assign(this.#tiles.element, { role: "group", ariaLabel: words["participants"], tabIndex: 0 });
        const panel = (0, palaver_dom_js_1.make)("section", "panel", "", this.#chat.element, (0, palaver_dom_js_1.make)("div", "devices-panel", "", this.#selectors.element));
        panel.onkeydown = ({ key }) => {
            if (key === "Escape" && this.#panel)
                this.#togglePanel(this.#panel);
        };
        const controls = [...SOURCES, ...PANELS].map((name) => [name, (0, palaver_dom_js_1.makeControl)(name, words[name] ?? "")]);
        this.#controls = Object.fromEntries(controls);
        for (const source of SOURCES)
            this.#controls[source].onclick = () => void this.toggle(source);
        for (const name of PANELS)
            this.#controls[name].onclick = () => this.#togglePanel(name);
        const leave = (0, palaver_dom_js_1.makeControl)("leave", words["leave"] ?? "");
        leave.onclick = () => void this.leave();
        const bar = (0, palaver_dom_js_1.make)("div", "controls", "", ...controls.map(([, button]) => button), leave);
        Object.assign(bar, { role: "group", ariaLabel: words["controls"], tabIndex: -1 });
        const status = (0, palaver_dom_js_1.make)("p", "status");
        status.setAttribute("role", "status");
        const answers = ["turn_on", "stay_off"].map((name, n) => Object.assign(textButton(name.replace("_", "-"), words[name], !n), { onclick: () => this.#controller?.confirmDevices(!n) }));
        const absence = (0, palaver_dom_js_1.make)("div", "absence", "", Object.assign((0, palaver_dom_js_1.make)("span", "question"), { role: "alert" }), ...answers);
        this.#frame = (0, palaver_dom_js_1.make)("div", "frame", "", absence, this.#guests.element, (0, palaver_dom_js_1.make)("p", "recorded", words["recorded"]), (0, palaver_dom_js_1.make)("p", "audience"), (0, palaver_dom_js_1.make)("div", "stage", "", this.#tiles.element, panel), (0, palaver_dom_js_1.make)("div", "lobby", "", form), status, bar);
        this.#frame.className = "frame";
        this.attachShadow({ mode: "open" }).append(this.#frame);
        for (const styles of [palaver_dom_js_1.CONTROL_STYLES, palaver_preview_js_1.PREVIEW_STYLES, STYLES])
            (0, palaver_dom_js_1.adopt)(this.#frame, styles);
        new ResizeObserver(([entry]) => this.#frame?.classList.toggle("narrow", (entry?.contentRect.width ?? 0) < NARROW_PX)).observe(this);
    }
    #togglePanel(panel) {
        this.#panel = panel === this.#panel ? null : panel;
        this.#draw();
        if (this.#panel === "chat")
            this.#chat.focus();
        else if (!this.#panel)
            this.#controls[panel].focus();
    }
    #part(name) {
        return this.#frame?.querySelector(`[part=${name}]`);
    }
    #draw() {
        if (!this.#frame)
            return;
        const { state, recorded, audience, guests, messages, options, absence } = this.view;
        const [isIdle, isJoined] = [["idle", "closed"].includes(state), ["joined", "reconnecting"].includes(state)];
        const token = this.#token ?? this.getAttribute("token") ?? "";
        const asksName = !this.hasAttribute("name") && (!token || (typeof token === "string" && (0, palaver_credentials_js_1.isInvitation)(token)));
        this.#name.parentElement.hidden = this.#name.disabled = !asksName;
        const isPreviewed = !isJoined && this.getAttribute("preview") !== "off" && !(this.hasAttribute("auto") && state === "connecting");
        if (!isPreviewed)
            this.#preview.remove();
        else if (!this.#preview.isConnected)
            this.#part("lobby").prepend(this.#preview);
        this.#part("recorded").hidden = !recorded;
        this.#part("audience").hidden = !audience;
        this.#part("audience").textContent = (0, palaver_dom_js_1.fill)(this.#words["audience"] ?? "{count}", { count: audience.toLocaleString() });
        const devices = absence?.sources.map((source) => this.#words[source]).join(", ") ?? "";
        this.#setText("question", this.#words[absence?.reason ?? ""]);
        this.#setText('"button turn-on"', (0, palaver_dom_js_1.fill)(this.#words["turn_on"], { devices }));
        this.#setHidden(this.#part("absence"), !absence);
        this.#guests.draw(guests);
        this.#guests.element.hidden ||= !isJoined;
        this.#chat.draw(messages, this.#panel === "chat");
        this.#selectors.draw(options);
        this.#setText("status", this.#statusText());
        this.#drawControls();
        this.#part("stage").hidden = !isJoined;
        this.#tiles.draw(this.view.tiles, this.view.screens);
        this.#setHidden(this.#part("door"), !isIdle);
        this.#part("lobby").hidden = !isPreviewed && !isIdle;
        this.#setHidden(this.#part("controls"), isIdle);
    }
    #setText(part, text = "") {
        if (this.#part(part).textContent !== text)
            this.#part(part).textContent = text;
    }
    #setHidden(element, isHidden) {
        const hadFocus = isHidden && !element.hidden && element.contains(this.shadowRoot?.activeElement ?? null);
        element.hidden = isHidden;
        if (!hadFocus)
            return;
        const next = element !== this.#part("controls") ? this.#part("controls") : this.#part("door").querySelector("button");
        queueMicrotask(() => next?.focus());
    }
    #statusText() {
        const { state, error, problem, participants, you } = this.view;
        const isInPreview = problem?.reason === "no_device" && !you;
        const [words, failure] = [this.#words, error ?? (isInPreview ? null : problem)];
        if (!failure)
            return (0, palaver_dom_js_1.fill)(words[state] ?? (participants.length === 1 && !this.view.audience ? words["alone"] : ""), {});
        if (failure.reason === "no_device" && this.#deviceError)
            return this.#deviceError;
        if (failure.reason === "token_expired" && !this.#hasJoined)
            return failure.message;
        if (state !== "waiting")
            return words[failure.reason ?? ""] ?? failure.message;
        const { busy, opensAt } = failure.data ?? {};
        const word = words[busy ? "busy" : failure.reason === "room_not_open" ? "room_not_open" : "waiting"];
        return (0, palaver_dom_js_1.fill)(word, { reason: failure.message, time: formatTime(Number(opensAt) * 1000) });
    }
    #drawControls() {
        const { you } = this.view;
        const words = this.#words;
        for (const source of SOURCES) {
            const [button, isOn, name = ""] = [this.#controls[source], you?.on[source] ?? false, words[source]];
            button.hidden = !this.#controller?.maySend(source) || (source === "screen" && !(0, palaver_device_publisher_js_1.canShareScreen)());
            button.setAttribute("aria-pressed", String(isOn));
            if (source === "screen")
                (0, palaver_dom_js_1.setCaption)(button, (isOn && words["sharing"]) || name);
            else
                (0, palaver_dom_js_1.setCaption)(button, isOn ? name : (0, palaver_dom_js_1.fill)(words["off"], { name }));
        }
        const { unread } = this.#chat;
        const { chat, devices } = this.#controls;
        chat.hidden = !you || this.getAttribute("chat") === "off";
        devices.hidden = !you || this.#selectors.element.hidden;
        const { chat: name = "" } = words;
        chat.setAttribute("aria-label", unread ? (0, palaver_dom_js_1.fill)(words["unread"], { name, count: String(unread) }) : name);
        const mark = chat.querySelector("[part=unread]") ?? chat.appendChild((0, palaver_dom_js_1.make)("span", "unread"));
        Object.assign(mark, { hidden: !unread, textContent: unread > 99 ? "99+" : String(unread) });
        for (const name of PANELS) {
            const isOpen = this.#panel === name && !this.#controls[name].hidden;
            this.#controls[name].setAttribute("aria-expanded", String(isOpen));
            this.#part(`${name}-panel`).hidden = !isOpen;
        }
        const isBeside = PANELS.some((name) => !this.#part(`${name}-panel`).hidden);
        this.#part("panel").hidden = !isBeside;
        this.#part("stage").classList.toggle("beside", isBeside);
    }
}
exports.PalaverCall = PalaverCall;
class GuestList {
    words;
    actions;
    element;
    #list = (0, palaver_dom_js_1.make)("ul", "waiting");
    #recall;
    constructor(words, actions) {
        this.words = words;
        this.actions = actions;
        this.#recall = textButton("recall", words["recall"]);
        this.#recall.hidden = true;
        this.#recall.onclick = () => {
            this.#recall.hidden = true;
            actions.recall();
        };
        this.element = (0, palaver_dom_js_1.make)("div", "guests", "", this.#list, this.#recall);
        this.#list.setAttribute("aria-live", "polite");
    }
    draw(guests) {
        const { words, actions } = this;
        const button = (name, { identity }) => {
            const button = textButton(name, words[name], name === "admit");
            button.onclick = () => {
                if (name === "dismiss")
                    this.#recall.hidden = false;
                actions[name](identity);
            };
            return button;
        };
        (0, palaver_dom_js_1.reconcile)(this.#list, guests.map((guest) => ({ ...guest, id: guest.identity })), (guest) => (0, palaver_dom_js_1.make)("li", "guest", "", (0, palaver_dom_js_1.make)("span", "who", (0, palaver_dom_js_1.fill)(words["guest"], { name: guest.name })), button("admit", guest), button("dismiss", guest)));
        this.element.hidden = guests.length === 0 && this.#recall.hidden;
    }
}
class ChatPanel {
    element;
    unread = 0;
    #list = (0, palaver_dom_js_1.make)("ol", "list");
    #log = (0, palaver_dom_js_1.make)("div", "messages", "", this.#list);
    #input = (0, palaver_dom_js_1.make)("input", "input");
    #drawn = [];
    #lastRead = "";
    constructor(words, say) {
        Object.assign(this.#input, { required: true, autocomplete: "off", ariaLabel: words["message"], placeholder: words["message"] });
        const form = (0, palaver_dom_js_1.make)("form", "say", "", this.#input, textButton("send", words["send"], true));
        form.onsubmit = async (event) => {
            event.preventDefault();
            const text = this.#input.value.trim();
            if (!text)
                return;
            this.#input.value = "";
            await say(text).catch(() => (this.#input.value ||= text));
        };
        this.element = (0, palaver_dom_js_1.make)("div", "chat-panel", "", this.#log, form);
        Object.assign(this.#log, { role: "log", ariaLabel: words["chat"], tabIndex: 0 });
    }
    focus() {
        this.#input.focus();
    }
    draw(messages, isOpen) {
        if (messages !== this.#drawn)
            this.#dropDeleted(messages);
        if (isOpen)
            this.#lastRead = messages.at(-1)?.id ?? this.#lastRead;
        const lastRead = messages.findIndex(({ id }) => id === this.#lastRead);
        this.unread = messages.slice(lastRead + 1).filter(({ isYou }) => !isYou).length;
        if (messages === this.#drawn)
            return;
        const added = messages.slice(messages.indexOf(this.#drawn.at(-1)) + 1);
        let previous = messages[messages.length - added.length - 1];
        for (const message of added) {
            this.#list.append(messageElement(message, message.identity === previous?.identity));
            previous = message;
        }
        while (this.#list.children.length > messages.length)
            this.#list.firstChild?.remove();
        this.#drawn = messages;
        if (added.at(-1)?.isYou)
            this.#log.scrollTop = 0;
    }
    #dropDeleted(messages) {
        const kept = new Set(messages);
        if (messages.length >= this.#drawn.length && this.#drawn.slice(1).every((message) => kept.has(message)))
            return;
        const read = this.#drawn.slice(0, this.#drawn.findIndex(({ id }) => id === this.#lastRead) + 1);
        this.#lastRead = read.filter((message) => kept.has(message)).at(-1)?.id ?? "";
        this.#drawn = [];
        this.#list.replaceChildren();
    }
}
function messageElement({ name, text, at, isYou }, isSameAuthor) {
    const content = text.split(palaver_chat_js_1.LINK).map((piece, n) => {
        if (n % 2 === 0)
            return new Text(piece);
        return Object.assign((0, palaver_dom_js_1.make)("a", "link", piece), { href: piece, target: "_blank", rel: "noopener noreferrer" });
    });
    const author = (0, palaver_dom_js_1.make)("span", "author", `${isYou ? "" : `${name} · `}${formatTime(at)}`);
    author.hidden = isSameAuthor;
    return (0, palaver_dom_js_1.make)("li", isYou ? "message own" : "message", "", author, (0, palaver_dom_js_1.make)("p", "text", "", ...content));
}
const textButton = (part, text = "", isPrimary = false) => Object.assign((0, palaver_dom_js_1.make)("button", `button ${part}`, text), { className: isPrimary ? "plain strong" : "plain" });
function formatTime(at) {
    const time = new Date(at);
    if (Number.isNaN(time.valueOf()))
        return "";
    const isToday = time.toDateString() === new Date().toDateString();
    return time.toLocaleString([], isToday ? { timeStyle: "short" } : { dateStyle: "medium", timeStyle: "short" });
}
const addressOf = ({ origin, pathname }) => origin + pathname;
async function fetchToken(url) {
    const address = addressOf(url);
    const response = await fetch(url).catch(async () => {
        const isReachable = await fetch(url, { mode: "no-cors", method: "HEAD" }).then(() => true, () => false);
        throw new Error(isReachable
            ? `${address} answers, but not to pages from ${location.origin}: it has to send the header Access-Control-Allow-Origin`
            : `nobody answers at ${address}, which should give a token`);
    });
    if (!response.ok)
        throw new Error(`${address} gave no token, but HTTP ${response.status}`);
    const text = (await response.text()).trim();
    if (/^[\w.~-]+$/.test(text))
        return text;
    throw new Error(`${address} has to answer with a token as plain text, and nothing else; it sent ${JSON.stringify(text.slice(0, 40))}`);
}
(0, palaver_dom_js_1.defineElement)("palaver-call", PalaverCall);
