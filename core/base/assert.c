#include "base/assert.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/output.h"

void die(const char *format, ...)
{
    char line[1024];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(line, sizeof line - 1, format, args);
    va_end(args);

    if (len < 0)
        len = 0;
    if ((size_t)len > sizeof line - 2)
        len = (int)sizeof line - 2;
    line[len] = '\n';

    (void)output_try(STDERR_FILENO, line, (size_t)len + 1);
    abort();
}
