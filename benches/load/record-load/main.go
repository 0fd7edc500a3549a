// Treats each key as an account with events, in a topic of Highwater's RecordService or in a stream of NATS JetStream,
// and prints the results as JSON. No two workers use the same key.
//
//	record-load -grpc … -keys 1000 -events 10 fill   writes the first event of each key, then the second, and so on
//	record-load -grpc … -keys 1000 -events 10 load   loads random keys, and fails if one lacks an event
//	record-load -nats … -keys 1000 [-latest] update  loads random keys, and adds an event unless the key has changed
//	record-load -grpc … -keys 1000 -events 10 poll   consumes what fill has written, in a new group
package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	valueBytes = 100
	// A run fails if it takes this much longer than planned.
	patience = 10 * time.Minute
)

var (
	grpcServers = flag.String("grpc", "127.0.0.1:7400", "addresses of Highwater's nodes, separated by commas")
	natsServers = flag.String("nats", "", "addresses of NATS's servers, instead of -grpc")
	topic       = flag.String("topic", "load", "name of the topic or the stream")
	keys        = flag.Int("keys", 1000, "number of keys")
	events      = flag.Int("events", 1, "events that fill writes for each key")
	batch       = flag.Int("batch", 100, "records that a worker of fill sends at a time")
	workers     = flag.Int("workers", 64, "concurrent callers, which share one connection to each server")
	onlyLatest  = flag.Bool("latest", false, "load only the newest event of a key")
	perKey      = flag.Bool("per-key", true, "with -grpc: whether a condition covers only the key, or the partition")
	usesPackage = flag.Bool("package", false, "with -grpc: load or update through the Go package, not through stubs")
	duration    = flag.Duration("for", 2*time.Second, "how long to load or update")
)

// A client belongs to one worker.
type client interface {
	// write stores an event for each key, without a condition.
	write(ctx context.Context, keys []string, values [][]byte)
	// load returns a key's events, oldest first, and the position for writeIfUnchanged.
	load(ctx context.Context, key string) (values [][]byte, position uint64)
	writeIfUnchanged(ctx context.Context, key string, value []byte, position uint64) (isWritten bool)
}

// A mode returns how many records it has written or consumed, or how many keys it has loaded.
var modes = map[string]func(context.Context, []client) int64{"fill": fill, "load": load, "update": update, "poll": poll}

var conflicts atomic.Int64

func main() {
	log.SetFlags(0)
	flag.Parse()
	if modes[flag.Arg(0)] == nil || *workers < 1 || *keys < *workers || *batch < 1 {
		log.Fatal("usage: record-load [OPTIONS] fill|load|update|poll, with -workers <= -keys; -help lists the options")
	}
	ctx, cancel := context.WithTimeout(context.Background(), *duration+patience)
	defer cancel()
	connect := connectToHighwater
	if *natsServers != "" {
		connect = connectToNats
	} else if *usesPackage {
		connect = connectWithPackage
	}
	clients := connect(ctx)
	began := time.Now()
	records := float64(modes[flag.Arg(0)](ctx, clients))
	check(json.NewEncoder(os.Stdout).Encode(map[string]float64{
		"records":  records,
		"rate":     records / time.Since(began).Seconds(),
		"attempts": 1 + float64(conflicts.Load())/records,
	}))
}

func fill(ctx context.Context, clients []client) int64 {
	var taken atomic.Int64
	total := *keys * *events
	together(clients, func(_ int, own client) {
		for {
			first := int(taken.Add(int64(*batch))) - *batch
			if first >= total {
				return
			}
			var names []string
			var values [][]byte
			for number := first; number < min(first+*batch, total); number++ {
				names, values = append(names, keyName(number%*keys)), append(values, event(1))
			}
			own.write(ctx, names, values)
		}
	})
	return int64(total)
}

func load(ctx context.Context, clients []client) int64 {
	return withRandomKeys(clients, func(own client, key string) { balance(ctx, own, key) })
}

func update(ctx context.Context, clients []client) int64 {
	return withRandomKeys(clients, func(own client, key string) {
		for {
			amount, position := balance(ctx, own, key)
			if own.writeIfUnchanged(ctx, key, event(amount+1), position) {
				return
			}
			conflicts.Add(1)
		}
	})
}

// balance adds up a key's events. It fails if some are missing, because an empty answer would be a fast one.
func balance(ctx context.Context, own client, key string) (amount, position uint64) {
	values, position := own.load(ctx, key)
	if *onlyLatest && len(values) != 1 || !*onlyLatest && len(values) < *events {
		log.Fatalf("loading %s returned %d events: run fill with the same -keys and -events first", key, len(values))
	}
	for _, value := range values {
		amount += binary.LittleEndian.Uint64(value)
	}
	return amount, position
}

// withRandomKeys lets each worker use keys of its own until the time is over, and counts the uses.
func withRandomKeys(clients []client, use func(own client, key string)) int64 {
	var uses atomic.Int64
	began, share := time.Now(), *keys / *workers
	together(clients, func(worker int, own client) {
		for isOver := false; !isOver; isOver = time.Since(began) >= *duration {
			use(own, keyName(rand.IntN(share)**workers+worker))
			uses.Add(1)
		}
	})
	return uses.Load()
}

func together(clients []client, work func(worker int, own client)) {
	var running sync.WaitGroup
	for worker, own := range clients {
		running.Go(func() { work(worker, own) })
	}
	running.Wait()
}

func keyName(number int) string {
	return "account-" + strconv.Itoa(number)
}

// event returns an amount, followed by bytes that do not compress.
func event(amount uint64) []byte {
	value := binary.LittleEndian.AppendUint64(make([]byte, 0, valueBytes+8), amount)
	for len(value) < valueBytes {
		value = binary.LittleEndian.AppendUint64(value, rand.Uint64())
	}
	return value[:valueBytes]
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
