#include "CRe2.h"

#if !__has_include(<re2/re2.h>)
#error "re2/re2.h is missing: install the Debian package libre2-dev, or run `make install-libraries`"
#endif

#include <new>
#include <re2/re2.h>

static const RE2 &cast(const void *expression) { return *static_cast<const RE2 *>(expression); }

void *martlet_re2_new(const char *text, size_t length, long memory) {
    RE2::Options options;
    options.set_log_errors(false);
    options.set_never_capture(true);
    options.set_max_mem(memory);
    return new (std::nothrow) RE2(re2::StringPiece(text, length), options);
}

void martlet_re2_free(void *expression) { delete static_cast<RE2 *>(expression); }

const char *martlet_re2_problem(const void *expression) {
    switch (cast(expression).error_code()) {
    case RE2::NoError: return nullptr;
    case RE2::ErrorBadEscape: return "invalid escape sequence";
    case RE2::ErrorBadCharClass: return "invalid character class";
    case RE2::ErrorBadCharRange: return "invalid character class range";
    case RE2::ErrorMissingBracket: return "missing closing ]";
    case RE2::ErrorMissingParen: return "missing closing )";
    case RE2::ErrorUnexpectedParen: return "unexpected )";
    case RE2::ErrorTrailingBackslash: return "trailing backslash at end of expression";
    case RE2::ErrorRepeatArgument: return "missing argument to repetition operator";
    case RE2::ErrorRepeatSize: return "invalid repeat count";
    case RE2::ErrorRepeatOp: return "invalid nested repetition operator";
    case RE2::ErrorBadPerlOp: return "invalid or unsupported Perl syntax";
    case RE2::ErrorBadUTF8: return "invalid UTF-8";
    case RE2::ErrorBadNamedCapture: return "invalid named capture";
    case RE2::ErrorPatternTooLarge: return "expression too large";
    case RE2::ErrorInternal: break;
    }
    return "malformed expression";
}

int martlet_re2_size(const void *expression) { return cast(expression).ProgramSize(); }

bool martlet_re2_matches(const void *expression, const char *text, size_t length) {
    return cast(expression).Match(re2::StringPiece(text, length), 0, length, RE2::ANCHOR_BOTH, nullptr, 0);
}
