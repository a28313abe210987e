// Java regular expressions, executed by PCRE2. The two agree on the syntax commonly used in name mapping rules;
// constructs that they interpret differently are rejected.

import CPcre2

/// A compiled regular expression. Thread-safe.
@safe
package final class JavaPattern: Sendable {
    /// Matching fails after this many steps.
    private static let stepLimit: UInt32 = 1_000_000

    // Safety: the library only reads it after `init`.
    nonisolated(unsafe) private let code: OpaquePointer
    package let groupCount: Int

    /// If `rejectsSetOperations` is false, the expression has plain PCRE2 semantics, as in RabbitMQ.
    package init(_ text: String, rejectsSetOperations: Bool = true) throws(PatternError) {
        if rejectsSetOperations { try JavaPattern.rejectSetOperations(text) }
        let pattern = Array(text.utf8)
        var code: OpaquePointer?
        var errorCode: Int32 = 0
        var position = 0
        unsafe pattern.withUnsafeBufferPointer { pattern in
            // Safety: the library reads the pattern during the call only.
            unsafe code = pcre2_compile_8(
                pattern.baseAddress, pattern.count, PCRE2_UTF | PCRE2_NEVER_BACKSLASH_C, &errorCode, &position, nil)
        }
        guard let code = unsafe code else {
            throw PatternError(
                reason:
                    """
                    '\(text)' is not a valid regular expression: \(JavaPattern.message(errorCode)) at character \
                    \(position + 1)
                    """
            )
        }
        var count: UInt32 = 0
        _ = unsafe pcre2_pattern_info_8(code, UInt32(clamping: PCRE2_INFO_CAPTURECOUNT), &count)
        groupCount = Int(count)
        unsafe self.code = code
    }

    deinit { unsafe pcre2_code_free_8(code) }

    /// Rejects nested character classes and `&&`, which are set operations in Java but literals in PCRE2.
    private static func rejectSetOperations(_ text: String) throws(PatternError) {
        var isInClass = false
        var previous: Unicode.Scalar?
        var rest = text.unicodeScalars[...]
        while let next = rest.popFirst() {
            if next == "\\" {
                rest = rest.dropFirst()
                previous = nil
                continue
            }
            if isInClass, next == "[" || next == "&" && previous == "&" {
                throw PatternError(
                    reason: """
                        '\(text)' uses nested or intersected character classes, which are not supported; use a \
                        single class
                        """)
            }
            if next == "[" { isInClass = true }
            if next == "]" { isInClass = false }
            previous = next
        }
    }

    /// Returns the byte ranges of the first match at or after `start` and of each capture group. With `isAnchored`, the
    /// match must span from `start` to the end.
    package func match(_ text: [UInt8], from start: Int = 0, isAnchored: Bool = false) throws(PatternError)
        -> [Range<Int>?]?
    {
        guard let context = unsafe pcre2_match_context_create_8(nil) else {
            throw PatternError(reason: "out of memory")
        }
        defer { unsafe pcre2_match_context_free_8(context) }
        guard let data = unsafe pcre2_match_data_create_from_pattern_8(code, nil) else {
            throw PatternError(reason: "out of memory")
        }
        defer { unsafe pcre2_match_data_free_8(data) }
        _ = unsafe pcre2_set_match_limit_8(context, JavaPattern.stepLimit)
        let options = isAnchored ? PCRE2_ANCHORED | PCRE2_ENDANCHORED : 0
        // Safety: the library reads the text during the call only, and the ranges live as long as `data`.
        let result = unsafe text.withUnsafeBufferPointer {
            unsafe pcre2_match_8(code, $0.baseAddress, $0.count, start, options, data, context)
        }
        if result == PCRE2_ERROR_NOMATCH { return nil }
        guard result > 0, let offsets = unsafe pcre2_get_ovector_pointer_8(data) else {
            throw PatternError(reason: "the expression cannot be matched: \(JavaPattern.message(result))")
        }
        return (0...groupCount).map { group in
            let (low, high) = unsafe (offsets[2 * group], offsets[2 * group + 1])
            // Unmatched groups have offset -1.
            return 0 <= low && low <= high && high <= text.count ? low..<high : nil
        }
    }

    private static func message(_ errorCode: Int32) -> String {
        var text = [UInt8](repeating: 0, count: 256)
        // Safety: PCRE2 writes no more than the given buffer size.
        let count = unsafe text.withUnsafeMutableBufferPointer {
            unsafe pcre2_get_error_message_8(errorCode, $0.baseAddress, $0.count)
        }
        return count > 0 ? String(decoding: text.prefix(Int(count)), as: UTF8.self) : "error \(errorCode)"
    }
}
