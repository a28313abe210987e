// C baseline for heartbeats: the minimum work a server must do when thousands of group members send a heartbeat every
// few seconds (Heartbeat v2, ConsumerGroupHeartbeat v0). Requests that arrive within 50 ms are handled as one batch and
// get a success response without any group lookup. Requires io_uring. Each request must arrive whole and fit in 256
// bytes. There are no limits and no error handling.
//
//     baseline-heartbeats PORT
#define _GNU_SOURCE
#include "CLinux.h"
#include <arpa/inet.h>
#include <endian.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#define BUFFER_SIZE 256

static uint16_t get16(const char *at) { uint16_t v; memcpy(&v, at, 2); return be16toh(v); }
static char *put16(char *at, uint16_t v) { v = htobe16(v); memcpy(at, &v, 2); return at + 2; }
static char *put32(char *at, uint32_t v) { v = htobe32(v); memcpy(at, &v, 4); return at + 4; }

// Writes the Heartbeat response after the correlation ID: no throttling and no error.
static char *heartbeat(char *to) { return put16(put32(to, 0), 0); }

// Writes the ConsumerGroupHeartbeat response, which echoes the member ID and epoch and sets a 3 s interval.
static char *consumer_heartbeat(char *to, const char *body) {
    const char *member = body + 1 + *(body + 1);
    size_t size = *member;
    *to++ = 0;
    to = put16(put32(to, 0), 0);
    *to++ = 0;
    memcpy(to, member, size + 4);
    to = put32(to + size + 4, 3000);
    *to++ = -1;
    *to++ = 0;
    return to;
}

// Writes the response to the request in `frame` and returns its size.
static size_t respond(const char *frame, char *to) {
    const char *body = frame + 4 + 8 + 2;
    if (get16(frame + 12) != 0xffff) body += get16(frame + 12);
    memcpy(to + 4, frame + 8, 4);
    char *end = get16(frame + 4) == 12 ? heartbeat(to + 8) : consumer_heartbeat(to + 8, body);
    put32(to, end - to - 4);
    return end - to;
}

static void watch(int poller, int fd) {
    struct epoll_event event = {.events = EPOLLIN, .data.fd = fd};
    if (epoll_ctl(poller, EPOLL_CTL_ADD, fd, &event)) exit(1);
}

static void accept_connection(int poller, int listener) {
    int fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK), on = 1;
    if (fd < 0) return;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    watch(poller, fd);
}

static void serve(martlet_ring *ring, martlet_transfer *received, int count) {
    static char responses[MARTLET_TRANSFERS_MAX][BUFFER_SIZE];
    martlet_transfer sent[MARTLET_TRANSFERS_MAX];
    int response_count = 0;
    if (martlet_ring_receive(ring, received, count)) exit(1);
    for (int i = 0; i < count; i++) {
        if (received[i].result > 0) {
            size_t size = respond(received[i].bytes, responses[response_count]);
            sent[response_count] = (martlet_transfer){responses[response_count], size, received[i].socket, 0};
            response_count++;
        } else if (received[i].result != -EAGAIN) {
            close(received[i].socket);
        }
    }
    if (response_count && martlet_ring_send(ring, sent, response_count)) exit(1);
}

int main(int count, char **arguments) {
    if (count != 2) return fprintf(stderr, "baseline-heartbeats PORT\n"), 2;
    int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1, poller = epoll_create1(0);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(atoi(arguments[1]))};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    martlet_ring *ring = martlet_ring_create();
    if (!ring || bind(listener, (struct sockaddr *)&address, sizeof address) || listen(listener, 1024)) {
        return perror("start"), 1;
    }
    watch(poller, listener);
    for (;;) {
        static char buffers[MARTLET_TRANSFERS_MAX][BUFFER_SIZE];
        martlet_transfer received[MARTLET_TRANSFERS_MAX];
        struct epoll_event events[MARTLET_TRANSFERS_MAX];
        int ready = epoll_wait(poller, events, MARTLET_TRANSFERS_MAX, -1), readable = 0;
        for (int i = 0; i < ready; i++) {
            int fd = events[i].data.fd;
            if (fd == listener) accept_connection(poller, listener);
            else received[readable] = (martlet_transfer){buffers[readable], BUFFER_SIZE, fd, 0}, readable++;
        }
        if (!readable) continue;
        serve(ring, received, readable);
        if (readable < MARTLET_TRANSFERS_MAX / 2) usleep(50000);
    }
}
