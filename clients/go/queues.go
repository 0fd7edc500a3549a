// Puts messages into a queue, and the loop of a worker: takes messages, keeps their leases, and reports their outcomes.

package highwater

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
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
)

// ErrReject is for a message that can never be processed. If a handler returns or wraps it, the message becomes a dead
// letter at once.
var ErrReject = errors.New("the message is rejected")

// NewMessage is a message to put into a queue.
type NewMessage struct {
	Body []byte
	// Headers get a traceparent as in [NewRecord].
	Headers []Header
	// Key is for ordered queues.
	Key      string
	Priority uint32
	// Delay is the minimum time until the first delivery.
	Delay time.Duration
	// VirtualHost is that of the queue. By default "/".
	VirtualHost string
}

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

// Put puts a message into a queue once, and returns when it is durable. If the context ends, or the error is
// [ErrUnavailable], the message may still be stored.
func (c *Client) Put(ctx context.Context, queue string, message NewMessage) error {
	service := pb.NewQueueServiceClient(c.nodes.within(c.nodes.timeout))
	// A token serves any queue.
	token, hasToken := c.putTokens.take("")
	if !hasToken {
		begun, err := service.InitQueueWriter(
			ctx, &pb.InitQueueWriterRequest{Queue: queue, VirtualHost: message.VirtualHost})
		if err != nil {
			return err
		}
		token = begun.Token
	}
	response, err := service.PutMessages(ctx, &pb.PutMessagesRequest{
		Queue: queue, VirtualHost: message.VirtualHost, DelayMs: uint64(max(message.Delay, 0).Milliseconds()),
		Token: token,
		Messages: []*pb.NewQueueMessage{{
			Body: message.Body, Headers: newHeaders(ctx, message.Headers), Key: message.Key, Priority: message.Priority,
		}},
	})
	if err == nil && response.Token != nil {
		c.putTokens.giveBack("", *response.Token)
	}
	return err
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
	worker := worker{options, c.nodes, queue, handler, c.nodes.logger.With("queue", queue)}
	return c.runLoop(ctx, takeGrace, worker.run)
}

type worker struct {
	WorkOptions
	nodes   *nodes
	queue   string
	handler func(context.Context, Message) error
	logger  *slog.Logger
}

func (w worker) service(timeout time.Duration) pb.WorkServiceClient {
	return pb.NewWorkServiceClient(w.nodes.within(timeout))
}

func (w worker) run(loop loop) error {
	var handlers sync.WaitGroup
	defer handlers.Wait()
	busy, ended := 0, make(chan struct{}, w.Concurrency)
	for loop.running.Err() == nil {
		if busy == w.Concurrency || len(ended) > 0 {
			<-ended
			busy--
			continue
		}
		taken, err := w.service(forever).Take(loop.fetching, &pb.TakeRequest{
			Queue: w.queue, VirtualHost: w.VirtualHost, MaxMessages: uint32(min(w.Concurrency-busy, takeMessagesMax)),
			WaitMs: new(uint32(takeWaitMs)), LeaseMs: milliseconds(w.Lease), MaxMessageBytes: messageBytesMax,
			ClientId: "highwater-client-go",
		})
		if err != nil && loop.fetching.Err() == nil {
			return err
		}
		for _, message := range taken.GetMessages() {
			busy++
			handlers.Go(func() {
				defer func() { ended <- struct{}{} }()
				w.handle(loop.handling, message)
			})
		}
	}
	return nil
}

func (w worker) handle(ctx context.Context, message *pb.LeasedMessage) {
	// The lease lasts until the outcome is stored, also after a stop.
	leased, release := context.WithCancel(context.WithoutCancel(ctx))
	var extending sync.WaitGroup
	defer extending.Wait()
	defer release()
	extending.Go(func() { w.extend(leased, message.Receipt) })

	attempt, timeout := int(message.Returns)+1, min(w.Lease, settleTimeoutMax)
	request := &pb.SettleRequest{
		Queue: w.queue, VirtualHost: w.VirtualHost, Receipts: []string{message.Receipt},
		Outcome: pb.Outcome_OUTCOME_REQUEUE,
	}
	err := w.handler(ctx, Message{message.Body, headersOf(message.Headers), attempt})
	if err != nil {
		w.logger.Warn("an attempt at a message has failed", "attempt", attempt, "error", err)
	}
	switch {
	case err == nil:
		request.Outcome = pb.Outcome_OUTCOME_FINISH
	case ctx.Err() != nil && !errors.Is(err, ErrReject):
		// The stop has interrupted the handler, so another worker can have the message at once.
	case errors.Is(err, ErrReject) || attempt >= w.Attempts && w.hasDeadLetters(leased, timeout):
		reason := err.Error()
		request.Outcome = pb.Outcome_OUTCOME_REJECT
		request.Error = strings.ToValidUTF8(reason[:min(len(reason), reasonBytesMax)], "")
	default:
		request.DelayMs = min(uint64(delayMsMin)<<min(message.Returns, 20), delayMsMax)
	}
	if _, err := w.service(timeout).Settle(leased, request); err != nil {
		w.logger.Warn("a handled message may come again", "error", err)
	}
}

func (w worker) extend(ctx context.Context, receipt string) {
	request := &pb.ExtendRequest{
		Queue: w.queue, VirtualHost: w.VirtualHost, Receipts: []string{receipt}, LeaseMs: milliseconds(w.Lease),
	}
	for sleep(ctx, w.Lease/3) {
		if response, _ := w.service(w.Lease).Extend(ctx, request); len(response.GetEndedReceipts()) > 0 {
			w.logger.Warn("the lease of a message has expired, so another worker may have it")
			return
		}
	}
}

// Without a dead-letter queue, a rejection would delete the message.
func (w worker) hasDeadLetters(ctx context.Context, timeout time.Duration) bool {
	described, err := pb.NewQueueServiceClient(w.nodes.within(timeout)).DescribeQueue(
		ctx, &pb.DescribeQueueRequest{Name: w.queue, VirtualHost: w.VirtualHost})
	return err == nil && described.Queue != nil && described.Queue.DeadLetterExchange != nil
}
