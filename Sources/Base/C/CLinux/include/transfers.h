// Receives and sends on many sockets with one system call.
#ifndef MARTLET_TRANSFERS_H
#define MARTLET_TRANSFERS_H

#include <stddef.h>
#include <stdint.h>

/// One receive into `bytes`, or one send of them. `result` is the number of bytes, or -errno.
typedef struct {
    void *bytes;
    uint32_t count;
    int32_t socket;
    int32_t result;
} martlet_transfer;

/// The greatest number of transfers in one call.
#define MARTLET_TRANSFERS_MAX 256

/// A ring of io_uring.
typedef struct martlet_ring martlet_ring;

/// Creates a ring. Returns NULL if the kernel has no io_uring, or does not allow its use.
martlet_ring *martlet_ring_create(void);
void martlet_ring_destroy(martlet_ring *ring);

/// Runs `count` transfers, none of which waits, and sets their results. Returns 0, or -errno if the system call itself failed.
int martlet_ring_receive(martlet_ring *ring, martlet_transfer *transfers, uint32_t count);
int martlet_ring_send(martlet_ring *ring, martlet_transfer *transfers, uint32_t count);

#endif
