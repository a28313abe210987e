// The Git revision of this build. It is kept separate so that a new commit recompiles nothing else.

#pragma once

/// The output of `git describe --always --dirty`, or an empty string if the revision is unknown.
const char *_Nonnull martlet_revision(void);

/// Whether this is a quick build, in which some code is not optimized.
int martlet_is_quick_build(void);
