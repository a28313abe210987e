// Writes files readable only by their owner. Blocking, so used only by CLI commands.

import CLinux
package import Environment
import Glibc

package enum PrivateFile {
    /// Atomically writes a file with mode 0600 at the absolute `path`. Creates missing directories with mode 0700.
    package static func write(_ text: String, to path: String) throws(FileError) {
        var directory = ""
        for part in path.split(separator: "/").dropLast() {
            directory += "/" + part
            if unsafe mkdir(directory, 0o700) != 0, errno != EEXIST {
                throw FileError(errno: errno, operation: "mkdir", path: directory)
            }
        }
        let temporary = "\(path).\(getpid())"
        _ = unsafe unlink(temporary)
        let number = unsafe open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard number >= 0 else { throw FileError(errno: errno, operation: "open", path: path) }
        let file = Descriptor(number)
        let bytes = Array(text.utf8)
        let count = unsafe bytes.withUnsafeBufferPointer {
            // Safety: the array outlives the call.
            unsafe Glibc.write(file.raw, $0.baseAddress, $0.count)
        }
        guard count == bytes.count, fsync(file.raw) == 0, unsafe Glibc.rename(temporary, path) == 0 else {
            let number = errno
            _ = unsafe unlink(temporary)
            throw FileError(errno: number, operation: "write", path: path)
        }
    }
}
