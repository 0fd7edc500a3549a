// package-load writes keyed records while a group reads along, through the Go package or through franz-go. Both have
// their default settings. It prints what the group has read as JSON. With -messages, it loads a queue instead.
package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json/v2"
	"flag"
	"fmt"
	"log"
	"slices"
	"strconv"
	"sync"
	"time"
)

var (
	grpcServers = flag.String("grpc", "", "addresses for the Go package")
	brokers     = flag.String("kafka", "", "addresses for franz-go")
	amqpServers = flag.String("amqp", "", "addresses for amqp091-go")
	topic       = flag.String("topic", "", "an empty topic or queue")
	messages    = flag.Int("messages", 0, "how many to put into the queue")
	callers     = flag.Int("callers", 1, "goroutines that put them")
	size        = flag.Int("size", 1024, "bytes of each value, at least 8")
	rate        = flag.Int("rate", 0, "records/s; franz-go then does not linger. By default, as many as possible")
	warmUp      = flag.Duration("warm-up", time.Second, "time that is not measured")
	length      = flag.Duration("for", 3*time.Second, "time that is measured")
)

// A client may keep the slices that it is given.
type client interface {
	send(key, value []byte)
	flush()
	// consume returns when the context has ended.
	consume(ctx context.Context, handle func(value []byte))
}

// A tally is what the group has read.
type tally struct {
	sync.Mutex
	records     int
	isMeasuring bool
	latencies   []time.Duration
}

var origin = time.Now()

func main() {
	flag.Parse()
	var figures map[string]float64
	switch {
	case *amqpServers != "":
		figures = measureQueue(connectWithAMQP())
	case *messages > 0:
		figures = measureQueue(connectWithPackage())
	case *brokers != "":
		figures = measureTopic(connectWithFranz)
	default:
		figures = measureTopic(func() client { return connectWithPackage() })
	}
	fmt.Println(string(must(json.Marshal(figures))))
}

func measureTopic(connect func() client) map[string]float64 {
	writer := connect()
	var read tally
	var reader sync.WaitGroup
	reading, stopReading := context.WithCancel(context.Background())
	reader.Go(func() { connect().consume(reading, read.note) })

	// The group has joined once it has read this record.
	writer.send(nil, make([]byte, *size))
	writer.flush()
	read.await(1)
	sent := 1 + write(writer, *warmUp)
	before, began := read.measure(true), time.Now()
	sent += write(writer, *length)
	measured, took := read.measure(false)-before, time.Since(began)
	writer.flush()
	read.await(sent)
	stopReading()
	reader.Wait()

	figures := map[string]float64{"records": float64(sent), "rate": float64(measured) / took.Seconds()}
	if slices.Sort(read.latencies); len(read.latencies) > 0 {
		figures["p50_ms"] = read.latencies[len(read.latencies)/2].Seconds() * 1000
	}
	return figures
}

// Far longer than the window of any codec, so that values do not compress.
var filler = sync.OnceValue(func() []byte {
	bytes := make([]byte, 32<<20)
	must(rand.Read(bytes))
	return bytes
})

// write returns how many records it has sent. Each value begins with the time of its call.
func write(writer client, length time.Duration) (sent int) {
	random := filler()
	for start := time.Now(); time.Since(start) < length; sent++ {
		if *rate > 0 {
			time.Sleep(time.Until(start.Add(time.Duration(sent) * time.Second / time.Duration(*rate))))
		}
		at := sent * *size % (len(random) - *size)
		value := slices.Clone(random[at : at+*size])
		binary.BigEndian.PutUint64(value, uint64(time.Since(origin)))
		writer.send(strconv.AppendInt(nil, int64(sent), 10), value)
	}
	return sent
}

// note skips the empty records with which the topic's leaders were awaited.
func (t *tally) note(value []byte) {
	if len(value) == 0 {
		return
	}
	t.Lock()
	defer t.Unlock()
	t.records++
	if t.isMeasuring && *rate > 0 {
		t.latencies = append(t.latencies, time.Since(origin)-time.Duration(binary.BigEndian.Uint64(value)))
	}
}

// measure starts or ends the measurement, and returns the records so far.
func (t *tally) measure(isOn bool) int {
	t.Lock()
	defer t.Unlock()
	t.isMeasuring = isOn
	return t.records
}

func (t *tally) await(records int) {
	for deadline := time.Now().Add(time.Minute); t.measure(false) != records; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			log.Fatalf("the group has read %d records instead of %d", t.measure(false), records)
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
