// The header of the library, nothing else.
#include <xxhash.h>
