// Tests S3 request signing, response parsing and shared credentials files. Tests against object stores are in
// Tests/System.

import Basics
import Environment
import S3
import Testing

@Suite struct S3Tests {
    /// The credentials and signatures come from the examples in Amazon's S3 reference.
    @Test func `signatures match Amazon's examples`() throws {
        let key = AccessKey(id: "AKIAIOSFODNN7EXAMPLE", secret: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY")
        let signature = Signature(
            key, region: "us-east-1", at: try #require(Timestamp(httpDate: "Fri, 24 May 2013 00:00:00 GMT")))
        let host = ("host", "examplebucket.s3.amazonaws.com")
        let empty = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
        let object = try signature.sign(
            "GET", path: "/test.txt", query: "", headers: [("range", "bytes=0-9"), host], payloadHash: empty)
        #expect(
            object.last?.value.hasSuffix("f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41") == true)
        let list = try signature.sign(
            "GET", path: "/", query: "max-keys=2&prefix=J", headers: [host], payloadHash: empty)
        #expect(list.last?.value.hasSuffix("34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7") == true)
        #expect(Signature.percentEncoded("a b/ü+~", keeping: "/") == "a%20b/%C3%BC%2B~")
    }

    private static let page = Array(
        """
        <?xml version="1.0"?><ListBucketResult xmlns="x"><Prefix>p/</Prefix><KeyCount>2</KeyCount><IsTruncated>true</IsTruncated>
        <Contents><Key>p/a&amp;lt;b</Key><Size>7</Size></Contents><CommonPrefixes><Prefix>p/c/</Prefix></CommonPrefixes></ListBucketResult>
        """.utf8)

    @Test func `a list response is parsed completely or rejected`() throws {
        let list = try BucketResponse(list: S3Tests.page, without: "p/")
        #expect(list.hasMore && list.listed.map(\.name) == ["a&lt;b", "c/"] && list.listed.map(\.size) == [7, 0])
        for count in S3Tests.page.indices {
            #expect(throws: BucketError.self) {
                try BucketResponse(list: Array(S3Tests.page.prefix(count)), without: "p/")
            }
        }
        #expect(throws: BucketError.self) {
            try BucketResponse(list: Array("<html>Please log in</html>".utf8), without: "")
        }
    }

    @Test func `a corrupt list response yields no names outside the prefix`() {
        var random = SeededRandom(seed: 1)
        for _ in 0..<3000 {
            var page = S3Tests.page
            for _ in 0..<3 {
                page[Int.random(in: page.indices, using: &random)] =
                    Array("<>/&-9".utf8).randomElement(using: &random) ?? 0
            }
            let listed = (try? BucketResponse(list: page, without: "p/"))?.listed ?? []
            #expect(listed.count <= 2 && listed.allSatisfy { $0.size >= 0 && !$0.name.hasPrefix("p/") })
        }
    }

    @Test(arguments: [
        (404, "NoSuchBucket", BucketError.Kind.noBucket), (404, "NoSuchKey", .notFound), (404, "", .other),
        (403, "AccessDenied", .denied),
        (403, "InvalidObjectState", .frozen), (400, "ExpiredToken", .expiredCredentials),
        (301, "PermanentRedirect", .wrongRegion),
        (507, "XMinioStorageFull", .full), (429, "", .busy), (500, "InternalError", .serverFailure),
        (412, "", .conditionFailed),
    ])
    func `S3 error responses map to error kinds`(status: Int, code: String, kind: BucketError.Kind) {
        #expect(BucketError(status: status, body: Array("<Error><Code>\(code)</Code></Error>".utf8)).kind == kind)
    }

    @Test(arguments: [
        "[a]\naws_access_key_id=id\naws_secret_access_key=se/cr+et=",
        "# keys\r\n[b]\r\naws_session_token = no\r\n\r\n [ a ] \r\n\tAWS_ACCESS_KEY_ID = \"id\"  \r\naws_secret_access_key: se/cr+et= # new\r\n",
        "[profile a]\raws_secret_access_key = 'se/cr+et='\r;aws_access_key_id = old\raws_access_key_id = id\r[c]\raws_access_key_id = no",
    ])
    func `the shared credentials file is parsed leniently`(text: String) {
        #expect(AccessKey(profile: "a", in: text) == AccessKey(id: "id", secret: "se/cr+et="))
        #expect(AccessKey(profile: "default", in: text) == nil)
    }
}
