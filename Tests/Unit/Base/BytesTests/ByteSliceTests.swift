import Bytes
import Testing

@Suite struct ByteSliceTests {
    @Test func `a slice matches a string with the same UTF-8 bytes`() {
        for text in ["", "a", "orders", "zürich-🚲", String(repeating: "long", count: 9)] {
            let slice = ByteSlice(Array("<\(text)>".utf8))[1..<1 + text.utf8.count]
            #expect(slice.isText(text))
            #expect(!slice.isText(text + "x"))
            #expect(text.isEmpty || !slice.isText(String(text.dropLast()) + "\u{1}"))
        }
    }

    @Test func `slice equality depends only on content`() {
        let bytes = (0..<40).map { UInt8($0) }
        for count in 0...20 {
            let one = ByteSlice(bytes)[7..<7 + count]
            let other = ByteSlice(Array(bytes[7..<7 + count]))
            #expect(one == other)
            #expect(one != ByteSlice(bytes)[7..<8 + count])
            for position in 0..<count {
                var changed = other.array
                changed[position] ^= 0x80
                #expect(one != ByteSlice(changed), "byte \(position) of \(count)")
            }
        }
    }
}
