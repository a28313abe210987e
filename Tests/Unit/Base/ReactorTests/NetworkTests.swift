import Basics
import Bytes
import CLinux
import Environment
import Glibc
import Reactor
import Synchronization
import TestKit
import Testing

private let loopback = SocketAddress(host: "127.0.0.1", port: 0)

/// Listens and gives each connection to a recorder.
private func serve(
    _ environment: Environment, _ inbox: Inbox<Event>, _ respond: @escaping @Sendable (any Transport, ByteSlice) -> Void
) throws -> any ListeningSocket {
    try environment.network.listen(loopback) { transport in transport.start(Recorder(transport, inbox, respond)) }
}

private func pattern(_ count: Int) -> [UInt8] { (0..<count).map { UInt8(truncatingIfNeeded: $0 &* 31 &+ $0 >> 8) } }

@Suite struct NetworkTests {
    @Test func `echoes over many connections at once`() throws {
        try withEnvironment { environment in
            let server = Inbox<Event>()
            let listener = try serve(environment, server) { $0.send([.bytes($1)]) }
            let done = Inbox<Bool>()
            let payload = pattern(200_000)
            for number in 0..<100 {
                let loop = environment.loops[number % 2]
                loop.post {
                    environment.network.connect(listener.address, on: loop) { result in
                        guard case .success(let transport) = result else { return done.put(false) }
                        let client = Inbox<Event>()
                        var count = 0
                        transport.start(
                            Recorder(transport, client) { transport, bytes in
                                count += bytes.count
                                if count == payload.count {
                                    done.put(client.receivedBytes == payload)
                                    transport.close()
                                }
                            })
                        transport.send([.bytes(ByteSlice(payload))])
                    }
                }
            }
            done.wait { $0.count == 100 }
            #expect(done.values == Array(repeating: true, count: 100))
        }
    }

    @Test func `sent buffers are freed while the rest is still queued`() throws {
        struct Watched: Sendable { weak var memory: Memory? }
        try withEnvironment(loops: 1) { environment in
            let watched = Inbox<Watched>()
            let listener = try serve(environment, Inbox<Event>()) { transport, bytes in
                let memory = Memory(capacity: bytes.count)
                memory.copy(bytes, to: 0)
                watched.put(Watched(memory: memory))
                let rest = ByteSlice([UInt8](repeating: 0, count: 32 << 20))
                transport.send([.bytes(ByteSlice(memory, offset: 0, count: bytes.count)), .bytes(rest)])
            }
            let peer = BlockingSocketClient(port: listener.address.port, receiveBuffer: 4096)
            peer.write([7])
            #expect(peer.read(2) == [7, 0])
            #expect(environment.inside { _ in watched.values.map { $0.memory == nil } } == [true])
        }
    }

    @Test func `deferred connections deliver data both when busy and after being idle`() throws {
        try withEnvironment(loops: 1) { environment in
            let server = Inbox<Event>()
            let listener = try serve(environment, server) { transport, bytes in
                transport.setDeferred(bytes.array.first != 0)
                transport.send([.bytes(bytes)])
            }
            let peers = (0..<600).map { _ in BlockingSocketClient(port: listener.address.port) }
            // The first byte makes a connection deferred. All peers then send in rounds, followed by one peer alone.
            for value in UInt8(1)...20 {
                for peer in peers { peer.write([value]) }
                for peer in peers { #expect(peer.read(1) == [value]) }
            }
            for value in UInt8(1)...20 {
                peers[0].write([value])
                #expect(peers[0].read(1) == [value])
            }
            // Leave deferred mode, enter it again, and then disconnect one peer.
            for peer in peers { peer.write([0]) }
            for peer in peers { #expect(peer.read(1) == [0]) }
            for peer in peers { peer.write([1]) }
            for peer in peers { #expect(peer.read(1) == [1]) }
            peers[0].endSending()
            #expect(server.waitForClose() == .endOfStream)
        }
    }

    /// Covers both batched system calls, where the kernel supports them, and individual calls.
    @Test(arguments: [LinuxCalls() as any SystemCalls, ScriptedCalls()])
    func `concurrent deferred connections are echoed completely and in order`(calls: any SystemCalls) throws {
        try withEnvironment(loops: 1, calls: calls) { environment in
            let server = Inbox<Event>()
            let listener = try environment.network.listen(loopback) { transport in
                let recorder = Recorder(transport, server) { transport, bytes in
                    transport.setDeferred(true)
                    // Copy the bytes because the receive buffer is reused. Send two parts, as if there were two
                    // requests.
                    let copy = ByteSlice(bytes.array)
                    transport.send([.bytes(copy[0..<copy.count / 2])])
                    transport.send([.bytes(copy[copy.count / 2..<copy.count])])
                }
                // Act like a handler that is waiting for the rest of a frame.
                recorder.target = ReceiveTarget(
                    transport.loop.buffers.allocate(capacity: 200), offset: 7, capacity: 100)
                transport.start(recorder)
            }
            let peers = (0..<300).map { _ in BlockingSocketClient(port: listener.address.port) }
            for size in [1, 99, 100, 101, 255, 256, 257, 5000] {
                for (index, peer) in peers.enumerated() { peer.write([UInt8(index & 127)] + pattern(size)) }
                for (index, peer) in peers.enumerated() {
                    #expect(peer.read(size + 1) == [UInt8(index & 127)] + pattern(size))
                }
            }
            peers[0].reset()
            peers[1].endSending()
            withExtendedLifetime(peers) {
                #expect(server.wait { events in events.count { if case .closed = $0 { true } else { false } } == 2 })
            }
            // EOF arrives with the last bytes: either a few, or a full batched read.
            let sizes = [10, 256]
            for (index, peer) in peers[2...].enumerated() {
                peer.write(pattern(sizes[index % 2]))
                peer.endSending()
            }
            for (index, peer) in peers[2...].enumerated() {
                #expect(peer.read(sizes[index % 2]) == pattern(sizes[index % 2]))
            }
            #expect(server.wait { $0.count { $0 == .closed(.endOfStream) } == peers.count - 1 })
        }
    }

    @Test(arguments: [LinuxCalls() as any SystemCalls, ScriptedCalls()])
    func `paused deferred connections lose neither data nor EOF`(calls: any SystemCalls) throws {
        try withEnvironment(loops: 1, calls: calls) { environment in
            let server = Inbox<Event>()
            let listener = try serve(environment, server) { transport, bytes in
                transport.setDeferred(true)
                transport.send([.bytes(ByteSlice(bytes.array))])
                transport.setReading(false)
                let loop = transport.loop
                _ = loop.schedule(at: loop.now + .microseconds(Int64(bytes.count) * 100)) { transport.setReading(true) }
            }
            let peers = (0..<200).map { _ in BlockingSocketClient(port: listener.address.port) }
            for size in 1...40 { for peer in peers { peer.write(pattern(size)) } }
            for peer in peers { peer.endSending() }
            let all = (1...40).flatMap { pattern($0) }
            for peer in peers { #expect(peer.read(all.count) == all) }
            withExtendedLifetime(peers) {
                #expect(server.wait { $0.count { $0 == .closed(.endOfStream) } == peers.count })
            }
        }
    }

    @Test func `closing an outgoing connection discards data that the peer has not read`() throws {
        try withEnvironment(loops: 1) { environment in
            let server = Inbox<Event>()
            let listener = try environment.network.listen(loopback) { transport in
                transport.setReading(false)
                transport.start(Recorder(transport, server))
            }
            environment.loops[0].post {
                environment.network.connect(listener.address, on: environment.loops[0]) { result in
                    guard case .success(let transport) = result else { return server.put(.closed(.closedHere)) }
                    transport.start(Recorder(transport, Inbox<Event>()))
                    transport.send([.bytes(ByteSlice(pattern(100_000)))])
                    transport.close()
                }
            }
            // Otherwise the peer could read the stale data after data from a newer connection.
            guard case .failed = server.waitForClose() else { return #expect(Bool(false), "\(server.values)") }
        }
    }

    @Test func `serves two thousand connections, spread evenly over the loops`() throws {
        try withEnvironment { environment in
            let server = Inbox<Event>()
            let places = Inbox<Int>()
            let listener = try environment.network.listen(loopback) { transport in
                places.put(transport.loop.index)
                transport.start(Recorder(transport, server) { $0.send([.bytes($1)]) })
            }
            let peers = (0..<2000).map { _ in BlockingSocketClient(port: listener.address.port) }
            for peer in peers { peer.write([1, 2, 3]) }
            for peer in peers { #expect(peer.read(3) == [1, 2, 3]) }
            #expect(places.values.filter { $0 == 0 }.count == 1000)
        }
    }

    @Test func `reports both addresses and the ephemeral port`() throws {
        try withEnvironment { environment in
            let inbox = Inbox<[SocketAddress]>()
            let listener = try environment.network.listen(SocketAddress(host: "", port: 0)) {
                inbox.put([$0.localAddress, $0.remoteAddress])
            }
            let peer = BlockingSocketClient(port: listener.address.port)
            let addresses = inbox.first() ?? []
            #expect(listener.address.port != 0)
            #expect(addresses.map(\.host) == ["127.0.0.1", "127.0.0.1"])
            #expect(addresses.first?.port == listener.address.port)
            withExtendedLifetime(peer) {}
        }
    }

    @Test func `the end of the peer's stream closes after all bytes were delivered`() throws {
        try withEnvironment { environment in
            let server = Inbox<Event>()
            let listener = try serve(environment, server) { _, _ in }
            let peer = BlockingSocketClient(port: listener.address.port)
            peer.write(pattern(100_000))
            peer.endSending()
            #expect(server.waitForClose() == .endOfStream)
            #expect(server.receivedBytes == pattern(100_000))
        }
    }

    @Test func `a connection reset is reported even while reading is paused`() throws {
        try withEnvironment { environment in
            for pauses in [false, true] {
                let server = Inbox<Event>()
                let listener = try serve(environment, server) { transport, _ in
                    if pauses { transport.setReading(false) }
                }
                let peer = BlockingSocketClient(port: listener.address.port)
                peer.write([1])
                server.wait { !$0.isEmpty }
                peer.reset()
                guard case .failed(let error) = server.waitForClose() else {
                    Issue.record("closed for another reason")
                    continue
                }
                #expect(error.kind == .reset)
            }
        }
    }

    @Test func `paused reading delivers nothing until resumed`() throws {
        try withEnvironment { environment in
            let server = Inbox<Event>()
            let kept = Inbox<Confined<any Transport>>()
            let listener = try serve(environment, server) { transport, _ in
                if kept.values.isEmpty {
                    transport.setReading(false)
                    kept.put(Confined(transport, to: transport.loop))
                }
            }
            let peer = BlockingSocketClient(port: listener.address.port)
            peer.write([1])
            let transport = try #require(kept.first())
            peer.write([2])
            for _ in 0..<50 { _ = environment.inside(0) { _ in } }
            #expect(server.receivedBytes == [1])
            let loop = transport.confinement as? any EventLoop
            loop?.post { transport.value.setReading(true) }
            server.wait { $0.count == 2 }
            #expect(server.receivedBytes == [1, 2])
        }
    }

    @Test func `sends what is queued before it closes`() throws {
        try withEnvironment { environment in
            let server = Inbox<Event>()
            let answer = pattern(3_000_000)
            let listener = try serve(environment, server) { transport, _ in
                transport.send([.bytes(ByteSlice(answer))])
                transport.closeAfterSending()
                transport.send([.bytes(ByteSlice([9]))])
            }
            let peer = BlockingSocketClient(port: listener.address.port)
            peer.write([1])
            #expect(peer.read(answer.count + 1) == answer)
            #expect(server.waitForClose() == .closedHere)
        }
    }

    @Test func `sends file regions interleaved with bytes`() throws {
        try withDirectory { directory in
            try withEnvironment { environment in
                let content = pattern(1_500_000)
                let file = try environment.fileSystem.open("\(directory)/f", mode: .create)
                try file.write([ByteSlice(content)], at: 0)
                let server = Inbox<Event>()
                let listener = try serve(environment, server) { transport, _ in
                    transport.send([
                        .bytes(ByteSlice([1, 2])), .file(FileRegion(source: file, position: 7, count: 1_000_000)),
                        .bytes(.empty), .bytes(ByteSlice([3])), .file(FileRegion(source: file, position: 0, count: 1)),
                    ])
                }
                let peer = BlockingSocketClient(port: listener.address.port)
                peer.write([1])
                let expected = [1, 2] + content[7..<1_000_007] + [3, content[0]]
                #expect(peer.read(expected.count) == expected)
            }
        }
    }

    @Test func `receives into the handler's buffer`() throws {
        try withEnvironment { environment in
            let inbox = Inbox<Event>()
            let inPlace = Inbox<Bool>()
            let listener = try environment.network.listen(loopback) { transport in
                let block = Memory(capacity: 1000)
                let recorder = Recorder(transport, inbox) { _, bytes in
                    inPlace.put(bytes.memory === block && bytes.offset == 100 && bytes.count <= 50)
                }
                recorder.target = ReceiveTarget(block, offset: 100, capacity: 50)
                transport.start(recorder)
            }
            let peer = BlockingSocketClient(port: listener.address.port)
            peer.write(pattern(500))
            peer.endSending()
            #expect(inbox.waitForClose() == .endOfStream)
            #expect(inbox.receivedBytes == pattern(500))
            #expect(inPlace.values.count >= 10 && inPlace.values.allSatisfy { $0 })
        }
    }

    @Test func `slices that are held are not overwritten by later bytes`() throws {
        try withEnvironment(loops: 1) { environment in
            let server = Inbox<Event>()
            let held = Mutex<[ByteSlice]>([])
            let listener = try serve(environment, server) { transport, bytes in
                held.withLock { $0.append(bytes) }
                transport.send([.bytes(ByteSlice([1]))])
            }
            let peer = BlockingSocketClient(port: listener.address.port)
            for number in 0..<300 {
                peer.write([UInt8](repeating: UInt8(truncatingIfNeeded: number), count: 1000))
                while held.withLock({ $0.reduce(0) { $0 + $1.count } }) < (number + 1) * 1000 { _ = peer.read(1) }
            }
            let all = held.withLock { $0.flatMap(\.array) }
            #expect(all == (0..<300_000).map { UInt8(truncatingIfNeeded: $0 / 1000) })
            let blocks = Set(held.withLock { $0.map { ObjectIdentifier($0.memory) } })
            #expect(blocks.count <= 4, "requests share blocks")
        }
    }

    @Test func `a failed connect reports its reason asynchronously`() throws {
        try withEnvironment { environment in
            let unused = try environment.network.listen(loopback) { _ in }
            unused.close()
            let port = unused.address.port
            let outcomes = Inbox<NetworkError.Kind?>()
            let loop = environment.loops[0]
            for (index, host) in ["127.0.0.1", "localhost", "no-such-host.invalid"].enumerated() {
                loop.post {
                    var isReturned = false
                    environment.network.connect(SocketAddress(host: host, port: port), on: loop) { result in
                        guard isReturned, case .failure(let error) = result else { return outcomes.put(nil) }
                        outcomes.put(error.kind)
                    }
                    isReturned = true
                }
                outcomes.wait { $0.count == index + 1 }
            }
            #expect(outcomes.values.prefix(2) == [.refused, .refused])
            #expect(outcomes.values.last.map { $0 == .unknownHost || $0 == .other } == true)
        }
    }

    @Test func `a listener's port can be reused only after it is closed`() throws {
        try withEnvironment { environment in
            let first = try environment.network.listen(loopback) { _ in }
            #expect(throws: NetworkError(.addressInUse, operation: "listen", errno: EADDRINUSE)) {
                try environment.network.listen(first.address) { _ in }
            }
            first.close()
            let second = try environment.network.listen(first.address) { _ in }
            #expect(second.address == first.address)
        }
    }

    @Test func `stopping closes every connection and notifies its handler`() throws {
        let server = Inbox<Event>()
        var peers: [BlockingSocketClient] = []
        try withEnvironment { environment in
            let listener = try serve(environment, server) { _, _ in }
            peers = (0..<20).map { _ in BlockingSocketClient(port: listener.address.port) }
            for peer in peers { peer.write([1]) }
            server.wait { $0.count == 20 }
        }
        #expect(server.values.filter { $0 == .closed(.closedHere) }.count == 20)
        for peer in peers { #expect(peer.read(1) == []) }
    }
}
