// The header of the library, nothing else.
#if !__has_include(<xxhash.h>)
#error "xxhash.h is missing: install the Debian package libxxhash-dev, or run `make install-libraries`"
#endif

#include <xxhash.h>
