import Basics
import Testing

@Suite struct PrincipalTests {
    @Test func `of two spellings of an accent one comes first`() {
        let composed = Principal(user: "Ren\u{e9}")
        let combined = Principal(user: "Rene\u{301}")
        #expect(composed != combined)
        #expect(combined < composed && !(composed < combined))
        #expect(Principal(type: "Group", name: "z") < Principal(user: "a"))
        #expect(!(composed < composed))
    }
}
