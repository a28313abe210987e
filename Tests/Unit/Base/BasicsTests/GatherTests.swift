import Basics
import Testing

@Suite struct GatherTests {
    @Test(arguments: [[], [1], [1, nil, 3]] as [[Int?]])
    func `results keep the order of their parts and are reported once`(parts: [Int?]) {
        var pending: [() -> Void] = []
        var reported: [[Int?]] = []
        gather(parts) { part, done in
            pending.append { done(part) }
        } completion: {
            reported.append($0)
        }
        for finish in pending.reversed() {
            #expect(reported.isEmpty)
            finish()
        }
        #expect(reported == [parts])
    }
}
