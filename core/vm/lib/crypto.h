/* crypto.h - the end of the OpenSSL contexts that crypto.c keeps in a vm.
 * Threads: the thread of the Lua state only. */
#ifndef VM_LIB_CRYPTO_H
#define VM_LIB_CRYPTO_H

struct vm;

/* Call after the Lua state has been closed. */
void lib_crypto_free(struct vm *vm);

#endif
