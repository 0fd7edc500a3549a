// Sorts the records of a topic into a queue for each partition, and hands each queue to the sender for its leader.
//
// A partition has one batch in flight, so its records are stored in the order of their calls. Those that arrive
// meanwhile form its next batch. In a transaction, and below feature level 22, all partitions share one queue.
//
// Invariant: the queues are empty whenever the number of partitions changes, so that a key is never in two of them.

package highwater

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	pb "highwater/v1"
)

const (
	// A node splits a partition's records into at most five batches, of 1 MiB by default.
	batchBytesMax = 4_000_000
	// Unless it can, they must not exceed a topic's default max.message.bytes together.
	unsplitBytesMax = 500_000
	// A batch has one deadline, so it takes no record that would lose more than a fiftieth of its timeout.
	batchAgeDivisor = 50
	// Until the writer hears of a new leader, the old one forwards its requests.
	routeAgeMax = 5 * time.Second
)

// The caller of all its functions has the writer's mutex.
type topicWriter struct {
	*writer
	name string
	// The last answer to InitWriter, and whether new records must wait for the next.
	route     *pb.InitWriterResponse
	isHolding bool
	routedAt  time.Time
	isRouting bool
	// The records that wait for a route, and what is closed when they have one. Nil if there are none.
	held     []accepted
	heldDone chan struct{}

	queues  map[uint32]*queue
	senders map[uint64]*sender
	// The partition for records without a key.
	keyless uint32
}

type queue struct {
	partition uint32
	waiting   []*batch
	// Nil unless a sender has the queue, or one of its batches.
	newest      *batch
	isPostponed bool
}

func newTopicWriter(writer *writer, name string) *topicWriter {
	return &topicWriter{
		writer: writer, name: name, isHolding: true, queues: map[uint32]*queue{}, senders: map[uint64]*sender{},
	}
}

func (t *topicWriter) add(record *accepted) {
	if t.isHolding {
		t.hold(*record)
		return
	}
	if record.at.Sub(t.routedAt) > routeAgeMax && t.transaction == nil {
		t.findRoute()
	}
	partition, size := t.partitionOf(record), record.size()
	into := t.queues[partition]
	if into == nil {
		into = &queue{partition: partition}
		t.queues[partition] = into
	}
	isIdle := into.newest == nil
	if !t.fits(into, record) {
		into.newest = &batch{queue: into, began: record.at, done: make(chan struct{})}
		into.waiting = append(into.waiting, into.newest)
	}
	if record.key == nil && record.partition == nil && len(t.route.Leaders) > 0 {
		record.options, record.isPinned = withPartition(record.options, partition), true
		t.bytes += record.size() - size
	}
	into.newest.add(record)
	if isIdle {
		t.offer(into)
	}
}

func (t *topicWriter) fits(in *queue, record *accepted) bool {
	bytesMax := unsplitBytesMax
	if t.route.CanSplit {
		bytesMax = batchBytesMax
	}
	return in != nil && len(in.waiting) > 0 && in.newest.bytes+record.size() <= bytesMax &&
		record.at.Sub(in.newest.began) <= t.nodes.timeout/batchAgeDivisor
}

func (t *topicWriter) partitionOf(record *accepted) uint32 {
	count := len(t.route.Leaders)
	switch {
	case count == 0:
		return 0
	case record.partition != nil:
		return *record.partition
	case record.key != nil:
		return partitionForKey(record.key, count)
	}
	// Records without a key stay together until their batch leaves, and avoid partitions that are in trouble.
	if current := t.queues[t.keyless]; !t.fits(current, record) || current.isPostponed {
		for range count {
			t.keyless = (t.keyless + 1) % uint32(count)
			if next := t.queues[t.keyless]; next == nil || !next.isPostponed {
				break
			}
		}
	}
	return t.keyless
}

// offer passes a queue that has batches, and none in flight, to its sender.
func (t *topicWriter) offer(ready *queue) {
	var leader uint64
	if leaders := t.route.Leaders; int(ready.partition) < len(leaders) {
		leader = leaders[ready.partition]
	}
	t.senderFor(leader).offer(ready)
}

func (t *topicWriter) senderFor(leader uint64) *sender {
	if t.senders[leader] == nil {
		t.senders[leader] = &sender{topicWriter: t, leader: leader}
	}
	return t.senders[leader]
}

// settle reports the outcome of records. Unless they have failed, the response has them from the given place on.
func (t *topicWriter) settle(records span, response *pb.WriteResponse, place int, err error) {
	whole := records.batch
	for own := range records.count {
		waiting := whole.callers[records.first+own]
		if err != nil {
			t.fail(waiting, err)
		} else if waiting != nil {
			waiting.written = Written{response.Partitions[place+own], response.Offsets[place+own]}
			close(waiting.done)
		}
	}
	if whole.unsettled -= records.count; whole.unsettled > 0 {
		return
	}
	whole.free()
	t.release(whole.bytes)
	if whole.queue.isPostponed = false; len(whole.queue.waiting) > 0 {
		t.offer(whole.queue)
	} else {
		whole.queue.newest = nil
	}
}

func (t *topicWriter) fail(waiting *caller, err error) {
	if t.noteFailure(err, waiting != nil); waiting != nil {
		waiting.err = err
		close(waiting.done)
	}
}

func (t *topicWriter) hold(record accepted) {
	record.key, record.value = bytes.Clone(record.key), bytes.Clone(record.value)
	if record.partition != nil {
		record.partition = new(*record.partition)
	}
	if t.held = append(t.held, record); t.heldDone == nil {
		t.heldDone = make(chan struct{})
	}
	t.findRoute()
}

func (t *topicWriter) holds() []chan struct{} {
	if t.heldDone == nil {
		return nil
	}
	return []chan struct{}{t.heldDone}
}

func (t *topicWriter) newestBatches() (done []chan struct{}) {
	for _, each := range t.queues {
		if each.newest != nil {
			done = append(done, each.newest.done)
		}
	}
	return done
}

func (t *topicWriter) initWriter(deadline time.Time) (begun *pb.InitWriterResponse, err error) {
	err = t.call(deadline, func(over retrier) error {
		begun, err = pb.NewRecordServiceClient(over).InitWriter(t.life, &pb.InitWriterRequest{Topic: t.name})
		return err
	})
	return begun, err
}

// findRoute asks for the partitions and their leaders in the background.
func (t *topicWriter) findRoute() {
	if t.isRouting {
		return
	}
	t.isRouting = true
	t.spawn(func() {
		for isFirst := true; isFirst || t.held != nil; isFirst = false {
			began := time.Now()
			if t.held != nil {
				began = t.held[0].at
			}
			if found, err := t.initWriter(began.Add(t.nodes.timeout)); err == nil {
				t.install(found)
			} else {
				t.failHeld(err, began)
			}
			if t.routedAt = time.Now(); t.held == nil && t.heldDone != nil {
				close(t.heldDone)
				t.heldDone = nil
			}
		}
		t.isRouting = false
	})
}

func (t *topicWriter) install(found *pb.InitWriterResponse) {
	if t.transaction != nil {
		found.Leaders = nil
	}
	if t.isHolding || len(found.Leaders) != len(t.route.Leaders) {
		t.isHolding = true
		for _, done := range t.newestBatches() {
			t.unlocked(func() { <-done })
		}
		t.forgetTokens()
		t.keyless = rand.Uint32N(uint32(max(len(found.Leaders), 1)))
	}
	t.route, t.routedAt, t.isHolding = found, time.Now(), false
	for place := range t.held {
		t.add(&t.held[place])
	}
	t.held = nil
	// Its token serves one of the senders that have just begun.
	for _, each := range t.senders {
		if len(each.tokens) == 0 {
			each.tokens = []string{found.Token}
			break
		}
	}
}

// failHeld gives up the held records. After a timeout, those stay that have come much later than the first.
func (t *topicWriter) failHeld(err error, began time.Time) {
	t.held = slices.DeleteFunc(t.held, func(record accepted) bool {
		if errors.Is(err, ErrUnavailable) && record.at.Sub(began) > t.nodes.timeout/batchAgeDivisor {
			return false
		}
		t.fail(record.caller, err)
		t.release(record.size())
		return true
	})
	if len(t.held) == 0 {
		t.held = nil
	}
}

// forgetTokens makes the node hash all later keys by the topic's current number of partitions.
func (t *topicWriter) forgetTokens() {
	for _, each := range t.senders {
		each.tokens = nil
	}
}
