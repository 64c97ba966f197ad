#include "base/near.h"

#include <string.h>

static unsigned least_of(unsigned a, unsigned b, unsigned c)
{
    unsigned m = a < b ? a : b;
    return m < c ? m : c;
}

/* The optimal string alignment distance. */
size_t near_distance(const char *a, size_t a_len, const char *b, size_t b_len)
{
    unsigned d[NEAR_MAX + 1][NEAR_MAX + 1];

    /* A common prefix or suffix does not change the distance. */
    while (a_len > 0 && b_len > 0 && *a == *b)
        a++, a_len--, b++, b_len--;
    while (a_len > 0 && b_len > 0 && a[a_len - 1] == b[b_len - 1])
        a_len--, b_len--;
    if (a_len > NEAR_MAX || b_len > NEAR_MAX)
        return a_len > b_len ? a_len : b_len;

    for (unsigned j = 0; j <= b_len; j++)
        d[0][j] = j;
    for (unsigned i = 1; i <= a_len; i++) {
        d[i][0] = i;
        for (unsigned j = 1; j <= b_len; j++) {
            d[i][j] = least_of(d[i - 1][j] + 1, d[i][j - 1] + 1, d[i - 1][j - 1] + (a[i - 1] != b[j - 1]));
            bool is_swap = i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1];
            if (is_swap && d[i - 2][j - 2] + 1 < d[i][j])
                d[i][j] = d[i - 2][j - 2] + 1;
        }
    }

    return d[a_len][b_len];
}

const char *near_name(const char *word, size_t len, const char *const *names, size_t count, unsigned most)
{
    const char *best = NULL;
    if (len > NEAR_MAX)
        return NULL;

    for (size_t i = 0; i < count; i++) {
        size_t name_len = strlen(names[i]);
        unsigned d =
            name_len > NEAR_MAX ? NEAR_MAX + 1 : (unsigned)near_distance(word, len, names[i], name_len);
        if (d > NEAR_MAX || d > most || (best && d == most))
            continue;
        best = names[i];
        most = d;
    }
    return best;
}

const char *near_misspelt(const char *word, size_t len, const char *const *names, size_t count)
{
    return near_name(word, len, names, count, (unsigned)(len / 3 + 1));
}
