// A producer and a consumer with franz-go, for tests/interop/kafka/shared-cluster. The producer sends each line of its input. The
// consumer prints the value of each record. Both exit with status 1 on the first error.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

const topic = "shared"

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: client produce|consume SERVERS")
	}
	servers := kgo.SeedBrokers(strings.Split(os.Args[2], ",")...)
	switch os.Args[1] {
	case "produce":
		produce(connect(servers, kgo.DefaultProduceTopic(topic)))
	case "consume":
		start := kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())
		consume(connect(servers, kgo.ConsumerGroup("go"), kgo.ConsumeTopics(topic), start))
	}
}

func connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func produce(client *kgo.Client) {
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		client.Produce(context.Background(), kgo.StringRecord(lines.Text()), func(_ *kgo.Record, err error) {
			if err != nil {
				log.Fatal(err)
			}
		})
	}
	if err := client.Flush(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func consume(client *kgo.Client) {
	for {
		fetches := client.PollFetches(context.Background())
		if failed := fetches.Errors(); len(failed) > 0 {
			log.Fatal(failed)
		}
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println(string(record.Value)) })
	}
}
