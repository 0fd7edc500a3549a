// One error for each cause that a program acts on, and the decision whether a failed call is repeated.

package highwater

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "highwater/v1"
)

// The causes of an [Error], for [errors.Is].
var (
	// ErrUnavailable means that the cluster has not answered in time. The call may still have taken effect.
	ErrUnavailable = errors.New("the cluster is unavailable")
	// ErrNotFound means that the topic, queue or group does not exist.
	ErrNotFound = errors.New("not found")
	// ErrAlreadyExists means that something with that name exists.
	ErrAlreadyExists = errors.New("already exists")
	// ErrInvalidRequest means that the request or the record is refused, and would be refused again.
	ErrInvalidRequest = errors.New("invalid request")
	// ErrTooLarge means that the record exceeds the topic's max.message.bytes. It is also an ErrInvalidRequest.
	ErrTooLarge = fmt.Errorf("%w: too large", ErrInvalidRequest)
	// ErrUnauthenticated means that the login is missing, wrong or expired.
	ErrUnauthenticated = errors.New("not logged in")
	// ErrAccessDenied means that the user lacks a right.
	ErrAccessDenied = errors.New("access denied")
	// ErrKeyChanged means that the key has a newer record, so nothing was written. Read it again, and decide again.
	ErrKeyChanged = errors.New("the key has changed")
	// ErrOffsetOutOfRange means that the offset or the cursor is not in the log.
	ErrOffsetOutOfRange = errors.New("offset out of range")
	// ErrRecordsLost means that retention has deleted records before the group has read them.
	ErrRecordsLost = errors.New("records are lost")
	// ErrFenced means that another process has this instance id or transactional id. This process must stop.
	ErrFenced = errors.New("another process has taken over")
	// ErrTransactionAborted means that the transaction has had no effect, and can be repeated. For example, it has
	// timed out, or its consumer has lost its partitions.
	ErrTransactionAborted = errors.New("the transaction is aborted")
	// ErrUnsupported means that a node's version lacks the feature.
	ErrUnsupported = errors.New("not supported by the node")
	// ErrInvalidProfile means that the profile cannot be used.
	ErrInvalidProfile = errors.New("invalid profile")
	// ErrClosed means that the client or the transaction has ended.
	ErrClosed = errors.New("closed")
)

// Error is a failure that a node or the client reports. Get it with [errors.As].
type Error struct {
	// Code is the node's name for the error, such as UNKNOWN_QUEUE, or else gRPC's name for the status, such as
	// DeadlineExceeded. It is empty if the client itself has found the error.
	Code string
	// Message is for people. Programs must not parse it.
	Message string

	causes []error
	status *status.Status
	// Whether the node has refused the first attempt at a call, which has therefore had no effect.
	isOfFirstAttempt bool
}

// Error returns the message.
func (e *Error) Error() string { return e.Message }

// Unwrap returns the cause, such as [ErrNotFound], and the context's error if its deadline has ended the call.
func (e *Error) Unwrap() []error { return e.causes }

// GRPCStatus lets code that was written for plain stubs go on using [status.Code].
func (e *Error) GRPCStatus() *status.Status { return e.status }

var causeByCode = map[string]error{
	"MESSAGE_TOO_LARGE":          ErrTooLarge,
	"OFFSET_MISMATCH":            ErrKeyChanged,
	"OFFSET_OUT_OF_RANGE":        ErrOffsetOutOfRange,
	"FENCED_INSTANCE":            ErrFenced,
	"PRODUCER_FENCED":            ErrFenced,
	"TRANSACTION_ABORTED":        ErrTransactionAborted,
	"UNKNOWN_TOPIC_OR_PARTITION": ErrNotFound,
	"ACCESS_DENIED":              ErrAccessDenied,
}

var causeByStatus = map[codes.Code]error{
	codes.NotFound:         ErrNotFound,
	codes.AlreadyExists:    ErrAlreadyExists,
	codes.InvalidArgument:  ErrInvalidRequest,
	codes.Unauthenticated:  ErrUnauthenticated,
	codes.PermissionDenied: ErrAccessDenied,
	codes.Unimplemented:    ErrUnsupported,
}

// A proxy can cause the last three if a node dies during a call.
var transient = []codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.Internal, codes.Canceled, codes.Unknown}

func newError(cause error, format string, arguments ...any) *Error {
	failure := &Error{Message: fmt.Sprintf(format, arguments...)}
	if cause != nil {
		failure.causes = []error{cause}
	}
	return failure
}

// fromStatus returns ErrUnavailable for every failure that a retry can mend.
func fromStatus(answer *status.Status) *Error {
	code, isRetriable := answer.Code().String(), slices.Contains(transient, answer.Code())
	for _, detail := range answer.Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			code, isRetriable = info.Reason, info.Metadata["retriable"] == "true"
		}
	}
	cause := cmp.Or(causeByCode[code], causeByStatus[answer.Code()])
	if isRetriable {
		cause = ErrUnavailable
	}
	failure := newError(cause, "%s", cmp.Or(answer.Message(), code))
	failure.Code, failure.status = code, answer
	return failure
}

// fromDetail is for details that are not retriable.
func fromDetail(detail *pb.ErrorDetail) *Error {
	failure := newError(causeByCode[detail.Code], "%s", detail.Message)
	failure.Code = detail.Code
	return failure
}

// givenUp is the error of a call whose time is over, or whose context is cancelled.
func givenUp(ctx context.Context, format string, arguments ...any) error {
	if ctx.Err() == context.Canceled {
		return context.Canceled
	}
	failure := newError(ErrUnavailable, format, arguments...)
	if ctx.Err() != nil {
		failure.causes = append(failure.causes, ctx.Err())
	}
	return failure
}

func hasCode(err error, names ...string) bool {
	failure, ok := errors.AsType[*Error](err)
	return ok && slices.Contains(names, failure.Code)
}
