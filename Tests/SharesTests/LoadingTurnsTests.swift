import Shares
import Testing

@Suite struct LoadingTurnsTests {
    @Test func `nobody has a turn while more windows load than the limit allows, since people have asked for them`() {
        var turns = LoadingTurns<Int>(loadingMax: 2)
        #expect([1, 2, 3, 1].map { turns.add($0) } == [true, true, true, false])
        #expect(turns.hasNext)
        for key in [7, 8, 9] { turns.begin(key) }
        #expect(turns.takeNext() == [])
        #expect([7, 8, 8].map { turns.finish($0) } == [true, true, false])
        #expect(turns.takeNext() == [1])
    }
}
