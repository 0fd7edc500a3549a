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

	pb "highwater/v1"
)

const (
	// A node splits a partition's records into at most five batches, of 1 MiB by default.
	batchBytesMax = 4_000_000
	// Unless it can, they must not exceed a topic's default max.message.bytes together.
	unsplitBytesMax = 500_000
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
	// As the last InitWriter has said.
	canSplit bool
}

type topicWriter struct {
	name string
	// Only drain uses these two.
	token    string
	maySplit bool
	waiting  []*batch
	// Nil unless drain runs.
	newest *batch
}

type batch struct {
	// The records as fields of a WriteRequest.
	encoded []byte
	entries []entry
	bytes   int
	began   time.Time
	done    chan struct{}
}

// An entry has its outcome once its batch is done.
type entry struct {
	// Its bytes in the batch. The end is exclusive.
	start, end int
	isAwaited  bool
	written    Written
	err        error
}

// Growing the buffers of each batch anew would take more time than filling them.
var spareBuffers sync.Pool

func newWriter(nodes *nodes, transaction *pb.TransactionHandle) *writer {
	life, giveUp := context.WithCancel(nodes.life)
	return &writer{
		nodes: nodes, transaction: transaction, life: life, giveUp: giveUp,
		topics: map[string]*topicWriter{}, hasRoom: make(chan struct{}),
	}
}

func (w *writer) write(ctx context.Context, topic string, record NewRecord) (Written, error) {
	within, place, err := w.add(ctx, topic, record, true)
	if err != nil {
		return Written{}, err
	}
	select {
	case <-within.done:
		return within.entries[place].written, within.entries[place].err
	case <-ctx.Done():
		return Written{}, givenUp(ctx, "the deadline has passed, but the record may still be stored in '%s'", topic)
	}
}

func (w *writer) send(ctx context.Context, topic string, record NewRecord) error {
	err := w.takeFailure()
	if err == nil {
		_, _, err = w.add(ctx, topic, record, false)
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

// add waits for room, and copies the record. It returns the record's batch, and its place there.
func (w *writer) add(ctx context.Context, name string, record NewRecord, isAwaited bool) (*batch, int, error) {
	options, err := record.encodeOptions(ctx)
	size := len(record.Key) + len(record.Value) + len(options) + recordBytes
	w.mutex.Lock()
	defer w.mutex.Unlock()
	if err != nil {
		if w.transaction != nil && w.failure == nil {
			w.failure = err
		}
		return nil, 0, err
	}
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
		return nil, 0, notWritten()
	}
	if ctx.Err() != nil {
		return nil, 0, givenUp(ctx, "the record was not written, because its deadline has passed")
	}
	topic := w.topics[name]
	if topic == nil {
		topic = &topicWriter{name: name}
		w.topics[name] = topic
	}
	if topic.newest == nil {
		if err := w.nodes.spawn(func() { w.drain(topic) }); err != nil {
			return nil, 0, err
		}
	}
	last, bytesMax := topic.newest, unsplitBytesMax
	if w.canSplit {
		bytesMax = batchBytesMax
	}
	if len(topic.waiting) == 0 || last.bytes+size > bytesMax || time.Since(last.began) > w.nodes.timeout/batchAgeDivisor {
		// A full batch means that the next one will be large too. A small one must not hold a large buffer.
		isBusy := len(topic.waiting) > 0 && last.bytes+size > bytesMax
		last = &batch{began: time.Now(), done: make(chan struct{})}
		if isBusy {
			last.encoded = largeBuffer()
		}
		topic.waiting, topic.newest = append(topic.waiting, last), last
	}
	start := len(last.encoded)
	last.encoded = record.appendTo(last.encoded, options)
	last.entries = append(last.entries, entry{start: start, end: len(last.encoded), isAwaited: isAwaited})
	last.bytes += size
	w.bytes += size
	return last, len(last.entries) - 1, nil
}

func largeBuffer() []byte {
	if spare, ok := spareBuffers.Get().(*[]byte); ok {
		return (*spare)[:0]
	}
	return make([]byte, 0, batchBytesMax)
}

func (w *writer) drain(topic *topicWriter) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for len(topic.waiting) > 0 {
		next := topic.waiting[0]
		topic.waiting[0], topic.waiting = nil, topic.waiting[1:]
		w.mutex.Unlock()
		w.store(topic, next.encoded, next.entries, next.began.Add(w.nodes.timeout))
		if spare := next.encoded; cap(spare) == batchBytesMax {
			spareBuffers.Put(&spare)
		}
		w.mutex.Lock()
		w.bytes -= next.bytes
		close(next.done)
		close(w.hasRoom)
		w.hasRoom = make(chan struct{})
	}
	topic.newest = nil
}

func (w *writer) store(topic *topicWriter, encoded []byte, entries []entry, deadline time.Time) {
	response, err := w.request(topic, encoded[entries[0].start:entries[len(entries)-1].end], deadline)
	if err == nil {
		topic.token = response.Token
		for place := range entries {
			entries[place].written = Written{response.Partitions[place], response.Offsets[place]}
		}
		return
	}
	// A node checks all records before it writes one. So the others need not fail with one that it refuses.
	isRefused := errors.Is(err, ErrInvalidRequest) || errors.Is(err, ErrNotFound)
	if isRefused && topic.token != "" && w.transaction == nil && len(entries) > 1 {
		w.store(topic, encoded, entries[:len(entries)/2], deadline)
		w.store(topic, encoded, entries[len(entries)/2:], deadline)
		return
	}
	if err == context.Canceled {
		err = newError(ErrClosed, "the client or the transaction has ended during the write")
	}
	// With the same token, the next records would pass for a repetition of these.
	topic.token = ""
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for place, each := range entries {
		entries[place].err = err
		if w.failure == nil && (!each.isAwaited || w.transaction != nil) {
			w.failure = err
		}
	}
}

func (w *writer) request(topic *topicWriter, records []byte, deadline time.Time) (*pb.WriteResponse, error) {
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
		topic.token, topic.maySplit = begun.Token, begun.CanSplit
		w.mutex.Lock()
		w.canSplit = begun.CanSplit
		w.mutex.Unlock()
	}
	request := &pb.WriteRequest{Topic: topic.name, Token: topic.token, Transaction: w.transaction, MaySplit: topic.maySplit}
	request.ProtoReflect().SetUnknown(records)
	response, err := w.nodes.records(time.Until(deadline)).Write(w.life, request)
	if hasCode(err, "UNKNOWN_TOPIC_ID") && !isNew && w.transaction == nil {
		// The topic was created again.
		topic.token = ""
		return w.request(topic, records, deadline)
	}
	return response, err
}

func notWritten() error {
	return newError(ErrClosed, "the record was not written, because its client or transaction has ended")
}
