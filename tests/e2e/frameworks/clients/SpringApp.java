// A Spring AMQP application with default settings. Publishes each number of its input to a durable queue and to a fanout
// exchange, listens to that queue and to an anonymous queue on the exchange, and reports as ../flow.py describes.

import java.util.Scanner;
import org.springframework.amqp.AmqpException;
import org.springframework.amqp.core.AnonymousQueue;
import org.springframework.amqp.core.Binding;
import org.springframework.amqp.core.BindingBuilder;
import org.springframework.amqp.core.FanoutExchange;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.rabbit.annotation.EnableRabbit;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbit.config.SimpleRabbitListenerContainerFactory;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.connection.ConnectionFactory;
import org.springframework.amqp.rabbit.core.RabbitAdmin;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

@Configuration
@EnableRabbit
public class SpringApp {
    public static void main(String[] arguments) {
        try (var context = new AnnotationConfigApplicationContext(SpringApp.class); var input = new Scanner(System.in)) {
            var template = new RabbitTemplate(context.getBean(ConnectionFactory.class));
            while (input.hasNextLine()) {
                String number = input.nextLine();
                try {
                    template.convertAndSend("work", number);
                    template.convertAndSend("news", "", number);
                    System.out.println("sent " + number);
                } catch (AmqpException error) {
                    System.out.println("failed " + number + " " + error);
                }
            }
        }
    }

    @RabbitListener(queues = "work")
    void handleWork(String number) {
        System.out.println("durable " + number);
    }

    @RabbitListener(queues = "#{mailbox.name}")
    void handleNews(String number) {
        System.out.println("anonymous " + number);
    }

    @Bean
    Queue work() {
        return new Queue("work");
    }

    @Bean
    Queue mailbox() {
        return new AnonymousQueue();
    }

    @Bean
    FanoutExchange news() {
        return new FanoutExchange("news");
    }

    @Bean
    Binding mailboxToNews() {
        return BindingBuilder.bind(mailbox()).to(news());
    }

    // Spring Boot would create the following three beans in the same way.

    @Bean
    CachingConnectionFactory connections() {
        var connections = new CachingConnectionFactory();
        connections.setAddresses(System.getenv("SERVERS"));
        return connections;
    }

    @Bean
    RabbitAdmin admin() {
        return new RabbitAdmin(connections());
    }

    @Bean
    SimpleRabbitListenerContainerFactory rabbitListenerContainerFactory() {
        var containers = new SimpleRabbitListenerContainerFactory();
        containers.setConnectionFactory(connections());
        return containers;
    }
}
