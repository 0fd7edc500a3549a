// A member of a consumer group: which records of its page are finished, and when it commits them.
//
// It polls with manual_commit, so a record is committed only after the program has finished it. The answer to that poll
// divides its partitions into parts. Each part then has a poll waiting at the node with its records, also while the
// handler works. Commits follow the clock, and not the pages. Only the consumer's loop and its handler use a member,
// never both at once.
//
// Invariant: committed ≤ finished ≤ handedOut ≤ len(page).
// Invariant: a poll that does not continue is sent only when all finished records are committed, or can no longer be.

package highwater

import (
	"context"
	"log/slog"
	"slices"
	"sync"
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
	nodes   *nodes
	options ConsumerOptions
	logger  *slog.Logger
	// Of the last poll that did not continue. Only it stands for all partitions.
	token    string
	commitAt time.Time

	// The size of the parts' pages.
	partRecords uint32
	// Nil unless the parts are polled.
	parts *parts

	page []Record
	// The poll that the page has come from.
	source                         source
	committed, finished, handedOut int
	// By part, the token of the last page that is finished but not committed. It also covers the pages before it.
	uncommitted map[int]string
}

// wholeMember stands for a poll of all parts.
const wholeMember = -1

type source struct {
	part  int
	node  uint64
	token string
}

// The parts each have one poll on its way, or its answer in the channel.
type parts struct {
	polling context.Context
	stop    context.CancelFunc
	polls   sync.WaitGroup
	answers chan answer
}

type answer struct {
	// With the token of the response.
	source   source
	records  []Record
	response *pb.PollResponse
	err      error
}

// A handler that takes single records sees no pages, so that their size is ours to choose.
func newMember(nodes *nodes, options ConsumerOptions, takesSingleRecords bool) *member {
	m := &member{nodes: nodes, options: options, logger: nodes.logger.With("group", options.Group)}
	m.uncommitted = map[int]string{}
	if m.partRecords = options.MaxRecords; m.partRecords == 0 && takesSingleRecords {
		m.partRecords = backlogPageRecords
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
func (m *member) handOut(count int) []Record {
	m.handedOut = m.finished + min(count, len(m.page)-m.finished)
	return m.page[m.finished:m.handedOut]
}

// advance commits what is finished, or gets the next page.
func (m *member) advance(ctx context.Context, stopped <-chan struct{}) error {
	if m.finished < len(m.page) {
		return m.commit(ctx)
	}
	m.noteFinishedPage()
	if m.isCommitDue() || m.parts == nil {
		if err := m.commit(ctx); err != nil {
			return err
		}
	}
	if m.parts == nil {
		return m.accept(ctx, m.poll(ctx, source{part: wholeMember, token: m.token}))
	}
	var commitIsDue <-chan time.Time
	if len(m.uncommitted) > 0 {
		commitIsDue = time.After(time.Until(m.commitAt))
	}
	select {
	case next := <-m.parts.answers:
		return m.accept(ctx, next)
	case <-commitIsDue:
	case <-stopped:
	}
	return nil
}

func (m *member) noteFinishedPage() {
	if m.committed < m.finished && m.finished == len(m.page) {
		m.uncommitted[m.source.part], m.committed = m.source.token, m.finished
	}
}

// dropPages lets the next poll start at the group's offsets.
func (m *member) dropPages() {
	if m.parts != nil {
		m.parts.stop()
		m.parts.polls.Wait()
	}
	m.page, m.parts, m.committed, m.finished, m.handedOut = nil, nil, 0, 0, 0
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
			m.dropPages()
		}
	}
	if isMemberLost(err) {
		clear(m.uncommitted)
		m.dropPages()
		return nil
	}
	return err
}

func (m *member) commitEarlierPages(ctx context.Context, timeout time.Duration) error {
	for part, token := range m.uncommitted {
		request := &pb.CommitRequest{Group: m.options.Group, Token: token}
		if _, err := m.nodes.records(timeout).Commit(ctx, request); err != nil {
			return err
		}
		delete(m.uncommitted, part)
	}
	return nil
}

// poll uses only fields that never change.
func (m *member) poll(ctx context.Context, from source) answer {
	request := &pb.PollRequest{
		Group: m.options.Group, Topics: m.options.Topics, Token: from.token, Start: m.options.Start.position,
		InstanceId: m.options.InstanceID, LeaseMs: milliseconds(m.options.Lease), MaxRecords: m.options.MaxRecords,
		ManualCommit: true, WaitMs: new(uint32(pollWaitMs)), MaxMessageBytes: messageBytesMax,
		ClientId: "highwater-client-go", WantsParts: true, Rack: m.nodes.rack,
	}
	if from.part != wholeMember {
		request.Continues, request.MaxRecords = true, m.partRecords
	}
	response := &pb.PollResponse{}
	polled := &page{rest: response}
	err := m.nodes.within(forever).at(from.node).Invoke(ctx, pb.RecordService_Poll_FullMethodName, request, polled)
	from.token = response.Token
	return answer{from, polled.records, response, err}
}

func (m *member) pollPart(from source) {
	all := m.parts
	all.polls.Go(func() { all.answers <- m.poll(all.polling, from) })
}

func (m *member) accept(ctx context.Context, next answer) error {
	polled, isWhole := next.response, next.source.part == wholeMember
	if next.err != nil || !isWhole && !polled.IsContinued {
		m.dropPages()
		return next.err
	}
	if len(m.uncommitted) == 0 {
		m.scheduleCommit()
	}
	m.page, m.source, m.committed, m.finished, m.handedOut = nil, next.source, 0, 0, 0
	if isWhole {
		m.token = polled.Token
	}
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
	if m.page = next.records; !isWhole {
		m.pollPart(next.source)
	} else if len(polled.Parts) > 0 {
		m.parts = &parts{answers: make(chan answer, len(polled.Parts))}
		m.parts.polling, m.parts.stop = context.WithCancel(ctx)
		for place, part := range polled.Parts {
			m.pollPart(source{place, part.NodeId, part.Token})
		}
	}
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
		m.dropPages()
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
	m.dropPages()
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
	request := &pb.CommitRequest{Group: m.options.Group, Token: m.source.token, Abandon: count < len(m.page)}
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
