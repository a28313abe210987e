// Consumers of queue wildcards, and the listing of destinations.
import java.util.*;
import javax.jms.*;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.advisory.DestinationSource;
import org.apache.activemq.command.ActiveMQQueue;

class WildcardJobs extends Assertions implements JobRunner.Suite {
    public void addTo(Map<String, Job.Body> jobs) {
        jobs.put("* matches one word, also in queues that are created later", job -> {
            fill(job, "", ".a", ".a.b");
            MessageConsumer consumer = job.consumer(queue(job, ".*"));
            equal(queue(job, ".a"), next(consumer).getJMSDestination());
            fill(job, ".b");
            gets(consumer, ".b");
        });
        jobs.put("> matches any number of words", job -> {
            fill(job, "", ".a", ".a.b", "x");
            equal(Set.of("", ".a", ".a.b"), take(job.consumer(queue(job, ".>")), 3));
            gets(job.consumer(queue(job, "x")), "x");
        });
        jobs.put("a wildcard in a transaction", job -> {
            fill(job, ".a", ".b");
            Session session = job.newSession(Session.SESSION_TRANSACTED);
            take(session.createConsumer(queue(job, ".*")), 2);
            disconnect(session);
            session = job.newSession(Session.SESSION_TRANSACTED);
            equal(Set.of(".a", ".b"), take(session.createConsumer(queue(job, ".*")), 2));
            send(session, queue(job, ".c"), "result");
            session.commit();
            disconnect(session);
            gets(job.consumer(queue(job, ".*")), "result");
        });
        jobs.put("a wildcard with a selector and a prefetch of 0", job -> {
            MessageConsumer consumer = job.session.createConsumer(queue(job, ".*?consumer.prefetchSize=0"), "size > 1");
            equal(null, consumer.receiveNoWait());
            job.send(queue(job, ".a"), "small", "size", 1);
            job.send(queue(job, ".b"), "large", "size", 2);
            gets(consumer, "large");
        });
        jobs.put("browsing a wildcard", job -> {
            fill(job, ".a");
            equal(List.of(".a"), browse(job.session.createBrowser(queue(job, ".*"))));
            gets(job.consumer(queue(job, ".a")), ".a");
        });
        jobs.put("a wildcard for virtual topics", job -> {
            MessageConsumer consumer = job.consumer(new ActiveMQQueue("Consumer.A.VirtualTopic." + job.name + ".>"));
            job.send(job.session.createTopic("VirtualTopic." + job.name + ".eu"), "a");
            gets(consumer, "a");
        });
        jobs.put("the destination source lists old and new destinations", job -> {
            fill(job, ".old");
            job.consumer(job.topic);
            ActiveMQConnection connection = (ActiveMQConnection) job.connect(null);
            DestinationSource source = connection.getDestinationSource();
            fill(job, ".new");
            Topic topic = job.session.createTopic(job.name + ".new");
            job.consumer(topic);
            TemporaryQueue temporary = job.session.createTemporaryQueue();
            until("the queues are listed", () -> source.getQueues().containsAll(List.of(queue(job, ".old"), queue(job, ".new"))));
            until("the topics are listed", () -> source.getTopics().containsAll(List.of(job.topic, topic)));
            until("the temporary queue is listed", () -> source.getTemporaryQueues().contains(temporary));
            connection.destroyDestination(queue(job, ".old"));
            until("the deleted queue is gone", () -> !source.getQueues().contains(queue(job, ".old")));
            equal(false, source.getQueues().toString().contains("jms."));
        });
    }

    static ActiveMQQueue queue(Job job, String suffix) {
        return new ActiveMQQueue(job.name + suffix);
    }

    /** Sends each suffix to the queue that has it. */
    static void fill(Job job, String... suffixes) throws JMSException {
        for (String suffix : suffixes) job.send(queue(job, suffix), suffix);
    }

    static Set<String> take(MessageConsumer consumer, int count) throws JMSException {
        Set<String> texts = new HashSet<>();
        for (int i = 0; i < count; i++) texts.add(text(next(consumer)));
        return texts;
    }
}
