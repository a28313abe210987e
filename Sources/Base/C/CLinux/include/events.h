// epoll, wake-ups, and signals as bytes in a pipe.
#ifndef MARTLET_EVENTS_H
#define MARTLET_EVENTS_H

#include <stdint.h>

/// Events of a descriptor, with the values of epoll.
#define MARTLET_READABLE 0x001u
#define MARTLET_WRITABLE 0x004u
#define MARTLET_FAILED 0x008u
#define MARTLET_HUNG_UP 0x010u

/// The events of one ready descriptor, with the token of its registration.
typedef struct {
    uint64_t token;
    uint32_t events;
} martlet_ready;

/// The greatest number of descriptors that one `martlet_epoll_wait` returns.
#define MARTLET_READY_MAX 256

int martlet_epoll_create(void);
int martlet_epoll_add(int epoll, int descriptor, uint32_t events, uint64_t token);
int martlet_epoll_change(int epoll, int descriptor, uint32_t events, uint64_t token);
int martlet_epoll_remove(int epoll, int descriptor);

/// Waits up to `timeout_ns` (below 0: forever) and fills `ready`, which has MARTLET_READY_MAX entries. Uses epoll_pwait2 if the
/// kernel has it; otherwise rounds the timeout up to milliseconds.
int martlet_epoll_wait(int epoll, martlet_ready *ready, int64_t timeout_ns);

/// Creates a descriptor that `martlet_wake` makes readable and `martlet_wake_clear` resets.
int martlet_wake_create(void);
int martlet_wake(int descriptor);
void martlet_wake_clear(int descriptor);

/// Creates a nonblocking pipe for signals. The handler writes to `ends[1]`, the loop reads `ends[0]`.
int martlet_signal_pipe(int ends[2]);
/// Makes the signal `number` write its value as one byte to `descriptor`. A descriptor below 0 restores the default action.
int martlet_signal_route(int number, int descriptor);
/// Makes SIGTERM and SIGINT end the process with `code`, and SIGHUP do nothing, until `martlet_signal_route`. With a code below 0 all
/// three end it, with 128 and the number of the signal.
void martlet_signals_at_start(int code);
/// Returns the next signal in the pipe; 0 if there is none.
int martlet_signal_next(int descriptor);
/// Asks for a time slice of the calling thread. From Linux 6.12 on, a thread that wakes takes the processor from one with a longer slice.
void martlet_shorten_time_slice(uint64_t nanoseconds);
/// Sets the name of a thread (pthread_t) for tools. Linux keeps 15 bytes.
void martlet_name_thread(unsigned long thread, const char *name);
/// Makes a write to a closed connection an error instead of a signal.
int martlet_ignore_broken_pipes(void);

#endif
