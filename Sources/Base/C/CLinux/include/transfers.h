// Receives and sends on many sockets with one system call.
#ifndef MARTLET_TRANSFERS_H
#define MARTLET_TRANSFERS_H

#include <stddef.h>
#include <stdint.h>

/// One receive into `bytes` or send from `bytes`. `result` is the number of bytes transferred, or -errno.
typedef struct {
    void *bytes;
    uint32_t count;
    int32_t socket;
    int32_t result;
} martlet_transfer;

/// The maximum number of transfers per call.
#define MARTLET_TRANSFERS_MAX 256

/// An io_uring instance.
typedef struct martlet_ring martlet_ring;

/// Creates a ring. Returns NULL if io_uring is unavailable or not permitted.
martlet_ring *martlet_ring_create(void);
void martlet_ring_destroy(martlet_ring *ring);

/// Runs `count` nonblocking transfers and sets their results. Returns 0, or -errno if the system call itself failed.
int martlet_ring_receive(martlet_ring *ring, martlet_transfer *transfers, uint32_t count);
int martlet_ring_send(martlet_ring *ring, martlet_transfer *transfers, uint32_t count);

#endif
