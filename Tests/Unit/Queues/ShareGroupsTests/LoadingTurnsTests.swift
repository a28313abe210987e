import ShareGroups
import Testing

@Suite struct LoadingTurnsTests {
    @Test func `no load slot is granted while on-demand loads exceed the limit`() {
        var turns = LoadLimiter<Int>(maxLoading: 2)
        #expect([1, 2, 3, 1].map { turns.add($0) } == [true, true, true, false])
        #expect(turns.hasNext)
        for key in [7, 8, 9] { turns.begin(key) }
        #expect(turns.takeNext() == [])
        #expect([7, 8, 8].map { turns.finish($0) } == [true, true, false])
        #expect(turns.takeNext() == [1])
    }
}
