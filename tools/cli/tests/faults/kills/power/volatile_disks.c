// A FUSE file system with disks for loop devices: the files `0` to `3`. Each has a volatile write
// cache, and a flush of its loop device arrives here as fsync.
//
// The file `control` takes one command in each write:
//
//   cut PERCENT SEED   loses this share of the unflushed sectors, and fails all further IO
//   on                 restores the power
//   ignore-flushes     acknowledges flushes without carrying them out, until the next `on`

#define FUSE_USE_VERSION 31
#include <errno.h>
#include <fuse.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#define DISKS 4
#define DISK_BYTES ((size_t)2 << 30)
#define SECTOR_BYTES 512
#define SECTORS (DISK_BYTES / SECTOR_BYTES)

// What a sector held at the last flush.
struct undo {
    size_t sector;
    char bytes[SECTOR_BYTES];
};

struct disk {
    char *bytes;
    bool *is_dirty;
    struct undo *undos;
    size_t undo_count;
};

static struct disk disks[DISKS];
static bool is_off, ignores_flushes;

static struct disk *disk_at(const char *path) {
    bool is_disk = strlen(path) == 2 && '0' <= path[1] && path[1] < '0' + DISKS;
    return is_disk ? &disks[path[1] - '0'] : NULL;
}

static void empty_cache(struct disk *disk, int lost_percent) {
    while (0 < disk->undo_count) {
        struct undo *undo = &disk->undos[--disk->undo_count];
        disk->is_dirty[undo->sector] = false;
        if (rand() % 100 < lost_percent) {
            memcpy(disk->bytes + undo->sector * SECTOR_BYTES, undo->bytes, SECTOR_BYTES);
        }
    }
}

static int control(const char *bytes, size_t length) {
    char command[64];
    int lost_percent;
    unsigned seed;
    snprintf(command, sizeof command, "%.*s", (int)length, bytes);
    if (sscanf(command, "cut %d %u", &lost_percent, &seed) == 2) {
        srand(seed);
        for (int n = 0; n < DISKS; n++) empty_cache(&disks[n], lost_percent);
        is_off = true;
    } else if (strcmp(command, "on") == 0) {
        is_off = ignores_flushes = false;
    } else if (strcmp(command, "ignore-flushes") == 0) {
        ignores_flushes = true;
    } else {
        return -EINVAL;
    }
    return length;
}

static int on_getattr(const char *path, struct stat *status, struct fuse_file_info *file) {
    bool is_root = strcmp(path, "/") == 0;
    if (!is_root && !disk_at(path) && strcmp(path, "/control") != 0) return -ENOENT;
    *status = (struct stat){
        .st_nlink = 1,
        .st_mode = is_root ? S_IFDIR | 0700 : S_IFREG | 0600,
        .st_size = disk_at(path) ? DISK_BYTES : 0,
    };
    return 0;
}

static int on_open(const char *path, struct fuse_file_info *file) {
    // The page cache would survive a cut.
    file->direct_io = 1;
    return 0;
}

static int on_read(const char *path, char *bytes, size_t length, off_t offset,
                   struct fuse_file_info *file) {
    struct disk *disk = disk_at(path);
    if (!disk || DISK_BYTES <= (size_t)offset) return 0;
    if (is_off) return -EIO;
    if (DISK_BYTES - offset < length) length = DISK_BYTES - offset;
    memcpy(bytes, disk->bytes + offset, length);
    return length;
}

static int on_write(const char *path, const char *bytes, size_t length, off_t offset,
                    struct fuse_file_info *file) {
    struct disk *disk = disk_at(path);
    if (!disk) return control(bytes, length);
    if (is_off || DISK_BYTES < offset + length) return -EIO;
    for (size_t done = 0, count; done < length; done += count) {
        size_t place = offset + done, sector = place / SECTOR_BYTES;
        count = SECTOR_BYTES - place % SECTOR_BYTES;
        if (length - done < count) count = length - done;
        // Servers fill their logs with zeros, which then take no memory.
        if (memcmp(disk->bytes + place, bytes + done, count) == 0) continue;
        if (!disk->is_dirty[sector]) {
            struct undo *undo = &disk->undos[disk->undo_count++];
            undo->sector = sector;
            memcpy(undo->bytes, disk->bytes + sector * SECTOR_BYTES, SECTOR_BYTES);
            disk->is_dirty[sector] = true;
        }
        memcpy(disk->bytes + place, bytes + done, count);
    }
    return length;
}

static int on_fsync(const char *path, int is_data_only, struct fuse_file_info *file) {
    if (is_off) return -EIO;
    if (disk_at(path) && !ignores_flushes) empty_cache(disk_at(path), 0);
    return 0;
}

// Zeros that take memory only once they are changed.
static void *reserve(size_t bytes) {
    int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;
    void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, flags, -1, 0);
    if (memory == MAP_FAILED) {
        perror("mmap");
        exit(1);
    }
    return memory;
}

int main(int argc, char **argv) {
    static const struct fuse_operations operations = {
        .getattr = on_getattr,
        .open = on_open,
        .read = on_read,
        .write = on_write,
        .fsync = on_fsync,
    };
    for (int n = 0; n < DISKS; n++) {
        disks[n].bytes = reserve(DISK_BYTES);
        disks[n].is_dirty = reserve(SECTORS * sizeof(bool));
        disks[n].undos = reserve(SECTORS * sizeof(struct undo));
    }
    return fuse_main(argc, argv, &operations, NULL);
}
