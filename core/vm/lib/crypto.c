/* crypto.c - the hashes, random bytes and comparison of `dozor.crypto`, on OpenSSL. */
#include "vm/lib/crypto.h"

#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/rand.h>

#include "base/env.h"
#include "base/err.h"
#include "vm/state/error.h"
#include "vm/state/lib.h"
#include "vm/state/state.h"

#define RANDOM_MAX 65536

/* Choosing an algorithm costs OpenSSL more than hashing a short string, so a worker keeps its two contexts.
 * This function and the next return NULL after a failure. */
static EVP_MD_CTX *sha256_context(struct vm *vm)
{
    if (vm->sha256)
        return vm->sha256;

    EVP_MD_CTX *context = EVP_MD_CTX_new();
    if (context && EVP_DigestInit_ex2(context, EVP_sha256(), NULL))
        vm->sha256 = context;
    else
        EVP_MD_CTX_free(context);
    return vm->sha256;
}

static EVP_MAC_CTX *hmac_context(struct vm *vm)
{
    if (vm->hmac)
        return vm->hmac;

    char digest[] = OSSL_DIGEST_NAME_SHA2_256;
    OSSL_PARAM params[] = {OSSL_PARAM_utf8_string(OSSL_MAC_PARAM_DIGEST, digest, sizeof digest - 1),
                           OSSL_PARAM_END};
    EVP_MAC *mac = EVP_MAC_fetch(NULL, OSSL_MAC_NAME_HMAC, NULL);
    EVP_MAC_CTX *context = mac ? EVP_MAC_CTX_new(mac) : NULL;
    EVP_MAC_free(mac); /* the context has its own reference */

    if (context && EVP_MAC_CTX_set_params(context, params))
        vm->hmac = context;
    else
        EVP_MAC_CTX_free(context);
    return vm->hmac;
}

void lib_crypto_free(struct vm *vm)
{
    EVP_MD_CTX_free(vm->sha256);
    EVP_MAC_CTX_free(vm->hmac);
}

/* sha256(data) -> 32 bytes */
static int sha256(lua_State *L)
{
    unsigned char digest[EVP_MAX_MD_SIZE];
    unsigned digest_len;
    size_t len;
    const void *data = vm_check_string(L, 1, "data", &len);

    EVP_MD_CTX *context = sha256_context(vm_state(L));
    if (!context || !EVP_DigestInit_ex2(context, NULL, NULL) || !EVP_DigestUpdate(context, data, len) ||
        !EVP_DigestFinal_ex(context, digest, &digest_len))
        return vm_raise(L, ERR_IO, "OpenSSL cannot compute SHA-256");
    lua_pushlstring(L, (const char *)digest, digest_len);
    return 1;
}

/* hmac_sha256(key, data) -> 32 bytes */
static int hmac_sha256(lua_State *L)
{
    unsigned char digest[EVP_MAX_MD_SIZE];
    size_t digest_len, key_len, len;
    const void *key = vm_check_string(L, 1, "key", &key_len);
    const void *data = vm_check_string(L, 2, "data", &len);

    /* A NULL key would select the previous one, but even an empty Lua string has an address. */
    EVP_MAC_CTX *context = hmac_context(vm_state(L));
    if (!context || !EVP_MAC_init(context, key, key_len, NULL) || !EVP_MAC_update(context, data, len) ||
        !EVP_MAC_final(context, digest, &digest_len, sizeof digest))
        return vm_raise(L, ERR_IO, "OpenSSL cannot compute HMAC-SHA-256");
    lua_pushlstring(L, (const char *)digest, digest_len);
    return 1;
}

/* The simulator's bytes depend only on its seed, so that a run can be replayed. */
static void fill_from_seed(const struct env *env, unsigned char *bytes, size_t count)
{
    uint64_t bits = 0;
    for (size_t i = 0; i < count; i++) {
        bits = i % sizeof bits ? bits >> 8 : env_random(env);
        bytes[i] = (unsigned char)bits;
    }
}

/* random_bytes(count) -> string */
static int random_bytes(lua_State *L)
{
    const struct env *env = vm_rt(L)->env;
    lua_Number wanted = lua_type(L, 1) == LUA_TNUMBER ? lua_tonumber(L, 1) : 0;
    int count = wanted >= 1 && wanted <= RANDOM_MAX ? (int)wanted : 0;
    if (!count || count < wanted)
        return vm_raise_argument(L, "count", "an integer from 1 to 65536", 1);

    unsigned char *bytes = lua_newuserdata(L, (size_t)count);
    if (env->simulated)
        fill_from_seed(env, bytes, (size_t)count);
    else if (RAND_bytes(bytes, count) != 1)
        return vm_raise(L, ERR_IO, "OpenSSL cannot generate random bytes");

    lua_pushlstring(L, (const char *)bytes, (size_t)count);
    return 1;
}

/* secrets_equal(a, b) -> boolean, in a time that depends only on the lengths */
static int secrets_equal(lua_State *L)
{
    size_t a_len, b_len;
    const void *a = vm_check_string(L, 1, "a", &a_len);
    const void *b = vm_check_string(L, 2, "b", &b_len);
    lua_pushboolean(L, a_len == b_len && CRYPTO_memcmp(a, b, a_len) == 0);
    return 1;
}

const luaL_Reg lib_crypto[] = {{"sha256", sha256},
                               {"hmac_sha256", hmac_sha256},
                               {"random_bytes", random_bytes},
                               {"secrets_equal", secrets_equal},
                               {NULL, NULL}};
