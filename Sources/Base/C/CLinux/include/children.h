// Child processes.
#ifndef MARTLET_CHILDREN_H
#define MARTLET_CHILDREN_H

#include <stddef.h>

/// Runs `/bin/sh -c command` in a new process group, with default signal handlers and the `count` bytes of `input` as
/// standard input. `variables` holds NUL-terminated NAME=VALUE strings, `size` bytes in total. They precede the
/// inherited environment, from which variables starting with `prefix` are removed.
int martlet_spawn(const char *command, const char *variables, size_t size, const char *prefix, const void *input, size_t count,
                  int *child);
/// Waits for a child to exit. Sets `result` to its exit code, or to the negated number of the signal that killed it.
int martlet_await_child(int child, int *result);
/// Sends a signal to the process group of a child.
int martlet_signal_child(int child, int number);

#endif
