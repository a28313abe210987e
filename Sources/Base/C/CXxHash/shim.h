// Exposes xxHash to Swift.
#if !__has_include(<xxhash.h>)
#error "xxhash.h is missing: install the Debian package libxxhash-dev, or run `make install-libraries`"
#endif

#include <xxhash.h>
