// swift-tools-version: 6.3
import PackageDescription

// Every target is compiled alike: Swift 6 mode, warnings are errors, strict memory safety.
let settings: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .strictMemorySafety(),
    .treatAllWarnings(as: .error),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
]

/// The rooms, each with what it imports. A room may import what these import, too, but for modules in C. `Tests/TidyTests` holds the
/// sources against these lines, and `Docs/architecture.md` says what lives in each room.
let rooms: [String: [String]] = [
    "Basics": [],
    "Bytes": ["Basics", "CLinux"],
    "Environment": ["Bytes"],
    "WireProtocol": ["Bytes"],
    "Configuration": ["Basics"],
    "Records": ["Bytes", "CZlib", "CLZ4", "CZstd", "CSnappy"],
    "Log": ["Records", "Environment"],
    "Raft": ["Basics"],
    "Balance": ["Basics"],
    "Access": ["WireProtocol"],
    "ClusterImage": ["Access", "Configuration"],
    "Authorization": ["ClusterImage", "Environment"],
    "Quotas": ["ClusterImage"],
    "Controller": ["ClusterImage", "Balance"],
    "Replication": ["Log"],
    "Coordination": ["Records"],
    "Patterns": ["CRe2", "CPcre2"],
    "Groups": ["Coordination", "ClusterImage", "Patterns", "CXxHash"],
    "Transactions": ["Coordination", "WireProtocol"],
    "Web": ["Bytes", "CCurl"],
    "Security": ["WireProtocol", "Environment", "Web", "COpenSsl"],
    "Channel": ["WireProtocol", "Environment"],
    "Telemetry": ["ClusterImage", "Records", "Patterns", "Environment"],
    "Reactor": ["Environment", "CLinux", "CRevision"],
    "Http": ["Reactor", "CEvent"],
    "S3": ["Reactor", "Web", "Configuration", "COpenSsl"],
    "Client": ["Access", "Balance", "Channel", "Records"],
    "MartletClient": ["Client", "Reactor", "Security"],
    "Peers": ["Channel", "ClusterImage"],
    "Metadata": ["Authorization", "Controller", "Quotas", "Raft", "Peers", "Log", "Security"],
    "Replicas": ["Metadata", "Replication"],
    "Monitoring": ["Replicas", "Groups"],
    "Operations": ["Replicas"],
    "Coordinators": ["Operations", "Groups", "Transactions"],
    "Shares": ["Coordinators", "Monitoring"],
    "Delays": ["Operations", "Monitoring"],
    "Tiering": ["Operations", "Monitoring"],
    "Listeners": ["Monitoring"],
    "Serving": ["Listeners", "Shares", "Delays", "Tiering", "Telemetry"],
    "Amqp": ["Listeners", "Shares", "Delays"],
    "Administration": ["Serving", "Amqp"],
    "Broker": ["Administration"],
    "Console": ["Client", "Http", "Security", "Configuration"],
    "Admin": ["Broker", "Console"],
    "Commands": ["Client", "Log", "Http", "Security", "Configuration"],
    "martlet": ["Admin", "Commands", "S3"],
]

/// The modules `names` with all rooms below them. SwiftPM compiles a module anew only for a change of one that it names.
func dependencies(_ names: [String]) -> [Target.Dependency] {
    var (found, open) = (Set<String>(), names)
    while let name = open.popLast() {
        if found.insert(name).inserted { open += rooms[name] ?? [] }
    }
    return found.sorted().map { Target.Dependency.target(name: $0) }
}

/// What no record passes on its way. `make run` does not optimize it, so that the first build takes half the time.
let quickRooms: Set<String> = [
    "Access", "Admin", "Administration", "Amqp", "Authorization", "Broker", "Client", "ClusterImage", "Commands", "Configuration",
    "Console", "Controller", "Coordination", "Coordinators", "Delays", "Groups", "Http", "MartletClient", "Metadata", "Monitoring",
    "Balance", "Peers", "Quotas", "Raft", "S3", "Shares", "Telemetry", "Tiering", "Transactions", "Web", "martlet",
]
let isQuick = Context.environment["MARTLET_QUICK"] != nil

func settings(of room: String) -> [SwiftSetting] {
    isQuick && quickRooms.contains(room) ? settings + [.unsafeFlags(["-Onone"])] : settings
}

/// `make build` links Swift's runtime into the program. Programs for tests go without, since the test library needs the
/// shared one. The build id is the name under which a debugger finds the symbols of a stripped program. The functions that every
/// broker runs lie next to each other, so that it has less of the program in memory.
let runtime: [LinkerSetting] = {
    guard Context.environment["STATIC_RUNTIME"] != nil else { return [] }
    let folder = "\(Context.packageDirectory)/Tools/Package"
    let options = ["--build-id=sha1", "-z", "now", "--section-ordering-file=\(Context.packageDirectory)/.build/link-order"]
    let isShared = Context.environment["SHARED_LIBRARIES"] != nil
    let ofGcc: [String] = isShared ? [] : ["-L\(folder)/linker", "-Xclang-linker", "-static-libgcc"]
    let ofLinker: [String] = options.flatMap { ["-Xlinker", $0] }
    return [.unsafeFlags(["-static-stdlib", "-use-ld=gold"]), .unsafeFlags(ofGcc + ofLinker)]
}()

/// Libraries of Debian. The program has their archives in it, so that it needs none of them on its machine. With SHARED_LIBRARIES it
/// uses those of the system, which get security updates: so is the program of the Debian package linked.
func debianLibraries(_ names: [String]) -> [LinkerSetting] {
    let isShared = Context.environment["SHARED_LIBRARIES"] != nil
    return names.map { .linkedLibrary(isShared ? $0 : ":lib\($0).a") }
}

/// For the protocol generator and the code of tests, which take longer to optimize than to run. Only the Makefile asks for it, since a
/// package with unsafe flags cannot be a dependency.
let buildsToolsFast = Context.environment["UNOPTIMIZED_TOOLS"] != nil
let unoptimized: [SwiftSetting] = buildsToolsFast ? settings + [.unsafeFlags(["-Onone"])] : settings
/// Tests also go without debug information: an expectation names its own line.
let ofTests: [SwiftSetting] = buildsToolsFast ? unoptimized + [.unsafeFlags(["-Xfrontend", "-gnone"])] : settings

// The targets are made by functions with plain types, in several lists: one long literal takes the compiler a quarter of a minute.

func room(_ name: String) -> Target {
    let (imports, settings) = (dependencies(rooms[name] ?? []), settings(of: name))
    guard name != "martlet" else {
        return Target.executableTarget(name: name, dependencies: imports, swiftSettings: settings, linkerSettings: runtime)
    }
    let target = Target.target(name: name, dependencies: imports, swiftSettings: settings)
    switch name {
    case "WireProtocol": target.plugins = [.plugin(name: "GenerateProtocol")]
    case "Records":
        target.linkerSettings = debianLibraries(["z", "lz4", "zstd", "snappy"]) + [LinkerSetting.linkedLibrary("stdc++")]
    case "Groups": target.linkerSettings = debianLibraries(["xxhash"])
    case "Http": target.linkerSettings = debianLibraries(["event_extra", "event_core"])
    case "Patterns": target.linkerSettings = debianLibraries(["pcre2-8"])
    case "Console": target.resources = ["console.css", "console.js", "icon.svg"].map { Resource.embedInCode("Assets/\($0)") }
    default: break
    }
    return target
}

func library(_ name: String, apt package: String) -> Target {
    Target.systemLibrary(name: name, path: "Sources/\(name)", providers: [.apt([package])])
}

func program(_ name: String, _ imports: [String], path: String) -> Target {
    Target.executableTarget(name: name, dependencies: dependencies(imports), path: path, swiftSettings: settings)
}

/// A module that tests use.
func support(_ name: String, _ imports: [String], path: String, exclude: [String] = []) -> Target {
    Target.target(name: name, dependencies: dependencies(imports), path: path, exclude: exclude, swiftSettings: settings)
}

/// `program`: the tests start it.
func tests(_ name: String, _ imports: [String], program: String? = nil, exclude: [String] = []) -> Target {
    let target = Target.testTarget(name: name, dependencies: dependencies(imports), exclude: exclude, swiftSettings: ofTests)
    if let program { target.dependencies.append(.target(name: program)) }
    return target
}

let revision: [CSetting] = [
    .define("MARTLET_REVISION", to: "\"\(Context.environment["REVISION"] ?? "")\""),
    .define("MARTLET_QUICK", to: isQuick ? "1" : "0"),
]

let modulesInC: [Target] = [
    Target.target(name: "CLinux", cSettings: [.define("_GNU_SOURCE")]),
    Target.target(name: "CRevision", cSettings: revision),
    Target.target(name: "COpenSsl", linkerSettings: [.linkedLibrary("dl")]),
    Target.target(name: "CCurl", linkerSettings: [.linkedLibrary("dl")]),
    // An archive finds what it needs only behind itself, and SwiftPM names each library once.
    Target.target(name: "CRe2", linkerSettings: debianLibraries(["re2", "stdc++"])),
    library("CZlib", apt: "zlib1g-dev"),
    library("CLZ4", apt: "liblz4-dev"),
    library("CZstd", apt: "libzstd-dev"),
    library("CSnappy", apt: "libsnappy-dev"),
    library("CEvent", apt: "libevent-dev"),
    library("CXxHash", apt: "libxxhash-dev"),
    library("CPcre2", apt: "libpcre2-dev"),
]

let tools: [Target] = [
    Target.target(name: "ProtocolSchema", path: "Tools/ProtocolSchema", swiftSettings: unoptimized),
    Target.executableTarget(
        name: "ProtocolGenerator", dependencies: ["ProtocolSchema"], path: "Tools/ProtocolGenerator", swiftSettings: unoptimized),
    Target.plugin(
        name: "GenerateProtocol", capability: .buildTool(), dependencies: ["ProtocolGenerator"], path: "Tools/GenerateProtocol"),
    program("ProduceConsume", ["MartletClient"], path: "Tools/Examples/ProduceConsume"),
    program("simulate", ["Simulation"], path: "Tools/Simulate"),
    program("compaction-bench", ["Log", "Reactor"], path: "Tools/CompactionBench"),
]

let testTargets: [Target] = [
    support("Simulation", ["Broker", "Client"], path: "Tests/Simulation"),
    support("TestKit", ["Reactor"], path: "Tests/Kit"),
    support("RunningProgram", [], path: "Tests/RunningProgram"),
    support("RecordedData", ["RunningProgram"], path: "Tests/Recorded", exclude: ["README.md", "recorded.tar.zst", "unpack"]),
    tests("AccessTests", ["Access"]),
    tests("AdminTests", ["Admin"]),
    tests("AmqpTests", ["Amqp"]),
    tests("BalanceTests", ["Balance"]),
    tests("BasicsTests", ["Basics"]),
    tests("BrokerTests", ["Broker", "Reactor", "RecordedData", "TestKit"]),
    tests("BytesTests", ["Bytes"]),
    tests("ClientTests", ["Client"]),
    tests("ClusterImageTests", ["ClusterImage", "Log", "Reactor", "RecordedData"]),
    tests("CommandTests", ["RunningProgram"], program: "martlet"),
    tests("ConfigurationTests", ["Configuration", "RecordedData"]),
    tests("ConsoleTests", ["Console"]),
    tests("ControllerTests", ["Controller", "TestKit"], exclude: ["Transcripts"]),
    tests("CoordinationTests", ["Coordination"]),
    tests("DelaysTests", ["Delays"]),
    tests("EnvironmentTests", ["Environment"]),
    tests("GroupsTests", ["Groups", "RecordedData", "TestKit"], exclude: ["Transcripts"]),
    tests("LogTests", ["Log", "Reactor", "RecordedData", "TestKit"]),
    tests("MartletClientTests", ["MartletClient", "RunningProgram"], program: "martlet"),
    tests("MetadataTests", ["Metadata", "Reactor"]),
    tests("QuotasTests", ["Quotas"]),
    tests("RaftTests", ["Raft", "TestKit"], exclude: ["Transcripts"]),
    tests("ReactorTests", ["Reactor", "TestKit"]),
    tests("RecordsTests", ["Records"]),
    tests("ReplicationTests", ["Replication", "Reactor", "TestKit"]),
    tests("S3Tests", ["S3"]),
    tests("SecurityTests", ["Security"]),
    tests("SharesTests", ["Shares", "Log", "RecordedData"]),
    tests("SimulationTests", ["Simulation", "Basics"], program: "simulate"),
    tests("TelemetryTests", ["Telemetry", "RecordedData"]),
    tests("TidyTests", []),
    tests("TransactionsTests", ["Transactions", "Log", "RecordedData"]),
    tests("WireProtocolTests", ["WireProtocol", "ProtocolSchema", "RecordedData"], exclude: ["Peers"]),
]

let products: [Product] = [
    Product.executable(name: "martlet", targets: ["martlet"]), Product.library(name: "MartletClient", targets: ["MartletClient"]),
]
let targets: [Target] = Array([modulesInC, rooms.keys.sorted().map(room), tools, testTargets].joined())
let package = Package(name: "martlet", products: products, targets: targets)
