// A small batch that decompresses to more bytes than a broker allows.

import Basics
import Bytes
import Records

enum CompressedBomb {
    /// Returns a batch with one record of `value`, compressed by zstd.
    static func batch(_ value: ByteSlice) throws -> ByteSlice {
        var builder = RecordBatchBuilder(capacity: value.count + 100)
        builder.append(timestamp: Timestamp(milliseconds: now()), key: text("k"), value: value)
        return try builder.finish(.zstd)
    }
}
