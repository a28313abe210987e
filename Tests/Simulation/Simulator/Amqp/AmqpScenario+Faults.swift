// Fault injection for `AmqpScenario`. Each fault hits while messages are in flight, and is either brief, longer than a
// broker session, or longer than the inter-broker timeout. All replicas then rejoin the ISR, so that a later power loss
// loses no records.

extension AmqpScenario {
    private static let second: Int64 = 1_000_000_000

    func injectFault() {
        let leader = cluster.leader(of: "queue.\(AmqpScenario.queues[simulator.number(in: 0...1)])") ?? anyBroker()
        let victim = simulator.chance(60) ? leader : anyBroker()
        let seconds = Int64(simulator.chance(50) ? simulator.number(in: 1...4) : simulator.chance(60) ? 13 : 36)
        startPublishes()
        switch simulator.number(in: 0...11) {
        case 6... where !isReplicated && simulator.chance(60): losePowerBeforeSync(of: leader)
        case 0, 1: restart(victim, after: min(seconds, 13)) { $0.kill(power: false) }
        case 2: restart(victim, after: max(min(seconds, 13), 8)) { $0.kill(power: true) }
        case 3: restart(victim, after: min(seconds, 13)) { $0.stop() }
        case 4: restart(cluster.machines[0], after: min(seconds, 13)) { $0.kill(power: false) }
        case 5: breakConnections(of: victim)
        default:
            impair(victim, for: seconds * AmqpScenario.second)
            simulator.pass(seconds: seconds)
            // Killing the leader loses whatever it could not persist or send during the fault.
            if simulator.chance(40) { restart(leader, after: 2) { $0.kill(power: false) } }
        }
        let isHealthy = simulator.eventually { cluster.machines.allSatisfy(\.hasStarted) && cluster.isInSync }
        if !isHealthy { oracle.recordViolation("the cluster does not recover") }
    }

    /// Triggers publishes and runs until they are in flight.
    private func startPublishes() {
        for publisher in publishers { publisher.publishSoon() }
        simulator.pass(upToMicroseconds: 30_000)
    }

    private func restart(_ machine: Machine, after seconds: Int64, end: (Machine) -> Void) {
        oracle.markImpaired(machine, for: seconds * AmqpScenario.second)
        end(machine)
        simulator.pass(seconds: seconds)
        simulator.addTrace("START \(machine.name)")
        machine.start()
    }

    /// Slows the disk, so that consumers receive and acknowledge messages that the power loss then removes.
    private func losePowerBeforeSync(of leader: Machine) {
        oracle.markImpaired(leader, for: AmqpScenario.second)
        leader.lifetime.maxPoolDelay = 1_000_000
        for _ in 0..<10 { startPublishes() }
        restart(leader, after: 8) { $0.kill(power: true) }
    }

    /// Repeatedly drops connections and their in-flight data. Brokers reconnect, so the oracle does not treat them as
    /// impaired.
    private func breakConnections(of victim: Machine) {
        simulator.addTrace("BREAK connections")
        for _ in 0..<8 {
            cluster.internet.dropConnections(victim.lifetime)
            startPublishes()
        }
        cluster.internet.breakChance = 1
        simulator.pass(seconds: 3)
        cluster.internet.breakChance = 0
    }

    private func impair(_ victim: Machine, for duration: Int64) {
        oracle.markImpaired(victim, for: duration)
        let others = cluster.machines.filter { $0 !== victim }
        let what: String
        switch simulator.number(in: 0...6) {
        case 0:
            what = "stands still"
            victim.lifetime.stalledUntil = simulator.now + duration
        case 1:
            what = "is slow"
            cluster.internet.slow(victim.name, by: simulator.number(in: 10_000...1_000_000), for: duration)
        case 2, 3:
            what = "is cut off"
            cluster.separate(victim, from: others, for: duration)
        case 4:
            what = "does not reach the controller"
            cluster.separate(victim, from: [others[0]], for: duration)
        default:
            let other = others[simulator.number(in: 1...2)]
            what = "is not heard by \(other.name)"
            oracle.markImpaired(other, for: duration)
            cluster.internet.close(from: victim.name, to: other.name, for: duration)
        }
        simulator.addTrace("FAULT \(victim.name) \(what) for \(duration / 1_000_000) ms")
    }
}
