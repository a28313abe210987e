// The headers of libevent that an HTTP server and a client need.
//
// libevent's headers define _GNU_SOURCE, which changes structures of the system's headers. Swift rejects a structure that two
// modules define differently, so the system's headers come first, as in all other modules.
#if !__has_include(<event2/event.h>)
#error "event2/event.h is missing: install the Debian package libevent-dev, or run `make install-libraries`"
#endif

#include <sys/types.h>

#include <event2/buffer.h>
#include <event2/bufferevent.h>
#include <event2/event.h>
#include <event2/http.h>
#include <event2/keyvalq_struct.h>
#include <event2/listener.h>
