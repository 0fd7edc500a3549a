// A worker for the tasks of tutorial 2.

import com.rabbitmq.client.Channel;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.DeliverCallback;

public class Worker {
    public static void main(String[] arguments) throws Exception {
        ConnectionFactory factory = new ConnectionFactory();
        factory.setHost("localhost");
        Channel channel = factory.newConnection().createChannel();
        channel.queueDeclare("task_queue", true, false, false, null);
        channel.basicQos(1);
        DeliverCallback work = (tag, task) -> {
            System.out.println(" [x] Done " + new String(task.getBody(), "UTF-8"));
            channel.basicAck(task.getEnvelope().getDeliveryTag(), false);
        };
        channel.basicConsume("task_queue", false, work, tag -> { });
        System.out.println(" [*] Waiting for messages");
    }
}
