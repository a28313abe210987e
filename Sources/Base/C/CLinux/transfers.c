// Batches nonblocking socket operations with io_uring. One system call submits the whole batch and returns with all its
// results, so no operation is in flight between calls.
#include "CLinux.h"
#include <errno.h>
#include <linux/io_uring.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

struct martlet_ring {
    int descriptor;
    char *queues;
    size_t queues_size, entries_size;
    struct io_uring_sqe *entries;
    struct io_uring_cqe *completions;
    _Atomic uint32_t *entries_tail, *completions_head, *completions_tail;
    uint32_t entries_mask, completions_mask;
};

static size_t max_size(size_t a, size_t b) { return a > b ? a : b; }

static int map(martlet_ring *ring, const struct io_uring_params *params) {
    // Older kernels do not support the socket operations.
    if (!(params->features & IORING_FEAT_FAST_POLL)) return 0;
    ring->queues_size = max_size(
        params->sq_off.array + params->sq_entries * sizeof(uint32_t),
        params->cq_off.cqes + params->cq_entries * sizeof(struct io_uring_cqe));
    ring->entries_size = params->sq_entries * sizeof(struct io_uring_sqe);
    int protection = PROT_READ | PROT_WRITE, flags = MAP_SHARED | MAP_POPULATE;
    char *queues = mmap(NULL, ring->queues_size, protection, flags, ring->descriptor, IORING_OFF_SQ_RING);
    if (queues == MAP_FAILED) return 0;
    ring->queues = queues;
    void *entries = mmap(NULL, ring->entries_size, protection, flags, ring->descriptor, IORING_OFF_SQES);
    if (entries == MAP_FAILED) return 0;
    ring->entries = entries;
    ring->entries_tail = (_Atomic uint32_t *)(queues + params->sq_off.tail);
    ring->entries_mask = *(uint32_t *)(queues + params->sq_off.ring_mask);
    ring->completions = (struct io_uring_cqe *)(queues + params->cq_off.cqes);
    ring->completions_head = (_Atomic uint32_t *)(queues + params->cq_off.head);
    ring->completions_tail = (_Atomic uint32_t *)(queues + params->cq_off.tail);
    ring->completions_mask = *(uint32_t *)(queues + params->cq_off.ring_mask);
    uint32_t *order = (uint32_t *)(queues + params->sq_off.array);
    for (uint32_t index = 0; index < params->sq_entries; index++) order[index] = index;
    return 1;
}

martlet_ring *martlet_ring_create(void) {
    struct io_uring_params params;
    memset(&params, 0, sizeof params);
    int descriptor = (int)syscall(SYS_io_uring_setup, MARTLET_TRANSFERS_MAX, &params);
    if (descriptor < 0) return NULL;
    martlet_ring *ring = calloc(1, sizeof *ring);
    if (!ring) {
        close(descriptor);
        return NULL;
    }
    ring->descriptor = descriptor;
    if (map(ring, &params)) return ring;
    martlet_ring_destroy(ring);
    return NULL;
}

void martlet_ring_destroy(martlet_ring *ring) {
    if (ring->entries) munmap(ring->entries, ring->entries_size);
    if (ring->queues) munmap(ring->queues, ring->queues_size);
    close(ring->descriptor);
    free(ring);
}

/// Copies the completion results into `transfers` and returns the number of completions.
static uint32_t reap_completions(martlet_ring *ring, martlet_transfer *transfers) {
    uint32_t head = atomic_load_explicit(ring->completions_head, memory_order_relaxed);
    uint32_t tail = atomic_load_explicit(ring->completions_tail, memory_order_acquire);
    for (uint32_t index = head; index != tail; index++) {
        const struct io_uring_cqe *completion = &ring->completions[index & ring->completions_mask];
        transfers[completion->user_data].result = completion->res;
    }
    atomic_store_explicit(ring->completions_head, tail, memory_order_release);
    return tail - head;
}

static int transfer(martlet_ring *ring, uint8_t operation, martlet_transfer *transfers, uint32_t count) {
    uint32_t tail = atomic_load_explicit(ring->entries_tail, memory_order_relaxed);
    for (uint32_t index = 0; index < count; index++) {
        struct io_uring_sqe *entry = &ring->entries[(tail + index) & ring->entries_mask];
        memset(entry, 0, sizeof *entry);
        entry->opcode = operation;
        entry->fd = transfers[index].socket;
        entry->addr = (uintptr_t)transfers[index].bytes;
        entry->len = transfers[index].count;
        entry->msg_flags = MSG_DONTWAIT | MSG_NOSIGNAL;
        entry->user_data = index;
    }
    atomic_store_explicit(ring->entries_tail, tail + count, memory_order_release);
    for (uint32_t submitted = 0, done = 0; done < count;) {
        long consumed = syscall(
            SYS_io_uring_enter, ring->descriptor, count - submitted, count - done, IORING_ENTER_GETEVENTS, NULL, 0);
        if (consumed < 0 && errno != EINTR && errno != EAGAIN && errno != EBUSY) return -errno;
        if (consumed > 0) submitted += (uint32_t)consumed;
        done += reap_completions(ring, transfers);
    }
    return 0;
}

int martlet_ring_receive(martlet_ring *ring, martlet_transfer *transfers, uint32_t count) {
    return transfer(ring, IORING_OP_RECV, transfers, count);
}

int martlet_ring_send(martlet_ring *ring, martlet_transfer *transfers, uint32_t count) {
    return transfer(ring, IORING_OP_SEND, transfers, count);
}
