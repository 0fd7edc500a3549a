// A member of a consumer group: which records of its page are finished, and when it commits them.
//
// It polls with manual_commit, so a record is committed only after the program has finished it. Only the consumer's
// loop and its handler use a member, never both at once.
// Invariant: committed ≤ finished ≤ handedOut ≤ len(page).

package highwater

import (
	"context"
	"log/slog"
	"slices"
	"time"

	pb "highwater/v1"
)

const (
	pollWaitMs = 2000
	// Bounds the work that a crash repeats.
	commitIntervalMax = time.Second
	leaveTimeout      = 10 * time.Second
)

type member struct {
	nodes    *nodes
	options  ConsumerOptions
	logger   *slog.Logger
	token    string
	commitAt time.Time

	page                           []*pb.StoredRecord
	committed, finished, handedOut int
}

func newMember(nodes *nodes, options ConsumerOptions) *member {
	return &member{nodes: nodes, options: options, logger: nodes.logger.With("group", options.Group)}
}

// isReady returns whether there are records to hand out, and no commit is due.
func (m *member) isReady() bool {
	return m.finished < len(m.page) && (m.commitAt.IsZero() || time.Now().Before(m.commitAt))
}

// handOut returns copies, so a handler that changes them cannot change what is committed.
func (m *member) handOut(count int) []Record {
	if m.commitAt.IsZero() {
		m.commitAt = time.Now().Add(min(commitIntervalMax, m.options.Lease/4))
	}
	m.handedOut = m.finished + min(count, len(m.page)-m.finished)
	return recordsOf(m.page[m.finished:m.handedOut])
}

// advance makes one call: it commits what is finished, or else asks for the next page.
func (m *member) advance(ctx context.Context) error {
	m.commitAt = time.Time{}
	if m.committed < len(m.page) {
		return m.commit(ctx)
	}
	return m.poll(ctx)
}

// dropPage lets the next poll start at the group's offsets.
func (m *member) dropPage() { m.page, m.committed, m.finished, m.handedOut = nil, 0, 0, 0 }

func (m *member) commit(ctx context.Context) error {
	request := m.commitRequest(m.finished)
	request.Renew = request.Abandon
	switch response, err := m.nodes.records(forever).Commit(ctx, request); {
	case isMemberLost(err) || response.GetShouldPoll():
		m.dropPage()
	case err == nil:
		m.committed = m.finished
	default:
		return err
	}
	return nil
}

func (m *member) poll(ctx context.Context) error {
	m.dropPage()
	polled, err := m.nodes.records(forever).Poll(ctx, &pb.PollRequest{
		Group: m.options.Group, Topics: m.options.Topics, Token: m.token, Start: m.options.Start.position,
		InstanceId: m.options.InstanceID, LeaseMs: milliseconds(m.options.Lease), MaxRecords: m.options.MaxRecords,
		ManualCommit: true, WaitMs: new(uint32(pollWaitMs)), MaxMessageBytes: messageBytesMax,
		ClientId: "highwater-client-go",
	})
	if err != nil {
		return err
	}
	m.token = polled.Token
	if polled.LeaseExpired {
		m.logger.Warn("the lease has expired, so some records may come again; if the handler is slow, raise Lease")
	}
	if polled.LostRecords > 0 {
		if err := m.report(newError(ErrRecordsLost,
			"retention has deleted %d records before group %s has read them; to go on without them, "+
				"reset the group's offsets, or set OnError", polled.LostRecords, m.options.Group)); err != nil {
			return err
		}
	}
	for _, detail := range polled.Errors {
		if detail.Retriable {
			m.logger.Debug("a partition cannot be read for now", "error", detail.Message)
		} else if err := m.report(fromDetail(detail)); err != nil {
			return err
		}
	}
	m.page = polled.Records
	return nil
}

func (m *member) report(err error) error {
	if m.options.OnError == nil {
		return err
	}
	return m.options.OnError(err)
}

// commitIn adds the records that were handed out to a transaction. It returns whether there were any.
func (m *member) commitIn(ctx context.Context, transaction *pb.TransactionHandle) (bool, error) {
	if m.handedOut == m.committed {
		return false, nil
	}
	request := m.commitRequest(m.handedOut)
	request.Transaction = transaction
	_, err := m.nodes.records(m.nodes.timeout).Commit(ctx, request)
	if isMemberLost(err) {
		err = newError(ErrTransactionAborted, "another member may have the consumed records: %v", err)
	}
	return true, err
}

func (m *member) endTransaction(isCommitted bool) {
	if isCommitted {
		m.committed, m.finished = m.handedOut, m.handedOut
	} else {
		m.dropPage()
	}
}

// leave commits what is finished, and hands the partitions over.
func (m *member) leave(ctx context.Context) {
	if m.token == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	service := m.nodes.records(leaveTimeout)
	var err error
	// A whole page gets a call of its own, because the call that leaves commits only the offsets that it names.
	if m.committed < m.finished && m.finished == len(m.page) {
		if _, err = service.Commit(ctx, m.commitRequest(m.finished)); err == nil {
			m.dropPage()
		}
	}
	if err == nil {
		request := m.commitRequest(m.finished)
		request.Leave, request.Abandon = true, true
		_, err = service.Commit(ctx, request)
	}
	if err != nil {
		count := m.finished - m.committed
		m.logger.Warn("cannot leave the group, so finished records may come again", "records", count, "error", err)
	}
}

// commitRequest commits the first records of the page.
func (m *member) commitRequest(count int) *pb.CommitRequest {
	request := &pb.CommitRequest{Group: m.options.Group, Token: m.token, Abandon: count < len(m.page)}
	if !request.Abandon {
		return request
	}
	type partition struct {
		topic string
		index uint32
	}
	isNamed := map[partition]bool{}
	for _, record := range slices.Backward(m.page[m.committed:count]) {
		if place := (partition{record.Topic, record.Partition}); !isNamed[place] {
			isNamed[place] = true
			request.Offsets = append(request.Offsets,
				&pb.ProcessedOffset{Topic: record.Topic, Partition: record.Partition, Offset: record.Offset + 1})
		}
	}
	return request
}

func isMemberLost(err error) bool { return hasCode(err, "FENCED_MEMBER", "UNKNOWN_MEMBER") }
