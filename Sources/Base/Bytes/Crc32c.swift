// CRC-32C, the checksum of record batches and producer snapshots. The C code is in `CLinux`.

import CLinux

/// Returns the CRC-32C (Castagnoli) of `bytes`. `seed` is the checksum of any preceding bytes, or 0.
package func crc32c(_ bytes: UnsafeRawBufferPointer, continuing seed: UInt32 = 0) -> UInt32 {
    guard let base = bytes.baseAddress else { return seed }
    // Safety: the buffer's own bounds are passed on.
    return unsafe martlet_crc32c(seed, base, bytes.count)
}

/// A table-based CRC-32C that does not use the CPU instruction. Tests compare it with `crc32c`.
package func crc32cByTable(_ bytes: [UInt8]) -> UInt32 {
    unsafe bytes.withUnsafeBytes { unsafe martlet_crc32c_table(0, $0.baseAddress, $0.count) }
}
