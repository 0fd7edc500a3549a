import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Reads with Kafka's own client. See tool_runs/readers.py for the arguments and the output. */
public final class Read {
    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "fetch.max.wait.ms", 10, "auto.offset.reset", "none");
        long end = Long.parseLong(arguments[1]);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            for (String topic : arguments[2].split(",")) {
                var partition = new TopicPartition(topic, 0);
                consumer.assign(List.of(partition));
                for (long start = 0; start < end; start++) {
                    consumer.seek(partition, start);
                    while (consumer.position(partition) < end) {
                        for (var record : consumer.poll(Duration.ofSeconds(1))) {
                            System.out.println(topic + " " + start + " " + record.offset() + " " + record.key());
                        }
                    }
                }
            }
        }
    }
}
