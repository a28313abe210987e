// libcurl, opened with dlopen: see CCurl.h.
#include "CCurl.h"
#include <dlfcn.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

// Numbers of libcurl's interface, which never change, so that the build does without its headers.
enum {
    OPTION_WRITEDATA = 10001, OPTION_URL = 10002, OPTION_ERRORBUFFER = 10010, OPTION_POSTFIELDS = 10015, OPTION_HTTPHEADER = 10023,
    OPTION_CAINFO = 10065, OPTION_NOSIGNAL = 99, OPTION_TIMEOUT_MS = 155, OPTION_CONNECTTIMEOUT_MS = 156,
    OPTION_WRITEFUNCTION = 20011, OPTION_PROTOCOLS_STR = 10318, INFO_RESPONSE_CODE = 0x200002,
    OPTION_READDATA = 10009, OPTION_READFUNCTION = 20012, OPTION_HEADERDATA = 10029, OPTION_HEADERFUNCTION = 20079,
    OPTION_SEEKDATA = 10168, OPTION_SEEKFUNCTION = 20167, OPTION_CUSTOMREQUEST = 10036, OPTION_UPLOAD = 46,
    OPTION_INFILESIZE_LARGE = 30115, OPTION_LOW_SPEED_LIMIT = 19, OPTION_LOW_SPEED_TIME = 20, OPTION_BUFFERSIZE = 98,
    OPTION_UPLOAD_BUFFERSIZE = 280, OPTION_MAX_SEND_SPEED_LARGE = 30145, OPTION_NOPROXY = 10177, OPTION_HTTP_VERSION = 84,
    OPTION_SUPPRESS_CONNECT_HEADERS = 265, HTTP_1_1 = 2, READ_ABORT = 0x10000000,
    ERROR_SEND = 55, ERROR_RECEIVE = 56, ERROR_PEER_VERIFICATION = 60, ERROR_CA_FILE = 77,
    GLOBAL_ALL = 3, ERROR_SIZE = 256,
    // OPENSSL_INIT_NO_ATEXIT.
    OPENSSL_WITHOUT_EXIT = 0x80000
};

struct curl_slist;
static struct {
    int (*global_init)(long);
    void *(*easy_init)(void);
    int (*easy_setopt)(void *, int, ...);
    int (*easy_perform)(void *);
    int (*easy_getinfo)(void *, int, ...);
    void (*easy_cleanup)(void *);
    void (*easy_reset)(void *);
    const char *(*easy_strerror)(int);
    struct curl_slist *(*slist_append)(struct curl_slist *, const char *);
    void (*slist_free_all)(struct curl_slist *);
} curl;

static pthread_once_t once = PTHREAD_ONCE_INIT;
static int is_loaded;
static const char not_installed[] = "libcurl 7.85 or later is not installed (Debian has it in the package libcurl4)";

static void load(void) {
    void *library = dlopen("libcurl.so.4", RTLD_NOW | RTLD_LOCAL);
    if (!library) return;
#define FIND(name) if (!(curl.name = (__typeof__(curl.name))dlsym(library, "curl_" #name))) return;
    FIND(global_init) FIND(easy_init) FIND(easy_setopt) FIND(easy_perform) FIND(easy_getinfo) FIND(easy_cleanup)
    FIND(easy_reset) FIND(easy_strerror) FIND(slist_append) FIND(slist_free_all)
#undef FIND
    // libcurl begins to use OpenSSL. Otherwise `exit` would free what other threads still use.
    int (*init)(uint64_t, const void *) = (__typeof__(init))dlsym(library, "OPENSSL_init_crypto");
    if (init) init(OPENSSL_WITHOUT_EXIT, NULL);
    is_loaded = curl.global_init(GLOBAL_ALL) == 0;
}

typedef struct {
    martlet_web_request request;
    martlet_web_handler handler;
    void *argument;
    char *text;
    size_t size;
    int is_too_long;
} exchange;

static char *copy(const char *text) { return text ? strdup(text) : NULL; }

static size_t receive(char *bytes, size_t unit, size_t count, void *argument) {
    exchange *one = argument;
    size_t size = unit * count;
    if (size > one->request.size_max - one->size) {
        one->is_too_long = 1;
        return 0;
    }
    char *larger = realloc(one->text, one->size + size + 1);
    if (!larger) return 0;
    memcpy(larger + one->size, bytes, size);
    one->text = larger;
    one->size += size;
    return size;
}

static int perform(exchange *one, char *reason) {
    pthread_once(&once, load);
    void *handle = is_loaded ? curl.easy_init() : NULL;
    if (!handle) {
        snprintf(reason, ERROR_SIZE, "%s", not_installed);
        return 0;
    }
    struct curl_slist *headers = curl.slist_append(NULL, "Accept: application/json");
    if (one->request.header) headers = curl.slist_append(headers, one->request.header);
    int failed = curl.easy_setopt(handle, OPTION_URL, one->request.url)
        || curl.easy_setopt(handle, OPTION_PROTOCOLS_STR, "http,https") || curl.easy_setopt(handle, OPTION_ERRORBUFFER, reason)
        || curl.easy_setopt(handle, OPTION_NOSIGNAL, 1L)
        || curl.easy_setopt(handle, OPTION_CONNECTTIMEOUT_MS, (long)one->request.connect_timeout_ms)
        || curl.easy_setopt(handle, OPTION_TIMEOUT_MS, (long)one->request.timeout_ms)
        || curl.easy_setopt(handle, OPTION_HTTPHEADER, headers) || curl.easy_setopt(handle, OPTION_WRITEFUNCTION, receive)
        || curl.easy_setopt(handle, OPTION_WRITEDATA, one)
        || (one->request.form && curl.easy_setopt(handle, OPTION_POSTFIELDS, one->request.form))
        || (one->request.trusted && curl.easy_setopt(handle, OPTION_CAINFO, one->request.trusted));
    long status = 0;
    int error = failed ? -1 : curl.easy_perform(handle);
    if (error == 0) curl.easy_getinfo(handle, INFO_RESPONSE_CODE, &status);
    else if (one->is_too_long) snprintf(reason, ERROR_SIZE, "the response has more than %zu bytes", one->request.size_max);
    else if (!reason[0]) snprintf(reason, ERROR_SIZE, "%s", failed ? "libcurl is older than 7.85" : curl.easy_strerror(error));
    curl.easy_cleanup(handle);
    curl.slist_free_all(headers);
    return (int)status;
}

static void finish(exchange *one, int status, const char *reason) {
    if (status) one->handler(one->argument, status, one->text ? one->text : "", one->size);
    else one->handler(one->argument, 0, reason, strlen(reason));
    free((char *)one->request.url);
    free((char *)one->request.form);
    free((char *)one->request.header);
    free((char *)one->request.trusted);
    free(one->text);
    free(one);
}

static void *run(void *argument) {
    char reason[ERROR_SIZE] = "";
    int status = perform(argument, reason);
    finish(argument, status, reason);
    return NULL;
}

void martlet_web_send(const martlet_web_request *request, martlet_web_handler handler, void *argument) {
    exchange *one = calloc(1, sizeof *one);
    if (!one) {
        static const char reason[] = "no memory is left";
        handler(argument, 0, reason, sizeof reason - 1);
        return;
    }
    one->request = *request;
    one->request.url = copy(request->url);
    one->request.form = copy(request->form);
    one->request.header = copy(request->header);
    one->request.trusted = copy(request->trusted);
    one->handler = handler;
    one->argument = argument;
    pthread_t thread;
    pthread_attr_t attributes;
    pthread_attr_init(&attributes);
    pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
    if (pthread_create(&thread, &attributes, run, one) != 0) finish(one, 0, "the system gives no other thread");
    pthread_attr_destroy(&attributes);
}

// MARK: Transfers

/// Handles that no request uses, with their connections. The last one is the warmest.
static struct { pthread_mutex_t lock; void *handles[32]; size_t count; } idle = { .lock = PTHREAD_MUTEX_INITIALIZER };

static void *take_handle(void) {
    pthread_once(&once, load);
    pthread_mutex_lock(&idle.lock);
    void *handle = idle.count ? idle.handles[--idle.count] : NULL;
    pthread_mutex_unlock(&idle.lock);
    return handle ? handle : is_loaded ? curl.easy_init() : NULL;
}

static void return_handle(void *handle) {
    curl.easy_reset(handle);
    pthread_mutex_lock(&idle.lock);
    int has_room = idle.count < sizeof idle.handles / sizeof *idle.handles;
    if (has_room) idle.handles[idle.count++] = handle;
    pthread_mutex_unlock(&idle.lock);
    if (!has_room) curl.easy_cleanup(handle);
}

typedef struct {
    const martlet_web_transfer *transfer;
    long long position;
} stream;

static size_t give_body(char *bytes, size_t unit, size_t count, void *argument) {
    stream *one = argument;
    if (one->position >= one->transfer->size) return 0;
    size_t given = one->transfer->give(one->transfer->argument, one->position, bytes, unit * count);
    one->position += (long long)given;
    return given ? given : READ_ABORT;
}

/// libcurl sends the body again if a kept connection turns out to be closed.
static int seek_body(void *argument, long long position, int origin) {
    ((stream *)argument)->position = position;
    return origin != SEEK_SET;
}

static size_t take_body(char *bytes, size_t unit, size_t count, void *argument) {
    const martlet_web_transfer *transfer = ((stream *)argument)->transfer;
    return transfer->take(transfer->argument, 0, bytes, unit * count) ? unit * count : 0;
}

static size_t take_header(char *bytes, size_t unit, size_t count, void *argument) {
    const martlet_web_transfer *transfer = ((stream *)argument)->transfer;
    return transfer->take(transfer->argument, 1, bytes, unit * count) ? unit * count : 0;
}

static struct curl_slist *header_list(const char *lines) {
    struct curl_slist *list = NULL;
    for (const char *end; (end = strchr(lines, '\n')); lines = end + 1) {
        char *line = strndup(lines, (size_t)(end - lines));
        if (line) list = curl.slist_append(list, line);
        free(line);
    }
    return list;
}

static int prepare(void *handle, stream *one, struct curl_slist *headers, char *reason) {
    const martlet_web_transfer *transfer = one->transfer;
#define SET(option, value) if (curl.easy_setopt(handle, OPTION_##option, value)) return 0;
    SET(URL, transfer->url) SET(PROTOCOLS_STR, "http,https") SET(ERRORBUFFER, reason) SET(NOSIGNAL, 1L) SET(HTTPHEADER, headers)
    SET(CONNECTTIMEOUT_MS, 1000L * (transfer->timeout_seconds < 10 ? transfer->timeout_seconds : 10))
    SET(LOW_SPEED_LIMIT, 1L) SET(LOW_SPEED_TIME, (long)transfer->timeout_seconds) SET(HTTP_VERSION, (long)HTTP_1_1)
    SET(SUPPRESS_CONNECT_HEADERS, 1L) SET(BUFFERSIZE, 128L << 10) SET(CUSTOMREQUEST, transfer->method)
    SET(WRITEFUNCTION, take_body) SET(WRITEDATA, one) SET(HEADERFUNCTION, take_header) SET(HEADERDATA, one)
    if (transfer->trusted) SET(CAINFO, transfer->trusted)
    if (transfer->is_direct) SET(NOPROXY, "*")
    if (transfer->size < 0) return 1;
    SET(UPLOAD, 1L) SET(INFILESIZE_LARGE, transfer->size) SET(MAX_SEND_SPEED_LARGE, transfer->rate)
    SET(UPLOAD_BUFFERSIZE, transfer->rate ? 16L << 10 : 128L << 10)
    SET(READFUNCTION, give_body) SET(READDATA, one) SET(SEEKFUNCTION, seek_body) SET(SEEKDATA, one)
#undef SET
    return 1;
}

int martlet_web_perform(const martlet_web_transfer *transfer, char *reason) {
    reason[0] = 0;
    void *handle = take_handle();
    if (!handle) {
        snprintf(reason, ERROR_SIZE, "%s", not_installed);
        return MARTLET_WEB_FAILED;
    }
    stream one = { transfer, 0 };
    struct curl_slist *headers = header_list(transfer->headers);
    int error = prepare(handle, &one, headers, reason) ? curl.easy_perform(handle) : -1;
    long status = 0;
    curl.easy_getinfo(handle, INFO_RESPONSE_CODE, &status);
    // A server may refuse a body, and close the connection before it has all of it.
    int is_refusal = status >= 300 && (error == ERROR_SEND || error == ERROR_RECEIVE);
    if (error && !is_refusal) {
        if (!reason[0]) snprintf(reason, ERROR_SIZE, "%s", error < 0 ? not_installed : curl.easy_strerror(error));
        status = error == ERROR_PEER_VERIFICATION || error == ERROR_CA_FILE ? MARTLET_WEB_UNTRUSTED : MARTLET_WEB_FAILED;
    }
    return_handle(handle);
    curl.slist_free_all(headers);
    return (int)status;
}
