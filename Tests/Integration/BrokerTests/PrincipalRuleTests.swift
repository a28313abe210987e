import Broker
import Security
import Testing

/// Tests the rules that map a certificate's distinguished name to a user name.
@Suite struct PrincipalRuleTests {
    @Test func `the first rule that matches the whole name determines the user`() throws {
        let rules = try PrincipalRules(
            "RULE:^CN=(.*?),OU=Staff.*$/$1/L,RULE:^CN=(.*?),OU=(.*?),O=(.*?)$/$1@$2/U \n RULE:^uid=([^,]+)$/$1/,DEFAULT"
        )
        #expect(try rules.user(for: "CN=Ann,OU=Staff,O=X") == "ann")
        #expect(try rules.user(for: "CN=Ann,OU=Lab,O=X") == "ANN@LAB")
        #expect(try rules.user(for: "uid=Ann") == "Ann")
        #expect(try rules.user(for: "OU=Lab,O=X") == "OU=Lab,O=X")
        #expect(throws: SecurityError.self) { try PrincipalRules("RULE:a/b/").user(for: "ab") }
    }

    /// The expected results follow Java 17's `replaceAll`.
    @Test(arguments: [
        ("(.*)", "$1-x", "abc", "abc-x-x"), ("CN=([^,]*).*", "$1", "CN=a,O=b", "a"), ("(a)(b)?", "$1$2.", "a", "a."),
        ("(.)(.)", "$12", "ab", "a2"), ("(.)(.)", "$3", "ab", "$3"), (#"CN=(\w+)\/.*"#, #"$1\/\$"#, "CN=a/b", "a/$"),
        (#"CN=((\\, *|\w)+)(,.*|$)"#, "$1", #"CN=Roe\, Ann,OU=X"#, #"Roe\, Ann"#),
    ])
    func `capture groups are substituted as in Java`(pattern: String, replacement: String, name: String, user: String)
        throws
    {
        #expect(try PrincipalRules("RULE:\(pattern)/\(replacement)/").user(for: name) == user)
    }

    @Test(arguments: [
        "", " , ", "default", "DEFAULT/L", "RULE:a/b", "rule:a/b/", "RULE:a/b/L/U", "RULE:a/b/l", "RULE:(/b/",
        "RULE:a/$1/", "RULE:a/$/", "RULE:[a-z&&[^b]]/b/", "RULE:[a[b]]/b/", "DEFAULT DEFAULT",
    ])
    func `an invalid or unsupported rule is rejected`(text: String) {
        #expect(throws: SecurityError.self) { try PrincipalRules(text) }
    }
}
