// Tests that system errors are shown with a description and the errno name, never a bare number or an internal
// identifier.

import Bytes
import Environment
import Testing

@Suite struct ErrorTextTests {
    private func expectReadable(_ text: String, sourceLocation: SourceLocation = #_sourceLocation) {
        let isCode = text.contains(/[a-z][A-Z]|errno|\w\(\w+:|\.\w+\(/)
        #expect(!isCode && !text.isEmpty, "\(text)", sourceLocation: sourceLocation)
    }

    @Test func `file errors are readable with or without an errno`() {
        let kinds: [FileError.Kind] = [
            .notFound, .exists, .noSpace, .inputOutput, .notSynced, .offline, .closed, .notPermitted, .readOnly,
            .tooManyOpenFiles, .locked, .notEmpty, .wouldBlock, .other,
        ]
        for kind in kinds {
            for number in Int32(0)...133 {
                expectReadable(FileError(kind, operation: "pwritev", path: "/data/t-0", errno: number).description)
            }
        }
        #expect(
            FileError(.inputOutput, operation: "pwritev", path: "/data/t-0", errno: 5).description
                == "cannot write to /data/t-0: disk I/O error (EIO)")
    }

    @Test func `connection errors are readable with or without an errno`() {
        let kinds: [NetworkError.Kind] = [
            .refused, .reset, .timedOut, .unreachable, .addressInUse, .notPermitted, .unknownHost, .tooManyOpenFiles,
            .shortFile, .other,
        ]
        for kind in kinds {
            for number in Int32(0)...133 {
                expectReadable(NetworkError(kind, operation: "connect", errno: number).description)
            }
        }
        #expect(
            NetworkError(.other, operation: "listen", errno: 99).description
                == "the address is not available on this host (EADDRNOTAVAIL)")
    }

    @Test func `decoding errors are readable`() {
        let reasons: [DecodeError.Reason] = [
            .truncated(needed: 4, remaining: 2), .truncated(needed: 1, remaining: 0), .negativeLength(-5),
            .lengthTooLarge(9), .varintTooLong,
            .invalidText, .unexpectedNull, .tagOutOfOrder(3), .unsupportedVersion(7), .invalidValue("record type 5"),
        ]
        for reason in reasons { expectReadable(DecodeError(reason, position: 17, path: "key").description) }
        #expect(
            DecodeError(.truncated(needed: 4, remaining: 2), position: 17, path: "key").description
                == "expected 4 bytes, but only 2 are left, at byte 17 in key")
    }

    @Test func `framing errors are readable`() {
        for failure in [FrameAssembler.Failure.negativeLength(-1), .tooLong(1_213_486_160)] {
            expectReadable(failure.description)
        }
    }
}
