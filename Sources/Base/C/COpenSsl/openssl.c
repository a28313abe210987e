// OpenSSL 3, opened with dlopen: see COpenSsl.h.
#include "COpenSsl.h"
#include <dlfcn.h>
#include <errno.h>
#include <linux/tls.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <openssl/pkcs12.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>

#define FUNCTIONS(X) \
    X(ASN1_STRING_get0_data) X(ASN1_STRING_length) X(ASN1_TIME_to_tm) X(BIO_clear_flags) X(BIO_free) X(BIO_get_data) X(BIO_get_new_index) \
    X(BIO_meth_new) X(BIO_meth_set_ctrl) X(BIO_meth_set_read) X(BIO_meth_set_write) X(BIO_new) X(BIO_new_mem_buf) X(BIO_set_data) X(BIO_set_flags) X(BIO_set_init) \
    X(ERR_clear_error) X(ERR_error_string_n) X(ERR_get_error) X(ERR_peek_last_error) X(ERR_reason_error_string) \
    X(EVP_DigestFinal_ex) X(EVP_DigestInit_ex) X(EVP_DigestUpdate) X(EVP_MD_CTX_free) X(EVP_MD_CTX_new) \
    X(EVP_Digest) X(EVP_PKEY_free) X(EVP_md5) X(EVP_sha1) X(EVP_sha256) X(EVP_sha512) X(HMAC) X(OPENSSL_cipher_name) X(OPENSSL_init_crypto) X(OPENSSL_sk_num) X(OPENSSL_sk_pop_free) X(OPENSSL_sk_value) X(PEM_read_bio_PrivateKey) \
    X(PEM_read_bio_X509_AUX) X(PEM_read_bio_X509_CRL) X(X509_CRL_free) X(X509_STORE_add_crl) X(PKCS12_free) X(PKCS5_PBKDF2_HMAC) X(PKCS12_parse) X(SSL_CTX_check_private_key) X(SSL_CTX_ctrl) X(SSL_CTX_free) \
    X(SSL_CTX_get0_certificate) X(SSL_CTX_get_cert_store) X(SSL_CTX_new) X(SSL_CTX_set_cipher_list) X(SSL_CTX_set_ciphersuites) \
    X(SSL_CTX_set_default_verify_paths) X(SSL_CTX_set_options) X(SSL_CTX_set_session_id_context) X(SSL_CTX_set_verify) \
    X(SSL_CTX_use_PrivateKey) X(SSL_CTX_use_certificate) X(SSL_ctrl) X(SSL_do_handshake) X(SSL_free) X(SSL_get0_param) \
    X(SSL_get0_peer_certificate) X(SSL_get0_verified_chain) X(SSL_get_error) X(SSL_get_verify_mode) X(SSL_get_verify_result) X(SSL_key_update) X(SSL_new) X(SSL_read) \
    X(SSL_session_reused) X(SSL_set_msg_callback) X(SSL_set_options) X(SSL_set1_host) X(SSL_set_accept_state) X(SSL_set_bio) X(SSL_set_connect_state) X(SSL_shutdown) X(SSL_write) X(TLS_method) \
    X(X509_EXTENSION_get_data) X(X509_NAME_get0_der) X(X509_STORE_add_cert) X(X509_STORE_set_flags) X(X509_VERIFY_PARAM_set1_ip_asc) X(X509_free) X(X509_get0_notAfter) X(X509_get_ext) \
    X(X509_get_ext_by_NID) X(X509_get_subject_name) X(X509_get_issuer_name) X(X509_get0_notBefore) \
    X(X509_verify_cert_error_string) X(d2i_PKCS12_bio)

#define MEMBER(name) __typeof__(&name) name;
static struct { FUNCTIONS(MEMBER) } ssl;
#undef MEMBER

struct martlet_tls_context { SSL_CTX *ctx; };
struct martlet_tls_session {
    SSL *ssl;
    /// Received ciphertext that has not been read yet. The caller owns the buffer.
    const uint8_t *input;
    size_t input_count;
    /// The output buffer of the current call.
    uint8_t *target;
    size_t target_count, target_capacity;
    /// Output that did not fit in `target` or was produced outside a write. Allocated only while non-empty.
    uint8_t *spilled;
    size_t spilled_count;
    /// The send key that OpenSSL offered for kTLS. `key_size` is 0 while offload is not possible.
    union {
        struct tls_crypto_info head;
        struct tls12_crypto_info_aes_gcm_128 aes128;
        struct tls12_crypto_info_aes_gcm_256 aes256;
        struct tls12_crypto_info_chacha20_poly1305 chacha;
    } key;
    size_t key_size;
    /// Points to the next record's sequence number inside `key`.
    unsigned char *sequence;
};

/// The control command with which OpenSSL offers a kTLS key to a BIO (see bio.h).
#define OFFER_KEY 72
#define SEQUENCE_SIZE 8

static pthread_once_t once = PTHREAD_ONCE_INIT;
static int is_loaded;
/// The custom BIO through which OpenSSL reads and writes a session's ciphertext.
static BIO_METHOD *method;
/// An error message that is not in OpenSSL's error queue, such as a missing library or a rejected certificate.
static _Thread_local char reason[256];

static int read_input(BIO *bio, char *bytes, int room) {
    martlet_tls_session *session = ssl.BIO_get_data(bio);
    ssl.BIO_clear_flags(bio, BIO_FLAGS_RWS | BIO_FLAGS_SHOULD_RETRY);
    if (session->input_count == 0) {
        ssl.BIO_set_flags(bio, BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY);
        return -1;
    }
    size_t count = room > 0 ? (size_t)room : 0;
    if (count > session->input_count) count = session->input_count;
    memcpy(bytes, session->input, count);
    session->input += count;
    session->input_count -= count;
    return (int)count;
}

static int write_output(BIO *bio, const char *bytes, int size) {
    martlet_tls_session *session = ssl.BIO_get_data(bio);
    size_t count = size > 0 ? (size_t)size : 0;
    if (session->spilled_count == 0 && count <= session->target_capacity - session->target_count) {
        memcpy(session->target + session->target_count, bytes, count);
        session->target_count += count;
        return size;
    }
    uint8_t *resized = realloc(session->spilled, session->spilled_count + count);
    if (!resized) return -1;
    memcpy(resized + session->spilled_count, bytes, count);
    session->spilled = resized;
    session->spilled_count += count;
    return size;
}

static void clear_key(martlet_tls_session *session) {
    explicit_bzero(&session->key, sizeof session->key);
    session->key_size = 0;
}

/// Advances the saved sequence number for each record that OpenSSL sends. A KeyUpdate invalidates the saved key.
static void track_sequence(int is_sent, int version, int type, const void *bytes, size_t count, SSL *connection, void *argument) {
    (void)version, (void)connection;
    martlet_tls_session *session = argument;
    if (!is_sent || !session->key_size) return;
    if (type == SSL3_RT_HEADER) {
        for (int index = SEQUENCE_SIZE - 1; index >= 0 && ++session->sequence[index] == 0; index--) {}
    }
    if (type == SSL3_RT_HANDSHAKE && count > 0 && *(const uint8_t *)bytes == SSL3_MT_KEY_UPDATE) clear_key(session);
}

/// Saves only TLS 1.3 keys, because their only per-record state is the sequence number.
static void save_key(martlet_tls_session *session, const struct tls_crypto_info *offered) {
    clear_key(session);
    if (offered->version != TLS_1_3_VERSION) return;
#define KEEP(cipher, form) \
    if (offered->cipher_type == cipher) session->key_size = sizeof session->key.form, session->sequence = session->key.form.rec_seq;
    KEEP(TLS_CIPHER_AES_GCM_128, aes128) KEEP(TLS_CIPHER_AES_GCM_256, aes256) KEEP(TLS_CIPHER_CHACHA20_POLY1305, chacha)
#undef KEEP
    memcpy(&session->key, offered, session->key_size);
}

static long control(BIO *bio, int command, long number, void *argument) {
    // Save the key but decline kTLS, so OpenSSL keeps encrypting. `martlet_tls_hand_over` enables kTLS later.
    if (command == OFFER_KEY && number) save_key(ssl.BIO_get_data(bio), argument);
    // Writes complete immediately, so a flush always succeeds.
    return command == BIO_CTRL_FLUSH;
}

static void load(void) {
    void *library = dlopen("libssl.so.3", RTLD_NOW | RTLD_LOCAL);
    if (!library) return;
#define FIND(name) if (!(ssl.name = (__typeof__(&name))dlsym(library, #name))) return;
    FUNCTIONS(FIND)
#undef FIND
    // Disable OpenSSL's atexit handler, which would free state that other threads still use.
    ssl.OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
    method = ssl.BIO_meth_new(ssl.BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "martlet");
    if (!method) return;
    ssl.BIO_meth_set_read(method, read_input);
    ssl.BIO_meth_set_write(method, write_output);
    ssl.BIO_meth_set_ctrl(method, control);
    is_loaded = 1;
}

int martlet_tls_load(void) {
    pthread_once(&once, load);
    if (!is_loaded) snprintf(reason, sizeof reason, "OpenSSL 3 is not installed (Debian package libssl3)");
    return is_loaded;
}

void martlet_tls_error(char *text, size_t size) {
    unsigned long code = is_loaded ? ssl.ERR_peek_last_error() : 0;
    const char *description = code ? ssl.ERR_reason_error_string(code) : NULL;
    if (reason[0]) snprintf(text, size, "%s", reason);
    else if (description) snprintf(text, size, "%s", description);
    else if (code) ssl.ERR_error_string_n(code, text, size);
    else snprintf(text, size, "the connection was closed");
    reason[0] = 0;
    if (is_loaded) ssl.ERR_clear_error();
}

// MARK: Contexts

martlet_tls_context *martlet_tls_context_new(int lowest, int highest) {
    if (!martlet_tls_load()) return NULL;
    ssl.ERR_clear_error();
    SSL_CTX *ctx = ssl.SSL_CTX_new(ssl.TLS_method());
    if (!ctx) return NULL;
    // Release OpenSSL's buffers while a connection is idle. The caller owns the ciphertext buffers.
    ssl.SSL_CTX_ctrl(ctx, SSL_CTRL_MODE, SSL_MODE_RELEASE_BUFFERS, NULL);
    ssl.SSL_CTX_set_options(ctx, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_CIPHER_SERVER_PREFERENCE);
    // Session resumption with client certificates requires a session ID context.
    ssl.SSL_CTX_set_session_id_context(ctx, (const unsigned char *)"martlet", 7);
    // As in Java, every certificate in the trust store is a trust anchor, even if it is not a CA certificate.
    ssl.X509_STORE_set_flags(ssl.SSL_CTX_get_cert_store(ctx), X509_V_FLAG_PARTIAL_CHAIN);
    martlet_tls_context *context = malloc(sizeof *context);
    context->ctx = ctx;
    martlet_tls_versions(context, lowest, highest);
    return context;
}

void martlet_tls_versions(martlet_tls_context *context, int lowest, int highest) {
    ssl.SSL_CTX_ctrl(context->ctx, SSL_CTRL_SET_MIN_PROTO_VERSION, lowest >= 13 ? TLS1_3_VERSION : TLS1_2_VERSION, NULL);
    ssl.SSL_CTX_ctrl(context->ctx, SSL_CTRL_SET_MAX_PROTO_VERSION, highest >= 13 ? TLS1_3_VERSION : TLS1_2_VERSION, NULL);
}

void martlet_tls_context_free(martlet_tls_context *context) {
    ssl.SSL_CTX_free(context->ctx);
    free(context);
}

struct ssl_ctx_st *martlet_tls_ssl_context(martlet_tls_context *context) { return context->ctx; }

static int copy_password(char *buffer, int size, int writes, void *password) {
    (void)writes;
    if (!password) return -1;
    int count = (int)strnlen(password, (size_t)size);
    memcpy(buffer, password, (size_t)count);
    return count;
}

/// Calls `use` for each PEM certificate; `use` returns 0 to fail. Returns the number of certificates, or -1 on failure.
static int each_certificate(const void *text, size_t size, int (*use)(void *, X509 *, int), void *argument) {
    BIO *bio = ssl.BIO_new_mem_buf(text, (int)size);
    int count = 0;
    X509 *certificate;
    while (count >= 0 && (certificate = ssl.PEM_read_bio_X509_AUX(bio, NULL, copy_password, NULL))) {
        count = use(argument, certificate, count) ? count + 1 : -1;
        ssl.X509_free(certificate);
    }
    ssl.BIO_free(bio);
    // Reading past the last certificate always queues an error.
    if (count > 0) ssl.ERR_clear_error();
    return count;
}

static int use_chain(void *context, X509 *certificate, int index) {
    SSL_CTX *ctx = ((martlet_tls_context *)context)->ctx;
    if (index == 0) return ssl.SSL_CTX_use_certificate(ctx, certificate);
    return (int)ssl.SSL_CTX_ctrl(ctx, SSL_CTRL_CHAIN_CERT, 1, certificate);
}

static int trust(void *context, X509 *certificate, int index) {
    (void)index;
    return ssl.X509_STORE_add_cert(ssl.SSL_CTX_get_cert_store(((martlet_tls_context *)context)->ctx), certificate);
}

static int skip(void *argument, X509 *certificate, int index) {
    (void)argument, (void)certificate, (void)index;
    return 1;
}

int martlet_tls_count_pem(const void *text, size_t size) {
    if (!martlet_tls_load()) return 0;
    int count = each_certificate(text, size, skip, NULL);
    ssl.ERR_clear_error();
    return count;
}

int martlet_tls_use_pem(
    martlet_tls_context *context, const void *chain, size_t chain_size, const void *key, size_t key_size, const char *password) {
    ssl.ERR_clear_error();
    int count = each_certificate(chain, chain_size, use_chain, context);
    if (count == 0) snprintf(reason, sizeof reason, "it has no certificate");
    if (count <= 0) return 0;
    BIO *bio = ssl.BIO_new_mem_buf(key, (int)key_size);
    EVP_PKEY *private_key = ssl.PEM_read_bio_PrivateKey(bio, NULL, copy_password, (void *)password);
    ssl.BIO_free(bio);
    if (!private_key) {
        snprintf(reason, sizeof reason, "its private key cannot be read%s", password ? "; check the password" : "");
        return 0;
    }
    int ok = ssl.SSL_CTX_use_PrivateKey(context->ctx, private_key) && ssl.SSL_CTX_check_private_key(context->ctx);
    ssl.EVP_PKEY_free(private_key);
    return ok;
}

static PKCS12 *read_pkcs12(const void *file, size_t size) {
    ssl.ERR_clear_error();
    BIO *bio = ssl.BIO_new_mem_buf(file, (int)size);
    PKCS12 *store = ssl.d2i_PKCS12_bio(bio, NULL);
    ssl.BIO_free(bio);
    return store;
}

static void free_certificates(STACK_OF(X509) *list) {
    if (list) ssl.OPENSSL_sk_pop_free((OPENSSL_STACK *)list, (void (*)(void *))ssl.X509_free);
}

int martlet_tls_use_pkcs12(martlet_tls_context *context, const void *file, size_t size, const char *password) {
    PKCS12 *store = read_pkcs12(file, size);
    if (!store) return 0;
    EVP_PKEY *key = NULL;
    X509 *certificate = NULL;
    STACK_OF(X509) *others = NULL;
    int ok = ssl.PKCS12_parse(store, password, &key, &certificate, &others);
    ssl.PKCS12_free(store);
    if (ok && (!key || !certificate)) {
        snprintf(reason, sizeof reason, "it has no certificate with a private key");
        ok = 0;
    }
    ok = ok && use_chain(context, certificate, 0);
    for (int i = 0; ok && others && i < ssl.OPENSSL_sk_num((OPENSSL_STACK *)others); i++)
        ok = use_chain(context, ssl.OPENSSL_sk_value((OPENSSL_STACK *)others, i), 1);
    ok = ok && ssl.SSL_CTX_use_PrivateKey(context->ctx, key) && ssl.SSL_CTX_check_private_key(context->ctx);
    if (key) ssl.EVP_PKEY_free(key);
    if (certificate) ssl.X509_free(certificate);
    free_certificates(others);
    return ok;
}

int martlet_tls_trust_pem(martlet_tls_context *context, const void *text, size_t size) {
    ssl.ERR_clear_error();
    int count = each_certificate(text, size, trust, context);
    if (count == 0) snprintf(reason, sizeof reason, "it has no certificate");
    return count > 0 ? count : 0;
}

int martlet_tls_trust_pkcs12(martlet_tls_context *context, const void *file, size_t size, const char *password) {
    PKCS12 *store = read_pkcs12(file, size);
    if (!store) return 0;
    EVP_PKEY *key = NULL;
    X509 *certificate = NULL;
    STACK_OF(X509) *others = NULL;
    int ok = ssl.PKCS12_parse(store, password, &key, &certificate, &others), count = 0;
    ssl.PKCS12_free(store);
    if (ok && certificate) count += trust(context, certificate, 0);
    for (int i = 0; ok && others && i < ssl.OPENSSL_sk_num((OPENSSL_STACK *)others); i++)
        count += trust(context, ssl.OPENSSL_sk_value((OPENSSL_STACK *)others, i), 0);
    if (ok && count == 0) snprintf(reason, sizeof reason, "it has no certificate");
    if (key) ssl.EVP_PKEY_free(key);
    if (certificate) ssl.X509_free(certificate);
    free_certificates(others);
    return count;
}

int martlet_tls_revoke(martlet_tls_context *context, const void *text, size_t size) {
    ssl.ERR_clear_error();
    X509_STORE *store = ssl.SSL_CTX_get_cert_store(context->ctx);
    BIO *bio = ssl.BIO_new_mem_buf(text, (int)size);
    int count = 0;
    X509_CRL *list;
    while ((list = ssl.PEM_read_bio_X509_CRL(bio, NULL, copy_password, NULL))) {
        count += ssl.X509_STORE_add_crl(store, list);
        ssl.X509_CRL_free(list);
    }
    ssl.BIO_free(bio);
    ssl.ERR_clear_error();
    if (count == 0) snprintf(reason, sizeof reason, "it has no certificate revocation list");
    else ssl.X509_STORE_set_flags(store, X509_V_FLAG_CRL_CHECK);
    return count;
}

int martlet_tls_curves(martlet_tls_context *context, const char *names) {
    ssl.ERR_clear_error();
    return (int)ssl.SSL_CTX_ctrl(context->ctx, SSL_CTRL_SET_GROUPS_LIST, 0, (void *)names);
}

int martlet_tls_signatures(martlet_tls_context *context, const char *names) {
    ssl.ERR_clear_error();
    return (int)ssl.SSL_CTX_ctrl(context->ctx, SSL_CTRL_SET_SIGALGS_LIST, 0, (void *)names);
}

int martlet_tls_trust_system(martlet_tls_context *context) { return ssl.SSL_CTX_set_default_verify_paths(context->ctx); }

void martlet_tls_verify(martlet_tls_context *context, int asks, int requires) {
    int mode = asks ? SSL_VERIFY_PEER | (requires ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0) : SSL_VERIFY_NONE;
    ssl.SSL_CTX_set_verify(context->ctx, mode, NULL);
}

const char *martlet_tls_cipher_name(const char *name) {
    const char *found = ssl.OPENSSL_cipher_name(name);
    return found && strcmp(found, "(NONE)") ? found : NULL;
}

int martlet_tls_ciphers(martlet_tls_context *context, const char *older, const char *newer) {
    ssl.ERR_clear_error();
    return (!older[0] || ssl.SSL_CTX_set_cipher_list(context->ctx, older))
        && (!newer[0] || ssl.SSL_CTX_set_ciphersuites(context->ctx, newer));
}

/// Extracts the fields of `certificate`. Returns 0 if it is NULL.
static int describe(X509 *certificate, martlet_tls_certificate *found) {
    memset(found, 0, sizeof *found);
    struct tm start, end;
    if (!certificate || !ssl.ASN1_TIME_to_tm(ssl.X509_get0_notAfter(certificate), &end)) return 0;
    found->end = timegm(&end);
    if (ssl.ASN1_TIME_to_tm(ssl.X509_get0_notBefore(certificate), &start)) found->start = timegm(&start);
    ssl.X509_NAME_get0_der(ssl.X509_get_issuer_name(certificate), &found->issuer, &found->issuer_size);
    int index = ssl.X509_get_ext_by_NID(certificate, NID_subject_alt_name, -1);
    if (index >= 0) {
        ASN1_OCTET_STRING *names = ssl.X509_EXTENSION_get_data(ssl.X509_get_ext(certificate, index));
        found->names = ssl.ASN1_STRING_get0_data(names);
        found->names_size = (size_t)ssl.ASN1_STRING_length(names);
    }
    return ssl.X509_NAME_get0_der(ssl.X509_get_subject_name(certificate), &found->subject, &found->subject_size);
}

int martlet_tls_own_certificate(martlet_tls_context *context, martlet_tls_certificate *found) {
    return describe(ssl.SSL_CTX_get0_certificate(context->ctx), found);
}

int martlet_tls_chain_certificate(martlet_tls_context *context, size_t index, martlet_tls_certificate *found) {
    OPENSSL_STACK *chain = NULL;
    ssl.SSL_CTX_ctrl(context->ctx, SSL_CTRL_GET_CHAIN_CERTS, 0, &chain);
    return chain && index < (size_t)ssl.OPENSSL_sk_num(chain) && describe(ssl.OPENSSL_sk_value(chain, (int)index), found);
}

// MARK: Sessions

martlet_tls_session *martlet_tls_session_new(martlet_tls_context *context, int is_server, const char *host, int is_address) {
    ssl.ERR_clear_error();
    SSL *connection = ssl.SSL_new(context->ctx);
    if (!connection) return NULL;
    martlet_tls_session *session = calloc(1, sizeof *session);
    BIO *bio = session ? ssl.BIO_new(method) : NULL;
    if (!bio) {
        ssl.SSL_free(connection);
        free(session);
        return NULL;
    }
    session->ssl = connection;
    ssl.BIO_set_data(bio, session);
    ssl.BIO_set_init(bio, 1);
    ssl.SSL_set_bio(connection, bio, bio);
    int ok = 1;
    if (is_server) {
        ssl.SSL_set_accept_state(connection);
        ssl.SSL_set_options(connection, SSL_OP_ENABLE_KTLS);
        ssl.SSL_set_msg_callback(connection, track_sequence);
        ssl.SSL_ctrl(connection, SSL_CTRL_SET_MSG_CALLBACK_ARG, 0, session);
    } else {
        ssl.SSL_set_connect_state(connection);
        if (host && is_address) ok = ssl.X509_VERIFY_PARAM_set1_ip_asc(ssl.SSL_get0_param(connection), host);
        if (host && !is_address) {
            ok = ssl.SSL_set1_host(connection, host)
                && ssl.SSL_ctrl(connection, SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name, (void *)host);
        }
    }
    if (ok) return session;
    martlet_tls_session_free(session);
    return NULL;
}

void martlet_tls_session_free(martlet_tls_session *session) {
    ssl.SSL_free(session->ssl);
    clear_key(session);
    free(session->spilled);
    free(session);
}

int martlet_tls_handshake(martlet_tls_session *session) {
    ssl.ERR_clear_error();
    int result = ssl.SSL_do_handshake(session->ssl);
    martlet_tls_certificate peer;
    if (result == 1) {
        if (!session->key_size) ssl.SSL_set_msg_callback(session->ssl, NULL);
        // OpenSSL does not verify the certificate again when it resumes a session, so check its expiration here.
        if (!ssl.SSL_session_reused(session->ssl) || !martlet_tls_peer_certificate(session, &peer) || peer.end > time(NULL)) return 1;
        snprintf(reason, sizeof reason, "the peer certificate was rejected: certificate has expired");
        return -1;
    }
    int error = ssl.SSL_get_error(session->ssl, result);
    if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) return 0;
    // OpenSSL records a verification result even when verification is disabled. Ignore it in that case.
    int verifies = ssl.SSL_get_verify_mode(session->ssl) & SSL_VERIFY_PEER;
    long verify_result = verifies ? ssl.SSL_get_verify_result(session->ssl) : X509_V_OK;
    if (verify_result != X509_V_OK) {
        snprintf(reason, sizeof reason, "the peer certificate was rejected: %s", ssl.X509_verify_cert_error_string(verify_result));
    }
    return -1;
}

void martlet_tls_give(martlet_tls_session *session, const void *bytes, size_t count) {
    session->input = bytes;
    session->input_count = count;
}

size_t martlet_tls_take_back(martlet_tls_session *session) {
    size_t count = session->input_count;
    session->input = NULL;
    session->input_count = 0;
    return count;
}

size_t martlet_tls_waiting(martlet_tls_session *session) { return session->spilled_count; }

void martlet_tls_drain(martlet_tls_session *session, void *bytes) {
    memcpy(bytes, session->spilled, session->spilled_count);
    free(session->spilled);
    session->spilled = NULL;
    session->spilled_count = 0;
}

size_t martlet_tls_read(martlet_tls_session *session, void *bytes, size_t capacity, int *end) {
    ssl.ERR_clear_error();
    // Keep the read buffer across consecutive records. The read that finds no more input releases it.
    ssl.SSL_ctrl(session->ssl, SSL_CTRL_CLEAR_MODE, SSL_MODE_RELEASE_BUFFERS, NULL);
    size_t done = 0;
    int count = 1, keeps_buffer = 1;
    while (done < capacity && count > 0) {
        if (keeps_buffer && session->input_count == 0) {
            ssl.SSL_ctrl(session->ssl, SSL_CTRL_MODE, SSL_MODE_RELEASE_BUFFERS, NULL);
            keeps_buffer = 0;
        }
        count = ssl.SSL_read(session->ssl, (uint8_t *)bytes + done, (int)(capacity - done));
        if (count > 0) done += (size_t)count;
    }
    int error = count > 0 ? SSL_ERROR_NONE : ssl.SSL_get_error(session->ssl, count);
    if (keeps_buffer) ssl.SSL_ctrl(session->ssl, SSL_CTRL_MODE, SSL_MODE_RELEASE_BUFFERS, NULL);
    switch (error) {
    case SSL_ERROR_NONE: *end = MARTLET_TLS_MORE; break;
    // If the last input was not application data, one more read is needed to release the buffer.
    case SSL_ERROR_WANT_READ: *end = keeps_buffer && session->input_count == 0 ? MARTLET_TLS_MORE : MARTLET_TLS_DRAINED; break;
    case SSL_ERROR_WANT_WRITE: *end = MARTLET_TLS_DRAINED; break;
    case SSL_ERROR_ZERO_RETURN: *end = MARTLET_TLS_ENDED; break;
    default: *end = MARTLET_TLS_FAILED;
    }
    return done;
}

long martlet_tls_write(martlet_tls_session *session, const void *bytes, size_t count, void *target, size_t room) {
    ssl.ERR_clear_error();
    session->target = target;
    session->target_count = 0;
    session->target_capacity = room;
    // Output that does not fit goes to the spill buffer, so a write is never partial.
    int ok = ssl.SSL_write(session->ssl, bytes, (int)count) == (int)count;
    session->target_capacity = 0;
    size_t written = session->target_count;
    session->target_count = 0;
    return ok ? (long)written : -1;
}

void martlet_tls_end(martlet_tls_session *session) {
    ssl.ERR_clear_error();
    ssl.SSL_shutdown(session->ssl);
}

int martlet_tls_peer_certificate(martlet_tls_session *session, martlet_tls_certificate *found) {
    return describe(ssl.SSL_get0_peer_certificate(session->ssl), found);
}

int martlet_tls_refused_certificate(martlet_tls_session *session, martlet_tls_certificate *found) {
    // The chain is available even after verification fails.
    const OPENSSL_STACK *chain = (const OPENSSL_STACK *)ssl.SSL_get0_verified_chain(session->ssl);
    return chain && ssl.OPENSSL_sk_num(chain) > 0 && describe(ssl.OPENSSL_sk_value(chain, 0), found);
}

void martlet_tls_renew_key(martlet_tls_session *session) {
    ssl.ERR_clear_error();
    clear_key(session);
    // Only TLS 1.3 supports KeyUpdate. The message is sent with the next write.
    ssl.SSL_key_update(session->ssl, SSL_KEY_UPDATE_NOT_REQUESTED);
    ssl.ERR_clear_error();
}

int martlet_tls_hand_over(martlet_tls_session *session, int socket) {
    if (!session->key_size || session->spilled_count > 0) return 0;
    // The kTLS layer passes data through until it has a key, so the socket stays usable if the second call fails.
    int ok = setsockopt(socket, IPPROTO_TCP, TCP_ULP, "tls", sizeof "tls") == 0
        && setsockopt(socket, SOL_TLS, TLS_TX, &session->key, (socklen_t)session->key_size) == 0;
    clear_key(session);
    ssl.SSL_set_msg_callback(session->ssl, NULL);
    return ok;
}

int martlet_tls_end_in_kernel(int socket) {
    unsigned char alert[] = {SSL3_AL_WARNING, SSL_AD_CLOSE_NOTIFY};
    union {
        struct cmsghdr head;
        char bytes[CMSG_SPACE(1)];
    } type = {.head = {.cmsg_len = CMSG_LEN(1), .cmsg_level = SOL_TLS, .cmsg_type = TLS_SET_RECORD_TYPE}};
    *CMSG_DATA(&type.head) = SSL3_RT_ALERT;
    struct iovec vector = {alert, sizeof alert};
    struct msghdr message = {.msg_iov = &vector, .msg_iovlen = 1, .msg_control = &type, .msg_controllen = sizeof type};
    return sendmsg(socket, &message, MSG_NOSIGNAL | MSG_DONTWAIT) >= 0 || errno != EAGAIN;
}

// MARK: Password hashing

static const EVP_MD *algorithm(int bits) {
    return bits == 128 ? ssl.EVP_md5() : bits == 160 ? ssl.EVP_sha1() : bits == 512 ? ssl.EVP_sha512() : ssl.EVP_sha256();
}

int martlet_digest(int bits, const void *bytes, size_t count, uint8_t *digest) {
    return martlet_tls_load() && ssl.EVP_Digest(bytes, count, digest, NULL, algorithm(bits), NULL);
}

void *martlet_md5_begin(void) {
    EVP_MD_CTX *state = martlet_tls_load() ? ssl.EVP_MD_CTX_new() : NULL;
    if (!state || ssl.EVP_DigestInit_ex(state, algorithm(128), NULL)) return state;
    ssl.EVP_MD_CTX_free(state);
    return NULL;
}

void martlet_md5_add(void *state, const void *bytes, size_t count) { ssl.EVP_DigestUpdate(state, bytes, count); }

void martlet_md5_end(void *state, uint8_t *digest) {
    ssl.EVP_DigestFinal_ex(state, digest, NULL);
    ssl.EVP_MD_CTX_free(state);
}

int martlet_hmac(int bits, const void *key, size_t key_size, const void *bytes, size_t count, uint8_t *digest) {
    return martlet_tls_load() && ssl.HMAC(algorithm(bits), key, (int)key_size, bytes, count, digest, NULL);
}

int martlet_derive(
    int bits, const void *password, size_t password_size, const void *salt, size_t salt_size, int iterations, uint8_t *digest) {
    return martlet_tls_load()
        && ssl.PKCS5_PBKDF2_HMAC(
            password, (int)password_size, salt, (int)salt_size, iterations, algorithm(bits), bits / 8, digest);
}
