import Broker
import Security
import Testing

@Suite struct PrincipalRuleTests {
    @Test func `the first rule whose expression matches the whole name makes the user`() throws {
        let rules = try PrincipalRules(
            "RULE:^CN=(.*?),OU=Staff.*$/$1/L,RULE:^CN=(.*?),OU=(.*?),O=(.*?)$/$1@$2/U \n RULE:^uid=([^,]+)$/$1/,DEFAULT"
        )
        #expect(try rules.user(for: "CN=Ann,OU=Staff,O=X") == "ann")
        #expect(try rules.user(for: "CN=Ann,OU=Lab,O=X") == "ANN@LAB")
        #expect(try rules.user(for: "uid=Ann") == "Ann")
        #expect(try rules.user(for: "OU=Lab,O=X") == "OU=Lab,O=X")
        #expect(throws: SecurityError.self) { try PrincipalRules("RULE:a/b/").user(for: "ab") }
    }

    /// As `replaceAll` of Java 17 does.
    @Test(arguments: [
        ("(.*)", "$1-x", "abc", "abc-x-x"), ("CN=([^,]*).*", "$1", "CN=a,O=b", "a"), ("(a)(b)?", "$1$2.", "a", "a."),
        ("(.)(.)", "$12", "ab", "a2"), ("(.)(.)", "$3", "ab", "$3"), (#"CN=(\w+)\/.*"#, #"$1\/\$"#, "CN=a/b", "a/$"),
        (#"CN=((\\, *|\w)+)(,.*|$)"#, "$1", #"CN=Roe\, Ann,OU=X"#, #"Roe\, Ann"#),
    ])
    func `groups are put in as Java does it`(pattern: String, replacement: String, name: String, user: String) throws {
        #expect(try PrincipalRules("RULE:\(pattern)/\(replacement)/").user(for: name) == user)
    }

    @Test(arguments: [
        "", " , ", "default", "DEFAULT/L", "RULE:a/b", "rule:a/b/", "RULE:a/b/L/U", "RULE:a/b/l", "RULE:(/b/",
        "RULE:a/$1/",
        "RULE:a/$/",
        "RULE:[a-z&&[^b]]/b/", "RULE:[a[b]]/b/", "DEFAULT DEFAULT",
    ])
    func `a rule that is not understood is refused`(text: String) {
        #expect(throws: SecurityError.self) { try PrincipalRules(text) }
    }
}
