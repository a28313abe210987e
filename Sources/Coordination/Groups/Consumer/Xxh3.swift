// The 64-bit XXH3 hash, which Kafka uses for a group's topic metadata hash.

import CXxHash

package enum Xxh3 {
    package static func hash(_ input: [UInt8]) -> UInt64 { unsafe XXH3_64bits(input, input.count) }
}
