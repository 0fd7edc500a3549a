// The loop of a consumer: hands records to a handler, and stops.

package highwater

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"time"
)

// A join that was given up could be executed after the member has left. Its partitions would then wait for a lease.
const pollGrace = 400 * time.Millisecond

// ConsumerOptions are for [Client.Consumer]. Group and Topics are required.
type ConsumerOptions struct {
	Group  string
	Topics []string
	// Start is where the group begins in a partition that it has never read. By default the earliest record.
	Start Start
	// InstanceID is a name that a restarted process keeps, so that it has its partitions at once after a crash.
	InstanceID string
	// Lease is the time that one record may take. After a crash, the other members wait this long. By default five
	// minutes.
	Lease time.Duration
	// MaxRecords is the size of a page. By default, RunPages gets 500 records or 1 MB.
	MaxRecords uint32
	// OnError gets [ErrRecordsLost] and the errors of single partitions, which otherwise end the loop. The loop goes on
	// if it returns nil.
	OnError func(error) error
}

// Consumer gets this process's share of a group's topics. It runs one loop at a time.
type Consumer struct {
	client  *Client
	options ConsumerOptions
	// Nil unless a loop runs.
	member atomic.Pointer[member]
}

// Consumer returns a consumer, which joins its group in [Consumer.Run] or [Consumer.RunPages].
func (c *Client) Consumer(options ConsumerOptions) *Consumer {
	options.Lease = cmp.Or(options.Lease, 5*time.Minute)
	return &Consumer{client: c, options: options}
}

// Run passes one record after another to the handler. When the context ends or the client closes, it waits for the
// handler, leaves the group, and returns nil.
//
// A record is finished when the handler returns nil, also after the context has ended. Finished records are committed
// every second, and when Run returns. If the handler fails, Run returns its error, and that record comes again.
// Only [ErrTransactionAborted] from a transaction with this consumer lets the loop go on.
//
// The handler's context ends [Options.StopTimeout] after that of Run, so that a stop does not interrupt a record.
func (c *Consumer) Run(ctx context.Context, handler func(context.Context, Record) error) error {
	return c.run(ctx, 1, func(ctx context.Context, records []Record) error {
		return handler(ctx, records[0])
	})
}

// RunPages is like [Consumer.Run], in pages. A page is finished as a whole, and must take less than the lease.
func (c *Consumer) RunPages(ctx context.Context, handler func(context.Context, []Record) error) error {
	return c.run(ctx, math.MaxInt, func(ctx context.Context, records []Record) error {
		// The member needs their offsets, whatever the handler does to the slice.
		return handler(ctx, slices.Clone(records))
	})
}

func (c *Consumer) run(ctx context.Context, count int, handler func(context.Context, []Record) error) error {
	member := newMember(c.client.nodes, c.options, count == 1)
	if !c.member.CompareAndSwap(nil, member) {
		return newError(ErrInvalidRequest, "the consumer is running already: each goroutine needs its own")
	}
	defer c.member.Store(nil)
	return c.client.runLoop(ctx, pollGrace, func(loop loop) error {
		defer member.leave(context.WithoutCancel(ctx))
		for loop.running.Err() == nil {
			if !member.isReady() {
				if err := member.advance(loop.fetching, loop.running.Done()); err != nil && loop.fetching.Err() == nil {
					return err
				}
				continue
			}
			switch err := handler(loop.handling, member.handOut(count)); {
			case err == nil:
				member.finished = member.handedOut
			case errors.Is(err, ErrTransactionAborted) && member.page == nil:
				member.logger.Warn("a transaction is aborted, so its records come again", "error", err)
			default:
				return err
			}
		}
		return nil
	})
}
