import Security
import Testing

/// Tests the formatting of X.500 distinguished names.
@Suite struct CertificateNameTests {
    /// DER-encoded names, each with the result of Java 17's `X500Principal.getName()`.
    private static let names: [(der: String, text: String)] = [
        (
            "30203110300e06035504030c0762726f6b657231310c300a060355040b0c036f7073",
            "OU=ops,CN=broker1"
        ),
        (
            "307a310b3009060355040613024445310f300d06035504080c0648657373656e3112301006035504070c094672616e6b66757274"
                + "311b3019060355040a0c12412c204220262053c3b6686e6520476d6248310e300c060355040b0c05782b793d7a31193017060355"
                + "04030c107361792022686922203c613b623e5c63",
            "CN=say \\\"hi\\\" \\<a\\;b\\>\\\\c,OU=x\\+y\\=z,O=A\\, B & Söhne GmbH,L=Frankfurt,ST=Hessen,C=DE"
        ),
        (
            "3035310c300a060355040a0c034f72673125300806035504030c01613008060355040b0c0162300f060a0992268993f22c640101"
                + "0c0175",
            "CN=a+OU=b+UID=u,O=Org"
        ),
        (
            "301631143008060355040b0c0162300806035504030c0161",
            "OU=b+CN=a"
        ),
        (
            "302c311d301b06092a864886f70d010901160e6d65406578616d706c652e6f7267310b300906035504030c026d65",
            "CN=me,1.2.840.113549.1.9.1=#160e6d65406578616d706c652e6f7267"
        ),
        (
            "301e310e300c06035504030c052368617368310c300a06035504030c03612362",
            "CN=a\\#b,CN=\\#hash"
        ),
        (
            "3039310e300c06035504030c05206c656164310f300d06035504030c06747261696c20310b300906035504030c02202031093007"
                + "06035504030c00",
            "CN=,CN=\\ \\ ,CN=trail\\ ,CN=\\ lead"
        ),
        (
            "3033310e300c06035504030c050d2061200d310e300c06035504030c056e756c00783111300f06035504030c08746162096e6c0a"
                + "78",
            "CN=tab\tnl\nx,CN=nul\\00x,CN=\\\r\\ a\\ \\\r"
        ),
        (
            "302e311e301c06035504030c15e697a5e69cace8aa9e20f09f988020c3a92065cc81310c300a06035504030c032ccc81",
            "CN=\\,\u{301},CN=日本語 😀 é e\u{301}"
        ),
        (
            "305531133011060a0992268993f22c6401191603636f6d31173015060a0992268993f22c64011916076578616d706c65310e300c"
                + "06035504090c05576179203131153013060a0992268993f22c6401010c05616c696365",
            "UID=alice,STREET=Way 1,DC=example,DC=com"
        ),
        (
            "3056310c300a06035504040c03446f65310b3009060355040c0c024472310c300a06035504051303313233310a3008060355042a"
                + "0c014a31133011060c2b0601040182f4c3dbcf7f050c0176310a300806038837010c0176",
            "2.999.1=#0c0176,1.3.6.1.4.1.99999999999.5=#0c0176,2.5.4.42=#0c014a,2.5.4.5=#1303313233,2.5.4.12=#0c024472,2.5.4.4=#0c03446f65"
        ),
        (
            "3022310d300b06035504031e04006100623111300f06035504031c080000006100000062",
            "CN=#1c080000006100000062,CN=\\00a\\00b"
        ),
        (
            "3039310d300b0603550403140463616665310c300a06035504031b0367656e310c300a06035504031a03766973310c300a060355"
                + "04031203313233",
            "CN=#1203313233,CN=#1a03766973,CN=gen,CN=cafe"
        ),
        (
            "300d310b3009060355040304020102",
            "CN=#04020102"
        ),
        (
            "3000",
            ""
        ),
    ]

    private static func bytes(_ digits: String) -> [UInt8] {
        stride(from: 0, to: digits.count, by: 2).compactMap { UInt8(digits.dropFirst($0).prefix(2), radix: 16) }
    }

    @Test func `distinguished names are formatted as in Java`() throws {
        for (der, text) in Self.names {
            let written = try CertificateName.text(Self.bytes(der))
            #expect(Array(written.utf8) == Array(text.utf8), "\(written)")
        }
    }

    @Test func `malformed and oversized names are rejected`() {
        // Invalid UTF-8, a 5,000-byte name, truncated names and trailing data.
        let long = [
            0x30, 0x82, 0x13, 0x97, 0x31, 0x82, 0x13, 0x93, 0x30, 0x82, 0x13, 0x8f, 0x06, 0x03, 0x55, 0x04, 0x03, 0x0c,
        ]
        let valid = Self.names[0].der
        let names: [[UInt8]] =
            [
                Self.bytes("300c310a300806035504031401e9"),
                long.map { UInt8($0) } + [0x82, 0x13, 0x86] + Array(repeating: 97, count: 4998),
            ]
            + (0..<valid.count / 2).map { Self.bytes(String(valid.prefix(2 * $0))) } + [Self.bytes(valid + "00")]
        for name in names { #expect(throws: SecurityError.self) { try CertificateName.text(name) } }
    }
}
