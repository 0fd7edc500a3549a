package main

import (
	"context"
	"fmt"
	"log"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	pb "highwater/v1"
)

// A writer calls one node, which forwards to the leaders.
type writer struct {
	node  pb.RecordServiceClient
	token string
}

func connectToHighwater(ctx context.Context) (clients []client) {
	var nodes []pb.RecordServiceClient
	for server := range strings.SplitSeq(*grpcServers, ",") {
		connection := must(grpc.NewClient(server, grpc.WithTransportCredentials(insecure.NewCredentials())))
		nodes = append(nodes, pb.NewRecordServiceClient(connection))
	}
	for worker := range *workers {
		node := nodes[worker%len(nodes)]
		clients = append(clients, &writer{node, must(node.InitWriter(ctx, &pb.InitWriterRequest{Topic: *topic})).Token})
	}
	return clients
}

func (w *writer) write(ctx context.Context, keys []string, values [][]byte) {
	records := make([]*pb.NewRecord, len(keys))
	for place, key := range keys {
		records[place] = &pb.NewRecord{Key: []byte(key), Value: values[place]}
	}
	w.token = must(w.node.Write(ctx, &pb.WriteRequest{Topic: *topic, Records: records, Token: w.token})).Token
}

func (w *writer) load(ctx context.Context, key string) (values [][]byte, position uint64) {
	request := &pb.ReadRequest{Topic: *topic, PartitionOfKey: []byte(key), OnlyKey: true, OnlyLatest: *onlyLatest}
	for {
		page := must(w.node.Read(ctx, request))
		if !page.OnlyKey {
			log.Fatal("the node ignores only_key: measure a version that has keyed topics")
		}
		for _, record := range page.Records {
			values = append(values, record.Value)
		}
		if page.IsAtEnd {
			// There is only the key's partition.
			for _, offset := range page.NextOffsets {
				return values, uint64(offset)
			}
		}
		request.Cursor = page.Cursor
	}
}

func (w *writer) writeIfUnchanged(ctx context.Context, key string, value []byte, position uint64) bool {
	written, err := w.node.Write(ctx, &pb.WriteRequest{
		Topic: *topic, Records: []*pb.NewRecord{{Key: []byte(key), Value: value}}, Token: w.token,
		ExpectedOffset: new(int64(position)), PerKey: *perKey,
	})
	if status.Code(err) == codes.Aborted {
		return false
	}
	w.token = must(written, err).Token
	return true
}

// poll is the loop of docs/build/stubs.md, at the first node and with default settings.
func poll(ctx context.Context, clients []client) (records int64) {
	first, isHighwater := clients[0].(*writer)
	if !isHighwater {
		log.Fatal("poll needs -grpc")
	}
	group, member := fmt.Sprintf("load-%d", time.Now().UnixNano()), ""
	for records < int64(*keys**events) {
		polled := must(first.node.Poll(ctx, &pb.PollRequest{Group: group, Topics: []string{*topic}, Token: member}))
		records, member = records+int64(len(polled.Records)), polled.Token
	}
	must(first.node.Commit(ctx, &pb.CommitRequest{Group: group, Token: member, Leave: true}))
	return records
}
