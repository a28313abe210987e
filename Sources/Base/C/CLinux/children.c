// Spawns child processes and waits for them to exit.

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

// Standard input is an in-memory file, so the child can read it at its own pace or exit without reading it.
static int input_file(const void *input, size_t count) {
    int file = memfd_create("martlet-input", MFD_CLOEXEC);
    if (file < 0) return -errno;
    const char *next = input;
    for (size_t remaining = count; remaining > 0;) {
        ssize_t written = write(file, next, remaining);
        if (written < 0 && errno == EINTR) continue;
        if (written < 0) {
            int error = errno;
            close(file);
            return -error;
        }
        next += written;
        remaining -= (size_t)written;
    }
    if (lseek(file, 0, SEEK_SET) == 0) return file;
    int error = errno;
    close(file);
    return -error;
}

static char **environment(const char *variables, size_t size, const char *prefix) {
    size_t count = 1;
    for (size_t i = 0; i < size; i++) count += variables[i] == 0;
    for (char **inherited = environ; *inherited; inherited++) count++;
    char **envp = malloc(count * sizeof *envp);
    if (!envp) return NULL;
    size_t next = 0;
    for (const char *text = variables; text < variables + size; text += strlen(text) + 1) envp[next++] = (char *)text;
    for (char **inherited = environ; *inherited; inherited++) {
        if (strncmp(*inherited, prefix, strlen(prefix)) != 0) envp[next++] = *inherited;
    }
    envp[next] = NULL;
    return envp;
}

int martlet_spawn(const char *command, const char *variables, size_t size, const char *prefix, const void *input, size_t count,
                  int *child) {
    int file = input_file(input, count);
    if (file < 0) return file;
    char **envp = environment(variables, size, prefix);
    if (!envp) {
        close(file);
        return -ENOMEM;
    }
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    posix_spawn_file_actions_init(&actions);
    posix_spawnattr_init(&attributes);
    sigset_t no_signals, all_signals;
    sigemptyset(&no_signals);
    sigfillset(&all_signals);
    posix_spawnattr_setsigmask(&attributes, &no_signals);
    posix_spawnattr_setsigdefault(&attributes, &all_signals);
    posix_spawnattr_setpgroup(&attributes, 0);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP);
    int error = posix_spawn_file_actions_adddup2(&actions, file, 0);
    char *arguments[] = {"sh", "-c", (char *)command, NULL};
    pid_t pid = 0;
    if (error == 0) error = posix_spawn(&pid, "/bin/sh", &actions, &attributes, arguments, envp);
    posix_spawnattr_destroy(&attributes);
    posix_spawn_file_actions_destroy(&actions);
    free(envp);
    close(file);
    *child = pid;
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
