// A load generator with one Kafka producer and one consumer. It stays up between loads, so that its own JIT compilation does not
// count against a broker. Each line of standard input is a command, and gets one line of JSON in response.
//
//     open ADDRESS TOPIC     connects, and passes a record through every partition
//     run SIZE COUNT RATE    sends and consumes COUNT records of SIZE bytes, RATE per second, or at full speed if RATE is 0
//     close                  disconnects

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Arrays;
import java.util.Locale;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.ByteBufferDeserializer;

public class KafkaLoad {
    private static final Duration TIMEOUT = Duration.ofSeconds(60);

    private final String topic;
    private final KafkaProducer<byte[], byte[]> producer;
    private final KafkaConsumer<ByteBuffer, ByteBuffer> consumer;

    private KafkaLoad(String address, String topic) {
        this.topic = topic;
        producer = new KafkaProducer<>(
            Map.of("bootstrap.servers", address, "acks", "all", "enable.idempotence", true, "linger.ms", 1, "batch.size", 131072),
            new ByteArraySerializer(), new ByteArraySerializer());
        consumer = new KafkaConsumer<>(
            Map.of("bootstrap.servers", address, "auto.offset.reset", "earliest"),
            new ByteBufferDeserializer(), new ByteBufferDeserializer());
        var partitions = producer.partitionsFor(topic).stream().map(info -> new TopicPartition(topic, info.partition())).toList();
        consumer.assign(partitions);
        for (var partition : partitions) producer.send(new ProducerRecord<>(topic, partition.partition(), null, new byte[8]));
        producer.flush();
        consume(partitions.size());
    }

    /** Each record starts with the time at which it was due, so a stalled producer adds to the latency. */
    private void produce(int size, int count, int rate) {
        var value = ByteBuffer.allocate(size);
        new Random(1).nextBytes(value.array());
        var record = new ProducerRecord<byte[], byte[]>(topic, value.array());
        long start = System.nanoTime();
        for (int index = 0; index < count; index++) {
            long due = rate == 0 ? start : start + index * 1_000_000_000L / rate;
            while (rate > 0 && due - System.nanoTime() > 0) LockSupport.parkNanos(due - System.nanoTime());
            value.putLong(0, due);
            producer.send(record);
        }
        producer.flush();
    }

    /** Returns the end-to-end latencies in nanoseconds. Throws if a record does not arrive. */
    private long[] consume(int count) {
        var latencies = new long[count];
        for (int index = 0; index < count; ) {
            var records = consumer.poll(TIMEOUT);
            if (records.isEmpty()) throw new IllegalStateException("only " + index + " of " + count + " records arrived");
            long now = System.nanoTime();
            for (var record : records) latencies[index++] = now - record.value().getLong();
        }
        return latencies;
    }

    private String run(int size, int count, int rate) {
        long start = System.nanoTime();
        var consumed = CompletableFuture.supplyAsync(() -> consume(count));
        produce(size, count, rate);
        long[] latencies = consumed.join();
        double seconds = (System.nanoTime() - start) / 1e9;
        Arrays.sort(latencies);
        return String.format(Locale.ROOT, "{\"seconds\": %f, \"p50_ms\": %f, \"p99_ms\": %f}",
            seconds, latencies[count / 2] / 1e6, latencies[(int) (count * 0.99)] / 1e6);
    }

    private void close() {
        producer.close();
        consumer.close();
    }

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        KafkaLoad load = null;
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            String report = "{}";
            switch (words[0]) {
                case "open" -> load = new KafkaLoad(words[1], words[2]);
                case "run" -> report = load.run(Integer.parseInt(words[1]), Integer.parseInt(words[2]), Integer.parseInt(words[3]));
                case "close" -> load.close();
                default -> throw new IllegalArgumentException("unknown command: " + line);
            }
            System.out.println(report);
        }
    }
}
