# Runs a command as the first process of a container. The caller has created the namespaces.
# The machine's /usr stands in for the base image.
set -eu
root=$1 place=$2 volume=$3 hosts=$4 memory_bytes=$5 mode=$6 directory=$7 mounts=$8
shift 8
umask 022

# The machine's /proc still shows the id by which the test can signal this process.
read -r pid _ < /proc/self/stat
echo "$pid" > "$place/pid"

mount --bind "$root" "$root"
mount -t overlay overlay -o "lowerdir=$root/usr:/usr" "$root/usr"
mount -t proc proc "$root/proc"
mount --rbind /dev "$root/dev"
mount --rbind /sys "$root/sys"
[ -z "$volume" ] || mount --bind "$volume" "$root/data"
[ -z "$hosts" ] || mount --bind "$hosts" "$root/etc/hosts"
printf %s "$mounts" | while read -r access target source; do
    mkdir -p "$root$target"
    mount --bind -o "$access" "$source" "$root$target"
done

# A container sees its own control group at the root, in version 2 or 1.
groups=$root/sys/fs/cgroup
mount -t tmpfs tmpfs "$groups"
mkdir "$groups/memory"
echo "$memory_bytes" | tee "$groups/memory.max" > "$groups/memory/memory.limit_in_bytes"

mount -o "remount,bind,$mode" "$root"
exec chroot "$root" env --chdir="$directory" "$@"
