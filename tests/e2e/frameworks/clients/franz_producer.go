// A franz-go producer, which is idempotent by default. Writes each number to the topic in its argument: see ../flow.py.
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

func main() {
	servers := strings.Split(os.Getenv("SERVERS"), ",")
	client, err := kgo.NewClient(kgo.SeedBrokers(servers...), kgo.DefaultProduceTopic(os.Args[1]))
	if err != nil {
		log.Fatal(err)
	}
	numbers := bufio.NewScanner(os.Stdin)
	for numbers.Scan() {
		// Without a key, the client would stay with one partition for 64 KiB.
		client.Produce(context.Background(), kgo.KeyStringRecord(numbers.Text(), numbers.Text()), report)
	}
}

func report(record *kgo.Record, err error) {
	if err != nil {
		fmt.Printf("failed %s %v\n", record.Value, err)
	} else {
		fmt.Printf("sent %s\n", record.Value)
	}
}
