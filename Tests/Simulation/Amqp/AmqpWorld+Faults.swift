// What goes wrong in a world of AMQP. Each fault strikes while messages are under way, and lasts for a moment, for longer than a session, or
// for longer than brokers wait for each other. Then all replicas get in sync again, so that a loss of power costs no records.

extension AmqpWorld {
    private static let second: Int64 = 1_000_000_000

    func breakSomething() {
        let leader = cluster.leader(of: "queue.\(AmqpWorld.queues[world.number(in: 0...1)])") ?? anyBroker()
        let victim = world.chance(60) ? leader : anyBroker()
        let seconds = Int64(world.chance(50) ? world.number(in: 1...4) : world.chance(60) ? 13 : 36)
        hurry()
        switch world.number(in: 0...11) {
        case 0, 1: restart(victim, after: min(seconds, 13)) { $0.kill(power: false) }
        case 2: restart(victim, after: max(min(seconds, 13), 8)) { $0.kill(power: true) }
        case 3: restart(victim, after: min(seconds, 13)) { $0.stop() }
        case 4: restart(cluster.machines[0], after: min(seconds, 13)) { $0.kill(power: false) }
        case 5: breakConnections(of: victim)
        default:
            hinder(victim, for: seconds * AmqpWorld.second)
            world.pass(seconds: seconds)
            // What the leader could not store or say meanwhile goes with it.
            if world.chance(40) { restart(leader, after: 2) { $0.kill(power: false) } }
        }
        let isWell = world.repeated { cluster.machines.allSatisfy(\.hasStarted) && cluster.isInSync }
        if !isWell { oracle.violate("the cluster does not recover") }
    }

    /// Has messages published, and lets them get some of their way.
    private func hurry() {
        for publisher in publishers { publisher.hurry() }
        var isTime = false
        world.after(world.delay(upTo: 30_000)) { isTime = true }
        _ = world.run(seconds: 1) { isTime }
    }

    private func restart(_ machine: Machine, after seconds: Int64, _ end: (Machine) -> Void) {
        oracle.trouble(machine, for: seconds * AmqpWorld.second)
        end(machine)
        world.pass(seconds: seconds)
        world.addTrace("START \(machine.name)")
        machine.start()
    }

    /// What is on its way is lost, again and again. That is no trouble: brokers connect anew.
    private func breakConnections(of victim: Machine) {
        world.addTrace("BREAK connections")
        for _ in 0..<8 {
            cluster.internet.cut(victim.life)
            hurry()
        }
        cluster.internet.breakChance = 1
        world.pass(seconds: 3)
        cluster.internet.breakChance = 0
    }

    private func hinder(_ victim: Machine, for duration: Int64) {
        oracle.trouble(victim, for: duration)
        let others = cluster.machines.filter { $0 !== victim }
        let what: String
        switch world.number(in: 0...6) {
        case 0: (what, victim.life.stalledUntil) = ("stands still", world.now + duration)
        case 1:
            what = "is slow"
            cluster.internet.slow(victim.name, by: world.number(in: 10_000...1_000_000), for: duration)
        case 2, 3:
            what = "is cut off"
            cluster.separate(victim, from: others, for: duration)
        case 4:
            what = "does not reach the controller"
            cluster.separate(victim, from: [others[0]], for: duration)
        default:
            let other = others[world.number(in: 1...2)]
            what = "is not heard by \(other.name)"
            oracle.trouble(other, for: duration)
            cluster.internet.close(from: victim.name, to: other.name, for: duration)
        }
        world.addTrace("FAULT \(victim.name) \(what) for \(duration / 1_000_000) ms")
    }
}
