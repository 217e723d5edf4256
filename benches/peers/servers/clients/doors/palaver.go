// A peer-to-peer call by Palaver's own protocol, with a token for each peer and a room for each pair.

package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"palaver/clients/commands"
)

type palaver struct{}

// rpcMessage is a reply or an event.
type rpcMessage struct {
	ID     int
	Method string
	Params json.RawMessage
	Result struct{ You struct{ Peer string } }
	Error  *struct {
		Data struct {
			Busy    bool
			AfterMs int
		}
	}
}

func (library palaver) connect(p *pair) {
	room := "room-" + p.name
	for _, member := range p.peers() {
		member.dial(serverURL+"?room="+room, "palaver.v1", "palaver.reset")
		params := fmt.Sprintf(`"room":%q,"token":%q,"call":"p2p"`, room, commands.Token(key, secret, member.id, room, nil))
		member.id = library.call(member, "join", params).Result.You.Peer
	}
	library.awaitEvent(p.caller, "peerJoined", p.callee.id)
}

func (library palaver) describe(from, to *peer, kind string) {
	sdp := fmt.Sprintf(`"sdp":%q`, from.sdp(kind))
	if kind == "offer" {
		library.signal(from, to, "sdpOffer", `"direction":"p2p",`+sdp, "transportOffer", sdp)
	} else {
		library.signal(from, to, "sdpAnswer", sdp, "transportAnswer", sdp)
	}
}

// trickle sends each candidate in a request of its own, as the other libraries do, although Palaver's clients often batch them.
func (library palaver) trickle(from, to *peer, index int) {
	line := from.candidate(index)
	params := fmt.Sprintf(`"candidates":[%s]`, from.candidateJSON(line))
	if index == candidatesPerPeer-1 {
		params += `,"end":true`
	}
	library.signal(from, to, "iceCandidate", params, "transportIce", line)
}

func (library palaver) signal(from, to *peer, method, params, event, content string) {
	library.call(from, method, fmt.Sprintf(`"transport":"p2p","to":%q,"generation":1,%s`, to.id, params))
	library.awaitEvent(to, event, fmt.Sprintf(`"from":%q`, from.id), content)
}

// call returns the reply to a request, and repeats a request that a busy node defers.
func (library palaver) call(p *peer, method, params string) rpcMessage {
	p.requests++
	p.send(`{"jsonrpc":"2.0","id":%d,"method":%q,"params":{%s}}`, p.requests, method, params)
	for {
		var reply rpcMessage
		switch text := p.receive("the reply to "+method, &reply); {
		case reply.Error != nil && reply.Error.Data.Busy:
			time.Sleep(time.Duration(reply.Error.Data.AfterMs) * time.Millisecond)
			return library.call(p, method, params)
		case reply.Error != nil:
			commands.Fail("%s was refused: %s", method, text)
		case reply.ID == p.requests:
			return reply
		}
	}
}

// awaitEvent waits for the next event of a name, whose params must contain all these texts.
func (palaver) awaitEvent(p *peer, name string, texts ...string) {
	var event rpcMessage
	for event.Method != name {
		p.receive(name, &event)
	}
	for _, text := range texts {
		if !strings.Contains(string(event.Params), text) {
			commands.Fail("%s expected %s in %s, but received %s", p.id, text, name, event.Params)
		}
	}
}

func (palaver) keepAlive(*peer) {
	commands.Fail("the program `rooms` has the clients that stay in Palaver's calls")
}

func (library palaver) leave(p *peer) {
	if p == p.pair.callee {
		library.awaitEvent(p, "peerLeft", p.pair.caller.id)
	}
	library.call(p, "leave", "")
}
