// One piece of a gathered send or write, with the layout of iovec. A type of its own, which only this module declares for Swift.
#ifndef MARTLET_PIECES_H
#define MARTLET_PIECES_H

#include <stddef.h>

typedef struct {
    const void *base;
    size_t count;
} martlet_piece;

#endif
