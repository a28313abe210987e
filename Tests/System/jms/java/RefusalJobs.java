// ActiveMQ features that Martlet lacks. Each is refused with an exception that names it, and the connection stays usable.
import java.util.*;
import javax.jms.*;
import javax.transaction.xa.*;
import org.apache.activemq.ActiveMQSession;
import org.apache.activemq.ActiveMQXAConnectionFactory;
import org.apache.activemq.command.XATransactionId;

class RefusalJobs extends Assertions implements JobRunner.Suite {
    public void addTo(Map<String, Job.Body> jobs) {
        jobs.put("XA", job -> {
            XAConnection connection = new ActiveMQXAConnectionFactory(job.urls.get(0)).createXAConnection();
            try {
                XATransactionId id = new XATransactionId();
                id.setGlobalTransactionId(new byte[] {1});
                id.setBranchQualifier(new byte[] {2});
                XAResource resource = connection.createXASession().getXAResource();
                // The client does not wait for a response to `start`.
                resource.start(id, XAResource.TMNOFLAGS);
                Throwable cause = fails(XAException.class, () -> resource.end(id, XAResource.TMSUCCESS)).getCause();
                contains("XA", ((JMSException) cause).getMessage());
            } finally {
                connection.close();
            }
        });
        refuses(jobs, "a send to a queue wildcard", "wildcard", job -> job.send(job.session.createQueue(job.name + ".*"), "a"));
        refuses(jobs, "a retroactive consumer", "retroactive", job ->
            job.consumer(job.session.createTopic(job.name + "?consumer.retroactive=true")));
        refuses(jobs, "other advisories", "advisor", job -> job.consumer(job.session.createTopic("ActiveMQ.Advisory.Connection")));
        refuses(jobs, "a blob message", "blob", job -> job.session.createProducer(job.queue).send(
            ((ActiveMQSession) job.session).createBlobMessage(new java.net.URL("file:/blob"))));
        refuses(jobs, "a composite destination of 101 parts", "100", job ->
            job.send(job.session.createTopic(String.join(",", numbers(101))), "a"));
    }

    static void refuses(Map<String, Job.Body> jobs, String title, String explanation, Job.Body attempt) {
        jobs.put(title, job -> {
            contains(explanation, fails(JMSException.class, () -> attempt.run(job)).getMessage());
            job.fill("still connected");
            gets(job.consumer(job.queue), "still connected");
        });
    }
}
