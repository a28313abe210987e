// The commit that the program was built from. A file of its own, so that another commit compiles nothing else.

#pragma once

/// As `git describe --always --dirty` prints it; empty if the build did not know it.
const char *_Nonnull martlet_revision(void);

/// Whether parts of the program are not optimized.
int martlet_is_quick_build(void);
