# bash completion of dozor: commands, subcommands and options are those that `dozor --help` and `dozor COMMAND --help` show.
_dozor() {
  local word="${COMP_WORDS[COMP_CWORD]}" command="${COMP_WORDS[1]}" words=""
  COMPREPLY=()
  if [ "$COMP_CWORD" -eq 1 ]; then
    words="$("${COMP_WORDS[0]}" --help 2>/dev/null | sed -nE 's/^  dozor ([a-z][a-z-]*|--[a-z]+) .*/\1/p; s/^  dozor (--[a-z]+)$/\1/p')"
  elif [[ "$word" == -* ]]; then
    words="$("${COMP_WORDS[0]}" "$command" --help 2>/dev/null | sed -nE 's/^  (-[a-z-]+).*/\1/p')"
  elif [ "$COMP_CWORD" -eq 2 ] && [[ "$command" == state || "$command" == queue || "$command" == workflows ]]; then
    words="$("${COMP_WORDS[0]}" "$command" --help 2>/dev/null | sed -nE "s/^  $command ([a-z]+).*/\1/p" | uniq)"
  fi
  if [ -n "$words" ]; then
    mapfile -t COMPREPLY < <(compgen -W "$words" -- "$word")
  else
    compopt -o filenames 2>/dev/null
    mapfile -t COMPREPLY < <(compgen -f -- "$word")
  fi
}
complete -F _dozor dozor
