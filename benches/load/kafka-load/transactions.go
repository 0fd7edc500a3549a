package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const recordsPerTransaction = 100

// measureTransactions lets each producer commit one transaction after another. The report counts transactions as records.
func measureTransactions(ctx context.Context) {
	clients, latencies := make([]*kgo.Client, *transactors), make([][]time.Duration, *transactors)
	var running sync.WaitGroup
	for number := range clients {
		id := fmt.Sprintf("%s-%d-%d", *topic, time.Now().UnixNano(), number)
		clients[number] = connect(kgo.TransactionalID(id), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		// Connecting does not count.
		running.Go(func() { commit(ctx, clients[number]) })
	}
	running.Wait()
	began := time.Now()
	for number, client := range clients {
		running.Go(func() {
			for time.Since(began) < *duration {
				latencies[number] = append(latencies[number], commit(ctx, client))
			}
		})
	}
	running.Wait()
	all := slices.Concat(latencies...)
	report(all, len(all), time.Since(began))
}

func commit(ctx context.Context, client *kgo.Client) time.Duration {
	began, value := time.Now(), make([]byte, *size)
	check(client.BeginTransaction())
	for number := range recordsPerTransaction {
		record := &kgo.Record{Partition: int32(number % *partitions), Value: value}
		client.Produce(ctx, record, func(_ *kgo.Record, err error) { check(err) })
	}
	check(client.Flush(ctx))
	check(client.EndTransaction(ctx, kgo.TryCommit))
	return time.Since(began)
}
