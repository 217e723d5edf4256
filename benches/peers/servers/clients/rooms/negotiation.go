// Signaling of peer-to-peer calls. A node relays it by peer id, and Centrifugo through a channel for each person.

package main

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"sync/atomic"
	"time"

	"palaver/clients/commands"
)

const (
	// transport is a param of every signal, by which the recipient recognizes one.
	transport = `"transport":"p2p"`
	candidate = `"candidates":[{"candidate":"candidate:842163049 1 udp 1677729535 203.0.113.7 46154 typ srflx raddr 10.0.17.1` +
		` rport 46154 generation 0","sdpMid":"0","sdpMLineIndex":0}]`
	endOfCandidates = `"candidates":[],"end":true`
)

var (
	offer        = flag.String("offer", "", "SDP of each offer, as a string in JSON")
	answer       = flag.String("answer", "", "SDP of each answer, as a string in JSON")
	requestCount atomic.Int64
)

func call(arguments []int) commands.Reply {
	replies.Store(0)
	requestCount.Store(0)
	fillRooms(arguments, true)
	commands.Await("replies", int(requestCount.Load()), replies.Load)
	return commands.Reply{"count": arguments[0]}
}

// negotiate connects a newcomer to everybody who has joined earlier.
func (p *person) negotiate(joinReply string) {
	var reply struct {
		Result struct{ You struct{ Peer string } }
	}
	commands.Check(json.Unmarshal([]byte(joinReply), &reply))
	p.address = cmp.Or(reply.Result.You.Peer, p.name)
	for _, other := range p.room.people {
		p.signal(other, "sdpOffer", `"direction":"p2p","sdp":`+*offer)
		other.signal(p, "sdpAnswer", `"sdp":`+*answer)
		for _, params := range []string{candidate, endOfCandidates} {
			p.signal(other, "iceCandidate", params)
			other.signal(p, "iceCandidate", params)
		}
	}
}

// signal sends a request to another person, and waits until that person has received it.
func (p *person) signal(to *person, method, params string) {
	id := firstMessageID + requestCount.Add(1)
	p.write(fmt.Appendf(nil, server.signal, id, method, to.address, transport+`,"generation":1,`+params))
	select {
	case recipient := <-p.room.signals:
		if recipient != to {
			commands.Fail("%s received the %s for %s", recipient.name, method, to.name)
		}
	case <-time.After(commands.Timeout):
		commands.Fail("the %s of %s did not reach %s", method, p.name, to.name)
	}
}
