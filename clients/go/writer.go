// Collects records into requests, and writes each once.
//
// A topic has one request in flight, so its records are stored in the order of their calls. Those that arrive meanwhile
// form the next request. A goroutine of the writer owns the token: a caller that gives up cannot leave it half used.

package highwater

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	pb "highwater/v1"
)

const (
	// Half of a topic's default max.message.bytes, which the records of one partition must not exceed together.
	batchBytesMax = 500_000
	// With many callers, the node stores one batch while the callers of the one before fill the next.
	batchRecordsMax = 1000
	// A batch has one deadline, so it takes no record that would lose more than a fiftieth of its timeout.
	batchAgeDivisor = 50
	waitingBytesMax = 32 << 20
	// What a waiting record takes besides its content.
	recordBytes = 200
)

// Write writes a record once, and returns when it is durable.
//
// Concurrent writes share a request. A partition gets its records in the order of the calls. If the context ends, or
// the error is [ErrUnavailable] or [ErrClosed], the record may still be stored.
func (c *Client) Write(ctx context.Context, topic string, record NewRecord) (Written, error) {
	return c.writer.write(ctx, topic, record)
}

// Send is like [Client.Write], but waits only while 32 MiB of records are not stored yet. Once it has returned, the end
// of the context does not affect the record.
//
// If the record cannot be stored, a later Send, [Client.Flush] or [Client.Close] returns its error. A Send that returns
// an error has not accepted its own record.
func (c *Client) Send(ctx context.Context, topic string, record NewRecord) error {
	return c.writer.send(ctx, topic, record)
}

// Flush waits until all earlier records are stored.
func (c *Client) Flush(ctx context.Context) error { return c.writer.flush(ctx) }

type writer struct {
	nodes       *nodes
	transaction *pb.TransactionHandle
	// Cancelling it gives up the records that are not stored yet.
	life   context.Context
	giveUp context.CancelFunc

	mutex  sync.Mutex
	topics map[string]*topicWriter
	bytes  int
	// Closed and replaced whenever bytes falls.
	hasRoom chan struct{}
	// The first failure that no caller has waited for. In a transaction, it is any failure, and it lasts.
	failure  error
	isSealed bool
}

type topicWriter struct {
	name string
	// Only drain uses it.
	token   string
	waiting []*batch
	// Nil unless drain runs.
	newest *batch
}

type batch struct {
	entries []*entry
	bytes   int
	began   time.Time
	done    chan struct{}
}

// An entry has its outcome once its batch is done.
type entry struct {
	record    *pb.NewRecord
	isAwaited bool
	written   Written
	err       error
}

func newWriter(nodes *nodes, transaction *pb.TransactionHandle) *writer {
	life, giveUp := context.WithCancel(nodes.life)
	return &writer{
		nodes: nodes, transaction: transaction, life: life, giveUp: giveUp,
		topics: map[string]*topicWriter{}, hasRoom: make(chan struct{}),
	}
}

func (w *writer) write(ctx context.Context, topic string, record NewRecord) (Written, error) {
	added := &entry{record: record.encode(ctx), isAwaited: true}
	done, err := w.add(ctx, topic, added)
	if err != nil {
		return Written{}, err
	}
	select {
	case <-done:
		return added.written, added.err
	case <-ctx.Done():
		return Written{}, givenUp(ctx, "the deadline has passed, but the record may still be stored in '%s'", topic)
	}
}

func (w *writer) send(ctx context.Context, topic string, record NewRecord) error {
	err := w.takeFailure()
	if err == nil {
		_, err = w.add(ctx, topic, &entry{record: record.encode(ctx)})
	}
	return err
}

func (w *writer) flush(ctx context.Context) error {
	var pending []chan struct{}
	w.mutex.Lock()
	for _, topic := range w.topics {
		if topic.newest != nil {
			pending = append(pending, topic.newest.done)
		}
	}
	w.mutex.Unlock()
	for _, done := range pending {
		select {
		case <-done:
		case <-ctx.Done():
			return givenUp(ctx, "the deadline has passed before all records were stored")
		}
	}
	return w.takeFailure()
}

// seal refuses further records, and returns whether there were any.
func (w *writer) seal() (isUsed bool) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.isSealed = true
	return len(w.topics) > 0
}

func (w *writer) takeFailure() error {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	failure := w.failure
	if w.transaction == nil {
		w.failure = nil
	}
	return failure
}

// add waits for room. The channel that it returns is closed when the entry has its outcome.
func (w *writer) add(ctx context.Context, name string, added *entry) (<-chan struct{}, error) {
	size := proto.Size(added.record) + recordBytes
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for w.bytes >= waitingBytesMax && !w.isSealed && ctx.Err() == nil {
		hasRoom := w.hasRoom
		w.mutex.Unlock()
		select {
		case <-hasRoom:
		case <-ctx.Done():
		}
		w.mutex.Lock()
	}
	if w.isSealed {
		return nil, notWritten()
	}
	if ctx.Err() != nil {
		return nil, givenUp(ctx, "the record was not written, because its deadline has passed")
	}
	topic := w.topics[name]
	if topic == nil {
		topic = &topicWriter{name: name}
		w.topics[name] = topic
	}
	if topic.newest == nil {
		if err := w.nodes.spawn(func() { w.drain(topic) }); err != nil {
			return nil, err
		}
	}
	last := topic.newest
	if len(topic.waiting) == 0 || last.bytes+size > batchBytesMax || len(last.entries) >= batchRecordsMax ||
		time.Since(last.began) > w.nodes.timeout/batchAgeDivisor {
		last = &batch{began: time.Now(), done: make(chan struct{})}
		topic.waiting, topic.newest = append(topic.waiting, last), last
	}
	last.entries = append(last.entries, added)
	last.bytes += size
	w.bytes += size
	return last.done, nil
}

func (w *writer) drain(topic *topicWriter) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for len(topic.waiting) > 0 {
		next := topic.waiting[0]
		topic.waiting[0], topic.waiting = nil, topic.waiting[1:]
		w.mutex.Unlock()
		w.store(topic, next.entries, next.began.Add(w.nodes.timeout))
		w.mutex.Lock()
		w.bytes -= next.bytes
		close(next.done)
		close(w.hasRoom)
		w.hasRoom = make(chan struct{})
	}
	topic.newest = nil
}

func (w *writer) store(topic *topicWriter, entries []*entry, deadline time.Time) {
	response, err := w.request(topic, entries, deadline)
	if err == nil {
		topic.token = response.Token
		for place, each := range entries {
			each.written = Written{response.Partitions[place], response.Offsets[place]}
		}
		return
	}
	// A node checks all records before it writes one. So the others need not fail with one that it refuses.
	isRefused := errors.Is(err, ErrInvalidRequest) || errors.Is(err, ErrNotFound)
	if isRefused && topic.token != "" && w.transaction == nil && len(entries) > 1 {
		w.store(topic, entries[:len(entries)/2], deadline)
		w.store(topic, entries[len(entries)/2:], deadline)
		return
	}
	if err == context.Canceled {
		err = newError(ErrClosed, "the client or the transaction has ended during the write")
	}
	// With the same token, the next records would pass for a repetition of these.
	topic.token = ""
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for _, each := range entries {
		each.err = err
		if w.failure == nil && (!each.isAwaited || w.transaction != nil) {
			w.failure = err
		}
	}
}

func (w *writer) request(topic *topicWriter, entries []*entry, deadline time.Time) (*pb.WriteResponse, error) {
	if w.life.Err() != nil {
		return nil, notWritten()
	}
	if w.transaction != nil {
		if err := w.takeFailure(); err != nil {
			return nil, err
		}
	}
	if time.Now().After(deadline) {
		return nil, newError(ErrUnavailable, "the record was not written: earlier ones have used up its timeout")
	}
	isNew := topic.token == ""
	if isNew {
		begun, err := w.nodes.records(time.Until(deadline)).InitWriter(w.life, &pb.InitWriterRequest{Topic: topic.name})
		if err != nil {
			return nil, err
		}
		topic.token = begun.Token
	}
	request := &pb.WriteRequest{Topic: topic.name, Token: topic.token, Transaction: w.transaction}
	for _, each := range entries {
		request.Records = append(request.Records, each.record)
	}
	response, err := w.nodes.records(time.Until(deadline)).Write(w.life, request)
	if hasCode(err, "UNKNOWN_TOPIC_ID") && !isNew && w.transaction == nil {
		// The topic was created again.
		topic.token = ""
		return w.request(topic, entries, deadline)
	}
	return response, err
}

func notWritten() error {
	return newError(ErrClosed, "the record was not written, because its client or transaction has ended")
}
