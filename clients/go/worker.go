// The loop of a queue's worker: takes messages, keeps their leases, and reports their outcomes.
//
// While its handlers are quick, it takes further messages along, because a Take costs more than they do. It gives those
// back that have not had their turn soon.

package highwater

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "highwater/v1"
)

const (
	// A message whose Take was given up would wait for its lease. So a Take is short enough for a stop to wait for it.
	takeWaitMs             = 500
	takeGrace              = 900 * time.Millisecond
	takeMessagesMax        = 1000
	delayMsMin, delayMsMax = 1000, 300_000
	reasonBytesMax         = 1000
	settleTimeoutMax       = 20 * time.Second
	// The extra messages of a Take are this much work. Those that still wait after extraWaitMax go back.
	extraWork, extraWaitMax = 50 * time.Millisecond, 250 * time.Millisecond
	// A Take asks for at most this many extra messages for each that the one before it has brought.
	extraGrowth = 16
	// The average time of a handler is that of about its last this many messages.
	paceSamples = 4
)

// ErrReject is for a message that can never be processed. If a handler returns or wraps it, the message becomes a dead
// letter at once.
var ErrReject = errors.New("the message is rejected")

// Message is a message that a worker has taken.
type Message struct {
	Body    []byte
	Headers []Header
	// Attempt is 1 for the first delivery.
	Attempt int
}

// TraceContext adds the sender's span of OpenTelemetry to a context, as the parent for a new span.
func (m Message) TraceContext(ctx context.Context) context.Context {
	return traceContext(ctx, m.Headers)
}

// WorkOptions are for [Client.Work].
type WorkOptions struct {
	// Concurrency is the number of handlers that run at once. By default 1.
	Concurrency int
	// Attempts is the number of failures after which a message goes to the dead-letter queue, if there is one. By
	// default 5.
	Attempts int
	// Lease is the time after which the messages of a crashed worker return. A running one renews it. By default a
	// minute, and at least a second.
	Lease time.Duration
	// VirtualHost is that of the queue. By default "/".
	VirtualHost string
}

// Work passes the messages of a queue to the handler, each in a goroutine of its own. When the context ends or the
// client closes, it waits for the running handlers, and returns nil.
//
// A message is finished when the handler returns nil. After an error, it comes again in 1, 2, 4 and more seconds,
// unless the error is [ErrReject]. The handler's context ends [Options.StopTimeout] after that of Work.
func (c *Client) Work(
	ctx context.Context, queue string, options WorkOptions, handler func(context.Context, Message) error,
) error {
	options.Concurrency, options.Attempts = cmp.Or(options.Concurrency, 1), cmp.Or(options.Attempts, 5)
	options.Lease = cmp.Or(options.Lease, time.Minute)
	if options.Concurrency < 1 || options.Attempts < 1 || options.Lease < time.Second {
		return newError(ErrInvalidRequest, "Concurrency and Attempts must be at least 1, and Lease at least a second")
	}
	worker := &worker{
		WorkOptions: options, nodes: c.nodes, queue: queue, handler: handler,
		logger: c.nodes.logger.With("queue", queue), leased: map[string]bool{},
		finished: make(chan string, takeMessagesMax),
	}
	return c.runLoop(ctx, takeGrace, worker.run)
}

type worker struct {
	WorkOptions
	nodes   *nodes
	queue   string
	handler func(context.Context, Message) error
	logger  *slog.Logger
	// The receipts of finished messages, which share their calls of Settle.
	finished chan string
	// The node that keeps the leases, or 0.
	coordinator atomic.Uint64

	mutex sync.Mutex
	// The receipts whose leases are renewed, and whether each is still without an outcome.
	leased map[string]bool
}

func (w *worker) service(timeout time.Duration) pb.WorkServiceClient {
	return pb.NewWorkServiceClient(w.nodes.within(timeout).at(w.coordinator.Load()))
}

func (w *worker) run(loop loop) error {
	// A lease lasts until its outcome is stored, also after a stop.
	leasing, release := context.WithCancel(context.WithoutCancel(loop.running))
	var extending, settling sync.WaitGroup
	defer extending.Wait()
	defer release()
	extending.Go(func() { w.extend(leasing) })
	defer settling.Wait()
	defer close(w.finished)
	settling.Go(func() { w.settleFinished(leasing) })
	return w.dispatch(loop, leasing)
}

func (w *worker) dispatch(loop loop, leasing context.Context) error {
	var handlers sync.WaitGroup
	defer handlers.Wait()
	busy, ended := 0, make(chan time.Duration, w.Concurrency)
	// The average time of a handler, the size of the last Take, and how many messages the average covers.
	pace, taken, samples := extraWork, 0, 0
	noteEnd := func(took time.Duration) {
		busy, samples = busy-1, min(samples+1, paceSamples)
		pace += (took - pace) / time.Duration(samples)
	}
	for loop.running.Err() == nil {
		if busy == w.Concurrency || len(ended) > 0 {
			noteEnd(<-ended)
			continue
		}
		extra := min(w.Concurrency*int((extraWork-1)/max(pace, time.Microsecond)), extraGrowth*taken, takeMessagesMax)
		messages, err := w.take(loop.fetching, w.Concurrency-busy, extra)
		if err != nil && loop.fetching.Err() == nil {
			return err
		}
		taken = len(messages)
		waiting, endWait := context.WithTimeout(loop.running, extraWaitMax)
		for len(messages) > 0 {
			if busy == w.Concurrency {
				select {
				case took := <-ended:
					noteEnd(took)
				case <-waiting.Done():
				}
				if waiting.Err() != nil {
					w.release(leasing, messages)
					taken = 0
					break
				}
			}
			message := messages[0]
			busy, messages = busy+1, messages[1:]
			handlers.Go(func() {
				began := time.Now()
				defer func() { ended <- time.Since(began) }()
				w.handle(loop.handling, leasing, message)
			})
		}
		endWait()
	}
	return nil
}

func (w *worker) take(ctx context.Context, count, extra int) ([]*pb.LeasedMessage, error) {
	taken, err := w.service(forever).Take(ctx, &pb.TakeRequest{
		Queue: w.queue, VirtualHost: w.VirtualHost, MaxMessages: uint32(min(count, takeMessagesMax)),
		ExtraMessages: uint32(extra), WaitMs: new(uint32(takeWaitMs)), LeaseMs: milliseconds(w.Lease),
		MaxMessageBytes: messageBytesMax, ClientId: "highwater-client-go",
	})
	// Idle workers stay spread over the nodes, and one with a rack keeps its messages from crossing zones twice.
	if w.nodes.rack == "" {
		w.coordinator.Store(taken.GetCoordinator())
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for _, message := range taken.GetMessages() {
		w.leased[message.Receipt] = true
	}
	return taken.GetMessages(), err
}

func (w *worker) handle(ctx, leasing context.Context, message *pb.LeasedMessage) {
	attempt := int(message.Returns) + 1
	err := w.handler(ctx, Message{message.Body, headersOf(message.Headers), attempt})
	if err == nil {
		w.finished <- message.Receipt
		return
	}
	w.logger.Warn("an attempt at a message has failed", "attempt", attempt, "error", err)
	request := &pb.SettleRequest{Receipts: []string{message.Receipt}, Outcome: pb.Outcome_OUTCOME_REQUEUE}
	switch {
	case ctx.Err() != nil && !errors.Is(err, ErrReject):
		// The stop has interrupted the handler, so another worker can have the message at once.
	case errors.Is(err, ErrReject) || attempt >= w.Attempts && w.hasDeadLetters(leasing):
		reason := err.Error()
		request.Outcome = pb.Outcome_OUTCOME_REJECT
		request.Error = strings.ToValidUTF8(reason[:min(len(reason), reasonBytesMax)], "")
	default:
		request.DelayMs = min(uint64(delayMsMin)<<min(message.Returns, 20), delayMsMax)
	}
	w.settle(leasing, request)
}

func (w *worker) settleFinished(ctx context.Context) {
	for first := range w.finished {
		receipts := []string{first}
		for len(w.finished) > 0 && len(receipts) < takeMessagesMax {
			receipts = append(receipts, <-w.finished)
		}
		w.settle(ctx, &pb.SettleRequest{Receipts: receipts, Outcome: pb.Outcome_OUTCOME_FINISH})
	}
}

func (w *worker) release(ctx context.Context, messages []*pb.LeasedMessage) {
	request := &pb.SettleRequest{Outcome: pb.Outcome_OUTCOME_RELEASE}
	for _, message := range messages {
		request.Receipts = append(request.Receipts, message.Receipt)
	}
	w.settle(ctx, request)
}

func (w *worker) settle(ctx context.Context, request *pb.SettleRequest) {
	request.Queue, request.VirtualHost = w.queue, w.VirtualHost
	w.mutex.Lock()
	for _, receipt := range request.Receipts {
		w.leased[receipt] = false
	}
	w.mutex.Unlock()
	if _, err := w.service(w.settleTimeout()).Settle(ctx, request); err != nil {
		w.logger.Warn("handled messages may come again", "messages", len(request.Receipts), "error", err)
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for _, receipt := range request.Receipts {
		delete(w.leased, receipt)
	}
}

func (w *worker) settleTimeout() time.Duration { return min(w.Lease, settleTimeoutMax) }

func (w *worker) extend(ctx context.Context) {
	for sleep(ctx, w.Lease/3) {
		w.mutex.Lock()
		receipts := slices.Collect(maps.Keys(w.leased))
		w.mutex.Unlock()
		for some := range slices.Chunk(receipts, takeMessagesMax) {
			response, _ := w.service(w.Lease).Extend(ctx, &pb.ExtendRequest{
				Queue: w.queue, VirtualHost: w.VirtualHost, Receipts: some, LeaseMs: milliseconds(w.Lease),
			})
			w.mutex.Lock()
			for _, receipt := range response.GetEndedReceipts() {
				if w.leased[receipt] {
					w.logger.Warn("the lease of a message has expired, so another worker may have it")
					delete(w.leased, receipt)
				}
			}
			w.mutex.Unlock()
		}
	}
}

// Without a dead-letter queue, a rejection would delete the message.
func (w *worker) hasDeadLetters(ctx context.Context) bool {
	described, err := pb.NewQueueServiceClient(w.nodes.within(w.settleTimeout())).DescribeQueue(
		ctx, &pb.DescribeQueueRequest{Name: w.queue, VirtualHost: w.VirtualHost})
	return err == nil && described.Queue != nil && described.Queue.DeadLetterExchange != nil
}
