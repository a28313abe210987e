// Programs that this process starts.
#ifndef MARTLET_CHILDREN_H
#define MARTLET_CHILDREN_H

#include <stddef.h>

/// Starts `/bin/sh -c command` in a process group of its own, with default signal handlers and the `count` bytes of `input` as
/// standard input. `variables` has texts NAME=VALUE, each ended by a zero byte, `size` bytes together. They come before the variables
/// of this process, of which those that begin with `prefix` are left out.
int martlet_spawn(const char *command, const char *variables, size_t size, const char *prefix, const void *input, size_t count,
                  int *child);
/// Waits for the end of a child. `result` becomes its exit code, or the negative number of the signal that has ended it.
int martlet_await_child(int child, int *result);
/// Sends a signal to the process group of a child.
int martlet_signal_child(int child, int number);

#endif
