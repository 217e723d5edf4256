"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.PeerToPeerCall = exports.MediaNodeCall = void 0;
exports.callOf = callOf;
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_media_node_js_1 = require("./palaver-media-node.js");
Object.defineProperty(exports, "MediaNodeCall", { enumerable: true, get: function () { return palaver_media_node_js_1.MediaNodeCall; } });
const palaver_peer_to_peer_js_1 = require("./palaver-peer-to-peer.js");
Object.defineProperty(exports, "PeerToPeerCall", { enumerable: true, get: function () { return palaver_peer_to_peer_js_1.PeerToPeerCall; } });
const peerCalls = new WeakMap();
function callOf(client) {
    if (!client.room)
        throw new palaver_errors_js_1.PalaverError("the room says what kind of call it has: join first", "wrong_state");
    const earlier = peerCalls.get(client);
    if (client.room.call === "p2p" && earlier && !earlier.closed)
        return earlier;
    const call = client.room.call === "p2p" ? new palaver_peer_to_peer_js_1.PeerToPeerCall(client) : new palaver_media_node_js_1.MediaNodeCall(client);
    if (call instanceof palaver_peer_to_peer_js_1.PeerToPeerCall)
        peerCalls.set(client, call);
    call.listen({
        snapshot: () => {
            if ((client.room?.call ?? "node") !== call.kind)
                call.problem(new palaver_errors_js_1.PalaverError("the room has another kind of call by now", "other_call"));
        },
    });
    return call;
}
