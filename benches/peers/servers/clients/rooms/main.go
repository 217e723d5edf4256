// Clients that do the same signaling with TLS at a node or at Centrifugo.
//
//	rooms [-random] [-keepalives] [-offer SDP -answer SDP] palaver|centrifugo URL[,URL…] KEY SECRET
//
// The rooms get the URLs in turn, which is how a load balancer's hash spreads many rooms. With -random, each person selects any URL.
//
//	join ROOMS SIZE IN_FLIGHT    fills new rooms, while IN_FLIGHT people at a time wait for their admission;
//	                             ROOMS further numbers, if given, name the rooms: 7 stands for room-7
//	call ROOMS SIZE IN_FLIGHT    as join, and each newcomer negotiates a peer-to-peer connection with everybody in the room
//	send MILLISECONDS RATE       sends RATE messages a second to the rooms
//	talk MILLISECONDS IN_FLIGHT  keeps IN_FLIGHT messages unanswered, and measures how many the server delivers
//	stay                         lets the people of all calls speak in turns and watch their connections, and replies at once
//	stop                         ends stay, and checks that its work has arrived
//	leave ROOMS RATE             empties the oldest rooms, with RATE people a second; a further number limits the leaves in flight
//
// Each reply has the count of joins, calls, messages, people, changes of speakers or leaves. The replies to join and talk also have
// the p99 of the delays, and the reply to stop has the p99 of the silences on a socket.
package main

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"

	"palaver/clients/commands"
)

const (
	// lanes is the number of groups of rooms that share the messages in flight evenly. A common window would fill with the messages
	// of the slowest process and leave the others idle. With three or four processes, all rooms of a lane are at the same one.
	lanes = 12
	// firstMessageID is above the ids of the requests that a join needs.
	firstMessageID = 3
	textLength     = 160
	// marker begins the text of every message. The time at which the message was due follows, in microseconds since `started`.
	marker     = "@@"
	timeDigits = 12
)

// protocol has the requests of a server, and the texts by which its replies and events are recognized without parsing them.
type protocol struct {
	// join is a format of room and token. The reply with the id 2 lists the people in the room.
	join string
	// send is a format of id, room and text.
	send string
	// signal is a format of id, method, recipient and further params.
	signal string
	// report is a format of id, method, params and room.
	report string
	// needsReports is true if clients send heartbeats, report their quality, and repeat their audio levels.
	needsReports bool
	// leave precedes the closing handshake, if the protocol has such a request.
	leave                  string
	joinedEvent, leftEvent []byte
	speakerEvent, reply    []byte
	// echoes is 1 if a client also receives its own messages and its own join.
	echoes int
}

var protocols = map[string]protocol{
	"palaver": {
		join:         `{"jsonrpc":"2.0","id":2,"method":"join","params":{"room":%[1]q,"token":%[2]q,"call":"p2p"}}`,
		send:         `{"jsonrpc":"2.0","id":%[1]d,"method":"sendMessage","params":{"topic":"t","data":{"text":"%[3]s"}}}`,
		signal:       `{"jsonrpc":"2.0","id":%d,"method":%q,"params":{"to":%q,%s}}`,
		report:       `{"jsonrpc":"2.0","id":%[1]d,"method":%[2]q,"params":{%[3]s}}`,
		needsReports: true,
		speakerEvent: []byte(`"activeSpeakers"`),
		leave:        `{"jsonrpc":"2.0","method":"leave"}`,
		joinedEvent:  []byte(`"peerJoined"`),
		leftEvent:    []byte(`"peerLeft"`),
		reply:        []byte(`"result":`),
	},
	"centrifugo": {
		join:         `{"id":1,"connect":{"token":%[2]q}}` + "\n" + `{"id":2,"presence":{"channel":%[1]q}}`,
		send:         `{"id":%[1]d,"publish":{"channel":%[2]q,"data":{"text":"%[3]s"}}}`,
		signal:       `{"id":%d,"publish":{"data":{"method":%q,%[4]s},"channel":"inbox:%[3]s"}}`,
		report:       `{"id":%[1]d,"publish":{"channel":%[4]q,"data":{%[3]s}}}`,
		speakerEvent: []byte(`"level":`),
		joinedEvent:  []byte(`"join":{`),
		leftEvent:    []byte(`"leave":{`),
		reply:        []byte(`"publish":{`),
		echoes:       1,
	},
}

var (
	server          protocol
	urls            []string
	key, secret     string
	isRandom        = flag.Bool("random", false, "connect each person to a random URL")
	wantsKeepalives = flag.Bool("keepalives", false, "offer the subprotocols with which a node sends keepalives")
	// Checking the certificate's chain would cost only the clients, which must be faster than the server.
	dialer = websocket.Dialer{
		HandshakeTimeout: commands.Timeout,
		TLSClientConfig:  &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}},
	}
	padding = strings.Repeat("x", textLength-len(marker)-timeDigits)
	started = time.Now()

	rooms                   []*room
	roomCount, messageCount int
	deliveries, replies     atomic.Int64
	closings                atomic.Int64
	// latencies counts the deliveries or joins by their delay in milliseconds. The last entry includes all longer delays.
	latencies [10_000]atomic.Int64
	// answered has a signal for each reply to a message of `talk`, by lane.
	answered [lanes]chan struct{}
)

type room struct {
	name string
	// url is the server to which the room's people connect.
	url    string
	people []*person
	lane   int
	// signals reports the arrival of each offer, answer and list of candidates. It is nil unless the room is a call.
	signals chan *person
	// speakerChanges counts the reported starts and ends of speech.
	speakerChanges int
}

type person struct {
	name string
	// address is the name by which signals reach the person.
	address   string
	room      *room
	socket    *websocket.Conn
	writing   sync.Mutex
	isLeaving atomic.Bool
	// joins, leaves and speakerEvents count the events that the person has received.
	joins, leaves, speakerEvents atomic.Int64
	// receivedAt is the time of the latest frame since `started`, and seq is the number of the latest event. Only `stay` keeps them.
	receivedAt, seq atomic.Int64
}

func (p *person) write(message []byte) {
	p.writing.Lock()
	defer p.writing.Unlock()
	// The answer to a ping may come after the person has begun to close the socket.
	if err := p.socket.WriteMessage(websocket.TextMessage, message); err != websocket.ErrCloseSent {
		commands.Check(err)
	}
}

// read handles frames until the socket closes, and passes on the frame with the list of people.
func (p *person) read(listed chan<- string) {
	var buffer bytes.Buffer
	for hasJoined := false; ; {
		_, reader, err := p.socket.NextReader()
		if buffer.Reset(); err == nil {
			_, err = buffer.ReadFrom(reader)
		}
		if err != nil {
			p.finish(err)
			return
		}
		if isStaying.Load() {
			p.recordFrame(buffer.Bytes())
		}
		// Centrifugo puts several messages into a frame, one in each line.
		for line := range bytes.SplitSeq(buffer.Bytes(), []byte("\n")) {
			switch _, text, isMessage := bytes.Cut(line, []byte(marker)); {
			case isMessage:
				countDelivery(text)
			case !hasJoined && bytes.Contains(line, []byte(`"busy":true`)):
				p.repeatJoin(line)
			case bytes.Contains(line, []byte(`"error":`)):
				commands.Fail("a request was refused: %s", line)
			case !hasJoined && bytes.Contains(line, []byte(`"id":2,`)):
				hasJoined = true
				listed <- string(line)
			case bytes.Contains(line, server.reply):
				p.room.countReply()
			case p.room.signals != nil && bytes.Contains(line, []byte(transport)):
				p.room.signals <- p
			case bytes.Contains(line, server.joinedEvent):
				p.joins.Add(1)
			case bytes.Contains(line, server.leftEvent):
				p.leaves.Add(1)
			case bytes.Contains(line, server.speakerEvent):
				p.speakerEvents.Add(1)
			case string(line) == "{}": // Centrifugo's ping
				p.write(line)
			}
		}
	}
}

func (p *person) sendJoin() {
	p.write(fmt.Appendf(nil, server.join, p.room.name, p.room.token(p.name)))
}

// repeatJoin sends the join again after the delay that a busy node has named. The wait and the node's work count in the figures.
func (p *person) repeatJoin(refusal []byte) {
	var reply struct {
		Error struct{ Data struct{ AfterMs int } }
	}
	commands.Check(json.Unmarshal(refusal, &reply))
	time.AfterFunc(time.Duration(reply.Error.Data.AfterMs)*time.Millisecond, p.sendJoin)
}

func countDelivery(text []byte) {
	due, err := strconv.Atoi(string(text[:timeDigits]))
	commands.Check(err)
	countDelay(time.Since(started) - time.Duration(due)*time.Microsecond)
	deliveries.Add(1)
}

func countDelay(delay time.Duration) {
	latencies[min(max(0, int(delay.Milliseconds())), len(latencies)-1)].Add(1)
}

func forgetDelays() {
	for index := range latencies {
		latencies[index].Store(0)
	}
}

// p99Milliseconds returns the p99 of the counted delays, rounded up.
func p99Milliseconds() int {
	var total int64
	for index := range latencies {
		total += latencies[index].Load()
	}
	p99 := len(latencies) - 1
	for slower := latencies[p99].Load(); p99 > 0 && slower <= total/100; slower += latencies[p99].Load() {
		p99--
	}
	return p99 + 1
}

func (r *room) countReply() {
	select {
	case answered[r.lane] <- struct{}{}:
	default: // only `talk` waits for the signal
	}
	replies.Add(1)
}

// finish waits for the server to close the connection, which RFC 6455 § 7.1.1 leaves to it.
func (p *person) finish(reason error) {
	if !p.isLeaving.Load() {
		commands.Fail("%s was disconnected: %v", p.name, reason)
	}
	io.Copy(io.Discard, p.socket.NetConn())
	p.socket.Close()
	closings.Add(1)
}

// token returns a token that both servers accept: `channels` subscribes at Centrifugo, and `video` admits at a node.
func (r *room) token(name string) string {
	channels := []string{r.name}
	if r.signals != nil {
		channels = append(channels, "inbox:"+name)
	}
	return commands.Token(key, secret, name, r.name, channels)
}

func (r *room) addPerson() {
	began, url := time.Now(), r.url
	if *isRandom {
		url = urls[rand.IntN(len(urls))]
	}
	socket, _, err := dialer.Dial(url+"?room="+r.name, nil)
	commands.Check(err)
	newcomer := &person{name: fmt.Sprintf("%s-person-%d", r.name, len(r.people)), room: r, socket: socket}
	listed := make(chan string, 1)
	go newcomer.read(listed)
	newcomer.sendJoin()
	select {
	case list := <-listed:
		if len(r.people) > 0 && !strings.Contains(list, r.people[0].name) {
			commands.Fail("the list of people lacks %s: %s", r.people[0].name, list)
		}
		if r.signals != nil {
			newcomer.negotiate(list)
		}
	case <-time.After(commands.Timeout):
		commands.Fail("the join of %s got no reply", newcomer.name)
	}
	countDelay(time.Since(began))
	r.people = append(r.people, newcomer)
}

func join(arguments []int) commands.Reply {
	fillRooms(arguments, false)
	return commands.Reply{"count": arguments[0] * arguments[1], "p99Milliseconds": p99Milliseconds()}
}

func fillRooms(arguments []int, areCalls bool) {
	count, size, inFlight := arguments[0], arguments[1], arguments[2]
	forgetDelays()
	// A room gets one person at a time and then queues again, so that consecutive joins are in different rooms.
	queue := make(chan *room, count)
	for index := range count {
		roomCount++
		number := roomCount
		if numbers := arguments[3:]; len(numbers) > 0 {
			number = numbers[index]
		}
		url := urls[roomCount%len(urls)]
		added := &room{name: fmt.Sprint("room-", number), url: url, lane: roomCount % lanes}
		if areCalls {
			added.signals = make(chan *person, 1)
		}
		rooms = append(rooms, added)
		queue <- added
	}
	var unfilled sync.WaitGroup
	unfilled.Add(count)
	for range inFlight {
		go func() {
			for room := range queue {
				if room.addPerson(); len(room.people) < size {
					queue <- room
				} else {
					unfilled.Done()
				}
			}
		}()
	}
	unfilled.Wait()
	close(queue)
	for _, room := range rooms[len(rooms)-count:] {
		for index, person := range room.people {
			commands.Await("join events", size-1-index+server.echoes, person.joins.Load)
		}
	}
}

// send writes a message that is due at a given time. The buffer is returned for the next call.
func (p *person) send(buffer []byte, number int, due time.Time) []byte {
	text := fmt.Sprintf("%s%0*d%s", marker, timeDigits, due.Sub(started).Microseconds(), padding)
	buffer = fmt.Appendf(buffer[:0], server.send, firstMessageID+number, p.room.name, text)
	p.write(buffer)
	return buffer
}

// receivers returns the number of deliveries of one message.
func (r *room) receivers() int {
	return len(r.people) - 1 + server.echoes
}

// burst is a series of messages, each from the next person to the person's room.
type burst struct {
	began           time.Time
	watchdog        *time.Timer
	buffer          []byte
	count, expected int
}

func newBurst(duration time.Duration) *burst {
	deliveries.Store(0)
	replies.Store(0)
	forgetDelays()
	watchdog := time.AfterFunc(duration+2*commands.Timeout, func() { commands.Fail("messages got no reply") })
	return &burst{began: time.Now(), watchdog: watchdog}
}

func (b *burst) send(due time.Time) {
	room := rooms[messageCount%len(rooms)]
	b.buffer = room.people[messageCount/len(rooms)%len(room.people)].send(b.buffer, messageCount, due)
	messageCount++
	b.count++
	b.expected += room.receivers()
}

// finish waits until every message has reached everybody in its room, and has been answered.
func (b *burst) finish() {
	commands.Await("deliveries", b.expected, deliveries.Load)
	commands.Await("replies", b.count, replies.Load)
	b.watchdog.Stop()
}

func send(arguments []int) commands.Reply {
	duration, rate := time.Duration(arguments[0])*time.Millisecond, arguments[1]
	b := newBurst(duration)
	for time.Since(b.began) < duration {
		b.send(commands.Pace(b.began, b.count, rate))
	}
	b.finish()
	return commands.Reply{"count": b.count}
}

// talk replies with the rate and the p99 of all its messages. All rooms must have the same size.
// The time runs until the last delivery: a batching server delivers in waves, of which a fixed interval would catch a random number.
func talk(arguments []int) commands.Reply {
	duration, window := time.Duration(arguments[0])*time.Millisecond, max(1, arguments[1]/lanes)
	b := newBurst(duration)
	var talking sync.WaitGroup
	var isOver atomic.Bool
	var sent atomic.Int64
	roomsByLane := map[int][]*room{}
	for _, room := range rooms {
		roomsByLane[room.lane] = append(roomsByLane[room.lane], room)
	}
	for lane, rooms := range roomsByLane {
		answered[lane] = make(chan struct{}, window)
		talking.Go(func() {
			var buffer []byte
			for index := 0; !isOver.Load(); index++ {
				if index >= window {
					<-answered[lane]
				}
				people := rooms[index%len(rooms)].people
				buffer = people[index/len(rooms)%len(people)].send(buffer, messageCount+int(sent.Add(1))-1, time.Now())
			}
		})
	}
	time.Sleep(duration)
	isOver.Store(true)
	talking.Wait()
	b.count = int(sent.Load())
	b.expected = b.count * rooms[0].receivers()
	messageCount += b.count
	b.finish()
	served := float64(b.count) / time.Since(b.began).Seconds()
	return commands.Reply{"count": b.count, "served": served, "p99Milliseconds": p99Milliseconds()}
}

func leave(arguments []int) commands.Reply {
	emptied, rate, size := rooms[:arguments[0]], arguments[1], len(rooms[0].people)
	rooms = rooms[len(emptied):]
	closings.Store(0)
	count, began := len(emptied)*size, time.Now()
	for index := range count {
		commands.Pace(began, index, rate)
		if len(arguments) > 2 {
			commands.Await("closed sockets", index+1-arguments[2], closings.Load)
		}
		position := index / len(emptied)
		person := emptied[index%len(emptied)].people[position]
		commands.Await("leave events", position, person.leaves.Load)
		person.isLeaving.Store(true)
		if server.leave != "" {
			person.write([]byte(server.leave))
		}
		// An error means that the server has already begun to close the socket.
		person.socket.WriteControl(websocket.CloseMessage, websocket.FormatCloseMessage(websocket.CloseNormalClosure, ""), time.Time{})
	}
	commands.Await("closed sockets", count, closings.Load)
	return commands.Reply{"count": count}
}

func main() {
	flag.Parse()
	server, urls, key, secret = protocols[flag.Arg(0)], strings.Split(flag.Arg(1), ","), flag.Arg(2), flag.Arg(3)
	if *wantsKeepalives {
		dialer.Subprotocols = []string{"palaver.v1", "palaver.reset"}
	}
	debug.SetGCPercent(400) // the clients have one core, and memory to spare
	commands.Serve(map[string]func([]int) commands.Reply{
		"join": join, "call": call, "send": send, "talk": talk, "stay": stay, "stop": stop, "leave": leave,
	})
}
