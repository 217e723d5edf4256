// Clients that do the same signaling with TLS at a node or at Centrifugo.
//
//	rooms [-random] palaver|centrifugo URL[,URL…] KEY SECRET
//
// The rooms get the URLs in turn, which is how a load balancer's hash spreads many rooms. With -random, each person selects any URL.
//
//	join ROOMS SIZE          fills new rooms as fast as the server admits people;
//	                         ROOMS further numbers, if given, name the rooms: 7 stands for room-7
//	send MILLISECONDS RATE   sends RATE messages a second to the rooms, or with 0 as many as the server takes
//	talk MILLISECONDS        keeps one message of each room in flight, and measures how many the server delivers
//	offer MILLISECONDS RATE  sends RATE messages a second without waiting for replies, and measures how many the server delivers
//	leave ROOMS RATE         empties the oldest rooms, with RATE people a second
//
// Each reply has the count of joins, messages or leaves.
package main

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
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
	concurrentJoins  = 64
	messagesInFlight = 512
	// firstMessageID is above the ids of the requests that a join needs.
	firstMessageID = 3
	textLength     = 160
	// marker begins the text of every message. The time at which the message was due follows, in microseconds since `started`.
	marker     = "@@"
	timeDigits = 12
	// rampUp is the time for which `talk` runs before it measures, so that the server's queues and deferred work are in a steady state.
	rampUp = 250 * time.Millisecond
)

// protocol has the requests of a server, and the texts by which its replies and events are recognized without parsing them.
type protocol struct {
	// join is a format of room and token. The reply with the id 2 lists the people in the room.
	join string
	// send is a format of id, room and text.
	send string
	// leave precedes the closing handshake, if the protocol has such a request.
	leave                  string
	joinedEvent, leftEvent []byte
	reply                  []byte
	// echoes is 1 if a client also receives its own messages and its own join.
	echoes int
}

var protocols = map[string]protocol{
	"palaver": {
		join:        `{"jsonrpc":"2.0","id":2,"method":"join","params":{"room":%[1]q,"token":%[2]q,"call":"p2p"}}`,
		send:        `{"jsonrpc":"2.0","id":%[1]d,"method":"sendMessage","params":{"topic":"t","data":{"text":"%[3]s"}}}`,
		leave:       `{"jsonrpc":"2.0","method":"leave"}`,
		joinedEvent: []byte(`"peerJoined"`),
		leftEvent:   []byte(`"peerLeft"`),
		reply:       []byte(`"result":`),
	},
	"centrifugo": {
		join:        `{"id":1,"connect":{"token":%[2]q}}` + "\n" + `{"id":2,"presence":{"channel":%[1]q}}`,
		send:        `{"id":%[1]d,"publish":{"channel":%[2]q,"data":{"text":"%[3]s"}}}`,
		joinedEvent: []byte(`"join":{`),
		leftEvent:   []byte(`"leave":{`),
		reply:       []byte(`"publish":{`),
		echoes:      1,
	},
}

var (
	server      protocol
	urls        []string
	key, secret string
	isRandom    = flag.Bool("random", false, "connect each person to a random URL")
	// Checking the certificate's chain would cost only the clients, which must be faster than the server.
	dialer = websocket.Dialer{
		HandshakeTimeout: commands.Timeout,
		TLSClientConfig:  &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}},
	}
	padding = strings.Repeat("x", textLength-len(marker)-timeDigits)
	started = time.Now()

	rooms                   []*room
	roomCount, messageCount int
	inFlight                = make(chan struct{}, messagesInFlight)
	deliveries, replies     atomic.Int64
	closings                atomic.Int64
	// latencies counts the deliveries by their delay in milliseconds. The last entry includes all longer delays.
	latencies [10_000]atomic.Int64
)

type room struct {
	name string
	// url is the server to which the room's people connect.
	url    string
	people []*person
	// answered signals a reply to any of the room's messages.
	answered chan struct{}
}

type person struct {
	name      string
	room      *room
	socket    *websocket.Conn
	writing   sync.Mutex
	isLeaving atomic.Bool
	// joins and leaves count the events that the person has received.
	joins, leaves atomic.Int64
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
		// Centrifugo puts several messages into a frame, one in each line.
		for line := range bytes.SplitSeq(buffer.Bytes(), []byte("\n")) {
			switch _, text, isMessage := bytes.Cut(line, []byte(marker)); {
			case isMessage:
				countDelivery(text)
			case bytes.Contains(line, []byte(`"error":`)):
				commands.Fail("a request was refused: %s", line)
			case !hasJoined && bytes.Contains(line, []byte(`"id":2,`)):
				hasJoined = true
				listed <- string(line)
			case bytes.Contains(line, server.reply):
				p.room.countReply()
			case bytes.Contains(line, server.joinedEvent):
				p.joins.Add(1)
			case bytes.Contains(line, server.leftEvent):
				p.leaves.Add(1)
			case string(line) == "{}": // Centrifugo's ping
				p.write(line)
			}
		}
	}
}

func countDelivery(text []byte) {
	due, err := strconv.Atoi(string(text[:timeDigits]))
	commands.Check(err)
	delay := time.Since(started) - time.Duration(due)*time.Microsecond
	latencies[min(max(0, int(delay.Milliseconds())), len(latencies)-1)].Add(1)
	deliveries.Add(1)
}

func (r *room) countReply() {
	select {
	case <-inFlight:
	default: // only `send` has this window
	}
	select {
	case r.answered <- struct{}{}:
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
func token(room, name string) string {
	encode := base64.RawURLEncoding.EncodeToString
	claims, err := json.Marshal(map[string]any{
		"iss": key, "sub": name, "exp": time.Now().Add(time.Hour).Unix(),
		"channels": []string{room}, "video": map[string]any{"room": room, "roomJoin": true},
	})
	commands.Check(err)
	signed := encode([]byte(`{"alg":"HS256","typ":"JWT"}`)) + "." + encode(claims)
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(signed))
	return signed + "." + encode(mac.Sum(nil))
}

func (r *room) addPerson() {
	url := r.url
	if *isRandom {
		url = urls[rand.IntN(len(urls))]
	}
	socket, _, err := dialer.Dial(url+"?room="+r.name, nil)
	commands.Check(err)
	newcomer := &person{name: fmt.Sprintf("%s-person-%d", r.name, len(r.people)), room: r, socket: socket}
	listed := make(chan string, 1)
	go newcomer.read(listed)
	newcomer.write(fmt.Appendf(nil, server.join, r.name, token(r.name, newcomer.name)))
	select {
	case list := <-listed:
		if len(r.people) > 0 && !strings.Contains(list, r.people[0].name) {
			commands.Fail("the list of people lacks %s: %s", r.people[0].name, list)
		}
	case <-time.After(commands.Timeout):
		commands.Fail("the join of %s got no reply", newcomer.name)
	}
	r.people = append(r.people, newcomer)
}

func join(arguments []int) commands.Reply {
	count, size := arguments[0], arguments[1]
	// A room gets one person at a time and then queues again, so that consecutive joins are in different rooms.
	queue := make(chan *room, count)
	for index := range count {
		roomCount++
		number := roomCount
		if numbers := arguments[2:]; len(numbers) > 0 {
			number = numbers[index]
		}
		url := urls[roomCount%len(urls)]
		rooms = append(rooms, &room{name: fmt.Sprint("room-", number), url: url, answered: make(chan struct{}, 1)})
		queue <- rooms[len(rooms)-1]
	}
	var unfilled sync.WaitGroup
	unfilled.Add(count)
	for range concurrentJoins {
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
	return commands.Reply{"count": count * size}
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
	for index := range latencies {
		latencies[index].Store(0)
	}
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
		if rate > 0 {
			commands.Pace(b.began, b.count, rate)
		}
		inFlight <- struct{}{}
		b.send(time.Now())
	}
	b.finish()
	return commands.Reply{"count": b.count}
}

// talk replies with the rate at which messages were delivered after `rampUp`. All rooms must have the same size.
// Each room has its own window, because a common one would fill with the messages of the slowest process and leave the others idle.
func talk(arguments []int) commands.Reply {
	duration := time.Duration(arguments[0]) * time.Millisecond
	b := newBurst(rampUp + duration)
	var talking sync.WaitGroup
	var isOver atomic.Bool
	var sent atomic.Int64
	for _, room := range rooms {
		select {
		case <-room.answered: // left from another command
		default:
		}
		talking.Go(func() {
			var buffer []byte
			for turn := 0; !isOver.Load(); turn++ {
				buffer = room.people[turn%len(room.people)].send(buffer, messageCount+int(sent.Add(1))-1, time.Now())
				<-room.answered
			}
		})
	}
	time.Sleep(rampUp)
	began, before := time.Now(), deliveries.Load()
	time.Sleep(duration)
	served := float64(deliveries.Load()-before) / float64(rooms[0].receivers()) / time.Since(began).Seconds()
	isOver.Store(true)
	talking.Wait()
	b.count = int(sent.Load())
	b.expected = b.count * rooms[0].receivers()
	messageCount += b.count
	b.finish()
	return commands.Reply{"count": b.count, "served": served}
}

// offer replies with the rates at which messages were written and delivered until the time was over, and with the p99 of their delays.
// A delay counts from the time at which the message was due, so clients that fall behind cannot hide it.
func offer(arguments []int) commands.Reply {
	duration, rate := time.Duration(arguments[0])*time.Millisecond, arguments[1]
	b := newBurst(duration)
	for time.Since(b.began) < duration {
		b.send(commands.Pace(b.began, b.count, rate))
	}
	offered := float64(b.count) / time.Since(b.began).Seconds()
	served := offered * float64(deliveries.Load()) / float64(b.expected)
	b.finish()
	p99 := len(latencies) - 1
	for slower := latencies[p99].Load(); p99 > 0 && slower <= int64(b.expected/100); slower += latencies[p99].Load() {
		p99--
	}
	return commands.Reply{"count": b.count, "offered": offered, "served": served, "p99Milliseconds": p99 + 1}
}

func leave(arguments []int) commands.Reply {
	emptied, rate, size := rooms[:arguments[0]], arguments[1], len(rooms[0].people)
	rooms = rooms[len(emptied):]
	closings.Store(0)
	count, began := len(emptied)*size, time.Now()
	for index := range count {
		commands.Pace(began, index, rate)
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
	debug.SetGCPercent(400) // the clients have one core, and memory to spare
	commands.Serve(map[string]func([]int) commands.Reply{"join": join, "send": send, "talk": talk, "offer": offer, "leave": leave})
}
