import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** An idempotent producer with Kafka's own client. Writes each number to the topic in its argument: see ../flow.py. */
public final class JavaProducer {
    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of("bootstrap.servers", System.getenv("SERVERS"), "enable.idempotence", true);
        var numbers = new Scanner(System.in);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            while (numbers.hasNextLine()) {
                String number = numbers.nextLine();
                // Without a key, the client would stay with one partition for 16 KiB.
                producer.send(new ProducerRecord<>(arguments[0], number, number), (metadata, error) ->
                    System.out.println(error == null ? "sent " + number : "failed " + number + " " + error));
            }
        }
    }
}
