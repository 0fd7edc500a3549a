// Writes keyed records to many partitions in Kafka's protocol while a consumer group reads them, and prints the results
// as JSON. Each partition gets only small batches, as it does from services. The client is franz-go: it needs much less CPU
// time than Kafka's tools, so the brokers limit the rate.
//
//	kafka-load -brokers … -partitions 100 -create    creates the topic, and waits until each partition accepts a record
//	kafka-load -brokers … [-size 1024] [-rate 1000]  loads it
//	kafka-load -brokers … [-rate 1000] -windows      loads it until the input ends, and prints figures for each line of input
//	kafka-load -brokers … -fill 10000 [-keys 1000]   only writes this many records, and measures their acknowledgements
//	kafka-load -brokers … -read 10000 [-in-group]    only reads this many records
//	kafka-load -brokers … -avro 1 [-lz4]             only writes Avro records that name the schema with this id
//	kafka-load -brokers … -count                     prints the sum of its end offsets, or 0 if it does not exist
//	kafka-load -brokers … -set name=value            changes a setting of the topic
//	kafka-load -brokers … -delete                    deletes it
package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// Each value starts with the time at which it was due.
	dueTimeBytes = 8
	// A run fails if it takes this much longer than planned.
	patience = 3 * time.Minute
)

var (
	brokers    = flag.String("brokers", "127.0.0.1:9092", "addresses of the brokers, separated by commas")
	topic      = flag.String("topic", "load", "name of the topic")
	create     = flag.Bool("create", false, "only create the topic")
	remove     = flag.Bool("delete", false, "only delete the topic")
	count      = flag.Bool("count", false, "only print the sum of the end offsets")
	partitions = flag.Int("partitions", 100, "partitions of the topic")
	replicas   = flag.Int("replicas", 3, "replicas of a new topic")
	size       = flag.Int("size", 1024, "size of a value, in bytes")
	content    = flag.String("content", "json", "what values consist of: json or random")
	rate       = flag.Int("rate", 0, "records per second; 0 means as many as possible")
	backlog    = flag.Int("backlog", 16, "MiB that may be unacknowledged; a deeper backlog makes the batches larger")
	clients    = flag.Int("producers", 1, "producers that take turns, each with its own connections and a share of the backlog")
	linger     = flag.Duration("linger", 5*time.Millisecond, "how long a producer collects records; the default is Kafka's")
	batchBytes = flag.Int("batch", 1000012, "largest batch, in bytes")
	fill       = flag.Int("fill", 0, "only write this many records")
	readCount  = flag.Int("read", 0, "only read this many records, from the start")
	inGroup    = flag.Bool("in-group", false, "with -read: as the member of a new group, which commits and leaves")
	fetchCount = flag.Int("fetch", 0, "like -read, from one broker and partition, without decoding the records")
	keys       = flag.Int("keys", 0, "with -fill: choose each key at random among this many; 0 means that all differ")
	avroID     = flag.Int("avro", 0, "only write orders in Avro, with this schema id")
	lz4        = flag.Bool("lz4", false, "with -avro: compress the batches")
	windows    = flag.Bool("windows", false, "run until the input ends, and measure acknowledgements between its lines")
	setting    = flag.String("set", "", "only change this setting of the topic")
	duration   = flag.Duration("for", 5*time.Second, "how long to produce")
	leadIn     = flag.Duration("lead-in", 0, "the rate leaves out this much at the start of -for")
)

func main() {
	log.SetFlags(0)
	flag.Parse()
	if *clients < 1 {
		log.Fatal("-producers must be at least 1")
	}
	if *size < dueTimeBytes || *leadIn < 0 || *duration <= *leadIn {
		log.Fatalf("-size must be at least %d, and -for must be longer than -lead-in, which cannot be negative", dueTimeBytes)
	}
	ctx, cancel := context.WithTimeout(context.Background(), *duration+patience)
	defer cancel()
	switch {
	case *create:
		createTopic(ctx)
	case *remove:
		_, err := kadm.NewClient(connect()).DeleteTopic(ctx, *topic)
		check(err)
	case *count:
		countRecords(ctx)
	case *setting != "":
		changeSetting(ctx)
	case *readCount > 0:
		readTopic(ctx)
	case *fetchCount > 0:
		fetchBatches()
	case *fill > 0:
		fillTopic()
	case *avroID > 0:
		measureAvro(ctx)
	case *windows:
		measureWindows(ctx)
	default:
		measure(ctx)
	}
}

func createTopic(ctx context.Context) {
	client := connect(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))
	admin := kadm.NewClient(client)
	admin.SetTimeoutMillis(int32(patience.Milliseconds()))
	_, err := admin.CreateTopic(ctx, int32(*partitions), int16(*replicas), nil, *topic)
	check(err)
	probes := make([]*kgo.Record, *partitions)
	for partition := range probes {
		probes[partition] = &kgo.Record{Partition: int32(partition)}
	}
	check(client.ProduceSync(ctx, probes...).FirstErr())
}

// countRecords leaves out partitions that have no leader yet.
func countRecords(ctx context.Context) {
	ends, _ := kadm.NewClient(connect()).ListEndOffsets(ctx, *topic)
	sum := int64(0)
	ends.Each(func(end kadm.ListedOffset) { sum += max(end.Offset, 0) })
	fmt.Println(sum)
}

func changeSetting(ctx context.Context) {
	name, value, _ := strings.Cut(*setting, "=")
	results, err := kadm.NewClient(connect()).AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: name, Value: &value}}, *topic)
	check(err)
	check(results[0].Err)
}

// fillTopic prints latencies only at a constant rate. Records then do not linger, which would hide a slower broker.
func fillTopic() {
	options := []kgo.Opt{kgo.RecordDeliveryTimeout(patience)}
	if *rate > 0 {
		options = append(options, kgo.ProducerLinger(0))
	}
	producer, ctx, value := connect(options...), context.Background(), make([]byte, *size)
	check(producer.ProduceSync(ctx, kgo.KeyStringRecord("connected", "")).FirstErr())
	var latencies []time.Duration
	began, acknowledged := time.Now(), func(_ *kgo.Record, err error) { check(err) }
	for number := range *fill {
		key := number
		if *keys > 0 {
			key = rand.IntN(*keys)
		}
		if *rate > 0 {
			due := began.Add(time.Duration(number) * time.Second / time.Duration(*rate))
			time.Sleep(time.Until(due))
			acknowledged = func(_ *kgo.Record, err error) {
				check(err)
				latencies = append(latencies, time.Since(due))
			}
		}
		producer.Produce(ctx, kgo.KeySliceRecord(binary.BigEndian.AppendUint64(nil, uint64(key)), value), acknowledged)
	}
	check(producer.Flush(ctx))
	if *rate > 0 {
		report(latencies, len(latencies), time.Since(began))
		return
	}
	records := float64(*fill)
	check(json.NewEncoder(os.Stdout).Encode(map[string]float64{"records": records, "rate": records / time.Since(began).Seconds()}))
}

// measure ends when the group has read every record, so the rate is that of the slower side.
func measure(ctx context.Context) {
	nextValue := values(*content, *size)
	producers, consumer := connected(ctx)
	defer consumer.Close()

	began, produced := time.Now(), make(chan int, 1)
	producing, allAcknowledged := context.WithCancel(ctx)
	go func() {
		isOver := func(due time.Duration) bool { return due >= *duration }
		produced <- produce(ctx, producers, nextValue, began, isOver, func(*kgo.Record) {})
		allAcknowledged()
	}()
	var latencies []time.Duration
	early := 0
	receive := func(record *kgo.Record) {
		now := time.Since(began)
		if now < *leadIn {
			early++
		}
		latencies = append(latencies, now-dueTime(record))
	}
	for producing.Err() == nil {
		consumer.PollFetches(producing).EachRecord(receive)
	}
	for records := <-produced; len(latencies) < records; check(ctx.Err()) {
		consumer.PollFetches(ctx).EachRecord(receive)
	}
	report(latencies, len(latencies)-early, time.Since(began)-*leadIn)
}

func report(latencies []time.Duration, counted int, elapsed time.Duration) {
	slices.Sort(latencies)
	check(json.NewEncoder(os.Stdout).Encode(map[string]float64{
		"records": float64(len(latencies)),
		"rate":    float64(counted) / elapsed.Seconds(),
		"p50_ms":  percentileMs(latencies, 50),
		"p99_ms":  percentileMs(latencies, 99),
		"p999_ms": percentileMs(latencies, 99.9),
	}))
}

func percentileMs(sorted []time.Duration, percent float64) float64 {
	return sorted[min(int(float64(len(sorted))*percent/100), len(sorted)-1)].Seconds() * 1000
}

// connected sends a record of each producer the whole way, so that connecting and joining do not count.
func connected(ctx context.Context) (producers []*kgo.Client, consumer *kgo.Client) {
	consumer = joinAtEnd(ctx)
	for range *clients {
		producer := connect()
		check(producer.ProduceSync(ctx, &kgo.Record{}).FirstErr())
		producers = append(producers, producer)
	}
	for read := 0; read < *clients; check(ctx.Err()) {
		read += consumer.PollFetches(ctx).NumRecords()
	}
	return producers, consumer
}

// joinAtEnd returns the member of a new group that skips the records of earlier runs.
func joinAtEnd(ctx context.Context) *kgo.Client {
	admin, group := kadm.NewClient(connect()), newGroup()
	defer admin.Close()
	ends, err := admin.ListEndOffsets(ctx, *topic)
	check(err)
	check(ends.Error())
	check(admin.CommitAllOffsets(ctx, group, ends.Offsets()))
	return connect(kgo.ConsumerGroup(group), kgo.ConsumeTopics(*topic))
}

func newGroup() string {
	return fmt.Sprintf("load-%d", time.Now().UnixNano())
}

// produce returns the number of records once all are acknowledged. At a constant rate, a late record counts with its delay.
func produce(
	ctx context.Context, producers []*kgo.Client, nextValue func() []byte, began time.Time,
	isOver func(due time.Duration) bool, acknowledged func(*kgo.Record),
) (records int) {
	answered := func(record *kgo.Record, err error) {
		check(err)
		acknowledged(record)
	}
	for due := time.Duration(0); !isOver(due); {
		time.Sleep(due - time.Since(began))
		record := kgo.KeySliceRecord(binary.AppendUvarint(nil, uint64(records)), nextValue())
		binary.LittleEndian.PutUint64(record.Value, uint64(due))
		producers[records%len(producers)].Produce(ctx, record, answered)
		records++
		if *rate > 0 {
			due = time.Duration(records) * time.Second / time.Duration(*rate)
		} else {
			due = time.Since(began)
		}
	}
	for _, producer := range producers {
		check(producer.Flush(ctx))
	}
	return records
}

func dueTime(record *kgo.Record) time.Duration {
	return time.Duration(binary.LittleEndian.Uint64(record.Value))
}

func connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(strings.Split(*brokers, ",")...),
		kgo.DefaultProduceTopic(*topic),
		kgo.ProducerLinger(*linger),
		kgo.ProducerBatchMaxBytes(int32(*batchBytes)),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MaxBufferedRecords(max((*backlog<<20) / *size / *clients, 1)),
	}, options...)...)
	check(err)
	return client
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
