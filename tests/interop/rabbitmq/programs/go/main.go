// A worker for the tasks of tutorial 2.
package main

import (
	"fmt"
	"log"

	amqp "github.com/rabbitmq/amqp091-go"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	connection, err := amqp.Dial("amqp://guest:guest@localhost:5672/")
	check(err)
	channel, err := connection.Channel()
	check(err)
	queue, err := channel.QueueDeclare("task_queue", true, false, false, false, nil)
	check(err)
	check(channel.Qos(1, 0, false))
	tasks, err := channel.Consume(queue.Name, "", false, false, false, false, nil)
	check(err)
	fmt.Println(" [*] Waiting for messages")
	for task := range tasks {
		fmt.Printf(" [x] Done %s\n", task.Body)
		check(task.Ack(false))
	}
}
