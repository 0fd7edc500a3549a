// Loads a broker that speaks AMQP 0-9-1, to compare Highwater's queues with RabbitMQ's. Prints the results as JSON:
//
//	queue-load -url … [-size 100] [-messages 100000]    publishes with confirms, then takes and acknowledges each message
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
	"os"
	"slices"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	unconfirmedMax = 500
	prefetch       = 200
	declarers      = 32
)

func main() {
	log.SetFlags(0)
	url := flag.String("url", "amqp://guest:guest@127.0.0.1:5672", "address of the broker")
	size := flag.Int("size", 100, "size of a message, in bytes")
	messages := flag.Int("messages", 100_000, "number of messages")
	rate := flag.Int("rate", 0, "messages per second; 0 means as many as possible")
	seconds := flag.Int("seconds", 10, "duration of a measurement at a constant rate, or of a fanout")
	declare := flag.Int("declare", 0, "number of queues to declare, without sending any message")
	fanout := flag.Int("fanout", 0, "number of queues that get each message")
	flag.Parse()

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
	declareQueue(channel, queue)
	if *rate > 0 {
		measureLatency(*url, channel, queue, max(*size, 8), *rate, *rate**seconds)
	} else {
		measureRate(*url, channel, queue, *size, *messages)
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
				declareQueue(channel, fmt.Sprintf("idle-%d", number))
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
		declareQueue(channel, queue)
		check(channel.QueueBind(queue, "", exchange, false, nil))
	}
	check(channel.Confirm(false))
	began, messages := time.Now(), 0.0
	for ; time.Since(began) < duration; messages++ {
		if !publish(channel, exchange, "", make([]byte, size)).Wait() {
			log.Fatal("the broker rejected a message")
		}
	}
	report(map[string]float64{"records": messages, "rate": messages / time.Since(began).Seconds()})
}

// measureRate publishes all messages, and then consumes them.
func measureRate(url string, channel *amqp.Channel, queue string, size, messages int) {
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
	began := time.Now()
	for range messages {
		confirms <- publish(channel, "", queue, make([]byte, size))
	}
	close(confirms)
	<-allConfirmed
	published := time.Since(began)

	began = time.Now()
	deliveries := consume(url, queue)
	for range messages {
		delivery := <-deliveries
		check(delivery.Ack(false))
	}
	consumed := time.Since(began)
	perSecond := func(spent time.Duration) float64 { return float64(messages) / spent.Seconds() }
	report(map[string]float64{"records": float64(messages), "publish_rate": perSecond(published), "consume_rate": perSecond(consumed)})
}

// measureLatency publishes messages that contain the time at which they were due. A late message therefore counts with its
// delay.
func measureLatency(url string, channel *amqp.Channel, queue string, size, rate, messages int) {
	deliveries := consume(url, queue)
	began := time.Now()
	go func() {
		for number := range messages {
			due := time.Duration(number) * time.Second / time.Duration(rate)
			time.Sleep(time.Until(began.Add(due)))
			body := make([]byte, size)
			binary.LittleEndian.PutUint64(body, uint64(due))
			publish(channel, "", queue, body)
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
func declareQueue(channel *amqp.Channel, name string) {
	_, err := channel.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
	check(err)
}

func publish(channel *amqp.Channel, exchange, key string, body []byte) *amqp.DeferredConfirmation {
	message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body}
	confirm, err := channel.PublishWithDeferredConfirmWithContext(context.Background(), exchange, key, false, false, message)
	check(err)
	return confirm
}

// consume starts a consumer on a connection of its own.
func consume(url, queue string) <-chan amqp.Delivery {
	channel := open(url)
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
