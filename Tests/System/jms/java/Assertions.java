// The assertions and small JMS helpers that all test programs share. Classes extend this one to use them without a qualifier,
// because Java has no static imports from the unnamed package.
import java.lang.reflect.Field;
import java.util.*;
import java.util.concurrent.*;
import javax.jms.*;
import org.apache.activemq.ActiveMQMessageConsumer;
import org.apache.activemq.ActiveMQQueueBrowser;
import org.apache.activemq.ActiveMQSession;

class Assertions {
    interface Action { void run() throws Exception; }

    interface Listener { void onMessage(Message message) throws JMSException; }

    /** Milliseconds to wait for something that must happen. */
    static final long WAIT = Long.getLong("jms.wait", 60_000);
    /** Milliseconds to watch for a message that must not arrive. */
    static final long SILENCE = 500;

    static Session sessionOn(Connection connection) throws JMSException {
        return connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
    }

    /** Sends a text. `properties` alternates between names and values. */
    static void send(Session session, Destination destination, String text, Object... properties) throws JMSException {
        Message message = session.createTextMessage(text);
        for (int i = 0; i < properties.length; i += 2) message.setObjectProperty((String) properties[i], properties[i + 1]);
        session.createProducer(destination).send(message);
    }

    /** Closes the session's connection. */
    static void disconnect(Session session) throws JMSException {
        ((ActiveMQSession) session).getConnection().close();
    }

    static void listen(MessageConsumer consumer, Listener listener) throws JMSException {
        consumer.setMessageListener(message -> {
            try {
                listener.onMessage(message);
            } catch (JMSException error) {
                error.printStackTrace();
                throw new RuntimeException(error);
            }
        });
    }

    /** Returns the texts that the browser finds, and closes it. */
    static List<String> browse(QueueBrowser browser) throws Exception {
        List<String> texts = new ArrayList<>();
        Enumeration<?> messages = browser.getEnumeration();
        while (hasMoreElements(messages)) texts.add(text((Message) messages.nextElement()));
        browser.close();
        return texts;
    }

    /**
     * ActiveMQ's browser checks first its buffer and then whether the browse has ended. With any broker, it drops the last
     * messages if they and the end arrive between the two checks. Its dispatch thread takes `semaphore` after each message, so
     * holding that monitor keeps the end from arriving in the same gap as a message.
     */
    private static boolean hasMoreElements(Enumeration<?> messages) throws ReflectiveOperationException {
        Field semaphore = ActiveMQQueueBrowser.class.getDeclaredField("semaphore");
        semaphore.setAccessible(true);
        synchronized (semaphore.get(messages)) {
            return messages.hasMoreElements();
        }
    }

    static String[] numbers(int count) {
        String[] texts = new String[count];
        Arrays.setAll(texts, Integer::toString);
        return texts;
    }

    static String text(Message message) throws JMSException {
        return message == null ? null : ((TextMessage) message).getText();
    }

    static Message next(MessageConsumer consumer) throws JMSException {
        return Objects.requireNonNull(consumer.receive(WAIT), "no message arrived");
    }

    static <Item> Item next(BlockingQueue<Item> items) throws InterruptedException {
        return Objects.requireNonNull(items.poll(WAIT, TimeUnit.MILLISECONDS), "no message arrived");
    }

    static void equal(Object expected, Object seen) {
        if (!Objects.deepEquals(expected, seen)) throw new AssertionError("expected " + expected + ", saw " + seen);
    }

    static void contains(String part, String text) {
        if (text == null || !text.toLowerCase().contains(part.toLowerCase())) {
            throw new AssertionError("expected \"" + part + "\" in: " + text);
        }
    }

    /** The consumer receives these texts and no others. */
    static void gets(MessageConsumer consumer, String... texts) throws JMSException {
        for (String text : texts) equal(text, text(next(consumer)));
        equal(null, text(consumer.receive(SILENCE)));
    }

    /** The action throws an exception of this class, which is returned. */
    static <Failure extends Exception> Failure fails(Class<Failure> expected, Action action) {
        try {
            action.run();
        } catch (Exception error) {
            if (expected.isInstance(error)) return expected.cast(error);
            throw new AssertionError("expected " + expected.getName() + ", saw " + error);
        }
        throw new AssertionError("expected " + expected.getName() + ", saw no exception");
    }

    static void until(String description, Callable<Boolean> condition) throws Exception {
        long deadline = System.currentTimeMillis() + WAIT;
        while (!condition.call()) {
            if (System.currentTimeMillis() > deadline) throw new AssertionError("timed out until " + description);
            Thread.sleep(20);
        }
    }

    static void awaitPrefetched(MessageConsumer consumer, int count) throws Exception {
        until(count + " messages are prefetched", () -> ((ActiveMQMessageConsumer) consumer).getMessageSize() == count);
    }
}
