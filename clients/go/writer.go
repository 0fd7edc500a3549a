// Accepts records while there is memory for them, and reports what has become of them.
//
// Each record goes to the topicWriter of its topic. One mutex guards the writer and all of those.

package highwater

import (
	"context"
	"sync"
	"time"

	pb "highwater/v1"
)

const waitingBytesMax = 32 << 20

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
	began       time.Time
	// Cancelling it gives up the records that are not stored yet.
	life   context.Context
	giveUp context.CancelFunc

	mutex  sync.Mutex
	topics map[string]*topicWriter
	bytes  int
	// Closed when bytes falls. Nil unless a caller waits for that.
	hasRoom chan struct{}
	// The first failure that no caller has waited for. In a transaction, it is any failure, and it lasts.
	failure  error
	isSealed bool
}

func newWriter(nodes *nodes, transaction *pb.TransactionHandle) *writer {
	life, giveUp := context.WithCancel(nodes.life)
	return &writer{
		nodes: nodes, transaction: transaction, began: time.Now(), life: life, giveUp: giveUp,
		topics: map[string]*topicWriter{},
	}
}

func (w *writer) write(ctx context.Context, topic string, record NewRecord) (Written, error) {
	waiting := &caller{done: make(chan struct{})}
	if err := w.add(ctx, topic, record, waiting); err != nil {
		return Written{}, err
	}
	select {
	case <-waiting.done:
		return waiting.written, waiting.err
	case <-ctx.Done():
		return Written{}, givenUp(ctx, "the deadline has passed, but the record may still be stored in '%s'", topic)
	}
}

func (w *writer) send(ctx context.Context, topic string, record NewRecord) error {
	return w.add(ctx, topic, record, nil)
}

func (w *writer) flush(ctx context.Context) error {
	// A record that is held joins a batch first.
	for _, pending := range []func(*topicWriter) []chan struct{}{(*topicWriter).holds, (*topicWriter).newestBatches} {
		var awaited []chan struct{}
		w.mutex.Lock()
		for _, topic := range w.topics {
			awaited = append(awaited, pending(topic)...)
		}
		w.mutex.Unlock()
		for _, done := range awaited {
			select {
			case <-done:
			case <-ctx.Done():
				return givenUp(ctx, "the deadline has passed before all records were stored")
			}
		}
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	return w.takeFailure()
}

// seal refuses further records, and returns whether there were any.
func (w *writer) seal() (isUsed bool) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.isSealed = true
	return len(w.topics) > 0
}

// add waits for room, and copies the record.
func (w *writer) add(ctx context.Context, name string, record NewRecord, waiting *caller) error {
	options, err := record.encodeOptions(ctx)
	w.mutex.Lock()
	defer w.mutex.Unlock()
	if waiting == nil && w.failure != nil {
		return w.takeFailure()
	}
	if err != nil {
		w.noteFailure(err, true)
		return err
	}
	for w.bytes >= waitingBytesMax && !w.isSealed && ctx.Err() == nil {
		if w.hasRoom == nil {
			w.hasRoom = make(chan struct{})
		}
		hasRoom := w.hasRoom
		w.unlocked(func() {
			select {
			case <-hasRoom:
			case <-ctx.Done():
			}
		})
	}
	if w.isSealed {
		return notWritten()
	}
	if ctx.Err() != nil {
		return givenUp(ctx, "the record was not written, because its deadline has passed")
	}
	topic := w.topics[name]
	if topic == nil {
		topic = newTopicWriter(w, name)
		w.topics[name] = topic
	}
	// Unlike time.Now, this reads only one clock.
	added := accepted{record.Key, record.Value, options, record.Partition, w.began.Add(time.Since(w.began)), waiting, false}
	w.bytes += added.size()
	topic.add(&added)
	return nil
}

// The caller of the following functions has the mutex.

func (w *writer) unlocked(work func()) {
	w.mutex.Unlock()
	defer w.mutex.Lock()
	work()
}

// spawn runs work that needs the mutex. After the client's end, it still runs, because it gives its records up.
func (w *writer) spawn(work func()) {
	w.nodes.spawnAlways(func() {
		w.mutex.Lock()
		defer w.mutex.Unlock()
		work()
	})
}

func (w *writer) release(bytes int) {
	if w.bytes -= bytes; w.hasRoom != nil {
		close(w.hasRoom)
		w.hasRoom = nil
	}
}

func (w *writer) noteFailure(err error, isAwaited bool) {
	if w.failure == nil && (!isAwaited || w.transaction != nil) {
		w.failure = err
	}
}

func (w *writer) takeFailure() error {
	failure := w.failure
	if w.transaction == nil {
		w.failure = nil
	}
	return failure
}

// call makes a call without the mutex, unless its records can no longer be written.
func (w *writer) call(deadline time.Time, call func(retrier) error) (err error) {
	switch {
	case w.life.Err() != nil:
		return notWritten()
	case w.transaction != nil && w.failure != nil:
		return w.failure
	case time.Now().After(deadline):
		return newError(ErrUnavailable, "the record was not written: earlier ones have used up its timeout")
	}
	w.unlocked(func() { err = call(w.nodes.within(time.Until(deadline))) })
	if err == context.Canceled {
		return newError(ErrClosed, "the client or the transaction has ended during the write")
	}
	return err
}

func notWritten() error {
	return newError(ErrClosed, "the record was not written, because its client or transaction has ended")
}
