# Cleans up after its owner, the Python module.
#
# Standard input is a pipe from the owner. The owner writes an empty line to ask for the cleanup. If
# the owner dies, even from SIGKILL, the kernel closes the pipe, which has the same effect. The
# script runs in its own process group, so that a signal to the owner's group does not reach it.
#
# The owner sets one of two variables:
#
# GUARDED_DIRECTORY  A directory to remove.
# GUARDED_MARKER     The name of a variable in the environment of the processes to kill. The owner
#                    first writes a line with the ID of their process group.

trap '' HUP INT QUIT TERM
PATH=/usr/bin:/bin:$PATH

if [ -n "$GUARDED_DIRECTORY" ]; then
    # If the owner has died, other guards are still killing the processes that write here.
    read -r _ || sleep 0.2
    rm -rf -- "$GUARDED_DIRECTORY" || { sleep 1; rm -rf -- "$GUARDED_DIRECTORY"; }
    exit
fi

# Prints the IDs of the processes to kill. This needs the /proc of Linux.
#
# Programs such as `timeout` and `setsid` leave the group, and `env -i` removes the marker. The
# search therefore starts with the processes that have either. It adds their children and the members
# of the groups that they lead, until nothing is added. None of them leads the group of the owner.
find_processes() {
    marked=$(grep -lF -- "${GUARDED_MARKER:?}=" /proc/[0-9]*/environ | tr -c 0-9 ' ')
    echo "$marked"
    grep -aH '' /proc/[0-9]*/stat | awk -v marked="$marked" -v first_group="$group" '
        {
            split($0, path, "/")
            id = path[3]
            sub(/.*\) /, "")
            state[id] = $1; parent[id] = $2; group[id] = $3
            if (first_group != "" && $3 == first_group) selected[id]
        }
        END {
            for (i = split(marked, ids, " "); i > 0; i--) selected[ids[i]]
            do {
                added = 0
                for (id in parent) {
                    if (!(id in selected) && (parent[id] in selected || group[id] in selected)) {
                        selected[id]
                        added++
                    }
                }
            } while (added)
            for (id in selected) if (state[id] != "Z") print id
        }'
}

read -r group && [ -n "$group" ] && read -r _

# The search comes first, because a killed process is no longer the parent of its children. It is
# repeated, because a process can start another one in the meantime.
for _ in 1 2 3; do
    set -- $(find_processes)
    [ -z "$group" ] || kill -s KILL -- "-$group"
    group=
    [ $# -gt 0 ] || break
    kill -s KILL "$@"
done
