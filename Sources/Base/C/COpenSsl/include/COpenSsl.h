// A small wrapper around OpenSSL 3. The library is loaded on first use, so a process without TLS does not need it.
//
// Certificates and keys are passed as buffers, never as paths. On failure, a function returns 0 or NULL, and
// `martlet_tls_error` gives the reason.
#ifndef MARTLET_CTLS_H
#define MARTLET_CTLS_H

#if !__has_include(<openssl/ssl.h>)
#error "openssl/ssl.h is missing: install the Debian package libssl-dev, or run `make install-libraries`"
#endif

#include <stddef.h>
#include <stdint.h>

/// The certificates, keys, and TLS settings of a listener or client (SSL_CTX).
typedef struct martlet_tls_context martlet_tls_context;
/// A TLS connection (SSL) that reads and writes ciphertext through memory buffers.
typedef struct martlet_tls_session martlet_tls_session;

/// Certificate fields. The memory is owned by the context or session that holds the certificate.
typedef struct {
    /// The subject name, in DER.
    const uint8_t *subject;
    size_t subject_size;
    /// The subject alternative names, in DER; NULL if there are none.
    const uint8_t *names;
    size_t names_size;
    /// The issuer name, in DER.
    const uint8_t *issuer;
    size_t issuer_size;
    /// The start of the validity period in seconds since the Unix epoch.
    int64_t start;
    /// Expiration time in seconds since the Unix epoch.
    int64_t end;
} martlet_tls_certificate;

/// Loads the library. Thread-safe and idempotent.
int martlet_tls_load(void);
/// Copies this thread's last error message to `text` and clears the error.
void martlet_tls_error(char *text, size_t size);

/// A version is 12 for TLS 1.2 or 13 for TLS 1.3.
martlet_tls_context *martlet_tls_context_new(int lowest_version, int highest_version);
void martlet_tls_versions(martlet_tls_context *context, int lowest_version, int highest_version);
void martlet_tls_context_free(martlet_tls_context *context);
/// Returns the SSL_CTX, which `context` owns.
struct ssl_ctx_st *martlet_tls_ssl_context(martlet_tls_context *context);
/// Loads the local certificate chain and private key from PEM. `password` may be NULL.
int martlet_tls_use_pem(
    martlet_tls_context *context, const void *chain, size_t chain_size, const void *key, size_t key_size, const char *password);
/// Loads the local certificate chain and private key from PKCS#12.
int martlet_tls_use_pkcs12(martlet_tls_context *context, const void *file, size_t size, const char *password);
/// Returns the number of PEM certificates before the first unreadable one.
int martlet_tls_count_pem(const void *text, size_t size);
/// Adds PEM certificates to the trust store. Returns the number added.
int martlet_tls_trust_pem(martlet_tls_context *context, const void *text, size_t size);
/// Adds PKCS#12 certificates to the trust store. Returns the number added.
int martlet_tls_trust_pkcs12(martlet_tls_context *context, const void *file, size_t size, const char *password);
/// Loads and enforces PEM certificate revocation lists (CRLs). Returns the number of CRLs.
int martlet_tls_revoke(martlet_tls_context *context, const void *text, size_t size);
/// `names` is a colon-separated list. Returns 0 if any name is unknown.
int martlet_tls_curves(martlet_tls_context *context, const char *names);
int martlet_tls_signatures(martlet_tls_context *context, const char *names);
/// Uses the system trust store.
int martlet_tls_trust_system(martlet_tls_context *context);
/// Sets whether a peer certificate is requested, and whether it is required.
void martlet_tls_verify(martlet_tls_context *context, int asks, int requires);
/// Maps an IANA cipher suite name to OpenSSL's name. Returns NULL if it is unknown.
const char *martlet_tls_cipher_name(const char *name);
/// Sets the cipher suites for TLS 1.2 (`older`) and TLS 1.3 (`newer`). An empty string keeps the default.
int martlet_tls_ciphers(martlet_tls_context *context, const char *older, const char *newer);

/// Reads the local certificate. Returns 0 if there is none.
int martlet_tls_own_certificate(martlet_tls_context *context, martlet_tls_certificate *found);
/// Describes one of the CA certificates that are sent with the local certificate. Returns 0 past the last one.
int martlet_tls_chain_certificate(martlet_tls_context *context, size_t index, martlet_tls_certificate *found);

/// `host` is the name to verify the server certificate against, or NULL. Set `is_address` if it is an IP address.
martlet_tls_session *martlet_tls_session_new(martlet_tls_context *context, int is_server, const char *host, int is_address);
void martlet_tls_session_free(martlet_tls_session *session);
/// Returns 1 if the handshake is complete, 0 if it needs more input from the peer, or -1 if it failed.
int martlet_tls_handshake(martlet_tls_session *session);
/// Lends received ciphertext to the session. The buffer must stay valid until `martlet_tls_take_back`.
void martlet_tls_give(martlet_tls_session *session, const void *bytes, size_t count);
/// Releases the input buffer and returns the number of unread bytes at its end. The caller must supply those bytes
/// again.
size_t martlet_tls_take_back(martlet_tls_session *session);
/// Returns the size of the pending output, which the buffer for `martlet_tls_drain` must hold. Any call can produce
/// output.
size_t martlet_tls_waiting(martlet_tls_session *session);
void martlet_tls_drain(martlet_tls_session *session, void *bytes);
/// Why a read stopped: more data may be available (MORE), more input is needed (DRAINED), the peer closed the session
/// (ENDED), or an error occurred (FAILED).
#define MARTLET_TLS_MORE 0
#define MARTLET_TLS_DRAINED 1
#define MARTLET_TLS_ENDED 2
#define MARTLET_TLS_FAILED 3
/// Decrypts as many TLS records as fit and returns the plaintext size. The plaintext is valid regardless of `end`.
size_t martlet_tls_read(martlet_tls_session *session, void *bytes, size_t capacity, int *end);
/// Encrypts all of `bytes`. Returns the number of bytes written to `target`, or -1 on failure. Output that does not fit
/// is buffered for `martlet_tls_drain`.
long martlet_tls_write(martlet_tls_session *session, const void *bytes, size_t count, void *target, size_t room);
/// Sends a close_notify alert.
void martlet_tls_end(martlet_tls_session *session);
/// Reads the peer's certificate. Returns 0 if there is none.
int martlet_tls_peer_certificate(martlet_tls_session *session, martlet_tls_certificate *found);
/// Reads the certificate that this client rejected. Returns 0 if none was verified. The result is valid for the
/// lifetime of the session.
int martlet_tls_refused_certificate(martlet_tls_session *session, martlet_tls_certificate *found);
/// Rotates the send key (KeyUpdate). Has no effect before TLS 1.3.
void martlet_tls_renew_key(martlet_tls_session *session);
/// Offloads encryption of further writes on `socket` to kernel TLS (kTLS). All ciphertext that the session has produced
/// must already be written to the socket, and no more may follow. Returns 0, permanently, for a client session or if
/// the kernel, OpenSSL, or the TLS version does not support offload.
int martlet_tls_hand_over(martlet_tls_session *session, int socket);
/// Sends close_notify on a kTLS socket. Returns 0 if the send buffer is full.
int martlet_tls_end_in_kernel(int socket);

// MARK: Password hashing

/// `bits` selects SHA-256 (256), SHA-512 (512), SHA-1 (160) or MD5 (128). `digest` must hold that many bits.
int martlet_digest(int bits, const void *bytes, size_t count, uint8_t *digest);
int martlet_hmac(int bits, const void *key, size_t key_size, const void *bytes, size_t count, uint8_t *digest);
/// PBKDF2 with HMAC.
int martlet_derive(
    int bits, const void *password, size_t password_size, const void *salt, size_t salt_size, int iterations, uint8_t *digest);

/// Incremental MD5. `martlet_md5_end` writes 16 bytes and frees the state.
void *martlet_md5_begin(void);
void martlet_md5_add(void *state, const void *bytes, size_t count);
void martlet_md5_end(void *state, uint8_t *digest);

// MARK: Signatures

/// Verifies `signature` over `bytes` with `key`, a DER public key (SubjectPublicKeyInfo). `bits` selects the SHA-2
/// variant: 256, 384, or 512. `is_pss` applies only to RSA.
int martlet_verify(
    int bits, int is_pss, const void *key, size_t key_size, const void *bytes, size_t count, const void *signature, size_t signature_size);

#endif
