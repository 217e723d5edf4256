// A browser as a server sees it: its address, request headers, socket, session descriptions and ICE candidates.

package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"

	"palaver/clients/commands"
)

// description is Chromium's SDP for one data channel, as a format of session id, ufrag, password, fingerprint and DTLS role.
var description = strings.ReplaceAll(`v=0
o=- %d 2 IN IP4 127.0.0.1
s=-
t=0 0
a=group:BUNDLE 0
a=extmap-allow-mixed
a=msid-semantic: WMS
m=application 9 UDP/DTLS/SCTP webrtc-datachannel
c=IN IP4 0.0.0.0
a=ice-ufrag:%s
a=ice-pwd:%s
a=ice-options:trickle
a=fingerprint:sha-256 %s
a=setup:%s
a=mid:0
a=sctp-port:5000
a=max-message-size:262144
`, "\n", "\r\n")

var peerCount atomic.Uint32

type peer struct {
	id, ufrag string
	pair      *pair
	// dialer has an address in 127.0.0.0/8 that no other peer uses, because a node's limits count by address.
	dialer  net.Dialer
	socket  *websocket.Conn
	writing sync.Mutex
	// fetching is the connection of an HTTP request, which a browser keeps for further ones.
	fetching net.Conn
	// inbox has the received messages except for y-webrtc's pongs, and is closed after the socket.
	inbox    chan []byte
	pongs    chan struct{}
	leaving  chan struct{}
	requests int
}

func newPeer(p *pair) *peer {
	number := peerCount.Add(1)
	address := &net.TCPAddr{IP: net.IPv4(127, 1+byte(number>>16)%254, byte(number>>8), byte(number))}
	return &peer{
		id: randomUUID(), ufrag: randomText(4), pair: p,
		dialer: net.Dialer{LocalAddr: address, Timeout: commands.Timeout, KeepAlive: -1},
		inbox:  make(chan []byte, 16), pongs: make(chan struct{}, 1), leaving: make(chan struct{}),
	}
}

// browserHeader returns the headers of all of Chromium's requests, with further ones.
func browserHeader(header http.Header) http.Header {
	header.Set("User-Agent", "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/156.0.0.0 Safari/537.36")
	header.Set("Origin", origin)
	header.Set("Accept-Encoding", "gzip, deflate, br, zstd")
	header.Set("Accept-Language", "en-US,en;q=0.9")
	return header
}

// fetch returns the body of a page's request to another origin.
func (p *peer) fetch(url string) string {
	request, err := http.NewRequest(http.MethodGet, url, nil)
	commands.Check(err)
	request.Header = browserHeader(http.Header{
		"Connection": {"keep-alive"}, "Accept": {"*/*"}, "Referer": {origin + "/"},
		"sec-ch-ua":        {`"Chromium";v="156", "Not_A Brand";v="24"`},
		"sec-ch-ua-mobile": {"?0"}, "sec-ch-ua-platform": {`"Linux"`},
		"Sec-Fetch-Site": {"cross-site"}, "Sec-Fetch-Mode": {"cors"}, "Sec-Fetch-Dest": {"empty"},
	})
	p.fetching, err = p.dialer.Dial("tcp", request.Host)
	commands.Check(err)
	commands.Check(p.fetching.SetDeadline(time.Now().Add(commands.Timeout)))
	commands.Check(request.Write(p.fetching))
	response, err := http.ReadResponse(bufio.NewReader(p.fetching), request)
	commands.Check(err)
	body, err := io.ReadAll(response.Body)
	commands.Check(err)
	allowed := response.Header.Get("Access-Control-Allow-Origin")
	if response.StatusCode != http.StatusOK || (allowed != origin && allowed != "*") {
		commands.Fail("GET %s got %s for the origin %q: %q", request.URL.Path, response.Status, allowed, body)
	}
	return string(body)
}

func (p *peer) dial(url string, subprotocols ...string) {
	dialer := websocket.Dialer{NetDialContext: p.dialer.DialContext, HandshakeTimeout: commands.Timeout, Subprotocols: subprotocols}
	// None of the servers accepts the offer of compression, which every browser makes.
	socket, response, err := dialer.Dial(url, browserHeader(http.Header{
		"Pragma": {"no-cache"}, "Cache-Control": {"no-cache"},
		"Sec-WebSocket-Extensions": {"permessage-deflate; client_max_window_bits"},
	}))
	if err != nil && response != nil {
		body, _ := io.ReadAll(response.Body)
		commands.Fail("the handshake of %s got %s: %q", url, response.Status, body)
	}
	commands.Check(err)
	p.socket = socket
	go p.read()
}

// read passes on messages and answers pings until the server has closed the connection, which RFC 6455 § 7.1.1 leaves to it.
func (p *peer) read() {
	for {
		_, message, err := p.socket.ReadMessage()
		switch {
		case err == nil && string(message) == yWebRTCPong:
			p.pongs <- struct{}{}
		case err == nil:
			p.inbox <- message
		case !p.isLeaving():
			commands.Fail("%s was disconnected: %v", p.id, err)
		default:
			io.Copy(io.Discard, p.socket.NetConn())
			p.socket.Close()
			close(p.inbox)
			return
		}
	}
}

func (p *peer) send(format string, values ...any) {
	p.writing.Lock()
	defer p.writing.Unlock()
	// A heartbeat may come after the peer has begun to close the socket.
	if err := p.socket.WriteMessage(websocket.TextMessage, fmt.Appendf(nil, format, values...)); err != websocket.ErrCloseSent {
		commands.Check(err)
	}
}

// next returns the next message, or false after the end of the connection. The error of a timeout names the awaited thing.
func (p *peer) next(awaited string) ([]byte, bool) {
	select {
	case message, isOpen := <-p.inbox:
		return message, isOpen
	case <-time.After(commands.Timeout):
		commands.Fail("%s did not receive %s", p.id, awaited)
		return nil, false
	}
}

// receive decodes the next message, and also returns its text.
func (p *peer) receive(awaited string, decoded any) []byte {
	message, isOpen := p.next(awaited)
	if !isOpen {
		commands.Fail("%s was disconnected before %s", p.id, awaited)
	}
	commands.Check(json.Unmarshal(message, decoded))
	return message
}

func (p *peer) close() {
	// An error means that the server has already begun to close the socket.
	p.socket.WriteControl(websocket.CloseMessage, nil, time.Time{})
	for isOpen := true; isOpen; {
		_, isOpen = p.next("the end of the connection")
	}
	if p.fetching != nil {
		p.fetching.Close()
	}
}

func (p *peer) isLeaving() bool {
	select {
	case <-p.leaving:
		return true
	default:
		return false
	}
}

// staysFor waits, and returns false if the peer leaves first.
func (p *peer) staysFor(duration time.Duration) bool {
	select {
	case <-time.After(duration):
		return true
	case <-p.leaving:
		return false
	}
}

// sdp returns a new offer or answer.
func (p *peer) sdp(kind string) string {
	fingerprint := strings.ReplaceAll(fmt.Sprintf("% X", randomText(32)), " ", ":")
	role := map[string]string{"offer": "actpass", "answer": "active"}[kind]
	return fmt.Sprintf(description, rand.Int64(), p.ufrag, randomText(24), fingerprint, role)
}

// candidate returns a new ICE candidate. Half of a peer's candidates have names of mDNS, and the others are from STUN.
func (p *peer) candidate(index int) string {
	address := fmt.Sprintf("2113937151 %s.local %d typ host", randomUUID(), 32768+rand.N(28000))
	if index >= candidatesPerPeer/2 {
		address = fmt.Sprintf("1677729535 203.0.113.%d %d typ srflx raddr 0.0.0.0 rport 0", 1+rand.N(254), 32768+rand.N(28000))
	}
	return fmt.Sprintf("candidate:%d 1 udp %s generation 0 ufrag %s network-cost 999", rand.Uint32(), address, p.ufrag)
}

// candidateJSON returns an RTCIceCandidate as JSON.
func (p *peer) candidateJSON(line string) string {
	return fmt.Sprintf(`{"candidate":%q,"sdpMid":"0","sdpMLineIndex":0,"usernameFragment":%q}`, line, p.ufrag)
}

func randomText(length int) string {
	const alphabet = "0123456789abcdefghijklmnopqrstuvwxyz"
	text := make([]byte, length)
	for index := range text {
		text[index] = alphabet[rand.N(len(alphabet))]
	}
	return string(text)
}

func randomUUID() string {
	return fmt.Sprintf("%08x-%04x-4%03x-%04x-%012x", rand.Uint32(), rand.N(1<<16), rand.N(1<<12), 0x8000|rand.N(1<<14), rand.Int64N(1<<48))
}
