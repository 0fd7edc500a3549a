// example SERVERS TOPIC GROUP: writes the key=value words of its input, then consumes until Ctrl-C or SIGTERM.
package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"highwater"
)

func main() {
	ctx, servers, topic, group := context.Background(), os.Args[1], os.Args[2], os.Args[3]
	client, err := highwater.Connect(ctx, highwater.Options{Servers: servers})
	check(err)
	defer client.Close()

	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		words := bytes.Fields(lines.Bytes())
		for _, word := range words {
			key, value, _ := bytes.Cut(word, []byte("="))
			check(client.Send(ctx, topic, highwater.NewRecord{Key: key, Value: value}))
		}
		check(client.Flush(ctx))
		fmt.Println("wrote", len(words))
	}
	check(lines.Err())

	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // A second signal ends the program at once.
	consumer := client.Consumer(highwater.ConsumerOptions{Group: group, Topics: []string{topic}})
	check(consumer.Run(ctx, func(_ context.Context, record highwater.Record) error {
		fmt.Printf("%s %s\n", record.Key, record.Value)
		time.Sleep(time.Duration(bytes.Count(record.Value, []byte("."))) * time.Second) // The work: a second a dot.
		return nil
	}))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
