// Exposes PCRE2 to Swift.
#if !__has_include(<pcre2.h>)
#error "pcre2.h is missing: install the Debian package libpcre2-dev, or run `make install-libraries`"
#endif

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>
