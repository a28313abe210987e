import ShareGroups
import Testing

@Suite struct LoadLimiterTests {
    @Test func `no load slot is granted while on-demand loads exceed the limit`() {
        var limiter = LoadLimiter<Int>(maxLoading: 2)
        #expect([1, 2, 3, 1].map { limiter.add($0) } == [true, true, true, false])
        #expect(limiter.hasNext)
        for key in [7, 8, 9] { limiter.begin(key) }
        #expect(limiter.takeNext() == [])
        #expect([7, 8, 8].map { limiter.finish($0) } == [true, true, false])
        #expect(limiter.takeNext() == [1])
    }
}
