// Human-readable descriptions of record and compression errors, for responses, logs and the CLI.

extension CompressionError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .malformed(let codec, let reason): "the compressed records are not a valid \(codec) stream: \(reason)"
        case .truncated(let codec): "the \(codec) stream of the records is incomplete"
        case .tooLarge(let limit): "the records are larger than the limit of \(limit) bytes"
        case .failed(let codec, let reason): "the \(codec) library failed: \(reason)"
        }
    }
}

extension RecordError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .unknownCompression(let number): "compression type \(number) is unknown"
        case .compression(let error): "\(error)"
        case .malformed(let index, let error): "record \(index) of the batch cannot be decoded: \(error)"
        case .negativeCount(let count): "the batch has a record count of \(count)"
        case .impossibleOffset(let offset): "invalid batch base offset \(offset)"
        case .tooFew(let claimed, let found): "the batch has \(found) records, but its header says \(claimed)"
        case .tooMany(let claimed): "the batch has more than the \(claimed) records declared in its header"
        }
    }
}
