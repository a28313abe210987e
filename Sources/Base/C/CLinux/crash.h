// Functions that the handler of SIGBUS shares with those of the other signals.
#ifndef MARTLET_CRASH_H
#define MARTLET_CRASH_H

#include <signal.h>

/// Writes the log line for a signal that ends the process. Does nothing unless `martlet_log_crashes` was called.
void martlet_log_crash(int number, const siginfo_t *info, const void *context);

#endif
