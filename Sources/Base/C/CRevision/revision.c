#include "CRevision.h"

int martlet_is_quick_build(void) { return MARTLET_QUICK; }
const char *martlet_revision(void) { return MARTLET_REVISION; }
