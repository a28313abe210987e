// Parses the initial SCRAM users for `martlet storage format --add-scram`, using the syntax of `kafka-storage.sh`:
//
//     SCRAM-SHA-256=[name=admin,password=secret,iterations=8192]

import Bytes
import CommandKit
import Commands
import KafkaProtocol
import Security

enum BootstrapUsers {
    static func user(_ text: String) throws -> UserScramCredentialRecord {
        // Errors never quote the input: if the password contains a comma, any field could be part of it.
        func usageError(_ reason: String) -> UsageError {
            UsageError(description: "--add-scram: \(reason); expected SCRAM-SHA-512=[name=NAME,password=PASSWORD]")
        }
        guard let equals = text.firstIndex(of: "="), let mechanism = ScramMechanism(String(text[..<equals])) else {
            throw usageError("unknown or missing mechanism")
        }
        let list = text[text.index(after: equals)...]
        guard list.hasPrefix("["), list.hasSuffix("]") else { throw usageError("the brackets are missing") }
        var values: [String: String] = [:]
        for item in list.dropFirst().dropLast().split(separator: ",") {
            guard let equals = item.firstIndex(of: "=") else {
                throw usageError("a comma-separated field is missing its =")
            }
            // Values may be quoted.
            let value = item[item.index(after: equals)...]
            let isQuoted = value.count > 1 && value.hasPrefix("\"") && value.hasSuffix("\"")
            values[String(item[..<equals])] = String(isQuoted ? value.dropFirst().dropLast() : value)
        }
        guard values.keys.allSatisfy(["name", "password", "iterations"].contains) else {
            throw usageError("only name, password and iterations are supported")
        }
        guard let name = values["name"], !name.isEmpty, let password = values["password"], !password.isEmpty else {
            throw usageError("name or password is missing")
        }
        guard let iterations = values["iterations"].map({ Int($0) }) ?? ScramMechanism.iterationRange.lowerBound,
            ScramMechanism.iterationRange.contains(iterations)
        else { throw usageError("iterations must be from 4096 to 16384") }
        let salt = secureRandomBytes(ScramCredential.saltSize)
        let credential = try ScramCredential(
            mechanism, saltedPassword: try mechanism.saltedPassword(password, salt: salt, iterations: iterations),
            salt: salt, iterations: iterations)
        return UserScramCredentialRecord {
            $0.name = name
            $0.mechanism = mechanism.rawValue
            $0.salt = ByteSlice(salt)
            $0.storedKey = ByteSlice(credential.storedKey)
            $0.serverKey = ByteSlice(credential.serverKey)
            $0.iterations = Int32(clamping: iterations)
        }
    }
}
