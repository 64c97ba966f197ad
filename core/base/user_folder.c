#include "base/user_folder.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

bool user_folder_is_private(const char *path, bool make)
{
    struct stat st;
    if (make && mkdir(path, 0700) && errno != EEXIST)
        return false;
    if (lstat(path, &st))
        return false;

    /* This is the cause that the caller reports if the test below fails. */
    errno = EPERM;
    return S_ISDIR(st.st_mode) && st.st_uid == geteuid() && (st.st_mode & 077) == 0;
}

bool user_folder_find(char *out, size_t size, const char *runtime_dir, bool make)
{
    int len;
    if (runtime_dir && runtime_dir[0] == '/')
        len = snprintf(out, size, "%s/dozor", runtime_dir);
    else if (geteuid() == 0)
        len = snprintf(out, size, "/run/dozor");
    else
        len = snprintf(out, size, "/tmp/dozor-%u", (unsigned)geteuid());

    if ((size_t)len >= size) { /* the truncated path might be another cluster's */
        errno = ENAMETOOLONG;
        return false;
    }
    return user_folder_is_private(out, make);
}

/* --- the secret --- */

/* Returns XDG_RUNTIME_DIR, or NULL if it is a login's. That one is deleted at the logout, and a cron job does
 * not know it. */
static const char *lasting_runtime_dir(void)
{
    char login[32];
    const char *dir = getenv("XDG_RUNTIME_DIR");
    snprintf(login, sizeof login, "/run/user/%u", (unsigned)geteuid());
    return dir && strcmp(dir, login) != 0 ? dir : NULL;
}

/* In a user namespace, all unmapped users have the same uid, so the file's uid alone does not show its owner.
 * Only the true owner can change its mode. */
static bool make_private(int fd)
{
    struct stat st;
    if (fstat(fd, &st))
        return false;

    errno = EPERM;
    return S_ISREG(st.st_mode) && st.st_uid == geteuid() && fchmod(fd, 0600) == 0;
}

/* The nodes of `dozor up` start together. The first one to get the lock writes the file. */
static bool read_or_write(int fd, struct user_secret *secret)
{
    while (flock(fd, LOCK_EX))
        if (errno != EINTR)
            return false;

    unsigned char saved[sizeof secret->bytes];
    const ssize_t size = sizeof saved;
    ssize_t len = pread(fd, saved, sizeof saved, 0);
    if (len == size)
        memcpy(secret->bytes, saved, sizeof saved);
    explicit_bzero(saved, sizeof saved);
    if (len < 0 || len == size)
        return len == size;

    /* Without the flush, a power cut could leave a file of zeros, which anybody can guess. */
    errno = ENOSPC; /* a short write sets none */
    return pwrite(fd, secret->bytes, sizeof saved, 0) == size && fdatasync(fd) == 0;
}

bool user_folder_share_secret(struct user_secret *secret)
{
    char path[sizeof secret->folder + sizeof "/secret"];
    if (!user_folder_find(secret->folder, sizeof secret->folder, lasting_runtime_dir(), true))
        return false;

    snprintf(path, sizeof path, "%s/secret", secret->folder);
    int fd = open(path, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0)
        return false;

    bool ok = make_private(fd) && read_or_write(fd, secret);
    int cause = errno;
    (void)flock(fd, LOCK_UN); /* a child that another thread has just forked would keep the lock */
    close(fd);
    errno = cause;
    return ok;
}
