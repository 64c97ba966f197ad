/* user_folder.h - the directory that only this user can open. It contains the control sockets, and the secret
 * of nodes that cannot ask the kernel for the users of their peers.
 * Threads: any.
 * Fails:   by returning false, with the cause in errno. EPERM means that a file is not private to the user. */
#ifndef BASE_USER_FOLDER_H
#define BASE_USER_FOLDER_H

#include <limits.h>
#include <stddef.h>

/* True if `path` is a directory of this user, which no other user can open. With `make`, a missing one is
 * created. */
bool user_folder_is_private(const char *path, bool make);
/* Writes the directory's path to `out`, and checks it with user_folder_is_private. It is in `runtime_dir`, or
 * in /run or /tmp if that is NULL or relative. */
bool user_folder_find(char *out, size_t size, const char *runtime_dir, bool make);

struct user_secret {
    unsigned char bytes[32];
    char folder[PATH_MAX]; /* for messages */
};

/* Replaces `bytes` with the secret that this user's nodes share. If they have none yet, saves `bytes`, which
 * must be random. Always sets `folder`, and leaves `bytes` unchanged after a failure. May wait for the disk. */
bool user_folder_share_secret(struct user_secret *secret);

#endif
