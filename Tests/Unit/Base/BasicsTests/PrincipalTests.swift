import Basics
import Testing

/// Tests the equality and ordering of principals.
@Suite struct PrincipalTests {
    @Test func `canonically equivalent Unicode names are distinct and ordered`() {
        let composed = Principal(user: "Ren\u{e9}")
        let decomposed = Principal(user: "Rene\u{301}")
        #expect(composed != decomposed)
        #expect(decomposed < composed && !(composed < decomposed))
        #expect(Principal(type: "Group", name: "z") < Principal(user: "a"))
        #expect(!(composed < composed))
    }
}
