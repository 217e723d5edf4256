// Participant with release 2.3.0 of LiveKit's Go SDK, which ignores fast_publish: it opens its publisher connection only when
// it sends something. Commands and answers are those of ../go/main.go.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"sync"

	lksdk "github.com/livekit/server-sdk-go/v2"
)

type listener struct {
	room     *lksdk.Room
	lock     sync.Mutex
	messages []string
}

func (l *listener) run(command []any) (result any, err error) {
	switch command[0] {
	case "join":
		callback := &lksdk.RoomCallback{ParticipantCallback: lksdk.ParticipantCallback{OnDataPacket: l.receive}}
		l.room, err = lksdk.ConnectToRoomWithToken(command[1].(string), command[2].(string), callback)
		return nil, err
	case "say":
		packet := lksdk.UserData([]byte(command[1].(string)))
		return nil, l.room.LocalParticipant.PublishDataPacket(packet, lksdk.WithDataPublishReliable(true))
	case "state":
		l.lock.Lock()
		defer l.lock.Unlock()
		return map[string]any{"messages": l.messages}, nil
	}
	return nil, fmt.Errorf("unknown command %q", command[0])
}

func (l *listener) receive(packet lksdk.DataPacket, _ lksdk.DataReceiveParams) {
	l.lock.Lock()
	defer l.lock.Unlock()
	l.messages = append(l.messages, string(packet.ToProto().GetUser().GetPayload()))
}

func main() {
	l := &listener{}
	commands, answers := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var command []any
		if commands.Decode(&command) != nil {
			return
		}
		result, err := l.run(command)
		answer := map[string]any{"result": result}
		if err != nil {
			answer = map[string]any{"error": err.Error()}
		}
		if answers.Encode(answer) != nil {
			return
		}
	}
}
