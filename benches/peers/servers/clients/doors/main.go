// Clients that signal as PeerJS, y-webrtc or Palaver's own client do in a browser, without TLS.
//
//	doors peerjs|peerjs-ids|y-webrtc|palaver URL ORIGIN KEY SECRET
//
// With peerjs-ids, each peer first fetches its id by HTTP. Only palaver uses KEY and SECRET, for its tokens.
//
//	pairs COUNT RATE IN_FLIGHT   connects, signals and closes COUNT pairs, with RATE pairs a second and at most IN_FLIGHT at a time
//	stay COUNT RATE IN_FLIGHT    connects COUNT pairs, whose clients stay and send their library's heartbeats
//	leave RATE IN_FLIGHT         checks that each staying client still receives a signal, and closes its socket
//
// The reply to pairs has the count of pairs, and the other replies have the count of clients.
package main

import (
	"os"
	"runtime/debug"
	"sync"
	"time"

	"palaver/clients/commands"
)

// candidatesPerPeer is half of the ICE candidates of a pair.
const candidatesPerPeer = 4

// protocol is the signaling of one library. Each method returns after its messages have arrived, or ends the program.
type protocol interface {
	// connect opens the sockets of a pair, after which its peers can reach each other.
	connect(p *pair)
	// describe sends an offer or an answer.
	describe(from, to *peer, kind string)
	// trickle sends the ICE candidate with this index.
	trickle(from, to *peer, index int)
	// keepAlive sends heartbeats until the peer leaves.
	keepAlive(p *peer)
	// leave sends the messages that precede the closing handshake.
	leave(p *peer)
}

var protocols = map[string]protocol{
	"peerjs": peerJS{}, "peerjs-ids": peerJS{fetchesIDs: true}, "y-webrtc": yWebRTC{}, "palaver": palaver{},
}

var (
	library                        protocol
	serverURL, origin, key, secret string
	staying                        []*pair
)

type pair struct {
	// name is the room, the topic or the id of the connection.
	name           string
	caller, callee *peer
}

func newPair() *pair {
	p := &pair{name: randomText(11)}
	p.caller, p.callee = newPeer(p), newPeer(p)
	library.connect(p)
	return p
}

func (p *pair) peers() []*peer {
	return []*peer{p.caller, p.callee}
}

// exchange sends one ICE candidate in each direction.
func (p *pair) exchange(index int) {
	library.trickle(p.caller, p.callee, index)
	library.trickle(p.callee, p.caller, index)
}

func (p *pair) close() {
	for _, member := range p.peers() {
		close(member.leaving)
		library.leave(member)
		member.close()
	}
}

// runPaced calls work for each index below count, and returns after all calls have.
func runPaced(count, perSecond, inFlight int, work func(index int)) {
	var running sync.WaitGroup
	slots, began := make(chan struct{}, inFlight), time.Now()
	for index := range count {
		commands.Pace(began, index, perSecond)
		slots <- struct{}{}
		running.Go(func() {
			work(index)
			<-slots
		})
	}
	running.Wait()
}

func pairs(arguments []int) commands.Reply {
	runPaced(arguments[0], arguments[1], arguments[2], func(int) {
		p := newPair()
		library.describe(p.caller, p.callee, "offer")
		library.describe(p.callee, p.caller, "answer")
		for index := range candidatesPerPeer {
			p.exchange(index)
		}
		p.close()
	})
	return commands.Reply{"count": arguments[0]}
}

func stay(arguments []int) commands.Reply {
	added := make([]*pair, arguments[0])
	runPaced(len(added), arguments[1], arguments[2], func(index int) {
		added[index] = newPair()
		for _, member := range added[index].peers() {
			go library.keepAlive(member)
		}
	})
	staying = append(staying, added...)
	return commands.Reply{"count": 2 * len(added)}
}

func leave(arguments []int) commands.Reply {
	leaving := staying
	staying = nil
	runPaced(len(leaving), arguments[0], arguments[1], func(index int) {
		leaving[index].exchange(0)
		leaving[index].close()
	})
	return commands.Reply{"count": 2 * len(leaving)}
}

func main() {
	library, serverURL, origin, key, secret = protocols[os.Args[1]], os.Args[2], os.Args[3], os.Args[4], os.Args[5]
	debug.SetGCPercent(400) // the clients have one core, and memory to spare
	commands.Serve(map[string]func([]int) commands.Reply{"pairs": pairs, "stay": stay, "leave": leave})
}
