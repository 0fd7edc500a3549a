// Begins and ends the transactions of each transactional id.

package highwater

import (
	"cmp"
	"context"
	"errors"
	"time"

	pb "highwater/v1"
)

const abortTimeout = 10 * time.Second

// TransactionOptions are for [Client.Transact]. ID is required.
type TransactionOptions struct {
	// ID is a name that a process keeps across restarts. Its earlier process then gets [ErrFenced].
	ID string
	// Consumer makes the transaction also commit the records that its handler has got. After an abort, they come again.
	// Only that handler may pass it, and it must return instead of repeating the transaction.
	Consumer *Consumer
	// Timeout is the time after which the cluster aborts the transaction. By default a minute. It is the same for all
	// transactions of an id.
	Timeout time.Duration
}

// Transaction has the writes of a transaction. If one fails, the transaction is aborted. Goroutines can share it.
type Transaction struct{ writer *writer }

// Write is like [Client.Write]. Readers see the record after the commit.
func (t *Transaction) Write(ctx context.Context, topic string, record NewRecord) (Written, error) {
	return t.writer.write(ctx, topic, record)
}

// Send is like [Client.Send]. The commit waits for the record.
func (t *Transaction) Send(ctx context.Context, topic string, record NewRecord) error {
	return t.writer.send(ctx, topic, record)
}

// Flush waits until all earlier records of the transaction are stored.
func (t *Transaction) Flush(ctx context.Context) error { return t.writer.flush(ctx) }

// Transact runs a block whose writes all take effect if it returns nil. If it fails or panics, none does.
//
// The transactions of one id run one after another. If the context ends during the commit, or the error is
// [ErrUnavailable], the transaction may still be committed.
func (c *Client) Transact(ctx context.Context, options TransactionOptions, block func(*Transaction) error) (err error) {
	var member *member
	isCommitted := false
	if options.Consumer != nil {
		if member = options.Consumer.member.Load(); member == nil {
			return newError(ErrInvalidRequest, "only the consumer's handler can pass it to a transaction")
		}
		// Its writes would be committed without the offsets, and then again when the records return.
		if member.page == nil {
			return newError(ErrInvalidRequest, "after an abort, the handler must return: its records come again")
		}
		defer func() { member.endTransaction(isCommitted) }()
	}
	id := c.transactionalID(options.ID)
	select {
	case id.turn <- struct{}{}:
		defer func() { <-id.turn }()
	case <-ctx.Done():
		return givenUp(ctx, "the deadline has passed during an earlier transaction of '%s'", id.name)
	}
	if id.fenced != nil {
		return id.fenced
	}
	if err = id.begin(ctx, cmp.Or(options.Timeout, time.Minute), member != nil); err == nil {
		err = id.run(ctx, member, block)
	}
	if errors.Is(err, ErrFenced) {
		id.fenced = err
	}
	isCommitted = err == nil
	return cmp.Or(id.fenced, err)
}

type transactionalID struct {
	nodes *nodes
	name  string
	// A lock for the other fields, for which a caller can stop waiting.
	turn    chan struct{}
	next    *pb.TransactionHandle
	timeout time.Duration
	// A transaction whose end has not been confirmed. Taking the id over again instead would fence a successor.
	unended *pb.EndTransactionRequest
	fenced  error
}

func (c *Client) transactionalID(name string) *transactionalID {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.transactionalIDs[name] == nil {
		c.transactionalIDs[name] = &transactionalID{nodes: c.nodes, name: name, turn: make(chan struct{}, 1)}
	}
	return c.transactionalIDs[name]
}

func (t *transactionalID) begin(ctx context.Context, timeout time.Duration, hasConsumer bool) error {
	if t.unended != nil {
		commit := t.unended.Commit
		err := t.end(ctx, commit, t.nodes.timeout)
		if errors.Is(err, ErrTransactionAborted) {
			err = t.end(ctx, false, t.nodes.timeout)
		} else if err == nil && commit && hasConsumer {
			// The consumer has polled while that commit was open, so its page may have records that are now committed.
			err = newError(ErrTransactionAborted, "the transaction before was committed only now")
		}
		if err != nil {
			return err
		}
	}
	if t.next == nil {
		response, err := pb.NewTransactionServiceClient(t.nodes.within(t.nodes.timeout)).InitTransactions(
			ctx, &pb.InitTransactionsRequest{TransactionalId: t.name, TimeoutMs: milliseconds(timeout)})
		if err != nil {
			return err
		}
		t.next, t.timeout = response.Next, timeout
	}
	if timeout != t.timeout {
		return newError(ErrInvalidRequest, "all transactions of '%s' must have the same timeout", t.name)
	}
	return nil
}

func (t *transactionalID) run(ctx context.Context, member *member, block func(*Transaction) error) error {
	writer, mustAbort := newWriter(t.nodes, t.next), true
	defer func() {
		writer.seal()
		writer.giveUp()
		if mustAbort {
			// The caller reports the cause of the abort. If the abort fails too, the next transaction repeats it.
			if err := t.end(context.WithoutCancel(ctx), false, abortTimeout); errors.Is(err, ErrFenced) {
				t.fenced = err
			}
		}
	}()
	if err := block(&Transaction{writer}); err != nil {
		return err
	}
	hasRecords, hasOffsets := writer.seal(), false
	err := writer.flush(ctx)
	if err == nil && member != nil {
		hasOffsets, err = member.commitIn(ctx, t.next)
	}
	if err == nil && ctx.Err() != nil {
		err = givenUp(ctx, "the transaction is aborted, because its deadline has passed")
	}
	if err != nil {
		return err
	}
	// The cluster cannot commit an empty transaction, so its handle serves the next one.
	if hasRecords || hasOffsets {
		err = t.end(ctx, true, t.nodes.timeout)
	}
	mustAbort = errors.Is(err, ErrTransactionAborted)
	return err
}

func (t *transactionalID) end(ctx context.Context, commit bool, timeout time.Duration) error {
	t.unended = &pb.EndTransactionRequest{Transaction: t.next, Commit: commit}
	response, err := pb.NewTransactionServiceClient(t.nodes.within(timeout)).EndTransaction(ctx, t.unended)
	if err != context.Canceled && !errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrTransactionAborted) {
		// After another error, there is no next handle. For example, the cluster has forgotten an idle id.
		t.next, t.unended = response.GetNext(), nil
	}
	return err
}
