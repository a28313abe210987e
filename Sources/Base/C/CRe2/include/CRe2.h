// A C wrapper for Google's RE2, because the Swift code cannot call C++ directly. It compiles and matches regular
// expressions and reports syntax errors.

#pragma once

#include <stdbool.h>
#include <stddef.h>

#ifdef __cplusplus
extern "C" {
#endif

/// Compiles an expression. `memory` limits the bytes used for the compiled program and for matching. Returns NULL if
/// allocation fails. Use `martlet_re2_problem` to check whether the expression is valid.
void *_Nullable martlet_re2_new(const char *_Nullable text, size_t length, long memory);
void martlet_re2_free(void *_Nullable expression);

/// Returns the compile error, worded as in Kafka, or NULL if the expression is valid.
const char *_Nullable martlet_re2_problem(const void *_Nonnull expression);

/// Returns the program size, which bounds the number of matching steps per input byte.
int martlet_re2_size(const void *_Nonnull expression);

/// Whether the whole of `text` matches.
bool martlet_re2_matches(const void *_Nonnull expression, const char *_Nullable text, size_t length);

#ifdef __cplusplus
}
#endif
