/** The rows that do not hold under our daemon. */

export interface KnownFailure {
  readonly rows: RegExp;
  /** As the section "What a guest can still do" of `docs/access/security.md` has it. */
  readonly sentence: string;
}

/** A guest lifts these restrictions under stock Incus too. */
export const KNOWN_FAILURES: readonly KnownFailure[] = [
  {
    rows: /^kept\//,
    sentence:
      'If you remove or restrict a disk of a running container, its own bind mounts of that disk keep the old access until it restarts.',
  },
  {
    rows: /^cover\/by-a-read-only-disk$/,
    sentence: 'A container can unmount a disk and reach what it covers, so a read-only disk inside a writable one protects nothing.',
  },
  {
    rows: /^propagation\/read-only-directory\/rslave\//,
    sentence:
      'With a `propagation` such as `rslave`, a later mount of the host arrives with its own flags, so it can be writable in a read-only disk.',
  },
  {
    rows: /^device\/mode\//,
    sentence: 'The `mode`, `uid` and `gid` of a device node restrict the users of a container, but its root can change them.',
  },
  {
    rows: /^seccomp\/deny-compat$/,
    sentence: '`security.syscalls.deny_compat` has no effect: a container can still make 32-bit system calls.',
  },
  {
    rows: /^size\/btrfs-\w+\/subvolume$/,
    sentence:
      'On btrfs, a container outside of a restricted project can create a subvolume, which [does not count](../storage/storage.md#sizes-on-btrfs) towards the `size` of its disk.',
  },
];

/** The daemon refuses these restrictions, because it cannot apply them. */
export const KNOWN_REFUSALS: readonly RegExp[] = [/^disk\/submount\/readonly\//];
