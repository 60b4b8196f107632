#!/bin/bash
# Checks that the scripts in docs/guides/several-machines.md produce byte-identical tables to a run on
# one machine, even if machines fail partway.
#
# The test uses a real Slurm, or GNU Parallel and an SSH server. Each machine is a PID namespace,
# which can be killed instantly, as in a power failure. The test starts no shard itself and uses no
# external network.
#
# Run it with `cargo xtask slurm parallel`. It needs root and takes several minutes.
set -eu
if [ $$ != 1 ]; then
    [ "$(id -u)" = 0 ] || { echo "only root can start these machines"; exit 77; }
    exec unshare --net --pid --fork --kill-child --mount-proc bash "$0" "$1"
fi
root=$PWD
ip link set lo up
ip address add 10.0.0.1 dev lo
ip address add 10.0.0.2 dev lo
mount -t tmpfs none /mnt
cd /mnt
export PATH="$root/target/release:$PATH"

cp "$root/sim-cli/tests/base.toml" .
longer='replications = 8\nset.duration = "300s"'
sed "s/^replications.*/$longer/" "$root/sim-cli/tests/sweep.toml" > my-sweep.toml
lbsim sweep my-sweep.toml --out whole --quiet

# Prints the script from a section of docs/guides/several-machines.md.
script() {
    awk -v name="$1" '/^##+ / { here = $2 == name } /^```/ { code = !code; next } here && code' "$root/docs/guides/several-machines.md"
}
machine() { exec unshare --pid --fork --kill-child --mount-proc "$@"; }
wait_for() { until eval "$1"; do sleep 0.1; done; }
finished() { cat out/my-sweep/journal/* 2> /dev/null | sort; }
# Waits until the given number of runs have finished, then injects a failure.
after() {
    wait_for "[ \"\$(finished | wc -l)\" -ge $1 ]"
    echo "after $1 of 48 runs: ${*:2}"
    "${@:2}"
    finished >> kept
}

# Pauses a shard that is simulating, and so has a handler for signal 15, TERM. Fails if there is none.
pause_shard() {
    local id handled
    id=$(pgrep --newest --exact lbsim) && handled=$(awk '/^SigCgt/ { print $2 }' "/proc/$id/status") &&
        ((0x$handled >> 14 & 1)) && kill -STOP "$id"
}

run_slurm() {
    export SLURM_CONF=$PWD/slurm.conf
    head -c 1024 /dev/urandom > munge.key
    chmod 600 munge.key
    munged --force --socket="$PWD/munge" --key-file="$PWD/munge.key" --log-file="$PWD/munged.log" \
        --pid-file="$PWD/munged.pid" --seed-file="$PWD/munge.seed"
    # Short timeouts let the controller detect a failed node in seconds instead of five minutes.
    # `cred_expire` is how long a requeued task must wait (two minutes by default).
    cat > slurm.conf <<END
ClusterName=lbsim
SlurmctldHost=localhost(127.0.0.1)
SlurmUser=root
AuthInfo=socket=$PWD/munge,cred_expire=5
StateSaveLocation=$PWD/state
SlurmctldPidFile=$PWD/slurmctld.pid
SlurmdSpoolDir=$PWD/spool-%n
SlurmdPidFile=$PWD/slurmd-%n.pid
ProctrackType=proctrack/linuxproc
SlurmdTimeout=6
SlurmdParameters=config_overrides
SchedulerParameters=batch_sched_delay=0,sched_interval=2
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
NodeName=n0 NodeHostname=localhost NodeAddr=10.0.0.1 CPUs=2 RealMemory=4000
NodeName=n1 NodeHostname=localhost NodeAddr=10.0.0.2 Port=7000 CPUs=2 RealMemory=4000
PartitionName=main Nodes=ALL Default=YES
END
    slurmctld -D -c 2> slurmctld.log &
    machine slurmd -D -N n0 2> n0.log &
    machine slurmd -D -N n1 2> n1.log &
    n1=$!
    wait_for "[ \"\$(sinfo --noheader --format=%D%t 2> /dev/null)\" = 2idle ]"
    # With a time limit of under a minute, tasks have to stop and resume.
    script Slurm | sed 's/--time=60/--time=1/' > sweep.sbatch
    sbatch sweep.sbatch
    after 10 kill -KILL $n1
    # Slurm checks time limits only every 30 s, and a fast machine finishes its shards in between.
    # Pausing a shard makes it run out of time. Slurm continues it before its TERM.
    after 20 wait_for pause_shard
    wait_for '[ -z "$(squeue --noheader)" ]'
    grep --quiet 'Exited with exit code 75' slurm-*.out || { echo "no shard ran out of time"; tail slurm-*.out; exit 1; }
}

run_parallel() {
    ssh-keygen -q -t ed25519 -N '' -f key
    chmod 700 .
    mkdir -p /run/sshd
    printf '%s\n' 'StrictHostKeyChecking no' 'UserKnownHostsFile /dev/null' 'LogLevel ERROR' "IdentityFile $PWD/key" > config
    mount --bind config /etc/ssh/ssh_config
    printf '%s\n' 10.0.0.1 10.0.0.2 > hosts
    while read -r host; do
        machine "$(command -v sshd)" -D -f /dev/null -h "$PWD/key" -o "ListenAddress=$host" -o "AuthorizedKeysFile=$PWD/key.pub" \
            -o "SetEnv=PATH=$PATH" &
    done < hosts
    second=$!
    script GNU > sweep.sh
    machine sh sweep.sh &
    after 5 kill -KILL $!
    sh sweep.sh &
    sweep=$!
    # The driver is also called lbsim, so only the whole command line identifies a worker.
    after 10 wait_for 'pkill -KILL --newest --full --exact "lbsim work"'
    # Removing the address first keeps the peer from learning that the machine is gone.
    after 15 ip address del 10.0.0.2/32 dev lo
    kill -KILL $second
    wait $sweep
}

"run_$1"
# The scripts must have completed every run by themselves, and kept those from before a failure.
[ "$(finished | cut -d, -f1 | uniq | wc -l)" = 48 ]
[ -z "$(sort -u kept | comm -23 - <(finished))" ]
lbsim sweep my-sweep.toml --out out/my-sweep --quiet
diff -r --exclude=journal --exclude=cost.csv whole out/my-sweep
