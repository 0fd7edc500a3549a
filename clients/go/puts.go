// Puts messages into queues, each once. Concurrent calls share a request when a few are in flight already.

package highwater

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	pb "highwater/v1"
)

const (
	// For each queue and delay. With one, each call would wait for the one before it.
	putsInFlightMax = 4
	// Beyond this many queues, the client forgets their leaders, and learns them again.
	knownLeadersMax = 10_000
)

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

// Put puts a message into a queue once, and returns when it is durable. Concurrent calls share requests. If the context
// ends, or the error is [ErrUnavailable], the message may still be stored.
func (c *Client) Put(ctx context.Context, queue string, message NewMessage) error {
	to := destination{queue, message.VirtualHost, uint64(max(message.Delay, 0).Milliseconds())}
	return c.putter.put(ctx, to, &pb.NewQueueMessage{
		Body: message.Body, Headers: newHeaders(ctx, message.Headers), Key: message.Key, Priority: message.Priority,
	})
}

// A destination is what the messages of a request have in common.
type destination struct {
	queue, virtualHost string
	delayMs            uint64
}

type putter struct {
	nodes *nodes
	// A token serves any queue.
	tokens tokenPool[uint64]

	mutex sync.Mutex
	lines map[destination]*putLine
	// From the last responses.
	leaders map[destination]uint64
}

type putLine struct {
	inFlight int
	waiting  []waitingPut
}

type waitingPut struct {
	ctx      context.Context
	message  *pb.NewQueueMessage
	deadline time.Time
	outcome  chan error
}

// errRefusedTogether tells a caller to put its message by itself, because another may be to blame.
var errRefusedTogether = errors.New("the shared request is refused")

func (p *putter) put(ctx context.Context, to destination, message *pb.NewQueueMessage) error {
	own := waitingPut{ctx, message, time.Now().Add(p.nodes.timeout), make(chan error, 1)}
	if p.enter(to, own) {
		defer p.leave(to)
	} else {
		select {
		case err := <-own.outcome:
			if err != errRefusedTogether {
				return err
			}
		case <-ctx.Done():
			return givenUp(ctx, "the deadline has passed, but the message may still be stored in '%s'", to.queue)
		}
	}
	return p.request(ctx, p.nodes.within(time.Until(own.deadline)), to, message)
}

// enter returns true if the caller may send a request of its own. Otherwise, its message waits in line.
func (p *putter) enter(to destination, put waitingPut) bool {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	line := p.lines[to]
	if line == nil {
		line = &putLine{}
		p.lines[to] = line
	}
	if line.inFlight < putsInFlightMax {
		line.inFlight++
		return true
	}
	// A caller that gives up may use its slices again.
	put.message.Body = bytes.Clone(put.message.Body)
	for _, header := range put.message.Headers {
		header.Value = bytes.Clone(header.Value)
	}
	line.waiting = append(line.waiting, put)
	return false
}

// leave passes the turn of a request that has ended on to the messages in line.
func (p *putter) leave(to destination) {
	if next := p.next(to); next != nil {
		p.nodes.spawnAlways(func() {
			for ; next != nil; next = p.next(to) {
				p.putTogether(to, next)
			}
		})
	}
}

// next returns the messages for a request. If there are none, the turn has ended.
func (p *putter) next(to destination) (next []waitingPut) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	line := p.lines[to]
	for size := 0; len(line.waiting) > 0; line.waiting = line.waiting[1:] {
		first := line.waiting[0]
		size += proto.Size(first.message) + recordBytes
		if next != nil && (size > unsplitBytesMax || first.deadline.Sub(next[0].deadline) > p.nodes.timeout/batchAgeDivisor) {
			break
		}
		if first.ctx.Err() == nil {
			next = append(next, first)
		}
	}
	if next == nil {
		if line.inFlight--; line.inFlight == 0 {
			delete(p.lines, to)
		}
	}
	return next
}

func (p *putter) putTogether(to destination, puts []waitingPut) {
	messages := make([]*pb.NewQueueMessage, len(puts))
	for place, each := range puts {
		messages[place] = each.message
	}
	// A queue that is nearly full may have room for some of them.
	over := p.nodes.within(time.Until(puts[0].deadline))
	over.isRefusedIfThrottled = true
	err := p.request(p.nodes.life, over, to, messages...)
	if err == context.Canceled {
		err = newError(ErrClosed, "the client was closed during the call, which may still take effect")
	} else if failure, ok := errors.AsType[*Error](err); ok && failure.isOfFirstAttempt {
		err = errRefusedTogether
	}
	for _, each := range puts {
		each.outcome <- err
	}
}

func (p *putter) request(ctx context.Context, over retrier, to destination, messages ...*pb.NewQueueMessage) error {
	service := pb.NewQueueServiceClient(over.at(p.leaderOf(to)))
	token, hasToken := p.tokens.take("")
	if !hasToken {
		begun, err := service.InitQueueWriter(ctx, &pb.InitQueueWriterRequest{Queue: to.queue, VirtualHost: to.virtualHost})
		if err != nil {
			return err
		}
		token = begun.Token
	}
	response, err := service.PutMessages(ctx, &pb.PutMessagesRequest{
		Queue: to.queue, VirtualHost: to.virtualHost, DelayMs: to.delayMs, Token: token, Messages: messages,
	})
	if err == nil && response.Token != nil {
		p.tokens.giveBack("", *response.Token)
		p.noteLeader(to, response.GetLeader())
	}
	return err
}

func (p *putter) leaderOf(to destination) uint64 {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return p.leaders[to]
}

func (p *putter) noteLeader(to destination, leader uint64) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if len(p.leaders) > knownLeadersMax {
		clear(p.leaders)
	}
	p.leaders[to] = leader
}
