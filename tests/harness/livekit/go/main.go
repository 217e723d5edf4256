// Participant with LiveKit's Go SDK, which takes commands from stdin as JSON lines: [name, …arguments].
//
// Most commands are also those of ../python_sdk.py. The SDK has no encoders, so the program publishes the files
// in its arguments: first Opus in Ogg, then VP8 in IVF with 90 and with 180 lines.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"sync"

	"github.com/livekit/protocol/livekit"
	lksdk "github.com/livekit/server-sdk-go/v2"
	"github.com/pion/webrtc/v4"
)

type joinOptions struct {
	SinglePeerConnection bool
	// SpeakAtJoin puts the microphone into the join request, which needs a single peer connection.
	SpeakAtJoin bool
	// Greeting is a reliable message that is sent as soon as the SDK has connected.
	Greeting string
}

type participant struct {
	audioFile, videoFile, largeVideoFile string
	room                                 *lksdk.Room
	// filming is closed when the simulcast camera may send its frames.
	filming chan struct{}

	lock sync.Mutex
	// received is the number of RTP packets by identity and kind of media.
	received map[string]int
	// log has the events of the connection and of received tracks, in order.
	log []string
	// messages has the payloads of the received data packets, in order.
	messages []string
}

func (p *participant) run(name string, arguments []json.RawMessage) (any, error) {
	switch name {
	case "join":
		var url, token string
		var options joinOptions
		for index, target := range []any{&url, &token, &options} {
			if err := json.Unmarshal(arguments[index], target); err != nil {
				return nil, err
			}
		}
		return nil, p.join(url, token, options)
	case "speak":
		return nil, p.publish(p.audioFile, livekit.TrackSource_MICROPHONE)
	case "publish":
		if err := p.publish(p.videoFile, livekit.TrackSource_CAMERA); err != nil {
			return nil, err
		}
		return nil, p.publish(p.audioFile, livekit.TrackSource_MICROPHONE)
	case "simulcast":
		return nil, p.publishSimulcast()
	case "film":
		close(p.filming)
		return nil, nil
	case "say":
		var text string
		if err := json.Unmarshal(arguments[0], &text); err != nil {
			return nil, err
		}
		return nil, p.say(text)
	case "resume":
		p.room.Simulate(lksdk.SimulateSignalReconnect)
		return nil, nil
	case "state":
		p.lock.Lock()
		defer p.lock.Unlock()
		return map[string]any{"room": p.room.Name(), "received": maps.Clone(p.received), "log": p.log, "messages": p.messages}, nil
	}
	return nil, fmt.Errorf("unknown command %q", name)
}

func (p *participant) join(url, token string, options joinOptions) (err error) {
	var connectOptions []lksdk.ConnectOption
	if options.SinglePeerConnection {
		connectOptions = append(connectOptions, lksdk.WithSinglePeerConnection())
	}
	if options.SpeakAtJoin {
		track, err := lksdk.NewLocalFileTrack(p.audioFile)
		if err != nil {
			return err
		}
		microphone := &lksdk.TrackPublicationOptions{Source: livekit.TrackSource_MICROPHONE}
		connectOptions = append(connectOptions, lksdk.WithTrack(track, microphone))
	}
	callback := &lksdk.RoomCallback{ParticipantCallback: lksdk.ParticipantCallback{OnTrackSubscribed: p.count}}
	callback.OnDataPacket = p.receive
	callback.OnReconnected = func() { p.note("reconnected") }
	callback.OnRoomMoved = func(string, string) { p.note("moved") }
	p.room, err = lksdk.ConnectToRoomWithToken(url, token, callback, connectOptions...)
	if err != nil || options.Greeting == "" {
		return err
	}
	return p.say(options.Greeting)
}

func (p *participant) say(text string) error {
	return p.room.LocalParticipant.PublishDataPacket(lksdk.UserData([]byte(text)), lksdk.WithDataPublishReliable(true))
}

func (p *participant) receive(packet lksdk.DataPacket, _ lksdk.DataReceiveParams) {
	p.lock.Lock()
	defer p.lock.Unlock()
	p.messages = append(p.messages, string(packet.ToProto().GetUser().GetPayload()))
}

func (p *participant) publish(file string, source livekit.TrackSource) error {
	track, err := lksdk.NewLocalFileTrack(file)
	if err != nil {
		return err
	}
	_, err = p.room.LocalParticipant.PublishTrack(track, &lksdk.TrackPublicationOptions{Source: source})
	return err
}

// publishSimulcast publishes a camera with two layers, which sends no frames before the command "film".
func (p *participant) publishSimulcast() error {
	p.filming = make(chan struct{})
	files := []string{p.videoFile, p.largeVideoFile}
	var tracks []*lksdk.LocalTrack
	for index, layer := range []*livekit.VideoLayer{
		{Quality: livekit.VideoQuality_LOW, Width: 160, Height: 90},
		{Quality: livekit.VideoQuality_MEDIUM, Width: 320, Height: 180},
	} {
		data, err := os.ReadFile(files[index])
		if err != nil {
			return err
		}
		reader, writer := io.Pipe()
		go func() {
			const headerBytes = 32 // the SDK reads the header of IVF during the negotiation
			writer.Write(data[:headerBytes])
			<-p.filming
			writer.Write(data[headerBytes:])
		}()
		simulcast := lksdk.ReaderTrackWithSampleOptions(lksdk.WithSimulcast("camera", layer))
		track, err := lksdk.NewLocalReaderTrack(reader, webrtc.MimeTypeVP8, simulcast)
		if err != nil {
			return err
		}
		tracks = append(tracks, track)
	}
	camera := &lksdk.TrackPublicationOptions{Source: livekit.TrackSource_CAMERA}
	_, err := p.room.LocalParticipant.PublishSimulcastTrack(tracks, camera)
	return err
}

func (p *participant) note(event string) {
	p.lock.Lock()
	defer p.lock.Unlock()
	p.log = append(p.log, event)
}

func (p *participant) count(track *webrtc.TrackRemote, _ *lksdk.RemoteTrackPublication, sender *lksdk.RemoteParticipant) {
	key := sender.Identity() + " " + track.Kind().String()
	p.note("subscribed " + key + " " + track.Codec().MimeType)
	go func() {
		for {
			if _, _, err := track.ReadRTP(); err != nil {
				p.note("ended " + key)
				return
			}
			p.lock.Lock()
			p.received[key]++
			p.lock.Unlock()
		}
	}()
}

func main() {
	p := &participant{audioFile: os.Args[1], videoFile: os.Args[2], largeVideoFile: os.Args[3], received: map[string]int{}}
	commands, answers := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var command []json.RawMessage
		var name string
		if commands.Decode(&command) != nil || json.Unmarshal(command[0], &name) != nil {
			return
		}
		result, err := p.run(name, command[1:])
		answer := map[string]any{"result": result}
		if err != nil {
			answer = map[string]any{"error": err.Error()}
		}
		if answers.Encode(answer) != nil {
			return
		}
	}
}
