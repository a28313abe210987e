import Basics
import Bytes
import Environment
import Testing

@Suite struct FrameAssemblerTests {
    private func framed(_ payloads: [[UInt8]]) -> [UInt8] {
        payloads.flatMap { payload -> [UInt8] in
            let length = UInt32(payload.count)
            return [UInt8(length >> 24), UInt8(length >> 16 & 255), UInt8(length >> 8 & 255), UInt8(length & 255)]
                + payload
        }
    }

    @Test func `yields the same frames for any chunking of the stream`() throws {
        var random = SeededRandom(seed: 11)
        for round in 0..<300 {
            let maxSize = [9, 3000, 90_000][round % 3]
            let sizes = (0..<Int.random(in: 1...8, using: &random)).map { _ in
                Int.random(in: 0...maxSize, using: &random)
            }
            let payloads = sizes.map { size in (0..<size).map { UInt8(truncatingIfNeeded: $0 &+ size) } }
            let stream = framed(payloads)
            var assembler = FrameAssembler(maxLength: 90_000, buffers: BufferPool(maxIdleBytes: 1 << 20))
            var frames: [[UInt8]] = []
            var position = 0
            while position < stream.count {
                let count = min(Int.random(in: 1...max(700, maxSize * 2), using: &random), stream.count - position)
                if let target = assembler.receiveTarget(), Bool.random(using: &random) {
                    let fitting = min(count, target.capacity)
                    let chunk = ByteSlice(Array(stream[position..<position + fitting]))
                    target.memory.copy(chunk, to: target.offset)
                    let placed = ByteSlice(target.memory, offset: target.offset, count: fitting)
                    try assembler.receive(placed, isInTarget: true) { frames.append($0.array) }
                    position += fitting
                } else {
                    let chunk = ByteSlice(Array(stream[position..<position + count]))
                    try assembler.receive(chunk, isInTarget: false) { frames.append($0.array) }
                    position += count
                }
            }
            #expect(frames == payloads)
            #expect(assembler.bufferedBytes == 0)
        }
    }

    @Test(arguments: [(65_700, 12), (1_200_000, 3)])
    func `large frames after the first are not copied`(length: Int, count: Int) throws {
        let payload = [UInt8](repeating: 7, count: length)
        let stream = framed(Array(repeating: payload, count: count))
        var assembler = FrameAssembler(
            maxLength: length, trustedLength: 2 << 20, buffers: BufferPool(maxIdleBytes: 1 << 20))
        var position = length + 4
        try assembler.receive(ByteSlice(Array(stream.prefix(position))), isInTarget: false) { _ in }
        var delivered = 0
        while position < stream.count {
            let offered = assembler.receiveTarget()
            let target = try #require(offered)
            let chunk = ByteSlice(Array(stream[position...].prefix(min(target.capacity, 100_000))))
            target.memory.copy(chunk, to: target.offset)
            let placed = ByteSlice(target.memory, offset: target.offset, count: chunk.count)
            try assembler.receive(placed, isInTarget: true) { frame in
                #expect(frame.memory === target.memory && frame.array == payload)
                delivered += 1
            }
            position += chunk.count
        }
        #expect(delivered == count - 1)
        #expect(assembler.bufferedBytes == 0)
    }

    @Test func `rejects negative and oversized lengths before allocating`() {
        var assembler = FrameAssembler(maxLength: 100, buffers: BufferPool(maxIdleBytes: 0))
        #expect(throws: FrameAssembler.Failure.tooLong(101)) {
            try assembler.receive(ByteSlice([0, 0, 0, 101]), isInTarget: false) { _ in }
        }
        var negative = FrameAssembler(maxLength: 100, buffers: BufferPool(maxIdleBytes: 0))
        #expect(throws: FrameAssembler.Failure.negativeLength(-1)) {
            try negative.receive(ByteSlice([255, 255, 255, 255]), isInTarget: false) { _ in }
        }
    }

    @Test func `memory use depends on received bytes, not the declared length`() throws {
        var assembler = FrameAssembler(maxLength: 1 << 30, buffers: BufferPool(maxIdleBytes: 0))
        try assembler.receive(ByteSlice([0x3f, 0, 0, 0, 1, 2, 3]), isInTarget: false) { _ in }
        #expect(assembler.bufferedBytes <= 2 * FrameAssembler.defaultTrustedLength)
    }
}
