import Bytes
import Testing

@Suite struct EqualityTests {
    @Test(arguments: 0...25) func `slices are equal until any one byte differs`(count: Int) {
        let bytes = (0..<count).map { UInt8($0) }
        #expect(ByteSlice([9] + bytes + [9]).dropFirst(1).prefix(count) == ByteSlice(bytes))
        #expect(ByteSlice(bytes + [0]) != ByteSlice(bytes))
        for index in bytes.indices {
            var changed = bytes
            changed[index] ^= 0x80
            #expect(ByteSlice(changed) != ByteSlice(bytes))
        }
    }
}
