// How floor.c receives and sends with TLS: OpenSSL keeps its buffers, and the socket is read and written 64 KiB at a time.
#include <openssl/ssl.h>
#include <poll.h>

#define PART (64 << 10)

static void begin_session(struct peer *peer) {
    static SSL_CTX *context;
    if (!context) {
        context = SSL_CTX_new(TLS_server_method());
        const char *path = getenv("FLOOR_KEY");
        if (!SSL_CTX_use_certificate_chain_file(context, path) || !SSL_CTX_use_PrivateKey_file(context, path, SSL_FILETYPE_PEM)) die("key");
        SSL_CTX_set_read_ahead(context, 1);
        SSL_CTX_set_default_read_buffer_len(context, PART);
    }
    BIO *gathered = BIO_new(BIO_f_buffer());
    BIO_set_write_buffer_size(gathered, PART + 1024);
    peer->session = SSL_new(context);
    SSL_set_bio(peer->session, BIO_new_socket(peer->fd, 0), BIO_push(gathered, BIO_new_socket(peer->fd, 0)));
    SSL_set_accept_state(peer->session);
}

// As recv. It leaves nothing in OpenSSL that epoll would not know of.
static ssize_t receive_some(struct peer *peer) {
    size_t done = 0;
    int count;
    do {
        count = SSL_read(peer->session, peer->in + peer->have + done, ROOM - peer->have - done);
        if (count > 0) done += count;
    } while (count > 0 && SSL_has_pending(peer->session));
    return done > 0 ? (ssize_t)done : SSL_get_error(peer->session, count) == SSL_ERROR_WANT_READ ? (errno = EAGAIN, -1) : 0;
}

static void await_room(struct peer *peer) {
    if (!BIO_should_retry(SSL_get_wbio(peer->session))) die("send");
    poll(&(struct pollfd){.fd = peer->fd, .events = POLLOUT}, 1, -1);
}

// Sends all that is left, and waits for that.
static int flush_peer(struct peer *peer) {
    static char part[PART];
    while (peer->head_size && SSL_write(peer->session, peer->head, peer->head_size) <= 0) await_room(peer);
    peer->head_size = 0;
    while (peer->body < peer->body_end) {
        ssize_t count = pread(logs->file, part, peer->body_end - peer->body < PART ? peer->body_end - peer->body : PART, peer->body);
        if (count <= 0) die("pread");
        while (SSL_write(peer->session, part, count) <= 0) await_room(peer);
        peer->body += count;
    }
    while (BIO_flush(SSL_get_wbio(peer->session)) <= 0) await_room(peer);
    return 1;
}
