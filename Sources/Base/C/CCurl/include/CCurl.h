// HTTP and HTTPS requests by libcurl. The library is loaded by the first of them, so that a process that sends none does without it.
#ifndef MARTLET_CCURL_H
#define MARTLET_CCURL_H

#include <stddef.h>

typedef struct {
    const char *url;
    /// The form that a POST request sends; NULL for a GET request.
    const char *form;
    /// A line of the header, such as one with a password, or NULL.
    const char *header;
    /// A file in PEM with the certificates that are trusted; NULL for those of the system.
    const char *trusted;
    int connect_timeout_ms;
    int timeout_ms;
    /// A longer response counts as a failure.
    size_t size_max;
} martlet_web_request;

/// `status` is the HTTP status, and `text` the response; after a failure `status` is 0, and `text` says why. `text` lives during the call.
typedef void (*martlet_web_handler)(void *argument, int status, const char *text, size_t size);

/// Sends a request from a thread of its own, which calls `handler` once and ends. Copies what `request` has.
void martlet_web_send(const martlet_web_request *request, martlet_web_handler handler, void *argument);

/// A request whose bodies are streams. The functions get `argument`, and run on the calling thread.
typedef struct {
    const char *method;
    const char *url;
    /// Lines of the header, each with a line break behind it.
    const char *headers;
    /// As in `martlet_web_request`.
    const char *trusted;
    /// The size of the body that `give` has; -1 without a body.
    long long size;
    /// Limit of the bytes that are sent in a second; 0 for none.
    long long rate;
    /// The request fails when nothing has moved for so long.
    int timeout_seconds;
    /// No proxy of the environment is used.
    int is_direct;
    void *argument;
    /// Copies up to `room` bytes of the body from `position` on. Returns their number; 0 ends the request.
    size_t (*give)(void *argument, long long position, void *bytes, size_t room);
    /// Takes a line of the response's header, or a part of its body. 0 ends the request.
    int (*take)(void *argument, int is_header, const void *bytes, size_t count);
} martlet_web_transfer;

enum { MARTLET_WEB_FAILED = 0, MARTLET_WEB_UNTRUSTED = -1, MARTLET_WEB_REASON_SIZE = 256 };

/// Sends a request and waits for its end. Connections are kept for later ones. Returns the HTTP status, or one of the two failures with a text
/// in `reason`.
int martlet_web_perform(const martlet_web_transfer *transfer, char *reason);

#endif
