// Exposes LZ4 to Swift.
#if !__has_include(<lz4.h>)
#error "lz4.h is missing: install the Debian package liblz4-dev, or run `make install-libraries`"
#endif

#include <lz4frame.h>
