package main

import (
	"context"
	"encoding/binary"
	"io"
	"net"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// The last version whose response header is only the correlation id.
	plainFetchVersion = 11
	// The default of max.partition.fetch.bytes.
	fetchBytes = 1 << 20
)

func readTopic(ctx context.Context) {
	options := []kgo.Opt{kgo.ConsumeTopics(*topic)}
	if *inGroup {
		options = append(options, kgo.ConsumerGroup(newGroup()))
	}
	client := connect(options...)
	for read := 0; read < *readCount; {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		read += fetches.NumRecords()
	}
	if *inGroup {
		check(client.CommitUncommittedOffsets(ctx))
		client.Close()
	}
}

// Fetches partition 0 from a single broker, and discards the batches as a download to /dev/null would.
func fetchBatches() {
	connection, err := net.Dial("tcp", *brokers)
	check(err)
	partition, request := kmsg.NewFetchRequestTopicPartition(), kmsg.NewPtrFetchRequest()
	partition.PartitionMaxBytes = fetchBytes
	request.Version, request.MaxWaitMillis, request.MinBytes = plainFetchVersion, 500, 1
	buffer := make([]byte, 4*fetchBytes)
	receive := func(length uint32) []byte {
		_, err := io.ReadFull(connection, buffer[:length])
		check(err)
		return buffer[:length]
	}
	for partition.FetchOffset < int64(*fetchCount) {
		request.Topics = []kmsg.FetchRequestTopic{{Topic: *topic, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
		_, err = connection.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request, 0))
		check(err)
		response := kmsg.FetchResponse{Version: plainFetchVersion}
		check(response.ReadFrom(receive(binary.BigEndian.Uint32(receive(4)))[4:]))
		fetched := response.Topics[0].Partitions[0]
		check(kerr.ErrorForCode(fetched.ErrorCode))
		for rest := fetched.RecordBatches; len(rest) > 0; {
			var batch kmsg.RecordBatch
			check(batch.ReadFrom(rest))
			partition.FetchOffset, rest = batch.FirstOffset+int64(batch.LastOffsetDelta)+1, rest[12+batch.Length:]
		}
	}
}
