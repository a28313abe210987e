// Formats a count with a singular or plural noun.

/// `1 partition`, `3 partitions`.
package func counted(_ number: some BinaryInteger, singular: String, plural: String? = nil) -> String {
    "\(number) \(number == 1 ? singular : plural ?? singular + "s")"
}
