// Repeated and cron schedules, and the management of scheduled messages. All jobs share the scheduler, so only one of them removes
// by time, in a range that the others avoid.
import static org.apache.activemq.ScheduledMessage.*;

import java.util.*;
import javax.jms.*;
import org.apache.activemq.command.ActiveMQMessage;

class SchedulerJobs extends Assertions implements JobRunner.Suite {
    static final long HOUR = 3_600_000;

    public void addTo(Map<String, Job.Body> jobs) {
        jobs.put("repetitions have their own message IDs and one job ID", job -> {
            MessageConsumer consumer = job.consumer(job.topic);
            job.send(job.topic, "a", AMQ_SCHEDULED_PERIOD, 100L, AMQ_SCHEDULED_REPEAT, 2);
            Set<String> messageIds = new HashSet<>(), jobIds = new HashSet<>();
            for (int i = 0; i < 3; i++) {
                Message message = next(consumer);
                messageIds.add(message.getJMSMessageID());
                jobIds.add(message.getStringProperty(AMQ_SCHEDULED_ID));
                equal(false, message.propertyExists(AMQ_SCHEDULED_REPEAT));
            }
            equal(List.of(3, 1), List.of(messageIds.size(), jobIds.size()));
            gets(consumer);
        });
        jobs.put("only a committed schedule runs", job -> {
            Session session = job.newSession(Session.SESSION_TRANSACTED);
            send(session, job.queue, "dropped", AMQ_SCHEDULED_PERIOD, 100L, AMQ_SCHEDULED_REPEAT, 1);
            session.rollback();
            send(session, job.queue, "kept", AMQ_SCHEDULED_PERIOD, 100L, AMQ_SCHEDULED_REPEAT, 1);
            equal(Map.of(), scheduled(job));
            session.commit();
            gets(job.consumer(job.queue), "kept", "kept");
        });
        jobs.put("a cron job is browsed and removed by its ID", job -> {
            job.send(job.queue, "cron", AMQ_SCHEDULED_CRON, "0 * * * *", AMQ_SCHEDULED_DELAY, HOUR);
            job.send(job.topic, "delayed", AMQ_SCHEDULED_DELAY, HOUR);
            Map<String, ActiveMQMessage> found = scheduled(job);
            equal("0 * * * *", found.get("cron").getStringProperty(AMQ_SCHEDULED_CRON));
            equal(job.queue, found.get("cron").getOriginalDestination());
            equal(HOUR, found.get("delayed").getLongProperty(AMQ_SCHEDULED_DELAY));
            manage(job, AMQ_SCHEDULER_ACTION_REMOVE, null, AMQ_SCHEDULED_ID, found.get("cron").getStringProperty(AMQ_SCHEDULED_ID));
            equal(Set.of("delayed"), scheduled(job).keySet());
        });
        jobs.put("browsing and removing a time range", job -> {
            long now = System.currentTimeMillis();
            for (long hours : new long[] {10, 12, 2400}) {
                job.send(job.queue, hours + "h", AMQ_SCHEDULED_DELAY, hours * HOUR);
            }
            Object[] range = {AMQ_SCHEDULER_ACTION_START_TIME, "" + (now + 11 * HOUR), AMQ_SCHEDULER_ACTION_END_TIME, now + 13 * HOUR};
            equal(Set.of("12h"), scheduled(job, range).keySet());
            manage(job, AMQ_SCHEDULER_ACTION_REMOVEALL, null, range);
            equal(Set.of("10h", "2400h"), scheduled(job).keySet());
        });
    }

    static void manage(Job job, String action, Destination replyTo, Object... properties) throws JMSException {
        Message request = job.session.createMessage();
        request.setStringProperty(AMQ_SCHEDULER_ACTION, action);
        request.setJMSReplyTo(replyTo);
        for (int i = 0; i < properties.length; i += 2) request.setObjectProperty((String) properties[i], properties[i + 1]);
        job.session.createProducer(job.session.createTopic(AMQ_SCHEDULER_MANAGEMENT_DESTINATION)).send(request);
    }

    /** Returns the scheduled messages for the job's queue and topic, by their text. */
    static Map<String, ActiveMQMessage> scheduled(Job job, Object... range) throws JMSException {
        Destination replies = job.session.createTemporaryQueue();
        manage(job, AMQ_SCHEDULER_ACTION_BROWSE, replies, range);
        job.send(replies, "end");
        MessageConsumer consumer = job.consumer(replies);
        Map<String, ActiveMQMessage> found = new HashMap<>();
        while (true) {
            ActiveMQMessage reply = (ActiveMQMessage) next(consumer);
            if (!reply.propertyExists(AMQ_SCHEDULED_ID)) return found;
            if (reply.getOriginalDestination().getPhysicalName().equals(job.name)) equal(null, found.put(text(reply), reply));
        }
    }
}
