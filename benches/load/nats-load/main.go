// Publishes to a new stream of NATS JetStream, stored in files, and prints the rate. `compare` calls it:
//
//	nats-load bench pub-sync  -server … -clients 16     each client waits for an acknowledgement before its next message
//	nats-load bench pub-async -server … -pending 500    each client has up to 500 unacknowledged messages
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Long enough for a busy machine. The library's default of 200 ms for a full window would end such a run.
const patience = time.Minute

var (
	servers  = flag.String("server", "127.0.0.1:4222", "addresses of the servers, separated by commas")
	replicas = flag.Int("replicas", 3, "replicas of the stream")
	size     = flag.Int("size", 100, "size of a message, in bytes")
	messages = flag.Int("msgs", 100_000, "number of messages, of all clients together")
	pending  = flag.Int("pending", 500, "unacknowledged messages of each client, with pub-async")
	clients  = flag.Int("clients", 1, "number of clients, each with a connection of its own")
)

var publishers = map[string]func(client jetstream.JetStream, subject string, count int){
	"pub-sync":  publishOneByOne,
	"pub-async": publishPipelined,
}

func main() {
	log.SetFlags(0)
	if len(os.Args) < 3 || os.Args[1] != "bench" || publishers[os.Args[2]] == nil {
		log.Fatal("usage: nats-load bench pub-sync|pub-async [OPTIONS]; -help lists the options")
	}
	check(flag.CommandLine.Parse(os.Args[3:]))
	if *clients < 1 || *messages < *clients {
		log.Fatal("-clients must be between 1 and -msgs")
	}
	connections := make([]jetstream.JetStream, *clients)
	for number := range connections {
		connections[number] = connect()
	}
	name := fmt.Sprintf("load-%d", time.Now().UnixNano())
	stream := jetstream.StreamConfig{Name: name, Storage: jetstream.FileStorage, Replicas: *replicas}
	_, err := connections[0].CreateStream(context.Background(), stream)
	check(err)
	for _, client := range connections {
		// The first message waits until the client's server knows the stream's leader.
		publishOneByOne(client, name, 1)
	}

	var running sync.WaitGroup
	each, began := *messages / *clients, time.Now()
	for _, client := range connections {
		running.Go(func() { publishers[os.Args[2]](client, name, each) })
	}
	running.Wait()
	fmt.Printf("msg/s %.0f\n", float64(each**clients)/time.Since(began).Seconds())
	check(connections[0].DeleteStream(context.Background(), name))
}

func connect() jetstream.JetStream {
	connection, err := nats.Connect(*servers)
	check(err)
	client, err := jetstream.New(
		connection,
		jetstream.WithDefaultTimeout(patience),
		jetstream.WithPublishAsyncMaxPending(*pending),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, _ *nats.Msg, err error) { check(err) }),
	)
	check(err)
	return client
}

func publishOneByOne(client jetstream.JetStream, subject string, count int) {
	body := make([]byte, *size)
	for range count {
		_, err := client.Publish(context.Background(), subject, body)
		check(err)
	}
}

func publishPipelined(client jetstream.JetStream, subject string, count int) {
	body := make([]byte, *size)
	for range count {
		_, err := client.PublishAsync(subject, body, jetstream.WithStallWait(patience))
		check(err)
	}
	<-client.PublishAsyncComplete()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
