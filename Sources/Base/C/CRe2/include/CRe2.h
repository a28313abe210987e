// Google's RE2 for Swift, which cannot call C++ by itself: an expression, whether it matches, and what is wrong with it.

#pragma once

#include <stdbool.h>
#include <stddef.h>

#ifdef __cplusplus
extern "C" {
#endif

/// Compiles an expression. `memory` bounds the bytes that it and its matching take. Returns NULL without memory; an expression that
/// cannot be used has a problem.
void *_Nullable martlet_re2_new(const char *_Nullable text, size_t length, long memory);
void martlet_re2_free(void *_Nullable expression);

/// What is wrong with the expression, in Kafka's words; NULL if it can be used.
const char *_Nullable martlet_re2_problem(const void *_Nonnull expression);

/// The number of its steps. A text takes at most so many for each byte.
int martlet_re2_size(const void *_Nonnull expression);

/// Whether the whole of `text` matches.
bool martlet_re2_matches(const void *_Nonnull expression, const char *_Nullable text, size_t length);

#ifdef __cplusplus
}
#endif
