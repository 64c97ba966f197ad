/* crypto.c - the hashes, random bytes and comparison of `dozor.crypto`, on OpenSSL. */
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>

#include "base/env.h"
#include "base/err.h"
#include "vm/state/error.h"
#include "vm/state/lib.h"
#include "vm/state/state.h"

#define RANDOM_MAX 65536

/* sha256(data) -> 32 bytes */
static int sha256(lua_State *L)
{
    unsigned char digest[EVP_MAX_MD_SIZE];
    unsigned digest_len;
    size_t len;
    const void *data = vm_check_string(L, 1, "data", &len);

    if (EVP_Digest(data, len, digest, &digest_len, EVP_sha256(), NULL) != 1)
        return vm_raise(L, ERR_IO, "OpenSSL cannot compute SHA-256");
    lua_pushlstring(L, (const char *)digest, digest_len);
    return 1;
}

/* hmac_sha256(key, data) -> 32 bytes */
static int hmac_sha256(lua_State *L)
{
    unsigned char digest[EVP_MAX_MD_SIZE];
    unsigned digest_len;
    size_t key_len, len;
    const void *key = vm_check_string(L, 1, "key", &key_len);
    const void *data = vm_check_string(L, 2, "data", &len);

    /* The length of a LuaJIT string always fits in an int. */
    if (!HMAC(EVP_sha256(), key, (int)key_len, data, len, digest, &digest_len))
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
