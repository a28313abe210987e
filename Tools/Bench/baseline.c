// C baseline: the minimum work a server must do for the benchmark load. For a Produce request (v8, one batch for one
// partition), it verifies the CRC, sets the base offset and leader epoch, appends the batch to a file with one write,
// and responds. For a Fetch request (v11), it sends a header and then a range of that file with sendfile.
//
//     baseline PORT FILE RECORDS_PER_BATCH [FILES]
//
// With FILES, partition N is written to FILE.N; otherwise there is only FILE.0. Fetches always read FILE.0. Fetched
// batches must be the same size as the first, so that a file position can be computed from an offset. The server is a
// single-threaded epoll loop with none of a real broker's limits, error handling, or recovery.
//
// Build with -DWITH_TLS to serve TLS. BASELINE_KEY is the path of a file with the certificate and private key.
#define _GNU_SOURCE
#include "CLinux.h"
#include <arpa/inet.h>
#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <unistd.h>

#define BUFFER_SIZE (16 << 20)
#define SEND_BUDGET (256 << 10)

struct peer {
    int fd;
    size_t have;
    char *in;
    // The unsent part of the current response.
    char head[256];
    size_t head_size, head_sent;
    off_t body, body_end;
    struct ssl_st *session;
};

struct log {
    int file;
    off_t end;
    int64_t next_offset;
};

static struct log *logs;
static int poller;
static int records_per_batch;
static size_t batch_size;

static uint16_t get16(const char *at) { uint16_t v; memcpy(&v, at, 2); return be16toh(v); }
static uint32_t get32(const char *at) { uint32_t v; memcpy(&v, at, 4); return be32toh(v); }
static uint64_t get64(const char *at) { uint64_t v; memcpy(&v, at, 8); return be64toh(v); }
static char *put16(char *at, uint16_t v) { v = htobe16(v); memcpy(at, &v, 2); return at + 2; }
static char *put32(char *at, uint32_t v) { v = htobe32(v); memcpy(at, &v, 4); return at + 4; }
static char *put64(char *at, uint64_t v) { v = htobe64(v); memcpy(at, &v, 8); return at + 8; }

static void die(const char *what) {
    perror(what);
    exit(1);
}

static void watch(struct peer *peer, int operation, uint32_t events) {
    struct epoll_event event = {.events = events, .data.ptr = peer};
    if (epoll_ctl(poller, operation, peer->fd, &event)) die("epoll_ctl");
}

// Copies the length-prefixed topic name at `topic` into the response.
static char *put_topic(char *to, const char *topic) {
    size_t size = 2 + get16(topic);
    memcpy(to, topic, size);
    return to + size;
}

static void produce(struct peer *peer, char *at, uint32_t correlation) {
    char *topic = at + 2 + 2 + 4 + 4;
    char *partitions = topic + 2 + get16(topic);
    char *batch = partitions + 12;
    size_t size = get32(partitions + 8);
    struct log *log = &logs[get32(partitions + 4)];
    if (martlet_crc32c(0, batch + 21, size - 21) != get32(batch + 17)) die("crc");
    put64(batch, log->next_offset);
    put32(batch + 12, 0);
    if (pwrite(log->file, batch, size, log->end) != (ssize_t)size) die("pwrite");
    int64_t base = log->next_offset;
    log->end += size;
    if (!batch_size) batch_size = size;
    log->next_offset += records_per_batch;
    char *to = put32(peer->head + 4, correlation);
    to = put_topic(put32(to, 1), topic);
    to = put32(put32(to, 1), 0);
    to = put64(put64(put64(put16(to, 0), base), -1), 0);
    to = put32(put16(put32(to, 0), -1), 0);
    put32(peer->head, to - peer->head - 4);
    peer->head_size = to - peer->head;
}

static void fetch(struct peer *peer, char *at, uint32_t correlation) {
    char *topic = at + 4 + 4 + 4 + 4 + 1 + 4 + 4 + 4;
    char *partition = topic + 2 + get16(topic) + 4;
    int64_t offset = get64(partition + 8);
    uint32_t max_bytes = get32(partition + 24);
    peer->body = offset / records_per_batch * batch_size;
    peer->body_end = peer->body + max_bytes < logs->end ? peer->body + max_bytes : logs->end;
    char *to = put32(peer->head + 4, correlation);
    to = put32(put32(put16(put32(to, 0), 0), 0), 1);
    to = put_topic(to, topic);
    to = put32(put32(to, 1), 0);
    to = put64(put64(put64(put16(to, 0), logs->next_offset), logs->next_offset), 0);
    to = put32(put32(put32(to, -1), -1), peer->body_end - peer->body);
    put32(peer->head, to - peer->head - 4 + (peer->body_end - peer->body));
    peer->head_size = to - peer->head;
}

#ifdef WITH_TLS
#include "baseline-tls.h"
#else
static void begin_session(struct peer *peer) {}

static ssize_t receive_some(struct peer *peer) { return recv(peer->fd, peer->in + peer->have, BUFFER_SIZE - peer->have, 0); }

// Sends the pending response, up to SEND_BUDGET body bytes per call. Returns 1 when done, 0 if the budget is spent or
// the socket is full, or -1 on error.
static int flush_peer(struct peer *peer) {
    while (peer->head_sent < peer->head_size) {
        int more = peer->body < peer->body_end ? MSG_MORE : 0;
        ssize_t n = send(
            peer->fd, peer->head + peer->head_sent, peer->head_size - peer->head_sent, MSG_NOSIGNAL | more);
        if (n < 0) return errno == EAGAIN ? 0 : -1;
        peer->head_sent += n;
    }
    size_t budget = SEND_BUDGET;
    while (peer->body < peer->body_end) {
        if (!budget) return 0;
        size_t size = peer->body_end - peer->body;
        ssize_t n = sendfile(peer->fd, logs->file, &peer->body, size < budget ? size : budget);
        if (n < 0) return errno == EAGAIN ? 0 : -1;
        budget -= n;
    }
    peer->head_size = peer->head_sent = 0;
    return 1;
}
#endif

static void drop(struct peer *peer) {
    close(peer->fd);
    free(peer->in);
    free(peer);
}

// Handles the complete requests in the buffer. Stops when a response cannot be sent immediately.
static void serve(struct peer *peer) {
    size_t used = 0;
    int done = flush_peer(peer);
    while (done == 1 && peer->have - used >= 4) {
        char *frame = peer->in + used;
        size_t size = get32(frame);
        if (peer->have - used < 4 + size) break;
        char *body = frame + 4 + 8 + 2;
        if (get16(frame + 12) != 0xffff) body += get16(frame + 12);
        uint32_t correlation = get32(frame + 8);
        if (get16(frame + 4) == 0) produce(peer, body, correlation);
        else fetch(peer, body, correlation);
        used += 4 + size;
        done = flush_peer(peer);
    }
    memmove(peer->in, peer->in + used, peer->have - used);
    peer->have -= used;
    if (done < 0) drop(peer);
    else watch(peer, EPOLL_CTL_MOD, done ? EPOLLIN : EPOLLOUT);
}

static void receive(struct peer *peer) {
    ssize_t n = receive_some(peer);
    if (n < 0 && errno == EAGAIN) return;
    if (n <= 0) return drop(peer);
    peer->have += n;
    serve(peer);
}

static void accept_connection(int listener) {
    int fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK), on = 1;
    if (fd < 0) return;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    struct peer *peer = calloc(1, sizeof *peer);
    peer->fd = fd;
    peer->in = malloc(BUFFER_SIZE);
    begin_session(peer);
    watch(peer, EPOLL_CTL_ADD, EPOLLIN);
}

int main(int count, char **arguments) {
    if (count != 4 && count != 5) return fprintf(stderr, "baseline PORT FILE RECORDS_PER_BATCH [FILES]\n"), 2;
    records_per_batch = atoi(arguments[3]);
    int files = count == 5 ? atoi(arguments[4]) : 1;
    logs = calloc(files, sizeof *logs);
    for (int i = 0; i < files; i++) {
        char path[4096];
        snprintf(path, sizeof path, "%s.%d", arguments[2], i);
        if ((logs[i].file = open(path, O_RDWR | O_CREAT | O_TRUNC, 0644)) < 0) die(path);
    }
    int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(atoi(arguments[1]))};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (bind(listener, (struct sockaddr *)&address, sizeof address) || listen(listener, 1024)) die("start");
    poller = epoll_create1(0);
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = NULL};
    epoll_ctl(poller, EPOLL_CTL_ADD, listener, &event);
    for (;;) {
        struct epoll_event events[64];
        int ready = epoll_wait(poller, events, 64, -1);
        for (int i = 0; i < ready; i++) {
            struct peer *peer = events[i].data.ptr;
            if (!peer) accept_connection(listener);
            else if (events[i].events & EPOLLOUT) serve(peer);
            else receive(peer);
        }
    }
}
