// What programs write and read, and its conversion from and to the API's messages.

package highwater

import (
	"context"
	"slices"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/protobuf/proto"

	pb "highwater/v1"
)

// Header is a header of a record or a message. Names can repeat.
type Header struct {
	Name  string
	Value []byte
}

// NewRecord is a record to write. The client copies it, so the caller can use its slices again.
type NewRecord struct {
	// Key chooses the partition. A nil key differs from an empty one.
	Key []byte
	// Value is nil for a tombstone.
	Value []byte
	// Headers get a traceparent if they have none, and the call's context has a span of OpenTelemetry.
	Headers []Header
	// Partition overrides the choice by the key.
	Partition *uint32
	// Timestamp is by default the time of the request.
	Timestamp time.Time
}

// Written says where a record is stored.
type Written struct {
	Partition uint32
	Offset    int64
}

// Record is a stored record.
type Record struct {
	Topic     string
	Partition uint32
	Offset    int64
	// Key is nil if the record has none.
	Key []byte
	// Value is nil for a tombstone.
	Value   []byte
	Headers []Header
	// Timestamp is zero if the record has none.
	Timestamp time.Time
}

// IsErasure returns whether this tombstone says that the older records of its key were erased.
func (r Record) IsErasure() bool {
	return r.Value == nil && slices.ContainsFunc(r.Headers, func(h Header) bool { return h.Name == "highwater-erased" })
}

// TraceContext adds the writer's span of OpenTelemetry to a context, as the parent for a new span.
func (r Record) TraceContext(ctx context.Context) context.Context {
	return traceContext(ctx, r.Headers)
}

// Start is a position in each partition. Its zero value is the earliest record.
type Start struct{ position *pb.StartPosition }

// AtEnd starts after the records that exist.
func AtEnd() Start {
	return Start{&pb.StartPosition{Position: &pb.StartPosition_Named{Named: pb.NamedPosition_NAMED_POSITION_LATEST}}}
}

// AtOffset starts with the record at an offset.
func AtOffset(offset int64) Start {
	return Start{&pb.StartPosition{Position: &pb.StartPosition_Offset{Offset: offset}}}
}

// AtTime starts with the first record whose timestamp is at or after a time.
func AtTime(moment time.Time) Start {
	return Start{&pb.StartPosition{Position: &pb.StartPosition_TimestampMs{TimestampMs: moment.UnixMilli()}}}
}

// encodeOptions returns all fields but the key and the value. Most records have none of them.
func (r NewRecord) encodeOptions(ctx context.Context) ([]byte, error) {
	headers := newHeaders(ctx, r.Headers)
	if headers == nil && r.Partition == nil && r.Timestamp.IsZero() {
		return nil, nil
	}
	options := &pb.NewRecord{Headers: headers, Partition: r.Partition}
	if !r.Timestamp.IsZero() {
		options.TimestampMs = new(r.Timestamp.UnixMilli())
	}
	encoded, err := proto.Marshal(options)
	if err != nil {
		return nil, newError(ErrInvalidRequest, "cannot encode the record: %v", err)
	}
	return encoded, nil
}

// newHeaders adds the context's span, unless the caller passes one on.
func newHeaders(ctx context.Context, headers []Header) (encoded []*pb.Header) {
	for _, header := range headers {
		encoded = append(encoded, &pb.Header{Key: header.Name, Value: header.Value})
	}
	isParent := func(header Header) bool { return header.Name == "traceparent" }
	if trace.SpanContextFromContext(ctx).IsValid() && !slices.ContainsFunc(headers, isParent) {
		// OpenTelemetry's global propagator does nothing unless the program sets one.
		carrier := propagation.MapCarrier{}
		propagation.TraceContext{}.Inject(ctx, carrier)
		for name, value := range carrier {
			encoded = append(encoded, &pb.Header{Key: name, Value: []byte(value)})
		}
	}
	return encoded
}

func traceContext(ctx context.Context, headers []Header) context.Context {
	carrier := propagation.MapCarrier{}
	for _, header := range headers {
		carrier[header.Name] = string(header.Value)
	}
	return propagation.TraceContext{}.Extract(ctx, carrier)
}

func headersOf(encoded []*pb.Header) (headers []Header) {
	for _, header := range encoded {
		headers = append(headers, Header{header.Key, header.Value})
	}
	return headers
}
