// Token signature verification with OpenSSL 3. See COpenSsl.h.
#include "COpenSsl.h"
#include <dlfcn.h>
#include <openssl/evp.h>
#include <openssl/rsa.h>
#include <openssl/x509.h>
#include <pthread.h>

#define FUNCTIONS(X) \
    X(ERR_clear_error) X(EVP_DigestVerify) X(EVP_DigestVerifyInit) X(EVP_MD_CTX_free) X(EVP_MD_CTX_new) X(EVP_PKEY_CTX_set_rsa_padding) \
    X(EVP_PKEY_CTX_set_rsa_pss_saltlen) X(EVP_PKEY_free) X(EVP_sha256) X(EVP_sha384) X(EVP_sha512) X(d2i_PUBKEY)

void ERR_clear_error(void);
#define MEMBER(name) __typeof__(&name) name;
static struct { FUNCTIONS(MEMBER) } crypto;
#undef MEMBER

static pthread_once_t once = PTHREAD_ONCE_INIT;
static int is_loaded;

static void load(void) {
    void *library = martlet_tls_load() ? dlopen("libcrypto.so.3", RTLD_NOW | RTLD_LOCAL) : NULL;
    if (!library) return;
#define FIND(name) if (!(crypto.name = (__typeof__(&name))dlsym(library, #name))) return;
    FUNCTIONS(FIND)
#undef FIND
    is_loaded = 1;
}

int martlet_verify(
    int bits, int is_pss, const void *key, size_t key_size, const void *bytes, size_t count, const void *signature, size_t signature_size) {
    pthread_once(&once, load);
    if (!is_loaded) return 0;
    const unsigned char *start = key;
    EVP_PKEY *public_key = crypto.d2i_PUBKEY(NULL, &start, (long)key_size);
    EVP_MD_CTX *context = crypto.EVP_MD_CTX_new();
    EVP_PKEY_CTX *options = NULL;
    const EVP_MD *digest = bits == 512 ? crypto.EVP_sha512() : bits == 384 ? crypto.EVP_sha384() : crypto.EVP_sha256();
    int is_valid = public_key && context && crypto.EVP_DigestVerifyInit(context, &options, digest, NULL, public_key) == 1
        && (!is_pss
            || (crypto.EVP_PKEY_CTX_set_rsa_padding(options, RSA_PKCS1_PSS_PADDING) == 1
                && crypto.EVP_PKEY_CTX_set_rsa_pss_saltlen(options, RSA_PSS_SALTLEN_DIGEST) == 1))
        && crypto.EVP_DigestVerify(context, signature, signature_size, bytes, count) == 1;
    crypto.EVP_MD_CTX_free(context);
    crypto.EVP_PKEY_free(public_key);
    // An invalid signature queues an error, which would be misattributed to the next TLS connection.
    crypto.ERR_clear_error();
    return is_valid;
}
