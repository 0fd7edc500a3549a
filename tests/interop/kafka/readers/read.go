// Reads with franz-go, Sarama or kafka-go, as the first argument says. See tool_runs/readers.py for the others and the output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

const fetchWait = 10 * time.Millisecond

// A reader passes records to show until that returns false.
type reader func(broker, topic string, start int64, show func(offset int64, key []byte) bool)

func withFranz(broker, topic string, start int64, show func(int64, []byte) bool) {
	from := map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(start)}}
	client := must(kgo.NewClient(kgo.SeedBrokers(broker), kgo.ConsumePartitions(from), kgo.FetchMaxWait(fetchWait)))
	defer client.Close()
	for more := true; more; {
		fetches := client.PollFetches(context.Background())
		must(fetches, fetches.Err()).EachRecord(func(record *kgo.Record) { more = show(record.Offset, record.Key) })
	}
}

func withSarama(broker, topic string, start int64, show func(int64, []byte) bool) {
	settings := sarama.NewConfig()
	settings.Consumer.MaxWaitTime = fetchWait
	consumer := must(sarama.NewConsumer([]string{broker}, settings))
	defer consumer.Close()
	partition := must(consumer.ConsumePartition(topic, 0, start))
	defer partition.Close()
	for record := range partition.Messages() {
		if !show(record.Offset, record.Key) {
			return
		}
	}
}

func withKafkaGo(broker, topic string, start int64, show func(int64, []byte) bool) {
	// This client also takes the wait for a deadline, and waits that long when it is closed.
	consumer := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{broker}, Topic: topic, MaxWait: 10 * fetchWait})
	defer must(consumer, consumer.SetOffset(start)).Close()
	for more := true; more; {
		record := must(consumer.ReadMessage(context.Background()))
		more = show(record.Offset, record.Key)
	}
}

func main() {
	read := map[string]reader{"franz-go": withFranz, "sarama": withSarama, "kafka-go": withKafkaGo}[os.Args[1]]
	end := must(strconv.ParseInt(os.Args[3], 10, 64))
	for topic := range strings.SplitSeq(os.Args[4], ",") {
		for start := range end {
			read(os.Args[2], topic, start, func(offset int64, key []byte) bool {
				fmt.Println(topic, start, offset, string(key))
				return offset < end-1
			})
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
