// The signaling of y-webrtc 10 without a password, as in its src/y-webrtc.js and lib0's websocket.js.

package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"time"

	"palaver/clients/commands"
)

const (
	// yWebRTCPause is the time from a pong until the next ping.
	yWebRTCPause = 15 * time.Second
	yWebRTCPong  = `{"type":"pong"}`
)

type yWebRTC struct{}

// connect lets the caller come first, because the peer that receives an announcement makes the offer.
func (library yWebRTC) connect(p *pair) {
	for index, member := range p.peers() {
		member.dial(serverURL)
		member.send(`{"type":"subscribe","topics":[%q]}`, p.name)
		library.publish(member, fmt.Sprintf(`{"type":"announce","from":%q}`, member.id), p.peers()[:index+1])
	}
}

func (library yWebRTC) describe(from, to *peer, kind string) {
	library.signal(from, to, fmt.Sprintf(`{"type":%q,"sdp":%q}`, kind, from.sdp(kind)))
}

func (library yWebRTC) trickle(from, to *peer, index int) {
	const format = `{"type":"candidate","candidate":{"candidate":%q,"sdpMLineIndex":0,"sdpMid":"0"}}`
	library.signal(from, to, fmt.Sprintf(format, from.candidate(index)))
}

// signal has a token whose digits survive JavaScript's parsing and printing of the number.
func (library yWebRTC) signal(from, to *peer, signal string) {
	const format = `{"to":%q,"from":%q,"type":"signal","token":%d.125,"signal":%s}`
	library.publish(from, fmt.Sprintf(format, to.id, from.id, time.Now().UnixMilli(), signal), from.pair.peers())
}

// publish waits until all subscribers have the data, which names its sender. The sender is a subscriber, too.
func (yWebRTC) publish(from *peer, data string, subscribers []*peer) {
	from.send(`{"type":"publish","topic":%q,"data":%s}`, from.pair.name, data)
	for _, subscriber := range subscribers {
		var received struct {
			Type, Topic string
			Data        json.RawMessage
		}
		text := subscriber.receive("a publication", &received)
		if received.Type != "publish" || received.Topic != from.pair.name || string(received.Data) != data {
			commands.Fail("%s expected %s, but received %s", subscriber.id, data, text)
		}
	}
}

// keepAlive sends its first ping at a random time, as if the clients had not all come within seconds.
func (yWebRTC) keepAlive(p *peer) {
	for pause := rand.N(yWebRTCPause); p.staysFor(pause); pause = yWebRTCPause {
		p.send(`{"type":"ping"}`)
		select {
		case <-p.pongs:
		case <-p.leaving:
		case <-time.After(yWebRTCPause): // the library gives up after 30 s of silence
			commands.Fail("the ping of %s got no pong", p.id)
		}
	}
}

func (yWebRTC) leave(p *peer) {
	p.send(`{"type":"unsubscribe","topics":[%q]}`, p.pair.name)
}
