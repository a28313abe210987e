// How the program was built. Only this module imports CRevision, because every commit recompiles the modules that
// depend on it.

import CRevision

enum Build {
    /// The commit that the program was built from; empty if the build did not know it.
    static var revision: String { unsafe String(cString: martlet_revision()) }

    /// Whether parts of the program are not optimized (`make run`).
    static var isQuick: Bool { martlet_is_quick_build() != 0 }
}
