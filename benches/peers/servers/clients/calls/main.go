// Video calls with LiveKit's Go SDK and its defaults, at a node or at LiveKit's server: calls URL KEY SECRET
//
//	join CALLS SIZE RATE PAUSE   lets RATE people a second join and publish, and waits until everybody receives all tracks;
//	                             until `play`, a track sends a frame only every PAUSE milliseconds;
//	                             CALLS further numbers, if given, name the rooms: 7 stands for room-7
//	play MILLISECONDS            sends all frames for a time and then none, and counts the packets that arrive
//	leave                        ends all calls
package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"
	"github.com/livekit/protocol/logger"
	lksdk "github.com/livekit/server-sdk-go/v2"
	"github.com/pion/webrtc/v4"
	"github.com/pion/webrtc/v4/pkg/media"

	"palaver/clients/commands"
)

// minArrivedPercent is the share of the packets below which `play` fails.
const minArrivedPercent = 98

// source is a microphone or a camera that repeats one frame.
type source struct {
	codec    webrtc.RTPCodecCapability
	frame    []byte
	interval time.Duration
	// packets is the number of RTP packets of a frame.
	packets int64
}

// keyFrameHeader begins a VP8 key frame of 640 × 360 pixels (RFC 6386 § 9.1).
var keyFrameHeader = []byte{0x10, 0x02, 0x00, 0x9d, 0x01, 0x2a, 0x80, 0x02, 0x68, 0x01}

var sources = []source{
	{webrtc.RTPCodecCapability{MimeType: webrtc.MimeTypeOpus, ClockRate: 48000, Channels: 2}, make([]byte, 80), 20 * time.Millisecond, 1},
	{webrtc.RTPCodecCapability{MimeType: webrtc.MimeTypeVP8, ClockRate: 90000}, append(keyFrameHeader, make([]byte, 2200)...), 40 * time.Millisecond, 2},
}

var (
	url, key, secret = os.Args[1], os.Args[2], os.Args[3]

	people              []*lksdk.Room
	callCount, callSize int
	stopSending         context.CancelFunc
	isPlaying           atomic.Bool

	tracks, sentPackets, receivedPackets, signalingBytes atomic.Int64
)

// countingConn is a signaling connection that counts the bytes that it receives.
type countingConn struct{ net.Conn }

func (c countingConn) Read(buffer []byte) (int, error) {
	count, err := c.Conn.Read(buffer)
	signalingBytes.Add(int64(count))
	return count, err
}

func dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return countingConn{conn}, nil
}

func (s source) publish(ctx context.Context, room *lksdk.Room, pause time.Duration) {
	track, err := lksdk.NewLocalSampleTrack(s.codec)
	commands.Check(err)
	_, err = room.LocalParticipant.PublishTrack(track, &lksdk.TrackPublicationOptions{VideoWidth: 640, VideoHeight: 360})
	commands.Check(err)
	go func() {
		last := time.Now()
		for now := range time.Tick(s.interval) {
			if ctx.Err() != nil {
				return
			}
			if elapsed := now.Sub(last); isPlaying.Load() || elapsed >= pause {
				last = now
				// A frame that cannot be written is missed by the receivers, which `play` notices.
				track.WriteSample(media.Sample{Data: s.frame, Duration: elapsed}, nil)
				sentPackets.Add(s.packets)
			}
		}
	}()
}

// receive counts the packets of a track. The SDK reports a track when its first packet arrives.
func receive(track *webrtc.TrackRemote, _ *lksdk.RemoteTrackPublication, _ *lksdk.RemoteParticipant) {
	tracks.Add(1)
	go func() {
		for {
			packet, _, err := track.ReadRTP()
			if err != nil {
				return
			}
			if len(packet.Payload) > 0 { // not padding
				receivedPackets.Add(1)
			}
		}
	}()
}

func join(arguments []int) commands.Reply {
	calls, size, rate, pause := arguments[0], arguments[1], arguments[2], time.Duration(arguments[3])*time.Millisecond
	ctx, cancel := context.WithCancel(context.Background())
	people, callSize, stopSending = make([]*lksdk.Room, calls*size), size, cancel
	tracks.Store(0)
	signalingBytes.Store(0)
	connectSeconds, began := make([]float64, len(people)), time.Now()
	var joining sync.WaitGroup
	for index := range people {
		commands.Pace(began, index, rate)
		number := callCount + index/size
		if numbers := arguments[4:]; len(numbers) > 0 {
			number = numbers[index/size]
		}
		call := fmt.Sprint("room-", number)
		info := lksdk.ConnectInfo{APIKey: key, APISecret: secret, RoomName: call, ParticipantIdentity: fmt.Sprint(call, "-person-", index)}
		joining.Go(func() {
			asked := time.Now()
			callbacks := lksdk.RoomCallback{ParticipantCallback: lksdk.ParticipantCallback{OnTrackSubscribed: receive}}
			room, err := lksdk.ConnectToRoom(url, info, &callbacks)
			commands.Check(err)
			people[index], connectSeconds[index] = room, time.Since(asked).Seconds()
			for _, source := range sources {
				source.publish(ctx, room, pause)
			}
		})
	}
	joining.Wait()
	callCount += calls
	commands.Await("tracks", len(people)*(size-1)*len(sources), tracks.Load)
	return commands.Reply{"count": len(people), "connectSeconds": connectSeconds, "signalingBytes": signalingBytes.Load()}
}

func play(arguments []int) commands.Reply {
	sentPackets.Store(0)
	receivedPackets.Store(0)
	isPlaying.Store(true)
	time.Sleep(time.Duration(arguments[0]) * time.Millisecond)
	stopSending() // later frames would make up for lost ones
	isPlaying.Store(false)
	time.Sleep(100 * time.Millisecond) // for the packets that are under way
	expected := int(sentPackets.Load()) * (callSize - 1)
	commands.Await("required packets", expected*minArrivedPercent/100, receivedPackets.Load)
	return commands.Reply{"count": receivedPackets.Load()}
}

func leave([]int) commands.Reply {
	stopSending()
	var leaving sync.WaitGroup
	for _, room := range people {
		leaving.Go(room.Disconnect)
	}
	leaving.Wait()
	return commands.Reply{"count": len(people)}
}

func main() {
	debug.SetGCPercent(400) // the clients have one core, and memory to spare
	lksdk.SetLogger(logger.GetDiscardLogger())
	websocket.DefaultDialer.NetDialContext = dial // the SDK uses this dialer
	// The benchmark has issued the server's certificate itself.
	websocket.DefaultDialer.TLSClientConfig = &tls.Config{InsecureSkipVerify: true}
	commands.Serve(map[string]func([]int) commands.Reply{"join": join, "play": play, "leave": leave})
}
