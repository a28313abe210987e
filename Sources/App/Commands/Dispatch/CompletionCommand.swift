// `martlet completion SHELL` prints completion scripts. The scripts call `martlet completion --words` for the
// candidates, so they always match the installed program and the cluster.

import CommandKit
import Reactor

enum CompletionCommand {
    /// Returns the `completion` command, which completes `commands` and itself.
    static func spec(for commands: [CommandSpec]) -> CommandSpec {
        CommandSpec(
            name: "completion", summary: "Print a completion script for a shell.", arguments: "bash|zsh|fish",
            details: """
                The scripts complete commands, options, setting names, and the topics and groups of the cluster
                specified by -b or $MARTLET_BROKERS.
                """,
            options: [OptionSpec("--words", "Print the candidates for the last argument. The scripts use this.")],
            examples: [
                ("source <(martlet completion bash)", "enable completion in this shell"),
                (
                    "martlet completion zsh > ~/.zfunc/_martlet",
                    "install for zsh (~/.zfunc must be in fpath)"
                ),
                (
                    "martlet completion fish > ~/.config/fish/completions/martlet.fish",
                    "install for fish"
                ),
            ],
            isClient: false, run: { try run($0, commands: commands + [spec(for: commands)]) })
    }

    /// With `--words`, prints one candidate per line, optionally followed by a tab and a summary, or the line `:files`
    /// to make the shell complete file names.
    private static func run(_ arguments: Arguments, commands: [CommandSpec]) throws {
        if arguments.has("--words") {
            switch Completion(arguments.positional, of: commands).result() {
            case .files: try TextTable.printText(":files\n")
            case .candidates(let found):
                try TextTable.printText(
                    found.map { $0.summary.isEmpty ? $0.word + "\n" : "\($0.word)\t\($0.summary)\n" }.joined())
            }
            return
        }
        try arguments.requireAtMost(1)
        let shell = try arguments.required(0, name: "the name of the shell (bash, zsh or fish)")
        switch shell {
        case "bash": try TextTable.printText(bash)
        case "zsh": try TextTable.printText(zsh)
        case "fish": try TextTable.printText(fish)
        default: throw UsageError(description: "'\(shell)': expected bash, zsh or fish")
        }
    }

    // Bash splits words at = and :, and replaces only the part after them.
    private static let bash = """
        _martlet() {
          local words=() word glued="" current head line index
          for ((index = 1; index <= COMP_CWORD; index++)); do
            word="${COMP_WORDS[index]}"
            if [[ ${#words[@]} -gt 0 && ( "$word" == [=:] || "$glued" ) ]]; then
              words[${#words[@]}-1]+="$word"
            else
              words+=("$word")
            fi
            if [[ "$word" == [=:] ]]; then glued=1; else glued=""; fi
          done
          current="${words[${#words[@]}-1]}"
          head="${current%"${current##*[=:]}"}"
          COMPREPLY=()
          while IFS= read -r line; do
            if [[ "$line" == ":files" ]]; then
              compopt -o filenames 2>/dev/null
              COMPREPLY=($(compgen -f -- "${current#"$head"}"))
              return
            fi
            line="${line%%$'\\t'*}"
            if [[ "$line" == *= ]]; then compopt -o nospace 2>/dev/null; fi
            COMPREPLY+=("${line#"$head"}")
          done < <("${COMP_WORDS[0]/#\\~/$HOME}" completion --words -- "${words[@]}" 2>/dev/null)
        }
        complete -F _martlet martlet

        """

    private static let zsh = """
        #compdef martlet
        _martlet() {
          local -a found shown open
          local line word
          while IFS= read -r line; do
            if [[ "$line" == ":files" ]]; then _files; return; fi
            word="${line%%$'\\t'*}"
            if [[ "$word" == *= ]]; then open+=("$word"); continue; fi
            found+=("$word")
            shown+=("${line/$'\\t'/  -- }")
          done < <("${words[1]/#\\~/$HOME}" completion --words -- "${(@)words[2,CURRENT]}" 2>/dev/null)
          (( ${#open} )) && compadd -S '' -- "${open[@]}"
          (( ${#found} )) && compadd -l -d shown -- "${found[@]}"
        }
        if [[ "${funcstack[1]}" == _martlet ]]; then _martlet "$@"; else compdef _martlet martlet; fi

        """

    private static let fish = """
        function __martlet_complete
          set -l words (commandline -opc) (commandline -ct)
          set -l found ($words[1] completion --words -- $words[2..] 2>/dev/null)
          if test "$found" = ":files"
            __fish_complete_path (commandline -ct)
          else if test (count $found) -gt 0
            printf '%s\\n' $found
          end
        end
        complete -c martlet -f -a '(__martlet_complete)'

        """
}
