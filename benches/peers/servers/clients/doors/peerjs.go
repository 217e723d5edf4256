// The signaling of PeerJS 1.5, as in its lib/api.ts, lib/socket.ts and lib/negotiator.ts.

package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"palaver/clients/commands"
)

const (
	peerJSVersion   = "1.5.5"
	peerJSHeartbeat = 5 * time.Second
)

type peerJS struct{ fetchesIDs bool }

func (library peerJS) connect(p *pair) {
	for _, member := range p.peers() {
		if library.fetchesIDs {
			base := "http" + strings.TrimPrefix(serverURL, "ws")
			member.id = member.fetch(fmt.Sprintf("%s/peerjs/id?ts=%d%v&version=%s", base, time.Now().UnixMilli(), rand.Float64(), peerJSVersion))
		}
		member.dial(fmt.Sprintf("%s/peerjs?key=peerjs&id=%s&token=%s&version=%s", serverURL, member.id, randomText(11), peerJSVersion))
		var reply struct{ Type string }
		if text := member.receive("OPEN", &reply); reply.Type != "OPEN" {
			commands.Fail("%s expected OPEN, but received %s", member.id, text)
		}
	}
}

func (library peerJS) describe(from, to *peer, kind string) {
	options := ""
	if kind == "offer" {
		options = fmt.Sprintf(`,"label":"dc_%s","reliable":false,"serialization":"binary"`, from.pair.name)
	}
	library.signal(from, to, strings.ToUpper(kind), fmt.Sprintf(`"sdp":{"sdp":%q,"type":%q}`, from.sdp(kind), kind), options)
}

func (library peerJS) trickle(from, to *peer, index int) {
	library.signal(from, to, "CANDIDATE", `"candidate":`+from.candidateJSON(from.candidate(index)), "")
}

func (peerJS) signal(from, to *peer, kind, content, options string) {
	payload := fmt.Sprintf(`{%s,"type":"data","connectionId":"dc_%s"%s}`, content, from.pair.name, options)
	from.send(`{"type":%q,"payload":%s,"dst":%q}`, kind, payload, to.id)
	var received struct {
		Type, Src string
		Payload   json.RawMessage
	}
	if text := to.receive(kind, &received); received.Type != kind || received.Src != from.id || string(received.Payload) != payload {
		commands.Fail("%s expected the %s of %s, but received %s", to.id, kind, from.id, text)
	}
}

// keepAlive sends its first heartbeat at a random time, as if the clients had not all come within seconds.
func (peerJS) keepAlive(p *peer) {
	for pause := rand.N(peerJSHeartbeat); p.staysFor(pause); pause = peerJSHeartbeat {
		p.send(`{"type":"HEARTBEAT"}`)
	}
}

func (peerJS) leave(*peer) {}
