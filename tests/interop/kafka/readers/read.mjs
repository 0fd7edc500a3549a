// Reads with KafkaJS. See tool_runs/readers.py for the arguments and the output.
import kafkajs from "kafkajs";
import SnappyCodec from "kafkajs-snappy";
import * as lz4 from "lz4js";
import * as zstd from "fzstd";

const { CompressionCodecs, CompressionTypes, Kafka, logLevel } = kafkajs;
CompressionCodecs[CompressionTypes.Snappy] = SnappyCodec;
CompressionCodecs[CompressionTypes.LZ4] = () => ({ decompress: async (bytes) => Buffer.from(lz4.decompress(bytes)) });
CompressionCodecs[CompressionTypes.ZSTD] = () => ({ decompress: async (bytes) => Buffer.from(zstd.decompress(bytes)) });

const [broker, end, topics] = process.argv.slice(2);
for (const topic of topics.split(",")) {
  const consumer = new Kafka({ brokers: [broker], logLevel: logLevel.NOTHING }).consumer({ groupId: topic, maxWaitTimeInMs: 10 });
  await consumer.subscribe({ topic, fromBeginning: true });
  await new Promise((resolve, reject) => {
    let start = 0;
    const eachMessage = async ({ message }) => {
      console.log(`${topic} ${start} ${message.offset} ${message.key}`);
      if (Number(message.offset) < end - 1) return;
      if (++start < end) consumer.seek({ topic, partition: 0, offset: String(start) });
      else resolve();
    };
    consumer.run({ autoCommit: false, eachMessage }).catch(reject);
  });
  await consumer.disconnect();
}
