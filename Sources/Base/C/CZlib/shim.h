// Exposes zlib to Swift.
#if !__has_include(<zlib.h>)
#error "zlib.h is missing: install the Debian package zlib1g-dev, or run `make install-libraries`"
#endif

#include <zlib.h>
