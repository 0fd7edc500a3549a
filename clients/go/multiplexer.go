// Sends small writes, and the reads of keys, on one stream to each node, where they cost less than unary calls.
//
// The stream is only a shortcut. While it is not open or has no room, and if it breaks, a call goes by itself. So a
// proxy that ends streams needs no special case.

package highwater

import (
	"cmp"
	"context"
	"strconv"
	"sync"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "highwater/v1"
)

const (
	// These stay within the node's limits, so that it reads each cancellation.
	multiplexedCallsMax, multiplexedRequestBytesMax = 256, 2 << 10
	// For how long calls go by themselves after the end of a stream.
	reopenPause = time.Second
)

var (
	writeField = fieldOf(&pb.MultiplexRequest{}, "write")
	readField  = fieldOf(&pb.MultiplexRequest{}, "read")
)

// A multiplexer is one stream to a node.
type multiplexer struct {
	// It has room for each call that is waiting, and for its cancellation.
	queue chan *pb.MultiplexRequest

	mutex   sync.Mutex
	isOpen  bool
	endedAt time.Time
	lastID  uint64
	// The end of the stream closes them.
	waiting map[uint64]chan *pb.MultiplexResponse
}

// multiplexedField returns the field of a MultiplexRequest for a call that belongs on the stream, and otherwise 0.
// Calls that wait would fill it.
func multiplexedField(request any) protowire.Number {
	switch call := request.(type) {
	case *pb.ReadRequest:
		if call.OnlyKey && call.WaitMs == 0 {
			return readField
		}
	case *pb.WriteRequest:
		// With a token, a write can be repeated if the stream breaks.
		if call.Token != "" {
			return writeField
		}
	}
	return 0
}

// multiplexer returns the stream to a node, and opens one in the background if needed.
func (n *nodes) multiplexer(address string, connection *grpc.ClientConn) *multiplexer {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	if known := n.multiplexers[address]; known != nil && !known.isOver() {
		return known
	}
	opened := &multiplexer{
		queue:   make(chan *pb.MultiplexRequest, 2*multiplexedCallsMax),
		waiting: map[uint64]chan *pb.MultiplexResponse{},
	}
	n.multiplexers[address] = opened
	if n.life.Err() == nil {
		n.goroutines.Go(func() { opened.run(n.life, connection) })
	}
	return opened
}

func (m *multiplexer) isOver() bool {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	return !m.endedAt.IsZero() && time.Since(m.endedAt) > reopenPause
}

// invoke returns false if the call must go by itself. Its error is a gRPC status.
func (m *multiplexer) invoke(ctx context.Context, call frozenCall, response any) (isDone bool, err error) {
	if call.payload.Len() > multiplexedRequestBytesMax {
		return false, nil
	}
	id, answer := m.send(call)
	if answer == nil {
		return false, nil
	}
	select {
	case answered, isAnswered := <-answer:
		if !isAnswered {
			return false, nil
		}
		return true, deliver(answered, response)
	case <-ctx.Done():
		m.cancel(id)
		return true, status.FromContextError(ctx.Err()).Err()
	}
}

func (m *multiplexer) send(call frozenCall) (id uint64, answer chan *pb.MultiplexResponse) {
	request := &pb.MultiplexRequest{}
	tag := protowire.AppendTag(nil, call.field, protowire.BytesType)
	request.ProtoReflect().SetUnknown(protowire.AppendBytes(tag, call.payload.Materialize()))
	m.mutex.Lock()
	defer m.mutex.Unlock()
	if !m.isOpen || len(m.waiting) >= multiplexedCallsMax || len(m.queue) >= multiplexedCallsMax {
		return 0, nil
	}
	m.lastID++
	request.Id, answer = m.lastID, make(chan *pb.MultiplexResponse, 1)
	m.waiting[request.Id] = answer
	m.queue <- request
	return m.lastID, answer
}

func (m *multiplexer) cancel(id uint64) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	if m.waiting[id] != nil {
		delete(m.waiting, id)
		m.queue <- &pb.MultiplexRequest{Id: id, Call: &pb.MultiplexRequest_Cancel{Cancel: true}}
	}
}

// run returns when the stream has ended. Its error does not matter, because a call by itself gets its own.
func (m *multiplexer) run(ctx context.Context, connection *grpc.ClientConn) {
	var sender sync.WaitGroup
	defer sender.Wait()
	defer m.end()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	stream, err := pb.NewMultiplexServiceClient(connection).Multiplex(ctx)
	if err != nil {
		return
	}
	// A stream that is refused has no headers.
	if headers, _ := stream.Header(); headers == nil {
		return
	}
	m.mutex.Lock()
	m.isOpen = true
	m.mutex.Unlock()
	sender.Go(func() {
		for request := range m.queue {
			_ = stream.Send(request) // Recv fails too.
		}
	})
	for response, err := stream.Recv(); err == nil; response, err = stream.Recv() {
		m.mutex.Lock()
		if answer := m.waiting[response.Id]; answer != nil {
			delete(m.waiting, response.Id)
			answer <- response
		}
		m.mutex.Unlock()
	}
}

func (m *multiplexer) end() {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	for _, answer := range m.waiting {
		close(answer)
	}
	close(m.queue)
	m.isOpen, m.endedAt, m.waiting = false, time.Now(), nil
}

// deliver fills the response of a call, or returns the status with which it would have failed by itself.
func deliver(answered *pb.MultiplexResponse, response any) error {
	switch outcome := answered.Outcome.(type) {
	case *pb.MultiplexResponse_Read:
		encoded, err := proto.Marshal(outcome.Read)
		return cmp.Or(err, decode(encoded, response))
	case *pb.MultiplexResponse_Write:
		proto.Merge(response.(proto.Message), outcome.Write)
	case *pb.MultiplexResponse_Error:
		retriable := map[string]string{"retriable": strconv.FormatBool(outcome.Error.Retriable)}
		failure, err := status.New(codes.Code(answered.StatusCode), outcome.Error.Message).WithDetails(
			&errdetails.ErrorInfo{Domain: "highwater.v1", Reason: outcome.Error.Code, Metadata: retriable})
		if err != nil {
			return err
		}
		return failure.Err()
	default:
		return status.Error(codes.Internal, "the node's answer is empty")
	}
	return nil
}

func fieldOf(message proto.Message, name string) protowire.Number {
	return message.ProtoReflect().Descriptor().Fields().ByTextName(name).Number()
}
