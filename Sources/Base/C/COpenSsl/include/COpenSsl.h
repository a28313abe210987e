// OpenSSL 3 behind a few calls. The library is loaded by the first of them, so that a process without TLS does without it.
//
// Texts and keys come as memory, never as paths. A function that fails returns 0 or NULL; `martlet_tls_error` has the reason.
#ifndef MARTLET_CTLS_H
#define MARTLET_CTLS_H

#if !__has_include(<openssl/ssl.h>)
#error "openssl/ssl.h is missing: install the Debian package libssl-dev, or run `make install-libraries`"
#endif

#include <stddef.h>
#include <stdint.h>

/// Certificates, keys and rules of a listener or client (SSL_CTX).
typedef struct martlet_tls_context martlet_tls_context;
/// One connection (SSL), whose encrypted side is in memory.
typedef struct martlet_tls_session martlet_tls_session;

/// Parts of a certificate. The memory belongs to the context or session that has it.
typedef struct {
    /// The name, in DER.
    const uint8_t *subject;
    size_t subject_size;
    /// The subject alternative names, in DER; NULL if there are none.
    const uint8_t *names;
    size_t names_size;
    /// The seconds since 1970 at which it expires.
    int64_t end;
} martlet_tls_certificate;

/// Loads the library. Any thread may call it, any number of times.
int martlet_tls_load(void);
/// Copies the reason of this thread's last failure, and forgets it.
void martlet_tls_error(char *text, size_t size);

/// Versions are 12 and 13.
martlet_tls_context *martlet_tls_context_new(int lowest_version, int highest_version);
void martlet_tls_versions(martlet_tls_context *context, int lowest_version, int highest_version);
void martlet_tls_context_free(martlet_tls_context *context);
/// The own certificate with its chain, and its key, both as PEM. `password` may be NULL.
int martlet_tls_use_pem(
    martlet_tls_context *context, const void *chain, size_t chain_size, const void *key, size_t key_size, const char *password);
/// The own certificate, its chain and its key from a PKCS#12 file.
int martlet_tls_use_pkcs12(martlet_tls_context *context, const void *file, size_t size, const char *password);
/// Trusts the certificates of a PEM text. Returns their number.
int martlet_tls_trust_pem(martlet_tls_context *context, const void *text, size_t size);
/// Trusts the certificates of a PKCS#12 file. Returns their number.
int martlet_tls_trust_pkcs12(martlet_tls_context *context, const void *file, size_t size, const char *password);
/// Refuses the certificates in the lists of a PEM text. Returns the number of lists.
int martlet_tls_revoke(martlet_tls_context *context, const void *text, size_t size);
/// Names with colons between them. 0 if one is unknown.
int martlet_tls_curves(martlet_tls_context *context, const char *names);
int martlet_tls_signatures(martlet_tls_context *context, const char *names);
/// Trusts what the system trusts.
int martlet_tls_trust_system(martlet_tls_context *context);
/// Whether the peer is asked for a certificate, and whether it must have one.
void martlet_tls_verify(martlet_tls_context *context, int asks, int requires);
/// OpenSSL's name of a cipher that has the IANA name `name`; NULL if there is none.
const char *martlet_tls_cipher_name(const char *name);
/// Ciphers up to TLS 1.2, and of TLS 1.3. An empty text keeps the default.
int martlet_tls_ciphers(martlet_tls_context *context, const char *older, const char *newer);

/// The own certificate. 0 if there is none.
int martlet_tls_own_certificate(martlet_tls_context *context, martlet_tls_certificate *found);

/// `host` is the name that the server's certificate must have, or NULL. `is_address` tells that it is an IP address.
martlet_tls_session *martlet_tls_session_new(martlet_tls_context *context, int is_server, const char *host, int is_address);
void martlet_tls_session_free(martlet_tls_session *session);
/// 1 when the handshake is complete, 0 if it needs more bytes of the peer, -1 if it failed.
int martlet_tls_handshake(martlet_tls_session *session);
/// The bytes of the peer for the next calls. The memory must live until `martlet_tls_take_back`.
void martlet_tls_give(martlet_tls_session *session, const void *bytes, size_t count);
/// Ends the use of these bytes, and returns how many of them, at the end, are not read yet. The caller gives them again.
size_t martlet_tls_take_back(martlet_tls_session *session);
/// The number of bytes for the peer, for which `martlet_tls_drain` must have room. Every call can leave some.
size_t martlet_tls_waiting(martlet_tls_session *session);
void martlet_tls_drain(martlet_tls_session *session, void *bytes);
/// Why a read has ended: another one may find more; it needs bytes of the peer; the peer has ended the session; it has failed.
#define MARTLET_TLS_MORE 0
#define MARTLET_TLS_DRAINED 1
#define MARTLET_TLS_ENDED 2
#define MARTLET_TLS_FAILED 3
/// Decrypts as many records as have room, and returns the number of their bytes. These are good whatever `end` says.
size_t martlet_tls_read(martlet_tls_session *session, void *bytes, size_t capacity, int *end);
/// Encrypts all of it. Returns the number of bytes in `target`, -1 after a failure. What has no room there is left for `martlet_tls_drain`.
long martlet_tls_write(martlet_tls_session *session, const void *bytes, size_t count, void *target, size_t room);
/// Tells the peer that nothing follows.
void martlet_tls_end(martlet_tls_session *session);
/// The certificate that the peer has shown. 0 if there is none.
int martlet_tls_peer_certificate(martlet_tls_session *session, martlet_tls_certificate *found);
/// Reads the certificate that a client has refused; 0 if none was checked. It is valid as long as the session.
int martlet_tls_refused_certificate(martlet_tls_session *session, martlet_tls_certificate *found);
/// What is encrypted from now on has another key, if the peers speak TLS 1.3.
void martlet_tls_renew_key(martlet_tls_session *session);
/// Lets the kernel encrypt what is written to `socket` from now on. It must have all that the session has encrypted so far, and gets no
/// more of that. Returns 0, then and ever after, if the kernel, the library or the version of TLS cannot, or if the session is a client's.
int martlet_tls_hand_over(martlet_tls_session *session, int socket);
/// `martlet_tls_end` for such a socket. Returns 0 if the socket has no room now.
int martlet_tls_end_in_kernel(int socket);

// MARK: Digests of passwords

/// `bits` is 256 or 512, for SHA-256 and SHA-512, or 128 for MD5. `digest` has room for as many.
int martlet_digest(int bits, const void *bytes, size_t count, uint8_t *digest);
int martlet_hmac(int bits, const void *key, size_t key_size, const void *bytes, size_t count, uint8_t *digest);
/// PBKDF2 with HMAC.
int martlet_derive(
    int bits, const void *password, size_t password_size, const void *salt, size_t salt_size, int iterations, uint8_t *digest);

/// MD5 of bytes that come in parts. `martlet_md5_end` writes 16 bytes, and frees the state.
void *martlet_md5_begin(void);
void martlet_md5_add(void *state, const void *bytes, size_t count);
void martlet_md5_end(void *state, uint8_t *digest);

// MARK: Signatures

/// Whether `signature` is that of `bytes` by the private half of `key`, a public key in DER (SubjectPublicKeyInfo). `bits` is 256, 384 or
/// 512, for SHA-2. `is_pss` is for RSA alone.
int martlet_verify(
    int bits, int is_pss, const void *key, size_t key_size, const void *bytes, size_t count, const void *signature, size_t signature_size);

#endif
