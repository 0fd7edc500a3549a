// Passes requests and pages through gRPC without a message for each record, which would take most of a client's time.

package highwater

import (
	"sync"
	"time"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "highwater/v1"
)

// Of the buffers in which records wait. Large ones would waste memory for topics with thousands of partitions.
const chunkBytes = 32 << 10

// The numbers of record_service.proto. A NewRecord has the same for its key and its value.
const (
	writtenRecordsField, pageRecordsField = 2, 1

	keyField, valueField, headersField, timestampField = 1, 2, 3, 4
	offsetField, partitionField, topicField            = 5, 6, 7
)

// A writeWithRecords is a WriteRequest whose records are encoded already.
type writeWithRecords struct {
	*pb.WriteRequest
	records mem.BufferSlice
}

// A page receives a PollResponse or a ReadResponse.
type page struct {
	records []Record
	// The response without its records.
	rest proto.Message
}

// A codec sends a frozenCall, and receives a page or any message.
type codec struct{}

func (codec) Name() string { return "proto" }

func (codec) Marshal(call any) (mem.BufferSlice, error) {
	payload := call.(frozenCall).payload
	// gRPC frees the buffers when it has sent them, which may be after the call has been given up.
	payload.Ref()
	return payload, nil
}

func (codec) Unmarshal(data mem.BufferSlice, response any) error {
	buffer := data.MaterializeToBuffer(&responseBuffers)
	defer buffer.Free()
	return decode(buffer.ReadOnlyData(), response)
}

// A bufferPool is like gRPC's own, but does not clear the buffers.
type bufferPool struct{ spare sync.Pool }

var responseBuffers, chunks bufferPool

func (p *bufferPool) Get(length int) *[]byte {
	if spare, ok := p.spare.Get().(*[]byte); ok && cap(*spare) >= length {
		*spare = (*spare)[:length]
		return spare
	}
	return new(make([]byte, length))
}

func (p *bufferPool) Put(buffer *[]byte) { p.spare.Put(buffer) }

// decode copies all that it keeps.
func decode(encoded []byte, response any) error {
	into, isPage := response.(*page)
	if !isPage {
		return proto.Unmarshal(encoded, response.(proto.Message))
	}
	var rest []byte
	count := 0
	for fields := encoded; len(fields) > 0; {
		number, _, length := protowire.ConsumeField(fields)
		if length < 0 {
			return protowire.ParseError(length)
		}
		if number == pageRecordsField {
			count++
		} else {
			rest = append(rest, fields[:length]...)
		}
		fields = fields[length:]
	}
	into.records = make([]Record, count)
	for place, topic := 0, ""; place < count; {
		number, kind, length := protowire.ConsumeTag(encoded)
		if number == pageRecordsField {
			fields, _ := protowire.ConsumeBytes(encoded[length:])
			if err := into.records[place].decode(fields, topic); err != nil {
				return err
			}
			topic, place = into.records[place].Topic, place+1
		}
		encoded = encoded[length+protowire.ConsumeFieldValue(number, kind, encoded[length:]):]
	}
	return proto.Unmarshal(rest, into.rest)
}

// decode fills an empty record from a StoredRecord. It probably has the topic of the one before.
func (r *Record) decode(fields []byte, likelyTopic string) error {
	var key, value []byte
	for len(fields) > 0 {
		number, content, integer, length := consumeField(fields)
		if length < 0 {
			return protowire.ParseError(length)
		}
		switch fields = fields[length:]; number {
		case keyField:
			key = content
		case valueField:
			value = content
		case headersField:
			var header pb.Header
			if err := proto.Unmarshal(content, &header); err != nil {
				return err
			}
			r.Headers = append(r.Headers, Header{header.Key, header.Value})
		case timestampField:
			r.Timestamp = time.UnixMilli(int64(integer))
		case offsetField:
			r.Offset = int64(integer)
		case partitionField:
			r.Partition = uint32(integer)
		case topicField:
			if r.Topic = likelyTopic; string(content) != likelyTopic {
				r.Topic = string(content)
			}
		}
	}
	// A record has memory of its own, so that a program which keeps it does not keep its page.
	own := append(append(make([]byte, 0, len(key)+len(value)), key...), value...)
	if key != nil {
		r.Key = own[:len(key):len(key)]
	}
	if value != nil {
		r.Value = own[len(key):]
	}
	return nil
}

// consumeField returns the first field with its bytes or its integer. A negative length is an error of protowire.
func consumeField(fields []byte) (number protowire.Number, content []byte, integer uint64, length int) {
	number, kind, tagLength := protowire.ConsumeTag(fields)
	if tagLength < 0 {
		return 0, nil, 0, tagLength
	}
	switch value := fields[tagLength:]; kind {
	case protowire.BytesType:
		content, length = protowire.ConsumeBytes(value)
	case protowire.VarintType:
		integer, length = protowire.ConsumeVarint(value)
	default:
		length = protowire.ConsumeFieldValue(number, kind, value)
	}
	if length < 0 {
		return 0, nil, 0, length
	}
	return number, content, integer, tagLength + length
}

// appendRecord adds a record to the encoded fields of a WriteRequest. Its options are encoded fields too.
func appendRecord(request, key, value, options []byte) []byte {
	size := len(options) + optionalSize(keyField, key) + optionalSize(valueField, value)
	request = protowire.AppendTag(request, writtenRecordsField, protowire.BytesType)
	request = protowire.AppendVarint(request, uint64(size))
	return append(appendOptional(appendOptional(request, keyField, key), valueField, value), options...)
}

// withPartition adds a partition to the options of a record.
func withPartition(options []byte, partition uint32) []byte {
	return protowire.AppendVarint(protowire.AppendTag(options, partitionField, protowire.VarintType), uint64(partition))
}

func optionalSize(field protowire.Number, content []byte) int {
	if content == nil {
		return 0
	}
	return protowire.SizeTag(field) + protowire.SizeBytes(len(content))
}

func appendOptional(message []byte, field protowire.Number, content []byte) []byte {
	if content == nil {
		return message
	}
	return protowire.AppendBytes(protowire.AppendTag(message, field, protowire.BytesType), content)
}
