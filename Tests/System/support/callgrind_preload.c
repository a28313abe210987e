// Lets a test control a broker that runs under Callgrind: it runs Callgrind's commands, counts the bytes that memcpy and
// memmove copy, and can replace the broker's clock with a manual one.
//
//     CONTROL_SOCKET=descriptor LD_PRELOAD=callgrind_preload.so valgrind --tool=callgrind program
//
// Each message on the socket is one command: "advance NANOSECONDS", or a Callgrind monitor command such as "dump". The reply
// is the number of bytes copied since startup.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/valgrind.h>

#define NANOSECONDS_PER_SECOND 1000000000

// MARK: Copied bytes

static uint64_t copied_bytes;

// A loop over the bytes would add several instructions per byte to the program's count.
static void copy(void *to, const void *from, size_t size) { __asm__ volatile("rep movsb" : "+D"(to), "+S"(from), "+c"(size) : : "memory"); }

void *memcpy(void *restrict to, const void *restrict from, size_t size) {
    __atomic_fetch_add(&copied_bytes, size, __ATOMIC_RELAXED);
    copy(to, from, size);
    return to;
}

void *memmove(void *to, const void *from, size_t size) {
    __atomic_fetch_add(&copied_bytes, size, __ATOMIC_RELAXED);
    if ((uintptr_t)to - (uintptr_t)from >= size) {
        copy(to, from, size);
    } else {
        for (size_t left = size; left > 0; left--) ((char *)to)[left - 1] = ((const char *)from)[left - 1];
    }
    return to;
}

// MARK: Manual clock

static atomic_bool is_clock_manual;
// In nanoseconds, indexed by CLOCK_REALTIME and CLOCK_MONOTONIC.
static _Atomic int64_t manual_time[2];
// Orders real readings and the switch to the manual clock, so that time never goes backward.
static pthread_mutex_t clock_lock = PTHREAD_MUTEX_INITIALIZER;

static long real_syscall(long number, long a, long b, long c, long d, long e, long f) {
    static long (*next)(long, ...);
    if (!next) next = dlsym(RTLD_NEXT, "syscall");
    return next(number, a, b, c, d, e, f);
}

static int read_real_clock(clockid_t clock, struct timespec *time) {
    return real_syscall(SYS_clock_gettime, clock, (long)time, 0, 0, 0, 0);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (clock != CLOCK_REALTIME && clock != CLOCK_MONOTONIC) return read_real_clock(clock, time);
    if (!is_clock_manual) {
        pthread_mutex_lock(&clock_lock);
        int is_real = !is_clock_manual;
        if (is_real) read_real_clock(clock, time);
        pthread_mutex_unlock(&clock_lock);
        if (is_real) return 0;
    }
    int64_t now = manual_time[clock];
    *time = (struct timespec){now / NANOSECONDS_PER_SECOND, now % NANOSECONDS_PER_SECOND};
    return 0;
}

// The first call stops the real clock for good.
static void advance_clock(int64_t nanoseconds) {
    pthread_mutex_lock(&clock_lock);
    for (clockid_t clock = CLOCK_REALTIME; clock <= CLOCK_MONOTONIC; clock++) {
        if (!is_clock_manual) {
            struct timespec time;
            read_real_clock(clock, &time);
            manual_time[clock] = time.tv_sec * NANOSECONDS_PER_SECOND + time.tv_nsec;
        }
        manual_time[clock] += nanoseconds;
    }
    is_clock_manual = 1;
    pthread_mutex_unlock(&clock_lock);
}

// A timeout would expire in real time, and wake the event loop again and again for a timer that is not due.
int epoll_wait(int epoll, struct epoll_event *events, int count, int timeout) {
    return epoll_pwait(epoll, events, count, is_clock_manual && timeout > 0 ? -1 : timeout, NULL);
}

// Makes the broker fall back from epoll_pwait2 to epoll_wait, whether or not this version of Valgrind supports it.
long syscall(long number, ...) {
    if (number == SYS_epoll_pwait2) {
        errno = ENOSYS;
        return -1;
    }
    long arguments[6];
    va_list list;
    va_start(list, number);
    for (int index = 0; index < 6; index++) arguments[index] = va_arg(list, long);
    va_end(list);
    return real_syscall(number, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4], arguments[5]);
}

// MARK: Commands

static void *run_commands(void *argument) {
    int socket = (intptr_t)argument;
    char command[64];
    ssize_t length;
    while ((length = read(socket, command, sizeof command - 1)) > 0) {
        command[length] = 0;
        long nanoseconds;
        if (sscanf(command, "advance %ld", &nanoseconds) == 1) {
            advance_clock(nanoseconds);
        } else {
            VALGRIND_MONITOR_COMMAND(command);
        }
        if (write(socket, &copied_bytes, sizeof copied_bytes) < 0) break;
    }
    return NULL;
}

__attribute__((constructor)) static void start_command_thread(void) {
    // Valgrind's launcher loads this library too.
    if (!RUNNING_ON_VALGRIND) return;
    // The thread inherits this mask, so that it takes none of the broker's signals.
    sigset_t all, previous;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &previous);
    pthread_t thread;
    if (pthread_create(&thread, NULL, run_commands, (void *)(intptr_t)atoi(getenv("CONTROL_SOCKET"))) != 0) abort();
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
}
