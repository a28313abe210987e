// One buffer of a vectored send or write, with the same layout as iovec. It is a separate type so that only this module
// declares it to Swift.
#ifndef MARTLET_PIECES_H
#define MARTLET_PIECES_H

#include <stddef.h>

typedef struct {
    const void *base;
    size_t count;
} martlet_piece;

#endif
