// A JMS load generator. It stays up between loads, so that its own JIT compilation does not count against a broker.
//
// Each line of standard input, "PORT CLIENTS SECONDS RATE", runs one load and prints a JSON report. CLIENTS producers and as many
// consumers share one queue, each with its own connection. RATE is the total per second, or 0 for full speed. Messages are
// persistent, so every send waits for the broker's response.
//
// "PORT CLIENTS SECONDS send" and "PORT CLIENTS SECONDS move" run transacted sessions at full speed instead. Each commit sends one
// message. With "move", it also consumes one, from another queue.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import javax.jms.Connection;
import javax.jms.DeliveryMode;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.Session;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.command.ActiveMQQueue;

public class JmsLoad {
    private static final ActiveMQQueue QUEUE = new ActiveMQQueue("bench");
    private static final byte[] BODY = new byte[1000];

    /** Durations in nanoseconds. Thread-safe. */
    private static final class Latencies {
        private long[] values = new long[1024];
        private int count;

        synchronized void addSince(long start) {
            if (count == values.length) values = Arrays.copyOf(values, 2 * count);
            values[count++] = System.nanoTime() - start;
        }

        synchronized double milliseconds(double quantile) {
            Arrays.sort(values, 0, count);
            return values[(int) (quantile * (count - 1))] / 1e6;
        }
    }

    private final ActiveMQConnectionFactory factory;
    private final List<Connection> connections = new ArrayList<>();
    private final Latencies sends = new Latencies();
    private final Latencies deliveries = new Latencies();
    private final Semaphore received = new Semaphore(0);

    private JmsLoad(int port) {
        factory = new ActiveMQConnectionFactory("tcp://127.0.0.1:" + port);
    }

    public static void main(String[] arguments) {
        try (var input = new BufferedReader(new InputStreamReader(System.in))) {
            for (String line; (line = input.readLine()) != null;) {
                String[] words = line.split(" ");
                var load = new JmsLoad(Integer.parseInt(words[0]));
                int clients = Integer.parseInt(words[1]);
                double seconds = Double.parseDouble(words[2]);
                System.out.println(switch (words[3]) {
                    case "send", "move" -> load.runCommits(clients, seconds, words[3].equals("move"));
                    default -> load.run(clients, seconds, Double.parseDouble(words[3]));
                });
            }
        } catch (Exception error) {
            error.printStackTrace();
            // The threads of open connections would keep the JVM alive.
            System.exit(1);
        }
    }

    private Session openSession(int mode) throws JMSException {
        Connection connection = factory.createConnection();
        connections.add(connection);
        connection.start();
        return connection.createSession(mode == Session.SESSION_TRANSACTED, mode);
    }

    private String run(int clients, double seconds, double rate) throws Exception {
        var sessions = new ArrayList<Session>();
        for (int index = 0; index < clients; index++) {
            openSession(Session.AUTO_ACKNOWLEDGE).createConsumer(QUEUE).setMessageListener(this::receive);
            sessions.add(openSession(Session.AUTO_ACKNOWLEDGE));
        }
        // The producers start together, once their threads are ready.
        long start = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(100);
        long end = start + (long) (seconds * 1e9);
        long interval = rate == 0 ? 0 : (long) (clients * 1e9 / rate);
        var producers = new ArrayList<Callable<Integer>>();
        for (Session session : sessions) {
            long first = start + interval * producers.size() / clients;
            producers.add(() -> produce(session, first, interval, end));
        }
        int count = sum(producers);
        if (!received.tryAcquire(count, 60, TimeUnit.SECONDS)) {
            throw new IllegalStateException("received only " + received.availablePermits() + " of " + count + " messages");
        }
        double elapsed = (System.nanoTime() - start) / 1e9;
        for (Connection connection : connections) connection.close();
        return String.format(Locale.ROOT,
            "{\"count\": %d, \"seconds\": %f, \"send_p50\": %f, \"send_p99\": %f, \"delivery_p50\": %f, \"delivery_p99\": %f}",
            count, elapsed, sends.milliseconds(0.5), sends.milliseconds(0.99), deliveries.milliseconds(0.5),
            deliveries.milliseconds(0.99));
    }

    private static int sum(List<Callable<Integer>> tasks) throws Exception {
        var threads = Executors.newFixedThreadPool(tasks.size());
        int count = 0;
        for (var result : threads.invokeAll(tasks)) count += result.get();
        threads.shutdown();
        return count;
    }

    /** Moved messages circulate between two queues, so that they never run out. */
    private String runCommits(int clients, double seconds, boolean isMoving) throws Exception {
        var workers = new ArrayList<Callable<Integer>>();
        for (int index = 0; index < clients; index++) {
            Session session = openSession(Session.SESSION_TRANSACTED);
            var input = isMoving ? session.createConsumer(new ActiveMQQueue("ring" + index % 2 + "?consumer.prefetchSize=5")) : null;
            var output = session.createProducer(new ActiveMQQueue(isMoving ? "ring" + (index + 1) % 2 : "sent"));
            var message = session.createBytesMessage();
            message.writeBytes(BODY);
            for (int count = 0; isMoving && count < 20; count++) output.send(message);
            session.commit();
            workers.add(() -> {
                int count = 0;
                for (long end = System.nanoTime() + (long) (seconds * 1e9); System.nanoTime() < end;) {
                    if (isMoving && input.receive(10) == null) continue;
                    long start = System.nanoTime();
                    output.send(message);
                    session.commit();
                    sends.addSince(start);
                    count++;
                }
                return count;
            });
        }
        long start = System.nanoTime();
        int count = sum(workers);
        double elapsed = (System.nanoTime() - start) / 1e9;
        for (Connection connection : connections) connection.close();
        return String.format(Locale.ROOT, "{\"count\": %d, \"seconds\": %f, \"p50\": %f, \"p99\": %f}",
            count, elapsed, sends.milliseconds(0.5), sends.milliseconds(0.99));
    }

    /** Returns the number of messages sent. Latency counts from when a send was due, so a stall also shows in the sends it delays. */
    private int produce(Session session, long first, long interval, long end) throws JMSException {
        var producer = session.createProducer(QUEUE);
        producer.setDeliveryMode(DeliveryMode.PERSISTENT);
        int count = 0;
        for (long due = first; due < end; due = interval == 0 ? System.nanoTime() : due + interval) {
            while (System.nanoTime() < due) LockSupport.parkNanos(due - System.nanoTime());
            var message = session.createBytesMessage();
            message.setLongProperty("due", due);
            message.writeBytes(BODY);
            producer.send(message);
            sends.addSince(due);
            count++;
        }
        return count;
    }

    private void receive(Message message) {
        try {
            deliveries.addSince(message.getLongProperty("due"));
            received.release();
        } catch (JMSException error) {
            throw new IllegalStateException(error);
        }
    }
}
