// Cameras and shared screens with LiveKit's Go SDK, at a node or at LiveKit's server: cameras URL KEY SECRET ROOM
//
// The first line of stdin is a JSON list of videos, each of which gets a participant of its own. The program prints "ready" when
// all videos are published, and leaves the room when stdin ends.
//
// Nothing is encoded: each frame is a tiny VP8 picture, padded to the size that a real encoder would produce. Like a browser, a
// publisher paces its packets, and answers a request for a key frame in all layers.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/livekit/protocol/livekit"
	"github.com/livekit/protocol/logger"
	lksdk "github.com/livekit/server-sdk-go/v2"
	"github.com/pion/rtcp"
	"github.com/pion/rtp"
	"github.com/pion/webrtc/v4"

	"palaver/clients/commands"
)

const (
	maxPayloadBytes = 1140
	// minKeyFrameInterval is libwebrtc's limit on requested key frames.
	minKeyFrameInterval = 300 * time.Millisecond
	// pacingBitrate is about 2.5 times the bitrate of a camera's three layers, as in libwebrtc.
	pacingBitrate = 6e6
	pacingBurst   = 10 * time.Millisecond
)

// temporalPattern is the temporal layer of successive frames of a camera (L1T3).
var temporalPattern = []int{0, 2, 1, 2}

// temporalWeights is the size of a frame relative to the average, by temporal layer.
var temporalWeights = []float64{1.6, 0.8, 0.8}

// layer is a simulcast layer. Height and Kbit are what the publisher announces.
type layer struct {
	Height, Kbit              int
	FrameBytes, KeyFrameBytes int
	KeyPicture, DeltaPicture  []byte

	track    *lksdk.LocalTrack
	sequence uint16
	// excessBytes is the part of the last key frame that later frames have not saved yet.
	excessBytes int
}

// video is a camera, or a shared screen if it has slides.
type video struct {
	Name      string
	FrameRate int
	// FramesPerSlide is the distance between the frames that are as large as a key frame.
	FramesPerSlide int
	Layers         []*layer

	needsKeyFrame atomic.Bool
}

// frame is what the layers of one picture have in common.
type frame struct {
	number, baseNumber, temporal int
	isKey, isSlide, isSync       bool
	timestamp                    uint32
	weight                       float64
}

type queuedPacket struct {
	track  *lksdk.LocalTrack
	packet *rtp.Packet
}

func (v *video) handleRTCP(packet rtcp.Packet) {
	switch packet.(type) {
	case *rtcp.PictureLossIndication, *rtcp.FullIntraRequest:
		v.needsKeyFrame.Store(true)
	}
}

func (v *video) publish(room *lksdk.Room) {
	var tracks []*lksdk.LocalTrack
	options := &lksdk.TrackPublicationOptions{Name: v.Name, Source: livekit.TrackSource_CAMERA}
	if v.FramesPerSlide > 0 {
		options.Source = livekit.TrackSource_SCREEN_SHARE
	}
	var err error
	for quality, l := range v.Layers {
		options.VideoWidth, options.VideoHeight = l.Height*16/9, l.Height
		trackOptions := []lksdk.LocalTrackOptions{lksdk.WithRTCPHandler(v.handleRTCP)}
		if len(v.Layers) > 1 {
			trackOptions = append(trackOptions, lksdk.WithSimulcast(v.Name, &livekit.VideoLayer{
				Quality: livekit.VideoQuality(quality),
				Width:   uint32(options.VideoWidth),
				Height:  uint32(l.Height),
				Bitrate: uint32(l.Kbit * 1000),
			}))
		}
		l.track, err = lksdk.NewLocalTrack(webrtc.RTPCodecCapability{MimeType: webrtc.MimeTypeVP8, ClockRate: 90000}, trackOptions...)
		commands.Check(err)
		tracks = append(tracks, l.track)
	}
	if len(tracks) > 1 {
		_, err = room.LocalParticipant.PublishSimulcastTrack(tracks, options)
	} else {
		_, err = room.LocalParticipant.PublishTrack(tracks[0], options)
	}
	commands.Check(err)
}

// produce queues the packets of all layers at the frame rate, forever.
func (v *video) produce(queue chan<- queuedPacket) {
	began, random := time.Now(), rand.New(rand.NewSource(1))
	var lastKeyFrame time.Time
	var f frame
	sinceKeyFrame := 0
	for now := range time.Tick(time.Second / time.Duration(v.FrameRate)) {
		f.number++
		f.timestamp = uint32(now.Sub(began).Seconds() * 90000)
		// The SDK drops frames until the track is bound, so the first second has several key frames.
		f.isKey = now.Sub(lastKeyFrame) > minKeyFrameInterval && (v.needsKeyFrame.Swap(false) || now.Sub(began) < time.Second)
		if f.isKey {
			lastKeyFrame, sinceKeyFrame = now, 0
		}
		if v.FramesPerSlide > 0 {
			f.isSlide, f.isSync, f.weight = f.number%v.FramesPerSlide == 0, f.isKey, 1
		} else {
			f.temporal = temporalPattern[sinceKeyFrame%len(temporalPattern)]
			f.isSync = f.isKey || sinceKeyFrame%8 == 1 || sinceKeyFrame%8 == 2
			f.weight = temporalWeights[f.temporal] * (0.75 + random.Float64()/2)
		}
		if f.temporal == 0 {
			f.baseNumber++
		}
		sinceKeyFrame++
		for _, l := range v.Layers {
			l.packetize(f, l.pad(f), queue)
		}
	}
}

// pad returns the bytes of a frame. A decoder ignores the zeros after the picture.
func (l *layer) pad(f frame) []byte {
	size, picture := int(f.weight*float64(l.FrameBytes)), l.DeltaPicture
	switch {
	case f.isKey:
		size, picture, l.excessBytes = l.KeyFrameBytes, l.KeyPicture, l.KeyFrameBytes-size
	case f.isSlide:
		size = l.KeyFrameBytes
	default:
		saved := min(l.excessBytes, size/3)
		size, l.excessBytes = size-saved, l.excessBytes-saved
	}
	padded := make([]byte, max(size, len(picture)))
	copy(padded, picture)
	return padded
}

// packetize queues a frame as packets of equal size, with picture ID, TL0PICIDX and temporal layer (RFC 7741 § 4.2).
func (l *layer) packetize(f frame, data []byte, queue chan<- queuedPacket) {
	count := (len(data) + maxPayloadBytes - 1) / maxPayloadBytes
	for index := range count {
		descriptor := []byte{0x80, 0xe0, 0x80 | byte(f.number>>8), byte(f.number), byte(f.baseNumber), byte(f.temporal << 6)}
		if index == 0 {
			descriptor[0] |= 0x10
		}
		if f.isSync {
			descriptor[5] |= 0x20
		}
		l.sequence++
		queue <- queuedPacket{l.track, &rtp.Packet{
			Header:  rtp.Header{Version: 2, Marker: index == count-1, SequenceNumber: l.sequence, Timestamp: f.timestamp},
			Payload: append(descriptor, data[len(data)*index/count:len(data)*(index+1)/count]...),
		}}
	}
}

// pace sends the queued packets at pacingBitrate.
func pace(queue <-chan queuedPacket) {
	var due time.Time
	for queued := range queue {
		if wait := time.Until(due); wait < 0 {
			due = time.Now()
		} else if wait > pacingBurst {
			time.Sleep(wait)
		}
		due = due.Add(time.Duration(len(queued.packet.Payload)) * 8 * time.Second / pacingBitrate)
		// A packet that cannot be written is missed by the viewer, which the benchmark notices.
		queued.track.WriteRTP(queued.packet, nil)
	}
}

func main() {
	debug.SetGCPercent(400)
	lksdk.SetLogger(logger.GetDiscardLogger())
	var videos []*video
	commands.Check(json.NewDecoder(os.Stdin).Decode(&videos))
	rooms := make([]*lksdk.Room, len(videos))
	var group sync.WaitGroup
	for index, v := range videos {
		time.Sleep(37 * time.Millisecond) // real cameras do not send their frames at the same instant
		group.Go(func() {
			info := lksdk.ConnectInfo{APIKey: os.Args[2], APISecret: os.Args[3], RoomName: os.Args[4], ParticipantIdentity: fmt.Sprint(v.Name, "-", index)}
			room, err := lksdk.ConnectToRoom(os.Args[1], info, &lksdk.RoomCallback{}, lksdk.WithAutoSubscribe(false))
			commands.Check(err)
			rooms[index] = room
			v.publish(room)
			queue := make(chan queuedPacket, 4096)
			go v.produce(queue)
			go pace(queue)
		})
	}
	group.Wait()
	fmt.Println("ready")
	io.Copy(io.Discard, os.Stdin)
	for _, room := range rooms {
		group.Go(room.Disconnect)
	}
	group.Wait()
}
