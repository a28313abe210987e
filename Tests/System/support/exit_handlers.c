// Names the library of each function that a program registers for its exit, on standard error.
//
//     LD_PRELOAD=exit_handlers.so program

#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>

int __cxa_atexit(void (*handler)(void *), void *argument, void *library) {
    Dl_info found;
    if (dladdr((void *)handler, &found)) dprintf(2, "exit handler of %s\n", found.dli_fname);
    int (*next)(void (*)(void *), void *, void *) = dlsym(RTLD_NEXT, "__cxa_atexit");
    return next(handler, argument, library);
}
