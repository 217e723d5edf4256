// Signaling of people who stay in their calls. A node gets the requests of python/palaver/cli/bench/call_script.py, which models a
// browser. Centrifugo gets only the starts and ends of speech, and the answers to its pings.

package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"palaver/clients/commands"
)

const (
	// turnTime is the time for which one person speaks before the next one does.
	turnTime = 10000 * time.Millisecond
	// refreshTime is the interval of a speaker's audio levels.
	refreshTime = 5000 * time.Millisecond
	// speechEndTime is the pause after which a client reports the end of speech.
	speechEndTime = 1500 * time.Millisecond
	heartbeatTime = 10000 * time.Millisecond
	// silenceTime is the time without a received message after which a client sends its heartbeat early.
	silenceTime = 2500 * time.Millisecond
	qualityTime = 60000 * time.Millisecond

	speechStart = `"level":0.14142135623730953,"holdMs":7000`
	speechEnd   = `"level":0,"holdMs":0`
	quality     = `"rttMs":20,"lossUp":0,"lossDown":0,"browser":"Chrome/156"`
)

var (
	routines        sync.WaitGroup
	stopped         chan struct{}
	isStaying       atomic.Bool
	earlyHeartbeats atomic.Int64
)

// stay starts the routines of all calls, spread evenly over their periods. It must follow `call`, whose count of requests it continues.
func stay([]int) commands.Reply {
	forgetDelays()
	stopped = make(chan struct{})
	count, began := 0, time.Now()
	for index, room := range rooms {
		routines.Go(func() { room.takeTurns(began.Add(turnTime * time.Duration(index) / time.Duration(len(rooms)))) })
		for _, person := range room.people {
			count++
			person.receivedAt.Store(int64(time.Since(started)))
			if server.needsReports {
				routines.Go(person.sendHeartbeats)
				routines.Go(person.reportQuality)
			}
		}
	}
	isStaying.Store(true)
	return commands.Reply{"count": count}
}

// stop ends the routines, and waits until every request has its reply, and everybody has received every change of the speakers.
func stop([]int) commands.Reply {
	isStaying.Store(false)
	close(stopped)
	routines.Wait()
	commands.Await("replies", int(requestCount.Load()), replies.Load)
	count := 0
	for _, room := range rooms {
		count += room.speakerChanges
		for _, person := range room.people {
			commands.Await("changes of the speakers", room.speakerChanges, person.speakerEvents.Load)
		}
	}
	return commands.Reply{"count": count, "p99Milliseconds": p99Milliseconds(), "earlyHeartbeats": earlyHeartbeats.Load()}
}

// staysUntil waits for a time, and returns false if `stop` comes first.
func staysUntil(due time.Time) bool {
	select {
	case <-time.After(time.Until(due)):
		return true
	case <-stopped:
		return false
	}
}

// takeTurns lets the people speak one after the other. The end of a turn is reported after the next one has begun.
func (r *room) takeTurns(due time.Time) {
	var previous *person
	for turn := 0; staysUntil(due); turn++ {
		speaker := r.people[turn%len(r.people)]
		speaker.changeSpeech(speechStart)
		if previous != nil && staysUntil(due.Add(speechEndTime)) {
			previous.changeSpeech(speechEnd)
		}
		if server.needsReports && staysUntil(due.Add(refreshTime)) {
			speaker.report("audioLevel", speechStart)
		}
		previous, due = speaker, due.Add(turnTime)
	}
	if previous != nil { // or else the expiry of the speech could pass for a missing event
		previous.changeSpeech(speechEnd)
	}
}

func (p *person) changeSpeech(params string) {
	p.room.speakerChanges++
	p.report("audioLevel", params)
}

// sendHeartbeats follows the schedule of clients/js/src/palaver-heartbeat.ts.
func (p *person) sendHeartbeats() {
	sentAt := time.Since(started) - rand.N(heartbeatTime)
	dueAt := func() time.Duration {
		return min(max(time.Duration(p.receivedAt.Load()), sentAt)+silenceTime, sentAt+heartbeatTime)
	}
	for staysUntil(started.Add(dueAt())) {
		if now := time.Since(started); dueAt() <= now {
			if now < sentAt+heartbeatTime {
				earlyHeartbeats.Add(1)
			}
			sentAt = now
			p.report("heartbeat", fmt.Sprintf(`"t":%d,"rttMs":20,"seqSeen":%d,"mayWait":true`, time.Now().UnixMilli(), p.seq.Load()))
		}
	}
}

// reportQuality sends the first report, which causes an event, during the first turn. A node refuses reports just after a rush of joins.
func (p *person) reportQuality() {
	if staysUntil(time.Now().Add(turnTime - rand.N(turnTime/2))) {
		p.report("networkQuality", quality)
	}
	for due := time.Now().Add(rand.N(qualityTime)); staysUntil(due); due = due.Add(qualityTime) {
		p.report("networkQuality", quality)
	}
}

func (p *person) report(method, params string) {
	p.write(fmt.Appendf(nil, server.report, firstMessageID+requestCount.Add(1), method, params, p.room.name))
}

// recordFrame counts the silence before a frame as a delay, and keeps the number of an event for the next heartbeat.
func (p *person) recordFrame(frame []byte) {
	now := time.Since(started)
	countDelay(now - time.Duration(p.receivedAt.Swap(int64(now))))
	if _, rest, isEvent := bytes.Cut(frame, []byte(`"seq":`)); isEvent && !bytes.Contains(frame, server.reply) {
		seq, err := strconv.Atoi(string(rest[:bytes.IndexAny(rest, ",}")]))
		commands.Check(err)
		p.seq.Store(int64(seq))
	}
}
