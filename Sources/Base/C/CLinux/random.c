// libevent needs these functions, which glibc added only in 2.36. Defining them here lets the binary run on older
// systems.
#include <errno.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/random.h>

__attribute__((visibility("hidden"))) void arc4random_buf(void *bytes, size_t count) {
    for (char *at = bytes; count > 0;) {
        ssize_t got = getrandom(at, count, 0);
        if (got < 0 && errno != EINTR) abort();
        if (got > 0) {
            at += got;
            count -= (size_t)got;
        }
    }
}

__attribute__((visibility("hidden"))) uint32_t arc4random(void) {
    uint32_t number;
    arc4random_buf(&number, sizeof number);
    return number;
}
