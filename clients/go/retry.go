// Sends a call to one node after another until one answers. All stubs of the package call through it.

package highwater

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "highwater/v1"
)

const (
	// A paused node never answers. An attempt gets this long, and twice as long after each round of timeouts.
	attemptDefault, attemptMax = 5 * time.Second, time.Minute
	// A short deadline is not split further, because a healthy node might then never have the time to answer.
	attemptMin = time.Second
	// Administrative calls can take a while, and a repeated one may fail because the first has succeeded.
	attemptSlow = 30 * time.Second
	// A large request gets more time: enough for a link of 1 MB/s.
	timePerByte        = time.Microsecond
	pauseMin, pauseMax = 20 * time.Millisecond, 500 * time.Millisecond
	// Longer than an election, which is not worth a warning.
	warningInterval = 5 * time.Second
	// A learned address can be unreachable from here, for example behind a proxy.
	probeTimeout = 2 * time.Second
	// A smaller request fits into a packet anyway.
	compressedBytesMin = 1400
	// The timeout of loops. Unlike the largest duration, it cannot overflow in a sum.
	forever = 100 * 365 * 24 * time.Hour
)

// A retrier is a [grpc.ClientConnInterface] for the whole cluster.
type retrier struct {
	nodes   *nodes
	timeout time.Duration
	attempt time.Duration
	lane    lane
	// Not for the stubs of a program, whose options and metadata would be lost on a shared stream.
	multiplexes bool
	// The id of the node that gets the first attempt if it is reachable, or 0.
	node uint64
	// Whether THROTTLED ends the call, if that is the answer to its first attempt.
	isRefusedIfThrottled bool
}

// at returns a retrier whose calls go to this node, unless they fail there.
func (r retrier) at(node uint64) retrier {
	r.node = node
	return r
}

func (n *nodes) within(timeout time.Duration) retrier {
	return retrier{nodes: n, timeout: timeout, attempt: attemptDefault, multiplexes: true}
}

func (n *nodes) records(timeout time.Duration) pb.RecordServiceClient {
	return pb.NewRecordServiceClient(n.within(timeout))
}

// Invoke repeats the same request until the context ends, or the timeout and the request's own wait have passed.
func (r retrier) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	frozen, extra, err := freeze(request)
	if err != nil {
		return err
	}
	if frozen.waits {
		var leave func()
		r.lane, leave = r.nodes.enterWaitingLane()
		defer leave()
	}
	name, began, attempt := path.Base(method), time.Now(), min(r.attempt, max(r.timeout/3, attemptMin))
	if deadline, ok := ctx.Deadline(); ok {
		attempt = min(attempt, max((time.Until(deadline)-extra)/3, attemptMin))
	}
	limited, cancel := context.WithTimeout(ctx, r.timeout+extra)
	defer cancel()
	problems, timeouts := map[string]string{}, 0
	if address := r.nodes.direct(r.node); address != "" {
		// A refusal is repeated too, because the address may have passed to another cluster since its probe.
		failure := r.try(limited, address, attempt+extra, method, frozen, response, options...)
		if failure == nil {
			return nil
		}
		if errors.Is(failure, ErrUnavailable) && failure.Code != "THROTTLED" {
			// The attempt may have taken effect, so no later one counts as the first.
			problems[address] = fmt.Sprintf("%s: %v", address, failure)
			if limited.Err() == nil {
				r.nodes.moveOn(address)
			}
		}
	}
	last := fromStatus(status.New(codes.DeadlineExceeded, ""))
	for pause := pauseMin; limited.Err() == nil; pause = min(2*pause, pauseMax) {
		address, isTrusted, count := r.nodes.choose()
		dueAt := time.Now().Add(extra)
		deadline, _ := limited.Deadline()
		isCutShort := time.Until(deadline) < attempt
		var failure *Error
		if !isTrusted {
			failure = r.verify(limited, address)
		}
		if failure == nil {
			failure = r.try(limited, address, attempt+extra, method, frozen, response, options...)
		}
		if failure == nil {
			r.nodes.noteAnswer(address)
			return nil
		}
		isFirst := len(problems) == 0
		if !errors.Is(failure, ErrUnavailable) || isFirst && r.isRefusedIfThrottled && failure.Code == "THROTTLED" {
			r.nodes.noteAnswer(address)
			failure.isOfFirstAttempt = isFirst && !errors.Is(failure, ErrClosed)
			return failure
		}
		last = failure
		isTimeout := failure.status.Code() == codes.DeadlineExceeded
		// The timeout of a last, short attempt would hide the cause.
		if !isCutShort || !isTimeout || problems[address] == "" {
			problems[address] = fmt.Sprintf("%s: %v", address, failure)
		}
		if r.isNodeAtFault(ctx, address, dueAt, isTimeout) {
			r.nodes.moveOn(address)
			r.nodes.report(ctx, began.Add(extra), "call", name, "node", address, "error", failure)
		}
		if isTimeout {
			if timeouts++; timeouts >= count {
				attempt, timeouts = min(2*attempt, attemptMax), 0
			}
		}
		sleep(limited, pause/2+rand.N(pause/2))
	}
	err = givenUp(ctx, "%s has not succeeded in %v (%s)", name, time.Since(began).Round(time.Millisecond),
		strings.Join(slices.Sorted(maps.Values(problems)), "; "))
	if failure, ok := err.(*Error); ok {
		failure.Code, failure.status = last.Code, last.status
	}
	return err
}

// isNodeAtFault decides whether a failed attempt sends all callers to the next node, which may be one that hangs.
func (r retrier) isNodeAtFault(ctx context.Context, address string, dueAt time.Time, isTimeout bool) bool {
	deadline, hasDeadline := ctx.Deadline()
	switch {
	case ctx.Err() == context.Canceled:
		return false
	case !isTimeout:
		return true
	case time.Now().Before(dueAt):
		// The node had less time than the request may wait.
		return false
	case hasDeadline && time.Until(deadline) < pauseMin:
		// A healthy node misses a short deadline too, but it answers other calls. It may end a call a moment early.
		return r.nodes.noteMissedDeadline(address, dueAt) >= attemptMin
	default:
		return true
	}
}

// NewStream opens a stream at the current node. Nothing is repeated, but the next stream avoids a node that is down.
func (r retrier) NewStream(
	ctx context.Context, description *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	began := time.Now()
	address, isTrusted, _ := r.nodes.choose()
	connection, failure := r.nodes.connection(r.lane, address)
	if failure == nil && !isTrusted {
		failure = r.verify(ctx, address)
	}
	if failure == nil {
		stream, err := connection.NewStream(ctx, description, method, options...)
		if err == nil {
			return stream, nil
		}
		failure = fromStatus(status.Convert(err))
	}
	if r.isNodeAtFault(ctx, address, began, failure.status.Code() == codes.DeadlineExceeded) {
		r.nodes.moveOn(address)
	}
	return nil, failure
}

func (r retrier) try(
	ctx context.Context, address string, timeout time.Duration, method string, call frozenCall, response any,
	options ...grpc.CallOption,
) *Error {
	connection, failure := r.nodes.connection(r.lane, address)
	if failure != nil {
		return failure
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var isDone bool
	var err error
	if call.field != 0 && r.multiplexes {
		isDone, err = r.nodes.multiplexer(address, connection).invoke(ctx, call, response)
	}
	if !isDone {
		options = append(slices.Clip(options), grpc.ForceCodecV2(codec{}))
		if r.nodes.compresses && call.payload.Len() >= compressedBytesMin {
			options = append(options, grpc.UseCompressor(gzip.Name))
		}
		err = connection.Invoke(ctx, method, call, response, options...)
	}
	switch {
	case err == nil:
		return nil
	case r.nodes.life.Err() != nil:
		return newError(ErrClosed, "the client was closed during the call, which may still take effect")
	default:
		return fromStatus(status.Convert(err))
	}
}

func (r retrier) verify(ctx context.Context, address string) *Error {
	var cluster pb.DescribeClusterResponse
	const method = pb.AdminService_DescribeCluster_FullMethodName
	failure := r.try(ctx, address, probeTimeout, method, frozenCall{}, &cluster)
	if failure == nil && !r.nodes.trust(address, cluster.ClusterId) {
		return newError(ErrUnavailable, "this address belongs to another cluster")
	}
	if failure != nil && !errors.Is(failure, ErrClosed) {
		failure.causes = []error{ErrUnavailable}
	}
	return failure
}

// A frozenCall is a request that is encoded once, so that all attempts have the same bytes.
type frozenCall struct {
	payload mem.BufferSlice
	// See multiplexedField.
	field protowire.Number
	// Whether the node may hold its answer back.
	waits bool
}

// freeze also returns the time that the request may take besides that of an ordinary call.
func freeze(request any) (frozen frozenCall, extra time.Duration, err error) {
	var records mem.BufferSlice
	if write, ok := request.(writeWithRecords); ok {
		request, records = write.WriteRequest, write.records
	}
	message, ok := request.(proto.Message)
	if !ok {
		return frozen, 0, newError(ErrInvalidRequest, "%T is not a protobuf message", request)
	}
	// gRPC would report text that is not UTF-8 as INTERNAL, which looks like a failure of the node.
	payload, err := proto.Marshal(message)
	if err != nil {
		failure := newError(ErrInvalidRequest, "cannot encode the request: %v", err)
		failure.isOfFirstAttempt = true
		return frozen, 0, failure
	}
	var waitMs uint32
	switch waiting := request.(type) {
	case interface{ GetWaitMs() uint32 }:
		waitMs = waiting.GetWaitMs()
	case interface{ GetMaxWaitMs() uint32 }:
		waitMs = waiting.GetMaxWaitMs()
	}
	frozen.payload = append(mem.BufferSlice{mem.SliceBuffer(payload)}, records...)
	frozen.field, frozen.waits = multiplexedField(request), waitMs > 0
	return frozen, time.Duration(waitMs)*time.Millisecond + time.Duration(frozen.payload.Len())*timePerByte, nil
}

// report logs a failed attempt. It warns only if the failures last.
func (n *nodes) report(ctx context.Context, dueAt time.Time, attributes ...any) {
	level := slog.LevelDebug
	n.mutex.Lock()
	if time.Since(dueAt) > warningInterval && time.Since(n.warnedAt) > warningInterval {
		level, n.warnedAt = slog.LevelWarn, time.Now()
	}
	n.mutex.Unlock()
	n.logger.Log(ctx, level, "a call to Highwater has failed, and is repeated", attributes...)
}
