// Publishes to a new stream of NATS JetStream, stored in files, and prints the rate as JSON. Each client waits for an
// acknowledgement before its next message.
//
//	nats-load -server … -clients 16 -msgs 16000
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Long enough for a busy machine.
const patience = time.Minute

var (
	servers  = flag.String("server", "127.0.0.1:4222", "addresses of the servers, separated by commas")
	replicas = flag.Int("replicas", 3, "replicas of the stream")
	size     = flag.Int("size", 100, "size of a message, in bytes")
	messages = flag.Int("msgs", 100_000, "number of messages, of all clients together")
	clients  = flag.Int("clients", 1, "number of clients, each with a connection of its own")
)

func main() {
	log.SetFlags(0)
	flag.Parse()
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
		running.Go(func() { publishOneByOne(client, name, each) })
	}
	running.Wait()
	records := each * *clients
	fmt.Printf(`{"records": %d, "rate": %.0f}`+"\n", records, float64(records)/time.Since(began).Seconds())
	check(connections[0].DeleteStream(context.Background(), name))
}

func connect() jetstream.JetStream {
	connection, err := nats.Connect(*servers)
	check(err)
	client, err := jetstream.New(connection, jetstream.WithDefaultTimeout(patience))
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

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
