// Puts messages into a queue and then works on them, through the Go package or through amqp091-go.

package main

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"highwater"
)

type queueClient interface {
	// put returns when the message is confirmed.
	put(body []byte)
	// work acknowledges each message after its handler, and returns when the context has ended.
	work(ctx context.Context, handle func())
}

func measureQueue(client queueClient) map[string]float64 {
	body := filler()[:*size]
	client.put(body)
	var left atomic.Int64
	left.Store(int64(*messages))
	var senders sync.WaitGroup
	began := time.Now()
	for range *callers {
		senders.Go(func() {
			for left.Add(-1) >= 0 {
				client.put(body)
			}
		})
	}
	senders.Wait()
	figures := map[string]float64{"put_rate": float64(*messages) / time.Since(began).Seconds()}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	handled := 0
	client.work(ctx, func() {
		if handled++; handled == 1 {
			began = time.Now()
		} else if handled > *messages {
			figures["work_rate"] = float64(*messages) / time.Since(began).Seconds()
			stop()
		}
	})
	return figures
}

func (c packageClient) put(body []byte) {
	check(c.log.Put(context.Background(), *topic, highwater.NewMessage{Body: body}))
}

func (c packageClient) work(ctx context.Context, handle func()) {
	check(c.log.Work(ctx, *topic, highwater.WorkOptions{}, func(context.Context, highwater.Message) error {
		handle()
		return nil
	}))
}

type rabbitClient struct{ channel *amqp.Channel }

func connectWithAMQP() rabbitClient {
	first, _, _ := strings.Cut(*amqpServers, ",")
	channel := must(must(amqp.Dial("amqp://" + first)).Channel())
	check(channel.Confirm(false))
	return rabbitClient{channel}
}

func (c rabbitClient) put(body []byte) {
	message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body}
	if !must(c.channel.PublishWithDeferredConfirm("", *topic, false, false, message)).Wait() {
		panic("a message is not confirmed")
	}
}

func (c rabbitClient) work(ctx context.Context, handle func()) {
	for message := range must(c.channel.ConsumeWithContext(ctx, *topic, "", false, false, false, false, nil)) {
		handle()
		check(message.Ack(false))
	}
}
