# bash makes each = and : a word of its own. Joins them again, and offers only what follows the last one.
_highwater_with_joined_words() {
    local words=() word is_open='' index current before
    for ((index = 0; index < ${#COMP_WORDS[@]}; index++)); do
        word=${COMP_WORDS[index]}
        if [[ $word == [=:] || ($is_open && $word) ]]; then words[${#words[@]} - 1]+=$word; else words+=("$word"); fi
        if [[ $word == [=:] ]]; then is_open=yes; else is_open=''; fi
        if ((index == COMP_CWORD)); then
            current=$((${#words[@]} - 1))
            before=${words[current]}
            [[ $is_open ]] || before=${before%"$word"}
        fi
    done
    local COMP_WORDS=("${words[@]}") COMP_CWORD=$current
    _clap_complete_highwater "$1" "$before$2"
    COMPREPLY=("${COMPREPLY[@]#"$before"}")
}
