// Leaves state behind in a cluster, or makes small changes beside it. Each mode acts -count times.
//
//	idle-state -brokers … -topic … offsets    a new group commits an offset for each of the -partitions
//	idle-state -brokers … -topic … producers  a new idempotent producer writes a record to each of them
//	idle-state -brokers … topics              creates and deletes a topic
//	idle-state -url … queues                  declares and deletes an exclusive queue
//	idle-state -url … consumers               adds a consumer to an empty queue; all stay until the input ends
//	idle-state -grpc … -url … takes           adds a worker that waits for a message; all stay until the input ends
//	idle-state -grpc … -topic … fetches       adds a reader that waits at offset 1 of one of the -partitions, likewise
//	idle-state -brokers … -url … churn        uses and drops a topic, a group, queues, producers and their connections
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	clients = 25
	// Lets the nodes finish what a change has set off, so that two changes do not share that work.
	pause = 150 * time.Millisecond
	// A queue takes at most 10,000 members, and its upkeep can be one of them.
	consumersPerQueue, consumersPerConnection = 5000, 50
)

var (
	brokers    = flag.String("brokers", "127.0.0.1:9092", "addresses of the brokers, separated by commas")
	url        = flag.String("url", "amqp://guest:guest@127.0.0.1:5672", "address for queues")
	grpc       = flag.String("grpc", "127.0.0.1:7400", "address for long polls")
	topic      = flag.String("topic", "idle", "name of an existing topic")
	partitions = flag.Int("partitions", 100, "partitions of the topic")
	count      = flag.Int("count", 1, "how often to act")

	ctx = context.Background()
	run = time.Now().UnixNano()
)

func main() {
	log.SetFlags(0)
	flag.Parse()
	modes := map[string]func(){
		"offsets": offsets, "producers": producers, "topics": topics, "queues": queues, "consumers": consumers,
		"takes": takes, "fetches": fetches, "churn": churn,
	}
	mode, isKnown := modes[flag.Arg(0)]
	if !isKnown {
		log.Fatal("the last argument must be offsets, producers, topics, queues, consumers, takes, fetches or churn")
	}
	mode()
}

func offsets() {
	admin := kadm.NewClient(connect())
	ends := must(admin.ListEndOffsets(ctx, *topic)).Offsets()
	concurrently(*count, func(number int) {
		// Real groups are at different offsets, which makes their checkpoint larger.
		var own kadm.Offsets
		ends.Each(func(end kadm.Offset) {
			end.At, end.LeaderEpoch = rand.Int64N(1<<24), -1
			own.Add(end)
		})
		check(admin.CommitAllOffsets(ctx, fmt.Sprintf("idle-%d-%d", run, number), own))
	})
}

func producers() {
	concurrently(*count, func(int) {
		producer := connect()
		defer producer.Close()
		records := make([]*kgo.Record, *partitions)
		for partition := range records {
			records[partition] = &kgo.Record{Topic: *topic, Partition: int32(partition)}
		}
		check(producer.ProduceSync(ctx, records...).FirstErr())
	})
}

func topics() {
	admin := kadm.NewClient(connect())
	for number := range *count {
		name := fmt.Sprintf("brief-%d-%d", run, number)
		must(admin.CreateTopic(ctx, 1, -1, nil, name))
		must(admin.DeleteTopic(ctx, name))
		time.Sleep(pause)
	}
}

func queues() {
	channel := must(must(amqp.Dial(*url)).Channel())
	for range *count {
		queue := must(channel.QueueDeclare("", false, false, true, false, nil))
		must(channel.QueueDelete(queue.Name, false, false, false))
		time.Sleep(pause)
	}
}

func consumers() {
	concurrently(*count/consumersPerConnection, func(number int) {
		channel := must(must(amqp.Dial(*url)).Channel())
		queue := fmt.Sprintf("empty-%d", number*consumersPerConnection/consumersPerQueue)
		must(channel.QueueDeclare(queue, true, false, false, false, nil))
		for range consumersPerConnection {
			deliveries := must(channel.Consume(queue, "", false, false, false, false, nil))
			go func() {
				<-deliveries
				log.Fatal("a consumer was cancelled or disconnected")
			}()
		}
	})
	stay()
}

func stay() {
	fmt.Println("all clients wait")
	must(io.Copy(io.Discard, os.Stdin))
}

func concurrently(times int, act func(number int)) {
	var running sync.WaitGroup
	for first := range clients {
		running.Go(func() {
			for number := first; number < times; number += clients {
				act(number)
			}
		})
	}
	running.Wait()
}

func connect(options ...kgo.Opt) *kgo.Client {
	options = append(options, kgo.SeedBrokers(strings.Split(*brokers, ",")...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	return must(kgo.NewClient(options...))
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
