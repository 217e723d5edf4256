// Plain peer with Pion, which trickles its candidates. See ../__init__.py for the arguments and the output.
//
// Pion has no encoders, so two further arguments name the files to send: Opus in Ogg, and VP8 in IVF.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"sync"
	"time"

	"github.com/gorilla/websocket"
	"github.com/pion/webrtc/v4"
	"github.com/pion/webrtc/v4/pkg/media"
	"github.com/pion/webrtc/v4/pkg/media/ivfreader"
	"github.com/pion/webrtc/v4/pkg/media/oggreader"
)

type params = map[string]any

type message struct {
	Method string
	Error  json.RawMessage
	Result struct{ Peers []struct{ Peer string } }
	Params struct {
		From, Transport, SDP, Message string
		Generation                    int
		Candidates                    []webrtc.ICECandidateInit
	}
}

// signaling is a session in the room, with the address of one peer-to-peer connection.
type signaling struct {
	sync.Mutex
	socket          *websocket.Conn
	transport, peer string
	generation, id  int
}

var fingerprint = regexp.MustCompile(`a=fingerprint:.*`)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func (s *signaling) request(method string, fields params) {
	s.id++
	check(s.socket.WriteJSON(params{"jsonrpc": "2.0", "id": s.id, "method": method, "params": fields}))
}

// send sends a request about the connection's current generation. The caller holds the lock.
func (s *signaling) send(method string, fields params) {
	fields["transport"], fields["to"], fields["generation"] = s.transport, s.peer, s.generation
	s.request(method, fields)
}

func (s *signaling) receive() (next message) {
	check(s.socket.ReadJSON(&next))
	if next.Error != nil || next.Method == "transportRejected" {
		fmt.Println(string(next.Error), next.Params.Message)
	}
	return next
}

// stream sends the samples that `next` returns to a new track, one in each interval.
func stream(mimeType, id string, interval time.Duration, next func() []byte) webrtc.TrackLocal {
	track := must(webrtc.NewTrackLocalStaticSample(webrtc.RTPCodecCapability{MimeType: mimeType}, id, "pion"))
	go func() {
		for range time.Tick(interval) {
			_ = track.WriteSample(media.Sample{Data: next(), Duration: interval}) // the connection may have closed
		}
	}()
	return track
}

func tracksOf(audioFile, videoFile string) []webrtc.TrackLocal {
	ogg, _, err := oggreader.NewWith(must(os.Open(audioFile)))
	check(err)
	ivf, _, err := ivfreader.NewWith(must(os.Open(videoFile)))
	check(err)
	return []webrtc.TrackLocal{
		stream(webrtc.MimeTypeOpus, "audio", 20*time.Millisecond, func() []byte { page, _, _ := ogg.ParseNextPage(); return page }),
		stream(webrtc.MimeTypeVP8, "video", 200*time.Millisecond, func() []byte { frame, _, _ := ivf.ParseNextFrame(); return frame }),
	}
}

func play(track *webrtc.TrackRemote, _ *webrtc.RTPReceiver) {
	for packets := 1; ; packets++ {
		if _, _, err := track.ReadRTP(); err != nil {
			return
		}
		if packets == 20 {
			fmt.Println(track.Kind())
		}
	}
}

func newConnection(s *signaling, tracks []webrtc.TrackLocal) *webrtc.PeerConnection {
	connection := must(webrtc.NewPeerConnection(webrtc.Configuration{}))
	for _, track := range tracks {
		must(connection.AddTrack(track))
	}
	connection.OnTrack(play)
	connection.OnICECandidate(func(candidate *webrtc.ICECandidate) {
		s.Lock()
		defer s.Unlock()
		if candidate != nil {
			s.send("iceCandidate", params{"candidates": []any{candidate.ToJSON()}})
		}
	})
	return connection
}

func main() {
	url, room, token, role := os.Args[1], os.Args[2], os.Args[3], os.Args[4]
	socket, _, err := (&websocket.Dialer{}).Dial(url, nil)
	check(err)
	s := &signaling{socket: socket, transport: "p2p"}
	s.request("join", params{"room": room, "token": token, "call": "p2p"})
	joined := s.receive().Result
	fmt.Println("joined")
	tracks := tracksOf(os.Args[5], os.Args[6])
	connection := newConnection(s, tracks)
	if role == "call" {
		s.peer, s.generation = joined.Peers[0].Peer, 1
		offer := must(connection.CreateOffer(nil))
		s.send("sdpOffer", params{"direction": "p2p", "sdp": offer.SDP})
		check(connection.SetLocalDescription(offer))
	}
	for {
		next := s.receive()
		switch event := next.Params; next.Method {
		case "transportOffer":
			previous := connection.RemoteDescription()
			isReplaced := previous != nil && fingerprint.FindString(previous.SDP) != fingerprint.FindString(event.SDP)
			if isReplaced || connection.SignalingState() != webrtc.SignalingStateStable {
				check(connection.Close())
				connection = newConnection(s, tracks)
			}
			check(connection.SetRemoteDescription(webrtc.SessionDescription{Type: webrtc.SDPTypeOffer, SDP: event.SDP}))
			answer := must(connection.CreateAnswer(nil))
			s.Lock()
			s.transport, s.peer, s.generation = event.Transport, event.From, event.Generation
			s.send("sdpAnswer", params{"sdp": answer.SDP})
			s.Unlock()
			check(connection.SetLocalDescription(answer))
		case "transportAnswer":
			if event.Generation == s.generation {
				check(connection.SetRemoteDescription(webrtc.SessionDescription{Type: webrtc.SDPTypeAnswer, SDP: event.SDP}))
			}
		case "transportIce":
			for _, candidate := range event.Candidates {
				check(connection.AddICECandidate(candidate))
			}
		}
	}
}
