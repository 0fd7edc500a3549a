// Takes the batches of a topic to one leader, and writes each once.
//
// Each request in flight has a token of its own, and no two have the same partition. A goroutine of the sender owns the
// token, so a caller that gives up cannot leave it half used.

package highwater

import (
	"errors"
	"time"

	"google.golang.org/grpc/mem"

	pb "highwater/v1"
)

const (
	// With more, the same records would only travel in smaller requests.
	requestsInFlightMax = 3
	// For how long a node may postpone the same records. After that, it may be the one that cannot reach their leader.
	postponedAtOneNodeMax = 5 * time.Second
)

// The caller of all its functions has the writer's mutex.
type sender struct {
	*topicWriter
	// 0 if it is not known.
	leader uint64
	// The queues whose next batch can be sent.
	ready    []*queue
	inFlight int
	tokens   []string
}

type request struct {
	spans    []span
	deadline time.Time
	// Empty until it has one.
	token       string
	mayPostpone bool
}

func (s *sender) offer(ready *queue) {
	if s.ready = append(s.ready, ready); s.inFlight == requestsInFlightMax {
		return
	}
	s.inFlight++
	s.spawn(func() {
		for len(s.ready) > 0 {
			if token := s.store(s.nextRequest()); token != "" {
				s.tokens = append(s.tokens, token)
			}
		}
		s.inFlight--
	})
}

func (s *sender) nextRequest() request {
	next, bytes := request{mayPostpone: len(s.route.Leaders) > 0}, 0
	for len(s.ready) > 0 {
		from := s.ready[0]
		first := from.waiting[0]
		deadline := first.began.Add(s.nodes.timeout)
		if bytes == 0 {
			next.deadline = deadline
		} else if bytes+first.bytes > batchBytesMax || deadline.Sub(next.deadline).Abs() > s.nodes.timeout/batchAgeDivisor {
			break
		}
		from.waiting[0], from.waiting, s.ready = nil, from.waiting[1:], s.ready[1:]
		next.spans, bytes = append(next.spans, first.seal()...), bytes+first.bytes
	}
	if last := len(s.tokens) - 1; last >= 0 {
		next.token, s.tokens = s.tokens[last], s.tokens[:last]
	}
	return next
}

// store settles or postpones all records. It returns the token for the next request, if there is one.
func (s *sender) store(sent request) string {
	response, err := s.write(&sent)
	if err == nil {
		if sent.spans = s.settleStored(sent.spans, response); len(sent.spans) > 0 {
			s.findRoute()
			s.spawn(func() { s.repeatPostponed(sent, response.Postponed[0]) })
			// If the topic has grown, another queue may have records for a postponed partition.
			return ""
		}
		return response.Token
	}
	if errors.Is(err, ErrNotFound) && sent.token != "" {
		// The topic may have been created again, with fewer partitions.
		if spans := unpinned(sent.spans); spans != nil {
			sent.spans = spans
			return s.store(sent)
		}
	}
	// A node checks all records before it writes one. So the others need not fail with one that it refuses.
	isRefused := errors.Is(err, ErrInvalidRequest) || errors.Is(err, ErrNotFound)
	if isRefused && sent.token != "" && s.transaction == nil {
		if singles := singly(sent.spans); len(singles) > 1 {
			// If the first half were postponed, the second would overtake it.
			token := s.store(request{singles[:len(singles)/2], sent.deadline, sent.token, false})
			return s.store(request{singles[len(singles)/2:], sent.deadline, token, false})
		}
	}
	s.failAll(sent.spans, err)
	// With the same token, the next records would pass for a repetition of these.
	return ""
}

// write gives the request a token if it needs one.
func (s *sender) write(sent *request) (*pb.WriteResponse, error) {
	isNew := sent.token == ""
	if isNew {
		begun, err := s.initWriter(sent.deadline)
		if err != nil {
			return nil, err
		}
		sent.token = begun.Token
	}
	response, err := s.attempt(*sent, s.leader)
	if hasCode(err, "UNKNOWN_TOPIC_ID") && !isNew && s.transaction == nil {
		// The topic was created again.
		s.findRoute()
		sent.token = ""
		return s.write(sent)
	}
	return response, err
}

func (s *sender) attempt(sent request, leader uint64) (*pb.WriteResponse, error) {
	write := writeWithRecords{records: make(mem.BufferSlice, len(sent.spans)), WriteRequest: &pb.WriteRequest{
		Topic: s.name, Token: sent.token, Transaction: s.transaction,
		MaySplit: s.route.CanSplit, MayPostpone: sent.mayPostpone,
	}}
	for place, each := range sent.spans {
		write.records[place] = each.buffer
	}
	response := &pb.WriteResponse{}
	return response, s.call(sent.deadline, func(over retrier) error {
		return over.at(leader).Invoke(s.life, pb.RecordService_Write_FullMethodName, write, response)
	})
}

// settleStored returns the records that are postponed.
func (s *sender) settleStored(spans []span, response *pb.WriteResponse) (postponed []span) {
	if len(response.Postponed) > 0 {
		spans = singly(spans)
	}
	place, hasMoved := 0, false
	for _, each := range spans {
		for _, partition := range response.Partitions[place : place+each.count] {
			hasMoved = hasMoved || partition != each.batch.queue.partition
		}
		if response.Offsets[place] < 0 {
			postponed, each.batch.queue.isPostponed = append(postponed, each), true
		} else {
			s.settle(each, response, place, nil)
		}
		place += each.count
	}
	if hasMoved && len(s.route.Leaders) > 0 {
		// The topic has grown.
		s.forgetTokens()
		s.findRoute()
	}
	return postponed
}

// repeatPostponed sends records again with their token, while their partitions wait and all others go on.
func (s *sender) repeatPostponed(sent request, cause *pb.ErrorDetail) {
	for movedAt := time.Now(); len(sent.spans) > 0; {
		response, err := s.attempt(sent, 0)
		if errors.Is(err, ErrUnavailable) {
			failure := newError(ErrUnavailable, "partition %d of '%s' has not confirmed the record in time: %s",
				cause.GetPartition(), s.name, cause.Message)
			failure.Code, err = cause.Code, failure
		}
		if err != nil {
			s.failAll(sent.spans, err)
			return
		}
		if sent.spans = s.settleStored(sent.spans, response); len(sent.spans) > 0 {
			cause = response.Postponed[0]
		}
		if len(sent.spans) > 0 && time.Since(movedAt) > postponedAtOneNodeMax {
			address, _, _ := s.nodes.choose()
			s.nodes.moveOn(address)
			s.nodes.report(s.life, movedAt, "call", "Write", "topic", s.name, "error", cause.Message)
			movedAt = time.Now()
		}
	}
}

func (s *sender) failAll(spans []span, err error) {
	for _, each := range spans {
		s.settle(each, nil, 0, err)
	}
}
