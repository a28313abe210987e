// The libevent headers needed by the HTTP server and client.
//
// They define _GNU_SOURCE, which changes some system structs. Swift rejects a struct that two modules define
// differently, so the system headers are included first and get the same definitions as in other modules.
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
