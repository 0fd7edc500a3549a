// A member of a consumer group: which records of its page are finished, and when it commits them.
//
// It polls with manual_commit, so a record is committed only after the program has finished it. Each poll continues
// behind the page before, and with a backlog it is sent while the handler still works. Commits follow the clock, and
// not the pages. Only the consumer's loop and its handler use a member, never both at once.
//
// Invariant: committed ≤ finished ≤ handedOut ≤ len(page).
// Invariant: a poll that does not continue is sent only when all finished records are committed, or can no longer be.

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
	// The most that a node returns.
	backlogPageRecords = 10_000
)

type member struct {
	nodes    *nodes
	options  ConsumerOptions
	logger   *slog.Logger
	token    string
	commitAt time.Time

	// The size of the pages that are fetched ahead.
	aheadRecords uint32

	page                           []*pb.StoredRecord
	committed, finished, handedOut int
	// The token of the last page that is finished but not committed. It also covers the pages before it.
	uncommittedToken string
	// Nil unless the next page is on its way.
	nextPoll *pendingPoll
}

type pendingPoll struct {
	cancel context.CancelFunc
	// The other fields are set once it is closed.
	done     chan struct{}
	response *pb.PollResponse
	err      error
}

// A handler that takes single records sees no pages, so that their size is ours to choose.
func newMember(nodes *nodes, options ConsumerOptions, takesSingleRecords bool) *member {
	m := &member{nodes: nodes, options: options, logger: nodes.logger.With("group", options.Group)}
	if m.aheadRecords = options.MaxRecords; m.aheadRecords == 0 && takesSingleRecords {
		m.aheadRecords = backlogPageRecords
	}
	return m
}

// isReady returns whether there are records to hand out, and no commit is due.
func (m *member) isReady() bool { return m.finished < len(m.page) && !m.isCommitDue() }

func (m *member) isCommitDue() bool { return time.Until(m.commitAt) <= 0 }

func (m *member) scheduleCommit() {
	m.commitAt = time.Now().Add(min(commitIntervalMax, m.options.Lease/4))
}

// handOut returns the next records of the page.
func (m *member) handOut(count int) []*pb.StoredRecord {
	m.handedOut = m.finished + min(count, len(m.page)-m.finished)
	return m.page[m.finished:m.handedOut]
}

// advance commits what is finished, or gets the next page.
func (m *member) advance(ctx context.Context) error {
	if m.finished < len(m.page) {
		return m.commit(ctx)
	}
	m.noteFinishedPage()
	if m.nextPoll != nil {
		<-m.nextPoll.done
		return m.acceptIfContinued(ctx, m.nextPoll.response, m.nextPoll.err)
	}
	if m.isCommitDue() || len(m.page) == 0 {
		if err := m.commit(ctx); err != nil {
			return err
		}
	}
	request := m.pollRequest()
	request.Continues = len(m.page) > 0
	if m.uncommittedToken != "" {
		// The poll must not wait beyond the time of the next commit.
		request.WaitMs = new(milliseconds(time.Until(m.commitAt)))
	}
	polled, err := m.nodes.records(forever).Poll(ctx, request)
	if m.uncommittedToken == "" {
		m.scheduleCommit()
	}
	if request.Continues || err != nil {
		return m.acceptIfContinued(ctx, polled, err)
	}
	return m.accept(ctx, polled)
}

func (m *member) noteFinishedPage() {
	if m.committed < m.finished && m.finished == len(m.page) {
		m.uncommittedToken, m.committed = m.token, m.finished
	}
}

// dropPage lets the next poll start at the group's offsets.
func (m *member) dropPage() {
	if m.nextPoll != nil {
		m.nextPoll.cancel()
		<-m.nextPoll.done
	}
	m.page, m.nextPoll, m.committed, m.finished, m.handedOut = nil, nil, 0, 0, 0
}

// commit commits all that is finished. It renews the lease unless a poll follows.
func (m *member) commit(ctx context.Context) error {
	defer m.scheduleCommit()
	err := m.commitEarlierPages(ctx, forever)
	if err == nil && m.finished < len(m.page) {
		request := m.commitRequest(m.finished)
		request.Renew = true
		var response *pb.CommitResponse
		if response, err = m.nodes.records(forever).Commit(ctx, request); err == nil {
			m.committed = m.finished
		}
		if response.GetShouldPoll() {
			m.dropPage()
		}
	}
	if isMemberLost(err) {
		m.uncommittedToken = ""
		m.dropPage()
		return nil
	}
	return err
}

func (m *member) commitEarlierPages(ctx context.Context, timeout time.Duration) error {
	if m.uncommittedToken == "" {
		return nil
	}
	_, err := m.nodes.records(timeout).Commit(ctx, &pb.CommitRequest{Group: m.options.Group, Token: m.uncommittedToken})
	if err == nil {
		m.uncommittedToken = ""
	}
	return err
}

func (m *member) pollRequest() *pb.PollRequest {
	return &pb.PollRequest{
		Group: m.options.Group, Topics: m.options.Topics, Token: m.token, Start: m.options.Start.position,
		InstanceId: m.options.InstanceID, LeaseMs: milliseconds(m.options.Lease), MaxRecords: m.options.MaxRecords,
		ManualCommit: true, WaitMs: new(uint32(pollWaitMs)), MaxMessageBytes: messageBytesMax,
		ClientId: "highwater-client-go",
	}
}

func (m *member) acceptIfContinued(ctx context.Context, polled *pb.PollResponse, err error) error {
	if !polled.GetIsContinued() {
		m.dropPage()
		return err
	}
	return m.accept(ctx, polled)
}

func (m *member) accept(ctx context.Context, polled *pb.PollResponse) error {
	m.dropPage()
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
	if polled.HasMore {
		m.pollAhead(ctx)
	}
	return nil
}

func (m *member) pollAhead(ctx context.Context) {
	request := m.pollRequest()
	request.Continues, request.WaitMs, request.MaxRecords = true, new(uint32(0)), m.aheadRecords
	ctx, cancel := context.WithCancel(ctx)
	pending := &pendingPoll{cancel: cancel, done: make(chan struct{})}
	m.nextPoll = pending
	go func() {
		defer close(pending.done)
		pending.response, pending.err = m.nodes.records(forever).Poll(ctx, request)
	}()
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
	err := m.commitEarlierPages(ctx, m.nodes.timeout)
	if err == nil {
		_, err = m.nodes.records(m.nodes.timeout).Commit(ctx, request)
	}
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
	// A whole page gets a call of its own, because the call that leaves commits only the offsets that it names.
	m.noteFinishedPage()
	request := m.commitRequest(m.finished)
	request.Leave, request.Abandon = true, true
	m.dropPage()
	err := m.commitEarlierPages(ctx, leaveTimeout)
	if err == nil {
		_, err = m.nodes.records(leaveTimeout).Commit(ctx, request)
	}
	if err != nil {
		m.logger.Warn("cannot leave the group, so the finished records of the last second may come again", "error", err)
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
