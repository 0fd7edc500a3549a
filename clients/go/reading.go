// Reads a topic without a group.

package highwater

import (
	"context"
	"iter"
	"sync"

	pb "highwater/v1"
)

const readWaitMs = 2000

// ReadOptions are for [Client.Read] and [Client.ReadPages].
type ReadOptions struct {
	// Start is by default the earliest record.
	Start Start
	// Partitions are by default all.
	Partitions []uint32
	// Cursor is that of a [Page]. It replaces Start and Partitions.
	Cursor string
	// Follow waits for new records instead of ending with the topic.
	Follow bool
}

// Page has records that were read together.
type Page struct {
	Records []Record
	// Cursor continues after these records, also in another process.
	Cursor string
}

// Read returns the records of a topic without a group. An error, also that of the context, is the last element.
func (c *Client) Read(ctx context.Context, topic string, options ReadOptions) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		for page, err := range c.readPages(ctx, topic, options, backlogPageRecords) {
			if err != nil {
				yield(Record{}, err)
				return
			}
			for _, record := range page.Records {
				if !yield(record, nil) {
					return
				}
			}
		}
	}
}

// ReadPages is like [Client.Read], in pages. The last page can be empty.
func (c *Client) ReadPages(ctx context.Context, topic string, options ReadOptions) iter.Seq2[Page, error] {
	return c.readPages(ctx, topic, options, 0)
}

// readPages fetches a page ahead of the caller. It begins that with the second one, because many callers want only the
// first.
func (c *Client) readPages(ctx context.Context, topic string, options ReadOptions, size uint32) iter.Seq2[Page, error] {
	return func(yield func(Page, error) bool) {
		request := &pb.ReadRequest{
			Topic: topic, Start: options.Start.position, Partitions: options.Partitions, Cursor: options.Cursor,
			MaxRecords: size,
		}
		over := c.nodes.within(c.nodes.timeout)
		if options.Follow {
			over.timeout = forever
		}
		var ahead sync.WaitGroup
		defer ahead.Wait()
		fetching, stop := context.WithCancel(ctx)
		defer stop()
		// These belong to fetch while it runs.
		var next Page
		var isLast bool
		var err error
		fetch := func() {
			var response *pb.ReadResponse
			next.Records, response, err = nextPage(fetching, over, request)
			next.Cursor, isLast = response.GetCursor(), response.GetIsAtEnd() && !options.Follow
			if options.Follow {
				request.WaitMs = readWaitMs
			}
		}
		fetch()
		for isFirst := true; err == nil && !isLast; isFirst = false {
			current := next
			if !isFirst {
				ahead.Go(fetch)
			}
			if len(current.Records) > 0 && !yield(current, nil) {
				return
			}
			if ahead.Wait(); isFirst {
				fetch()
			}
		}
		yield(next, err)
	}
}

// nextPage moves the request's cursor.
func nextPage(ctx context.Context, over retrier, request *pb.ReadRequest) ([]Record, *pb.ReadResponse, error) {
	request.MaxMessageBytes = messageBytesMax
	response := &pb.ReadResponse{}
	read := &page{rest: response}
	if err := over.Invoke(ctx, pb.RecordService_Read_FullMethodName, request, read); err != nil {
		return nil, nil, err
	}
	for _, detail := range response.Errors {
		if !detail.Retriable {
			return nil, nil, fromDetail(detail)
		}
	}
	request.Cursor = response.Cursor
	return read.records, response, nil
}
