// TLS I/O for baseline.c. OpenSSL retains its buffers, and the socket is read and written 64 KiB at a time.
#include <openssl/ssl.h>
#include <poll.h>

#define CHUNK (64 << 10)

static void begin_session(struct peer *peer) {
    static SSL_CTX *context;
    if (!context) {
        context = SSL_CTX_new(TLS_server_method());
        const char *path = getenv("BASELINE_KEY");
        if (!SSL_CTX_use_certificate_chain_file(context, path) || !SSL_CTX_use_PrivateKey_file(context, path, SSL_FILETYPE_PEM)) die("key");
        SSL_CTX_set_read_ahead(context, 1);
        SSL_CTX_set_default_read_buffer_len(context, CHUNK);
    }
    BIO *buffered = BIO_new(BIO_f_buffer());
    BIO_set_write_buffer_size(buffered, CHUNK + 1024);
    peer->session = SSL_new(context);
    SSL_set_bio(peer->session, BIO_new_socket(peer->fd, 0), BIO_push(buffered, BIO_new_socket(peer->fd, 0)));
    SSL_set_accept_state(peer->session);
}

// Like recv. Drains OpenSSL's read buffer, because epoll cannot see the data buffered there.
static ssize_t receive_some(struct peer *peer) {
    size_t done = 0;
    int count;
    do {
        count = SSL_read(peer->session, peer->in + peer->have + done, BUFFER_SIZE - peer->have - done);
        if (count > 0) done += count;
    } while (count > 0 && SSL_has_pending(peer->session));
    return done > 0 ? (ssize_t)done : SSL_get_error(peer->session, count) == SSL_ERROR_WANT_READ ? (errno = EAGAIN, -1) : 0;
}

static void wait_writable(struct peer *peer) {
    if (!BIO_should_retry(SSL_get_wbio(peer->session))) die("send");
    poll(&(struct pollfd){.fd = peer->fd, .events = POLLOUT}, 1, -1);
}

// Blocks until the rest of the response is sent.
static int flush_peer(struct peer *peer) {
    static char chunk[CHUNK];
    while (peer->head_size && SSL_write(peer->session, peer->head, peer->head_size) <= 0) wait_writable(peer);
    peer->head_size = 0;
    while (peer->body < peer->body_end) {
        ssize_t count = pread(logs->file, chunk, peer->body_end - peer->body < CHUNK ? peer->body_end - peer->body : CHUNK, peer->body);
        if (count <= 0) die("pread");
        while (SSL_write(peer->session, chunk, count) <= 0) wait_writable(peer);
        peer->body += count;
    }
    while (BIO_flush(SSL_get_wbio(peer->session)) <= 0) wait_writable(peer);
    return 1;
}
