// The keys of a keyed topic: their histories, writes on a condition, and watching many of them.

package highwater

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	pb "highwater/v1"
)

const (
	// The abort of a transaction wakes no reader, so a reader that is held back asks again.
	heldBackWaitMs = 200
	// Hundreds of idle keys should cost the nodes little. A watcher notices a paused node only after this time.
	watchWaitMs = 15_000
)

// History has the records of a key.
type History struct {
	Topic string
	Key   string
	// Records begin with the oldest.
	Records []Record
	// NextOffset is an offset before which the key has no newer record.
	NextOffset int64

	cursor     string
	onlyLatest bool
}

// Value returns the newest value, or nil if there is none.
func (h History) Value() []byte {
	if len(h.Records) == 0 {
		return nil
	}
	return h.Records[len(h.Records)-1].Value
}

// History returns the records of a key in a keyed topic, since its last erasure.
func (c *Client) History(ctx context.Context, topic, key string) (History, error) {
	return c.Refresh(ctx, History{Topic: topic, Key: key})
}

// Latest is like [Client.History], with only the newest record.
func (c *Client) Latest(ctx context.Context, topic, key string) (History, error) {
	return c.Refresh(ctx, History{Topic: topic, Key: key, onlyLatest: true})
}

// Refresh returns a history that is up to date. It reads only the records that the given one lacks.
func (c *Client) Refresh(ctx context.Context, history History) (History, error) {
	request := keyRequest(history.Topic, history.Key, history.onlyLatest)
	request.Cursor = history.cursor
	// Two refreshes of one history must not append to the same array.
	history.Records = slices.Clip(history.Records)
	for deadline := time.Now().Add(c.nodes.timeout); ; {
		records, response, err := nextPage(ctx, c.nodes.within(c.nodes.timeout), request)
		if err != nil {
			return History{}, err
		}
		for _, record := range records {
			if history.onlyLatest || record.IsErasure() {
				history.Records = nil
			}
			if !record.IsErasure() {
				history.Records = append(history.Records, record)
			}
		}
		history.cursor = response.Cursor
		// There is only the key's partition.
		for _, offset := range response.NextOffsets {
			history.NextOffset = offset
		}
		switch {
		case response.HeldBack == 0 && response.IsAtEnd:
			return history, nil
		case response.HeldBack == 0:
			request.WaitMs = 0
		case time.Now().Before(deadline):
			// Acknowledged records behind an open transaction belong to the history too.
			request.WaitMs = heldBackWaitMs
		default:
			return History{}, newError(
				ErrUnavailable, "a record of the key in '%s' waits for an open transaction", history.Topic)
		}
	}
}

// Append writes all records to the key of a history, and returns the place of the last one. If the key has a record
// that the history lacks, it writes none, and returns [ErrKeyChanged]. The records need no Key.
func (c *Client) Append(ctx context.Context, ifUnchanged History, records ...NewRecord) (Written, error) {
	topic, service := ifUnchanged.Topic, c.nodes.records(c.nodes.timeout)
	request := &pb.WriteRequest{Topic: topic, ExpectedOffset: &ifUnchanged.NextOffset, PerKey: true}
	request.Cursor = ifUnchanged.cursor
	var encoded []byte
	for _, record := range records {
		if record.Key != nil && string(record.Key) != ifUnchanged.Key {
			return Written{}, newError(ErrInvalidRequest, "the history is that of key %q", ifUnchanged.Key)
		}
		record.Key = []byte(ifUnchanged.Key)
		options, err := record.encodeOptions(ctx)
		if err != nil {
			return Written{}, err
		}
		encoded = appendRecord(encoded, record.Key, record.Value, options)
	}
	request.ProtoReflect().SetUnknown(encoded)
	var hasToken bool
	if request.Token, hasToken = c.appendTokens.take(topic); !hasToken {
		begun, err := service.InitWriter(ctx, &pb.InitWriterRequest{Topic: topic})
		if err != nil {
			return Written{}, err
		}
		request.Token = begun.Token
	}
	response, err := service.Write(ctx, request)
	switch {
	case err == nil:
		c.appendTokens.giveBack(topic, response.Token)
		return Written{response.Partitions[len(records)-1], response.Offsets[len(records)-1]}, nil
	case errors.Is(err, ErrKeyChanged):
		c.appendTokens.giveBack(topic, request.Token)
	case errors.Is(err, ErrNotFound):
		c.appendTokens.forget(topic)
	}
	return Written{}, err
}

// Erase erases all records of a key in a keyed topic. Its history is then empty, and watchers get a tombstone. The
// replicas and the bucket remove the records in the background. It returns [ErrKeyChanged] if the key keeps changing.
func (c *Client) Erase(ctx context.Context, topic, key string) error {
	service := pb.NewAdminServiceClient(c.nodes.within(c.nodes.timeout))
	for deadline := time.Now().Add(c.nodes.timeout); ; {
		latest, err := c.Latest(ctx, topic, key)
		if err != nil {
			return err
		}
		// With a condition, an attempt that a paused node delivers late erases no newer record.
		request := &pb.EraseKeyRequest{Topic: topic, Key: []byte(key), ExpectedOffset: &latest.NextOffset}
		_, err = service.EraseKey(ctx, request)
		if !errors.Is(err, ErrKeyChanged) || time.Now().After(deadline) {
			return err
		}
	}
}

// WatchOptions are for [Client.Watch].
type WatchOptions struct {
	// History returns every record of the keys, not only the newest.
	History bool
}

// Watch returns the newest record of each key, and then its newest whenever it changes. An error, also that of the
// context, is the last element.
func (c *Client) Watch(
	ctx context.Context, topic string, keys []string, options WatchOptions,
) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		if len(keys) == 0 {
			return
		}
		watching, stop := context.WithCancelCause(ctx)
		defer context.AfterFunc(c.nodes.life, func() { stop(clientClosed()) })()
		changes := make(chan Record)
		for _, key := range distinct(keys) {
			request := keyRequest(topic, key, !options.History)
			request.WaitMs = watchWaitMs
			if err := c.nodes.spawn(func() { stop(follow(watching, c.nodes.within(forever), request, changes)) }); err != nil {
				stop(err)
			}
		}
		defer stop(nil)
		for {
			select {
			case record := <-changes:
				if !yield(record, nil) {
					return
				}
			case <-watching.Done():
				if ctx.Err() != nil {
					yield(Record{}, ctx.Err())
				} else {
					yield(Record{}, context.Cause(watching))
				}
				return
			}
		}
	}
}

func follow(ctx context.Context, over retrier, request *pb.ReadRequest, changes chan<- Record) error {
	for {
		records, _, err := nextPage(ctx, over, request)
		if err != nil {
			return err
		}
		for _, record := range records {
			select {
			case changes <- record:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
}

func keyRequest(topic, key string, onlyLatest bool) *pb.ReadRequest {
	return &pb.ReadRequest{Topic: topic, PartitionOfKey: []byte(key), OnlyKey: true, OnlyLatest: onlyLatest}
}
