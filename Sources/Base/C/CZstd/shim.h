// Exposes Zstandard to Swift.
#if !__has_include(<zstd.h>)
#error "zstd.h is missing: install the Debian package libzstd-dev, or run `make install-libraries`"
#endif

#include <zstd.h>
