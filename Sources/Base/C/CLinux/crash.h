// Crash logging shared by the SIGBUS handler and the other fatal signal handlers.
#ifndef MARTLET_CRASH_H
#define MARTLET_CRASH_H

#include <signal.h>

/// Logs a fatal signal. Does nothing unless `martlet_log_crashes` was called.
void martlet_log_crash(int number, const siginfo_t *info, const void *context);

#endif
