// Build information. Only this module imports CRevision, because every commit recompiles the modules that depend on it.

import CRevision

enum Build {
    /// The commit that the executable was built from, or empty if unknown.
    static var revision: String { unsafe String(cString: martlet_revision()) }

    /// Whether parts of the program are not optimized (`make run`).
    static var isQuick: Bool { martlet_is_quick_build() != 0 }
}
