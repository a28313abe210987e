// Exposes Snappy to Swift.
#if !__has_include(<snappy-c.h>)
#error "snappy-c.h is missing: install the Debian package libsnappy-dev, or run `make install-libraries`"
#endif

#include <snappy-c.h>
