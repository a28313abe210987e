// Descriptions and symbolic names of errno values.

/// Describes an errno value, for example `the disk is full (ENOSPC)`.
package func systemErrorText(_ number: Int32) -> String {
    guard let known = systemErrors[number] else { return "system error \(number)" }
    return "\(known.text) (\(known.name))"
}

/// Linux errno values, which are the same on all supported architectures (asm-generic/errno.h).
private let systemErrors: [Int32: (name: String, text: String)] = [
    1: ("EPERM", "that is not permitted"),
    2: ("ENOENT", "there is no such file or directory"),
    4: ("EINTR", "a signal interrupted it"),
    5: ("EIO", "the disk failed to read or write"),
    7: ("E2BIG", "too many arguments"),
    11: ("EAGAIN", "another process holds it, or the system lacks resources for now"),
    12: ("ENOMEM", "memory is exhausted"), 13: ("EACCES", "permission denied"),
    16: ("EBUSY", "it is in use"),
    17: ("EEXIST", "it exists already"),
    18: ("EXDEV", "both names must be on one file system"),
    20: ("ENOTDIR", "a part of the path is not a directory"),
    21: ("EISDIR", "it is a directory, and a file is expected"),
    22: ("EINVAL", "the system does not support that here"),
    23: ("ENFILE", "the system has too many open files"),
    24: ("EMFILE", "this process has too many open files; ulimit -n raises the limit"),
    27: ("EFBIG", "the file would be larger than the system allows"),
    28: ("ENOSPC", "the disk is full"),
    30: ("EROFS", "the file system is read-only"),
    32: ("EPIPE", "the peer closed the connection"),
    36: ("ENAMETOOLONG", "the name is too long"),
    37: ("ENOLCK", "the system has no more locks"),
    39: ("ENOTEMPTY", "the directory is not empty"),
    40: ("ELOOP", "the symbolic links form a loop"),
    97: ("EAFNOSUPPORT", "the system does not support this kind of address"),
    98: ("EADDRINUSE", "another process uses the port"),
    99: ("EADDRNOTAVAIL", "this machine does not have the address"),
    100: ("ENETDOWN", "the network is down"),
    101: ("ENETUNREACH", "the network cannot be reached"),
    103: ("ECONNABORTED", "the connection was aborted"),
    104: ("ECONNRESET", "the peer reset the connection"),
    105: ("ENOBUFS", "the system has no memory for network buffers"),
    110: ("ETIMEDOUT", "there was no response in time"),
    111: ("ECONNREFUSED", "the connection was refused: no process listens at this address"),
    112: ("EHOSTDOWN", "the host is down"), 113: ("EHOSTUNREACH", "the host cannot be reached"),
    116: ("ESTALE", "the file server does not know the file any more"),
    117: ("EUCLEAN", "the file system is damaged"),
    122: ("EDQUOT", "the disk quota is exhausted"),
]
