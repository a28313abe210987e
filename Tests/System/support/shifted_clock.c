// Shifts a program's wall clock, so that a test can reach a time of day without waiting for it.
//
//     CLOCK_SHIFT=seconds LD_PRELOAD=shifted_clock.so program
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += atol(getenv("CLOCK_SHIFT"));
    return result;
}
