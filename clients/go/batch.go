// The encoded records that wait for one partition, or travel to it together.

package highwater

import (
	"time"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
)

const (
	// What a waiting record takes besides its content.
	recordBytes = 200
	// A batch gets a chunk from the pool only beyond this size, so that a light load needs little memory.
	unpooledBytesMax = chunkBytes / 4
)

// An accepted record is one for which the writer has reserved memory. Its options are encoded.
type accepted struct {
	key, value, options []byte
	partition           *uint32
	at                  time.Time
	// Nil for a record of Send.
	caller *caller
	// Whether the options end with a partition that the writer has chosen.
	isPinned bool
}

func (r *accepted) size() int { return len(r.key) + len(r.value) + len(r.options) + recordBytes }

// A caller waits for its record. The other fields are set once done is closed.
type caller struct {
	done    chan struct{}
	written Written
	err     error
}

type batch struct {
	queue *queue
	spans []span
	// By the places of their records.
	callers  map[int]*caller
	isPinned []bool
	// The records, and those of them that have no outcome yet.
	count, unsettled int
	bytes            int
	began            time.Time
	done             chan struct{}
}

// A span has neighbouring records of a batch, as fields of a WriteRequest.
type span struct {
	batch        *batch
	first, count int
	encoded      []byte
	// Set once the batch takes no more records.
	buffer mem.Buffer
}

func (b *batch) add(record *accepted) {
	size := record.size()
	if last := len(b.spans) - 1; last < 0 || !b.spans[last].hasRoom(size) {
		next := span{batch: b, first: b.count}
		if last >= 0 && size <= chunkBytes {
			next.encoded = (*chunks.Get(chunkBytes))[:0]
		}
		b.spans = append(b.spans, next)
	}
	last := &b.spans[len(b.spans)-1]
	last.encoded = appendRecord(last.encoded, record.key, record.value, record.options)
	if record.caller != nil {
		if b.callers == nil {
			b.callers = map[int]*caller{}
		}
		b.callers[b.count] = record.caller
	}
	b.isPinned = append(b.isPinned, record.isPinned)
	last.count++
	b.count++
	b.bytes += size
}

func (s *span) hasRoom(size int) bool {
	return len(s.encoded)+size <= max(cap(s.encoded), unpooledBytesMax)
}

// seal returns the spans of a batch that is about to be sent.
func (b *batch) seal() []span {
	b.unsettled = b.count
	for place := range b.spans {
		each := &b.spans[place]
		if each.buffer = mem.SliceBuffer(each.encoded); cap(each.encoded) == chunkBytes {
			each.buffer = mem.NewBuffer(new(each.encoded), &chunks)
		}
	}
	return b.spans
}

func (b *batch) free() {
	for _, each := range b.spans {
		each.buffer.Free()
	}
	b.spans = nil
	close(b.done)
}

// singly returns a span for each record. They have memory of their own, because gRPC counts no references to it.
func singly(spans []span) (singles []span) {
	for _, whole := range spans {
		for place, rest := whole.first, whole.encoded; len(rest) > 0; place++ {
			_, _, length := protowire.ConsumeField(rest)
			encoded := append([]byte(nil), rest[:length]...)
			singles = append(singles, span{whole.batch, place, 1, encoded, mem.SliceBuffer(encoded)})
			rest = rest[length:]
		}
	}
	return singles
}

// unpinned leaves the partitions that the writer has chosen to the node. It returns nil if there are none.
func unpinned(spans []span) []span {
	singles, hasChanged := singly(spans), false
	for place := range singles {
		if each := &singles[place]; each.batch.isPinned[each.first] {
			_, fields, _, _ := consumeField(each.encoded)
			fields = fields[:len(fields)-len(withPartition(nil, each.batch.queue.partition))]
			each.encoded = appendRecord(nil, nil, nil, fields)
			each.buffer, each.batch.isPinned[each.first], hasChanged = mem.SliceBuffer(each.encoded), false, true
		}
	}
	if !hasChanged {
		return nil
	}
	return singles
}
