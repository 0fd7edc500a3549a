package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// window holds what has happened since the last line of input, so the memory does not grow with the length of the run.
type window struct {
	began time.Time
	// From the time at which a record was due until its acknowledgement.
	latencies []time.Duration
	read      int
}

// measureWindows writes and reads until its input ends. For each line of input, it prints the figures
// since the previous one. A record belongs to the window in which it is acknowledged. The line "count" stops
// the producer, and checks the topic.
func measureWindows(setup context.Context) {
	producers, consumer := connected(setup)
	ctx, began := context.Background(), time.Now()
	var lock sync.Mutex
	current := window{began: began}
	acknowledged := func(record *kgo.Record) {
		latency := time.Since(began) - dueTime(record)
		lock.Lock()
		defer lock.Unlock()
		current.latencies = append(current.latencies, latency)
	}
	var isOver atomic.Bool
	produced := make(chan int)
	go func() {
		produced <- produce(ctx, producers, values(*content, *size), began, func(time.Duration) bool { return isOver.Load() }, acknowledged)
	}()
	go func() {
		for {
			records := consumer.PollFetches(ctx).NumRecords()
			lock.Lock()
			current.read += records
			lock.Unlock()
		}
	}()
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		if input.Text() == "count" {
			isOver.Store(true)
			countStored(<-produced)
			continue
		}
		lock.Lock()
		ended, now := current, time.Now()
		current = window{began: now}
		lock.Unlock()
		ended.print(now)
	}
}

// countStored reads the whole topic, and fails unless it has each record exactly once.
func countStored(records int) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	reader, copies, unread := connect(kgo.ConsumeTopics(*topic)), make([]int, records), int64(0)
	ends, err := kadm.NewClient(reader).ListEndOffsets(ctx, *topic)
	check(err)
	check(ends.Error())
	ends.Each(func(end kadm.ListedOffset) { unread += end.Offset })
	for ; unread > 0; check(ctx.Err()) {
		reader.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			unread--
			if number, length := binary.Uvarint(record.Key); length > 0 {
				copies[number]++
			}
		})
	}
	if wrong := slices.IndexFunc(copies, func(count int) bool { return count != 1 }); wrong >= 0 {
		log.Fatalf("record %d is stored %d times", wrong, copies[wrong])
	}
	fmt.Printf("{\"records\": %d}\n", records)
}

func (w window) print(end time.Time) {
	elapsed := end.Sub(w.began)
	figures := map[string]float64{
		"seconds":   elapsed.Seconds(),
		"rate":      float64(len(w.latencies)) / elapsed.Seconds(),
		"read_rate": float64(w.read) / elapsed.Seconds(),
	}
	// If nothing was acknowledged, a record has waited for the whole window.
	if len(w.latencies) == 0 {
		w.latencies = []time.Duration{elapsed}
	}
	slices.Sort(w.latencies)
	for name, percent := range map[string]float64{"p50_ms": 50, "p99_ms": 99, "max_ms": 100} {
		figures[name] = percentileMs(w.latencies, percent)
	}
	check(json.NewEncoder(os.Stdout).Encode(figures))
}
