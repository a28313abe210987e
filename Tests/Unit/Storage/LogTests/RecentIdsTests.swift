import Basics
import Bytes
import Log
import Testing

@Suite struct RecentIdsTests {
    @Test(arguments: 1...10) func `recent IDs match a list model under random adds and expirations`(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var ids = RecentIds(maxCount: 100)
        var list = [(id: UInt8, time: Timestamp)]()
        let digests = (0...UInt8.max).map { SipHash(key: (seed, 1)).digest(ByteSlice([$0])) }
        for step in 0..<Int64(3000) {
            let id = UInt8.random(in: 0...255, using: &random)
            let now = Timestamp(milliseconds: step)
            #expect(ids.time(of: digests[Int(id)]) == list.last { $0.id == id }?.time)
            let didEvict = ids.add(digests[Int(id)], at: now)
            #expect(didEvict == (list.count == 100))
            list = (list + [(id, now)]).suffix(100)
            guard Int.random(in: 0..<150, using: &random) == 0 else { continue }
            let oldest = Timestamp(milliseconds: step - Int64.random(in: 0...50, using: &random))
            ids.expire(through: oldest)
            list.removeAll { $0.time <= oldest }
            #expect(ids.count == list.count)
        }
    }
}
