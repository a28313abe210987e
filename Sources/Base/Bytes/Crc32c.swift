// CRC-32C, the checksum of record batches and producer snapshots. The C code is in `CLinux`.

import CLinux

/// CRC-32C (Castagnoli) of `bytes`. `seed` is the checksum of the bytes before, 0 for none.
package func crc32c(_ bytes: UnsafeRawBufferPointer, continuing seed: UInt32 = 0) -> UInt32 {
    guard let base = bytes.baseAddress else { return seed }
    // Safety: the buffer's own bounds are passed on.
    return unsafe martlet_crc32c(seed, base, bytes.count)
}

/// CRC-32C of `bytes` without the instruction of the processor. Only for tests, which compare it with `crc32c`.
package func crc32cByTable(_ bytes: [UInt8]) -> UInt32 {
    unsafe bytes.withUnsafeBytes { unsafe martlet_crc32c_table(0, $0.baseAddress, $0.count) }
}
