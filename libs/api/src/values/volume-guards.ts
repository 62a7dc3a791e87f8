/** The keys of volumes that reach the host. They are declared here, and not with their drivers, because the database enforces them. */
import { isFalse, listItems } from './go-text.js';
import { guarded, type KeyRules, NEVER, onChange } from './key-rules.js';
import { anything, isBool, oneLine, optional } from './value-checks.js';

const HARMLESS_MOUNT_OPTIONS: ReadonlySet<string> = new Set(
  'defaults discard nodiscard lazytime noatime nodiratime relatime nodev noexec nosuid ro user_subvol_rm_allowed'.split(' '),
);

/** Other options can halt the host (`errors=panic`) or open its devices (`journal_path`, `logdev`). */
export const isHarmlessMountOption = (option: string): boolean => HARMLESS_MOUNT_OPTIONS.has(option);

/** A restricted project may also use what the pool presets. */
export const GUARDED_VOLUME_RULES = {
  // With arguments, `mkfs` reads and writes any file of the host.
  'block.create_options': guarded(
    { ...NEVER, reason: "A restricted project may use only the pool's volume.block.create_options" },
    oneLine,
  ),
  'block.mount_options': guarded(
    onChange([], (value) => listItems(value).every(isHarmlessMountOption)),
    anything,
  ),
  // The container gets `/dev/zfs`.
  'zfs.delegate': guarded(onChange(['restricted.containers.lowlevel'], isFalse), optional(isBool)),
} as const satisfies KeyRules;
