// Starts a program, and waits for its end.

#include "CLinux.h"

#include <errno.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

extern char **environ;

// The input is a file in memory: the child reads it at its own pace, and may end without reading.
static int input_file(const void *input, size_t count) {
    int file = memfd_create("martlet-input", MFD_CLOEXEC);
    if (file < 0) return -errno;
    const char *next = input;
    for (size_t rest = count; rest > 0;) {
        ssize_t written = write(file, next, rest);
        if (written < 0 && errno == EINTR) continue;
        if (written < 0) {
            int error = errno;
            close(file);
            return -error;
        }
        next += written;
        rest -= (size_t)written;
    }
    if (lseek(file, 0, SEEK_SET) == 0) return file;
    int error = errno;
    close(file);
    return -error;
}

static char **environment(const char *variables, size_t size, const char *prefix) {
    size_t count = 1;
    for (size_t i = 0; i < size; i++) count += variables[i] == 0;
    for (char **own = environ; *own; own++) count++;
    char **all = malloc(count * sizeof *all);
    if (!all) return NULL;
    size_t next = 0;
    for (const char *text = variables; text < variables + size; text += strlen(text) + 1) all[next++] = (char *)text;
    for (char **own = environ; *own; own++) {
        if (strncmp(*own, prefix, strlen(prefix)) != 0) all[next++] = *own;
    }
    all[next] = NULL;
    return all;
}

int martlet_spawn(const char *command, const char *variables, size_t size, const char *prefix, const void *input, size_t count,
                  int *child) {
    int file = input_file(input, count);
    if (file < 0) return file;
    char **all = environment(variables, size, prefix);
    if (!all) {
        close(file);
        return -ENOMEM;
    }
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    posix_spawn_file_actions_init(&actions);
    posix_spawnattr_init(&attributes);
    sigset_t none, every;
    sigemptyset(&none);
    sigfillset(&every);
    posix_spawnattr_setsigmask(&attributes, &none);
    posix_spawnattr_setsigdefault(&attributes, &every);
    posix_spawnattr_setpgroup(&attributes, 0);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP);
    int error = posix_spawn_file_actions_adddup2(&actions, file, 0);
    char *arguments[] = {"sh", "-c", (char *)command, NULL};
    pid_t started = 0;
    if (error == 0) error = posix_spawn(&started, "/bin/sh", &actions, &attributes, arguments, all);
    posix_spawnattr_destroy(&attributes);
    posix_spawn_file_actions_destroy(&actions);
    free(all);
    close(file);
    *child = started;
    return -error;
}

int martlet_await_child(int child, int *result) {
    int status = 0;
    while (waitpid(child, &status, 0) < 0) {
        if (errno != EINTR) return -errno;
    }
    *result = WIFSIGNALED(status) ? -WTERMSIG(status) : WEXITSTATUS(status);
    return 0;
}

int martlet_signal_child(int child, int number) { return kill(-child, number) < 0 ? -errno : 0; }
