/** WebSocket client over TLS (RFC 6455) with the part of the browser's interface that the clients use, at little CPU time. */

import { connect, createSecureContext } from "node:tls";

export const [CONNECTING, OPEN, CLOSED] = [0, 1, 3];
const [TEXT, BINARY, CLOSE, PING, PONG] = [1, 2, 8, 9, 10];
const ABNORMAL_CLOSURE = 1006;
const NO_STATUS = 1005;
/** Context that trusts no issuer. The nodes are the benchmark's own, and checking a certificate costs more than the handshake. */
const secureContext = createSecureContext({ ca: [], ecdhCurve: "X25519" });
/** Buffer into which all sockets read, so that a read allocates nothing. */
const readBuffer = Buffer.allocUnsafe(65_536);

export class Socket {
  readyState = CONNECTING;
  onopen = null;
  onmessage = null;
  onclose = null;
  onerror = null;
  #stream;
  #listeners = [];
  /** Start of a frame or of the HTTP response whose end has not arrived. */
  #partial = null;

  /** Connect from `localAddress` with a full TLS handshake. */
  constructor(address, protocols, localAddress) {
    const { hostname, port, host, pathname, search } = new URL(address);
    const onread = { buffer: readBuffer, callback: (length) => void this.#receive(readBuffer.subarray(0, length)) };
    this.#stream = connect({ host: hostname, port: Number(port), localAddress, secureContext, rejectUnauthorized: false, onread });
    this.#stream.setNoDelay(true);
    this.#stream.on("error", () => {}); // `close` follows
    this.#stream.on("close", () => this.#finish(ABNORMAL_CLOSURE));
    const headers = [
      `GET ${pathname}${search} HTTP/1.1`,
      `Host: ${host}`,
      "Connection: Upgrade",
      "Upgrade: websocket",
      "Sec-WebSocket-Version: 13",
      "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
      ...protocols.map((protocol) => `Sec-WebSocket-Protocol: ${protocol}`),
    ];
    this.#stream.write(`${headers.join("\r\n")}\r\n\r\n`);
  }

  /** Add a listener of `close` or `error`. */
  addEventListener(type, listener) {
    this.#listeners.push({ type, listener });
  }

  removeEventListener(type, listener) {
    this.#listeners = this.#listeners.filter((entry) => entry.type !== type || entry.listener !== listener);
  }

  send(data) {
    if (this.readyState !== OPEN) return;
    if (typeof data === "string") this.#sendFrame(TEXT, data);
    else this.#sendFrame(BINARY, new Uint8Array(data));
  }

  close(code = 1000) {
    if (this.readyState !== OPEN) return this.#finish(ABNORMAL_CLOSURE);
    this.#sendFrame(CLOSE, Buffer.of(code >> 8, code));
    this.#finish(code);
  }

  /** Send a string or a buffer in one frame. The masking key is zero, which leaves the payload as it is. */
  #sendFrame(opcode, payload) {
    const length = Buffer.byteLength(payload);
    const lengthBytes = length < 126 ? 0 : length < 65_536 ? 2 : 8;
    const start = 2 + lengthBytes + 4;
    const frame = Buffer.allocUnsafe(start + length).fill(0, 0, start);
    frame[0] = 0x80 | opcode;
    frame[1] = 0x80 | (lengthBytes === 0 ? length : lengthBytes === 2 ? 126 : 127);
    if (lengthBytes === 2) frame.writeUInt16BE(length, 2);
    if (lengthBytes === 8) frame.writeUInt32BE(length, 6);
    if (opcode === TEXT) frame.write(payload, start);
    else frame.set(payload, start);
    this.#stream.write(frame);
  }

  #receive(chunk) {
    const data = this.#partial ? Buffer.concat([this.#partial, chunk]) : chunk;
    let offset = 0;
    while (this.readyState !== CLOSED && offset < data.length) {
      const end = this.readyState === OPEN ? this.#readFrame(data, offset) : this.#readResponse(data);
      if (end === null) break;
      offset = end;
    }
    this.#partial = offset < data.length ? Buffer.from(data.subarray(offset)) : null;
  }

  /** Handle the response to the handshake. Return the offset of its end, or null if the response is incomplete. */
  #readResponse(data) {
    const end = data.indexOf("\r\n\r\n");
    if (end < 0) return null;
    if (data.toString("latin1", 0, end).startsWith("HTTP/1.1 101")) {
      this.readyState = OPEN;
      this.onopen?.({});
    } else this.#finish(ABNORMAL_CLOSURE);
    return end + 4;
  }

  /** Handle the frame at `offset`. Return the offset of its end, or null if the frame is incomplete. Nodes send no fragments. */
  #readFrame(data, offset) {
    const shortLength = data[offset + 1];
    const start = offset + (shortLength === 127 ? 10 : shortLength === 126 ? 4 : 2);
    if (start > data.length) return null;
    const length = shortLength === 127 ? data.readUInt32BE(start - 4) : shortLength === 126 ? data.readUInt16BE(start - 2) : shortLength;
    const end = start + length;
    if (end > data.length) return null;
    const opcode = data[offset] & 0x0f;
    if (opcode === TEXT) this.onmessage?.({ data: data.toString("utf8", start, end) });
    else if (opcode === BINARY) this.onmessage?.({ data: new Uint8Array(data.subarray(start, end)).buffer });
    else if (opcode === PING) this.#sendFrame(PONG, data.subarray(start, end));
    else if (opcode === CLOSE) {
      const reasonStart = Math.min(start + 2, end);
      this.#sendFrame(CLOSE, data.subarray(start, reasonStart));
      this.#finish(end > start ? data.readUInt16BE(start) : NO_STATUS, data.toString("utf8", reasonStart, end));
    }
    return end;
  }

  #finish(code, reason = "") {
    if (this.readyState === CLOSED) return;
    const wasOpen = this.readyState === OPEN;
    if (wasOpen) this.#stream.destroySoon();
    else this.#stream.destroy();
    this.readyState = CLOSED;
    setImmediate(() => {
      if (!wasOpen) this.#dispatch({ type: "error" });
      this.#dispatch({ type: "close", code, reason, wasClean: code !== ABNORMAL_CLOSURE });
    });
  }

  #dispatch(event) {
    this[`on${event.type}`]?.(event);
    for (const { type, listener } of this.#listeners) if (type === event.type) listener(event);
  }
}
