// A load generator for any broker on loopback that speaks RocketMQ's Remoting protocol. Prints one JSON object.
//
//     rocketmq-load PORT PRODUCERS SIZE SECONDS RATE
//
// Each producer has its own connection and thread, alternates between the queues of one topic, and waits for the response
// to each send. One consumer keeps a pull parked on each queue, and commits its offset with the next pull. Requests have
// the JSON headers that the Java client sends by default.
//
// RATE limits the messages per second of all producers together (0: no limit). At a fixed rate, latency is measured from
// the time at which a send was due, so a stall also counts against the sends that it delays.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <endian.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { PULL = 11, CREATE_TOPIC = 17, GET_END_OFFSET = 30, HEARTBEAT = 34, SEND = 310 };
enum { SUCCESS = 0, BUSY = 2, NOTHING_NEW = 19, NOTHING_MATCHED = 20 };
enum { RESPONSE_FLAG = 1, PULL_COMMITS_AND_WAITS = 3 };
enum { QUEUES = 8, MAX_PRODUCERS = 256, MAX_MESSAGES = 1 << 24, MAX_HEADER = 2048, MAX_BODY = 65536, INPUT_BYTES = 1 << 20 };
// Where the body starts in a delivered message whose hosts are IPv4.
enum { BODY_OFFSET = 88 };
#define TOPIC "bench"
#define GROUP "bench"

struct link {
    int socket;
    uint8_t input[INPUT_BYTES];
    size_t parsed, received;
    // The latest response. `body` points into `input`.
    char header[MAX_HEADER];
    const uint8_t *body;
    size_t body_size;
};

static int port, producer_count;
static size_t message_size;
static double start, duration, rate;
static atomic_long sent_count, delivered_count;
static double *send_latencies, *delivery_latencies;

static void require(int condition, const char *action) {
    if (condition) return;
    fprintf(stderr, "rocketmq-load: failed to %s\n", action);
    exit(1);
}

static double seconds_on(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static double now(void) { return seconds_on(CLOCK_MONOTONIC); }

// MARK: Frames

static struct link *open_link(void) {
    struct link *link = calloc(1, sizeof *link);
    struct sockaddr_in address = {AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}};
    link->socket = socket(AF_INET, SOCK_STREAM, 0);
    require(connect(link->socket, (struct sockaddr *)&address, sizeof address) == 0, "connect");
    setsockopt(link->socket, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    setsockopt(link->socket, SOL_SOCKET, SO_RCVTIMEO, &(struct timeval){60, 0}, sizeof(struct timeval));
    return link;
}

static uint32_t integer_at(const uint8_t *bytes) {
    uint32_t value;
    memcpy(&value, bytes, sizeof value);
    return be32toh(value);
}

// `fields` is a format for the members of the header's extFields, with ' in place of ".
__attribute__((format(printf, 6, 7))) static void request(struct link *link, int code, int opaque, const void *body,
                                                          size_t body_size, const char *fields, ...) {
    char frame[8 + MAX_HEADER + MAX_BODY], *header = frame + 8;
    va_list arguments;
    va_start(arguments, fields);
    int size = sprintf(header, "{'code':%d,'extFields':{", code);
    size += vsprintf(header + size, fields, arguments);
    size += sprintf(header + size, "},'flag':0,'language':'JAVA','opaque':%d,'serializeTypeCurrentRPC':'JSON','version':409}",
                    opaque);
    va_end(arguments);
    for (char *quote = header; (quote = strchr(quote, '\''));) *quote = '"';
    memcpy(frame, (uint32_t[]){htobe32(4 + size + body_size), htobe32(size)}, 8);
    memcpy(header + size, body, body_size);
    ssize_t total = 8 + size + body_size;
    require(write(link->socket, frame, total) == total, "send");
}

// Returns a number from the latest header, in which it may be quoted.
static long number(const struct link *link, const char *name) {
    char key[64];
    int size = snprintf(key, sizeof key, "\"%s\":", name);
    const char *found = strstr(link->header, key);
    if (!found) fprintf(stderr, "rocketmq-load: no %s in %s\n", name, link->header);
    require(found != NULL, "parse a response");
    return atol(found + size + (found[size] == '"'));
}

// Returns the code of the next response, and skips the broker's own requests.
static int read_response(struct link *link) {
    for (;;) {
        const uint8_t *frame = link->input + link->parsed;
        size_t available = link->received - link->parsed;
        if (available >= 8 && available >= 4 + integer_at(frame)) {
            size_t header_size = integer_at(frame + 4);
            require(header_size < MAX_HEADER, "read a JSON header");
            memcpy(link->header, frame + 8, header_size);
            link->header[header_size] = 0;
            link->body = frame + 8 + header_size;
            link->body_size = integer_at(frame) - 4 - header_size;
            link->parsed += 4 + integer_at(frame);
            if (number(link, "flag") & RESPONSE_FLAG) return number(link, "code");
            continue;
        }
        memmove(link->input, frame, available);
        ssize_t size = read(link->socket, link->input + available, INPUT_BYTES - available);
        require(size > 0, "receive");
        link->parsed = 0;
        link->received = available + size;
    }
}

static void require_success(const struct link *link, int code, const char *action) {
    if (code != SUCCESS) fprintf(stderr, "rocketmq-load: the broker responded with %s\n", link->header);
    require(code == SUCCESS, action);
}

// MARK: Consumer

static void pull(struct link *link, int queue, long offset) {
    request(link, PULL, queue, "", 0,
            "'queueId':'%d','maxMsgNums':'32','sysFlag':'%d','suspendTimeoutMillis':'15000','commitOffset':'%ld',"
            "'topic':'" TOPIC "','queueOffset':'%ld','expressionType':'TAG','subVersion':'1','consumerGroup':'" GROUP "'",
            queue, PULL_COMMITS_AND_WAITS, offset, offset);
}

// Creates the topic if necessary, joins the group, and parks a pull at the end of each queue.
static struct link *open_consumer(void) {
    struct link *link = open_link();
    request(link, CREATE_TOPIC, 0, "", 0,
            "'topic':'" TOPIC "','defaultTopic':'TBW102','readQueueNums':'%d','writeQueueNums':'%d','perm':'6',"
            "'topicFilterType':'SINGLE_TAG','topicSysFlag':'0','order':'false'",
            QUEUES, QUEUES);
    require_success(link, read_response(link), "create the topic");
    static const char heartbeat[] =
        "{\"clientID\":\"127.0.0.1@bench\",\"producerDataSet\":[],\"consumerDataSet\":[{\"groupName\":\"" GROUP "\","
        "\"consumeType\":\"CONSUME_PASSIVELY\",\"messageModel\":\"CLUSTERING\",\"consumeFromWhere\":\"CONSUME_FROM_LAST_OFFSET\","
        "\"subscriptionDataSet\":[{\"topic\":\"" TOPIC "\",\"subString\":\"*\",\"expressionType\":\"TAG\",\"subVersion\":1}]}]}";
    request(link, HEARTBEAT, 0, heartbeat, sizeof heartbeat - 1, "%s", "");
    require_success(link, read_response(link), "join the group");
    long offsets[QUEUES];
    for (int queue = 0; queue < QUEUES; queue++) {
        request(link, GET_END_OFFSET, 0, "", 0, "'topic':'" TOPIC "','queueId':'%d'", queue);
        require_success(link, read_response(link), "find the end of a queue");
        offsets[queue] = number(link, "offset");
    }
    for (int queue = 0; queue < QUEUES; queue++) pull(link, queue, offsets[queue]);
    return link;
}

static void *consume(void *argument) {
    struct link *link = argument;
    for (;;) {
        int code = read_response(link);
        if (code != NOTHING_NEW && code != NOTHING_MATCHED) require_success(link, code, "pull");
        double arrived = now();
        for (size_t position = 0; position < link->body_size; position += integer_at(link->body + position)) {
            double due;
            memcpy(&due, link->body + position + BODY_OFFSET, sizeof due);
            require(delivered_count < MAX_MESSAGES, "store a latency; shorten the run");
            delivery_latencies[delivered_count] = arrived - due;
            delivered_count++;
        }
        pull(link, number(link, "opaque"), number(link, "nextBeginOffset"));
    }
    return NULL;
}

// MARK: Producers

// RocketMQ refuses sends that have waited too long in its queue, so these are repeated.
static void send_message(struct link *link, long sequence, const uint8_t *body) {
    int code;
    do {
        request(link, SEND, sequence, body, message_size,
                "'a':'" GROUP "','b':'" TOPIC "','c':'TBW102','d':'4','e':'%ld','f':'0','g':'%.0f','h':'0',"
                "'i':'UNIQ_KEY\\u0001%016lX%016lX\\u0002WAIT\\u0001true\\u0002TAGS\\u0001paid','j':'0','k':'false','m':'false'",
                (sequence + sequence / producer_count) % QUEUES, seconds_on(CLOCK_REALTIME) * 1e3, (long)(start * 1e6), sequence);
        code = read_response(link);
    } while (code == BUSY);
    require_success(link, code, "send a message");
}

static void *produce(void *argument) {
    struct link *link = open_link();
    uint8_t body[MAX_BODY] = {0};
    for (long sequence = (intptr_t)argument;; sequence += producer_count) {
        double due = rate > 0 ? start + sequence / rate : now();
        if (due >= start + duration) return NULL;
        double pause = due - now();
        if (pause > 0) usleep(pause * 1e6);
        memcpy(body, &due, sizeof due);
        send_message(link, sequence, body);
        long index = sent_count++;
        require(index < MAX_MESSAGES, "store a latency; shorten the run");
        send_latencies[index] = now() - due;
    }
}

// MARK: Report

static int compare(const void *left, const void *right) {
    return (*(double *)left > *(double *)right) - (*(double *)left < *(double *)right);
}

static void print_percentiles(const char *name, double *latencies, long count) {
    qsort(latencies, count, sizeof *latencies, compare);
    printf(", \"%s_p50\": %f, \"%s_p99\": %f", name, latencies[count / 2] * 1e3, name, latencies[count * 99 / 100] * 1e3);
}

int main(int argc, char **argv) {
    require(argc == 6, "parse the arguments; see the top of rocketmq-load.c");
    port = atoi(argv[1]);
    producer_count = atoi(argv[2]);
    message_size = atol(argv[3]);
    duration = atof(argv[4]);
    rate = atof(argv[5]);
    require(producer_count >= 1 && producer_count <= MAX_PRODUCERS, "accept the number of producers");
    require(message_size >= sizeof(double) && message_size <= MAX_BODY, "accept the message size");
    send_latencies = calloc(MAX_MESSAGES, sizeof(double));
    delivery_latencies = calloc(MAX_MESSAGES, sizeof(double));

    pthread_t consumer, producers[MAX_PRODUCERS];
    pthread_create(&consumer, NULL, consume, open_consumer());
    // At a fixed rate, the producers connect before their first send is due.
    start = now() + (rate > 0 ? 0.1 : 0);
    for (intptr_t index = 0; index < producer_count; index++) pthread_create(&producers[index], NULL, produce, (void *)index);
    for (int index = 0; index < producer_count; index++) pthread_join(producers[index], NULL);
    double seconds = now() - start;
    while (delivered_count < sent_count && now() < start + seconds + 30) usleep(1000);
    long count = sent_count;
    require(delivered_count == count, "receive each message once");

    printf("{\"count\": %ld, \"seconds\": %f", count, seconds);
    print_percentiles("send", send_latencies, count);
    print_percentiles("delivery", delivery_latencies, count);
    printf("}\n");
}
