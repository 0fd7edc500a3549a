// Loads a broker that speaks AMQP 0-9-1, to compare Highwater's queues with RabbitMQ's. Prints the results as JSON:
//
//	queue-load -url … [-size 100] [-messages 100000]    publishes with confirms, then takes and acknowledges each message
//	queue-load -url … -workers 16 -keys 1000 -ordered   the same with several consumers; fails if a key is out of order
//	queue-load -url … -rate 2000 -seconds 10            publishes at a constant rate; the time until a consumer has each message
//	queue-load -url … -fanout 200 -seconds 5            publishes to this many queues, and waits for each confirm
//	queue-load -url … -declare 5000                     only declares queues, to measure what idle ones cost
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
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	unconfirmedMax = 500
	prefetch       = 200
	declarers      = 32
	keyHeader      = "key"
)

// backlog describes the messages and the consumers of measureRate.
type backlog struct {
	size, messages, workers, keys int
	ordered, shuffled             bool
}

func main() {
	log.SetFlags(0)
	url := flag.String("url", "amqp://guest:guest@127.0.0.1:5672", "address of the broker")
	size := flag.Int("size", 100, "size of a message, in bytes")
	messages := flag.Int("messages", 100_000, "number of messages")
	rate := flag.Int("rate", 0, "messages per second; 0 means as many as possible")
	seconds := flag.Int("seconds", 10, "duration of a measurement at a constant rate, or of a fanout")
	declare := flag.Int("declare", 0, "number of queues to declare, without sending any message")
	fanout := flag.Int("fanout", 0, "number of queues that get each message")
	workers := flag.Int("workers", 1, "number of consumers, each with a connection of its own")
	keys := flag.Int("keys", 0, "number of different values in the header "+keyHeader+"; 0 means no header")
	ordered := flag.Bool("ordered", false, "declare the queue with an order per key, which only Highwater has")
	shuffled := flag.Bool("shuffled", false, "draw the keys at random, instead of using them in turn")
	flag.Parse()
	if *workers < 1 || *ordered && *keys < 1 {
		log.Fatal("-workers must be at least 1, and -ordered needs -keys")
	}

	if *declare > 0 {
		declareIdle(*url, *declare)
		return
	}
	channel := open(*url)
	if *fanout > 0 {
		measureFanout(channel, *fanout, *size, time.Duration(*seconds)*time.Second)
		return
	}
	queue := fmt.Sprintf("load-%d", time.Now().UnixNano())
	declareQueue(channel, queue, *ordered)
	if *rate > 0 {
		measureLatency(*url, channel, queue, max(*size, 8), *rate, *rate**seconds)
	} else {
		measureRate(*url, channel, queue, backlog{max(*size, 8), *messages, *workers, *keys, *ordered, *shuffled})
	}
	_, err := channel.QueueDelete(queue, false, false, false)
	check(err)
}

// declareIdle declares queues over several connections.
func declareIdle(url string, queues int) {
	var connections sync.WaitGroup
	began := time.Now()
	for first := range declarers {
		connections.Go(func() {
			channel := open(url)
			for number := first; number < queues; number += declarers {
				declareQueue(channel, fmt.Sprintf("idle-%d", number), false)
			}
		})
	}
	connections.Wait()
	report(map[string]float64{"rate": float64(queues) / time.Since(began).Seconds()})
}

// measureFanout leaves its queues for the next run, which then spends no time on creating them.
func measureFanout(channel *amqp.Channel, queues, size int, duration time.Duration) {
	exchange := fmt.Sprintf("fanout-%d", queues)
	check(channel.ExchangeDeclare(exchange, amqp.ExchangeFanout, true, false, false, false, nil))
	for number := range queues {
		queue := fmt.Sprintf("%s-%d", exchange, number)
		declareQueue(channel, queue, false)
		check(channel.QueueBind(queue, "", exchange, false, nil))
	}
	check(channel.Confirm(false))
	began, messages := time.Now(), 0.0
	for ; time.Since(began) < duration; messages++ {
		if !publish(channel, exchange, "", make([]byte, size), nil).Wait() {
			log.Fatal("the broker rejected a message")
		}
	}
	report(map[string]float64{"records": messages, "rate": messages / time.Since(began).Seconds()})
}

// measureRate publishes all messages, and then consumes them.
func measureRate(url string, channel *amqp.Channel, queue string, load backlog) {
	messages := load.messages
	confirms := make(chan *amqp.DeferredConfirmation, unconfirmedMax)
	allConfirmed := make(chan struct{})
	go func() {
		for confirm := range confirms {
			if !confirm.Wait() {
				log.Fatal("the broker rejected a message")
			}
		}
		close(allConfirmed)
	}()
	check(channel.Confirm(false))
	sentOfKey := make([]uint32, load.keys)
	// Each run gets the same keys.
	random := rand.New(rand.NewPCG(1, 1))
	began := time.Now()
	for number := range messages {
		body := make([]byte, load.size)
		var headers amqp.Table
		if load.keys > 0 {
			key := number % load.keys
			if load.shuffled {
				key = random.IntN(load.keys)
			}
			sentOfKey[key]++
			binary.LittleEndian.PutUint32(body, uint32(key))
			binary.LittleEndian.PutUint32(body[4:], sentOfKey[key])
			headers = amqp.Table{keyHeader: fmt.Sprint(key)}
		}
		confirms <- publish(channel, "", queue, body, headers)
	}
	close(confirms)
	<-allConfirmed
	published := time.Since(began)

	workers := make([]*amqp.Channel, load.workers)
	for number := range workers {
		workers[number] = open(url)
	}
	began = time.Now()
	consumeAll(workers, queue, load)
	consumed := time.Since(began)
	perSecond := func(spent time.Duration) float64 { return float64(messages) / spent.Seconds() }
	report(map[string]float64{"records": float64(messages), "publish_rate": perSecond(published), "consume_rate": perSecond(consumed)})
}

// consumeAll returns when the workers have acknowledged all messages.
func consumeAll(workers []*amqp.Channel, queue string, load backlog) {
	var acknowledged atomic.Int64
	seenOfKey := make([]atomic.Uint32, load.keys)
	done := make(chan struct{})
	var started sync.WaitGroup
	started.Add(len(workers))
	for _, worker := range workers {
		go func() {
			deliveries := consume(worker, queue)
			started.Done()
			for delivery := range deliveries {
				key, number := binary.LittleEndian.Uint32(delivery.Body), binary.LittleEndian.Uint32(delivery.Body[4:])
				if load.ordered && seenOfKey[key].Add(1) != number {
					log.Fatalf("message %d of key %d is repeated or out of order", number, key)
				}
				check(delivery.Ack(false))
				if acknowledged.Add(1) == int64(load.messages) {
					close(done)
				}
			}
			if acknowledged.Load() < int64(load.messages) {
				log.Fatal("the broker ended a consumer")
			}
		}()
	}
	started.Wait()
	<-done
}

// measureLatency publishes messages that contain the time at which they were due. A late message therefore counts with its
// delay.
func measureLatency(url string, channel *amqp.Channel, queue string, size, rate, messages int) {
	deliveries := consume(open(url), queue)
	began := time.Now()
	go func() {
		for number := range messages {
			due := time.Duration(number) * time.Second / time.Duration(rate)
			time.Sleep(time.Until(began.Add(due)))
			body := make([]byte, size)
			binary.LittleEndian.PutUint64(body, uint64(due))
			publish(channel, "", queue, body, nil)
		}
	}()
	latencies := make([]time.Duration, 0, messages)
	for range messages {
		delivery := <-deliveries
		due := time.Duration(binary.LittleEndian.Uint64(delivery.Body))
		latencies = append(latencies, time.Since(began)-due)
		check(delivery.Ack(false))
	}
	slices.Sort(latencies)
	percentile := func(percent int) float64 { return latencies[(len(latencies)-1)*percent/100].Seconds() * 1000 }
	report(map[string]float64{"records": float64(messages), "p50_ms": percentile(50), "p99_ms": percentile(99)})
}

func report(figures map[string]float64) {
	check(json.NewEncoder(os.Stdout).Encode(figures))
}

func open(url string) *amqp.Channel {
	connection, err := amqp.Dial(url)
	check(err)
	channel, err := connection.Channel()
	check(err)
	return channel
}

// declareQueue declares a replicated queue.
func declareQueue(channel *amqp.Channel, name string, ordered bool) {
	arguments := amqp.Table{"x-queue-type": "quorum"}
	if ordered {
		arguments["x-order-by"] = "header:" + keyHeader
	}
	_, err := channel.QueueDeclare(name, true, false, false, false, arguments)
	check(err)
}

func publish(channel *amqp.Channel, exchange, key string, body []byte, headers amqp.Table) *amqp.DeferredConfirmation {
	message := amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: headers, Body: body}
	confirm, err := channel.PublishWithDeferredConfirmWithContext(context.Background(), exchange, key, false, false, message)
	check(err)
	return confirm
}

func consume(channel *amqp.Channel, queue string) <-chan amqp.Delivery {
	check(channel.Qos(prefetch, 0, false))
	deliveries, err := channel.Consume(queue, "", false, false, false, false, nil)
	check(err)
	return deliveries
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
