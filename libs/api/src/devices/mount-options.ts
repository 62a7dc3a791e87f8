/** `raw.mount.options` and `propagation` of a disk. Validation and the drivers read them only through this file. */
import type { ConfigMap } from '../values/config-map.js';
import { isTrue, quote } from '../values/go-text.js';
import { isTmpfsDisk } from './devices.js';

/** Each flag with the word that cancels it. Such a word never lifts a flag that the source has on the host. */
const FLAGS = { ro: 'rw', nosuid: 'suid', nodev: 'dev', noexec: 'exec', nodiratime: 'diratime' } as const;
const ACCESS_TIMES = ['noatime', 'relatime', 'strictatime'] as const;
const PROPAGATIONS = ['private', 'slave', 'shared', 'unbindable'] as const;

/** These words describe what happens to every disk anyway. */
const IMPLIED: ReadonlySet<string> = new Set([
  'defaults',
  'bind',
  'create=dir',
  'create=file',
  'atime',
  'norelatime',
  'nostrictatime',
  'async',
  'nomand',
  'auto',
  'nofail',
  '_netdev',
]);

export type MountFlag = keyof typeof FLAGS;

export interface MountOptions {
  readonly flags: ReadonlySet<MountFlag>;
  /** Undefined: as the source has it. */
  readonly accessTimes: (typeof ACCESS_TIMES)[number] | undefined;
  readonly propagation: (typeof PROPAGATIONS)[number];
  readonly isRecursive: boolean;
  /** LXC's `optional`: the container starts even if the mount point cannot be made. */
  readonly isOptional: boolean;
  /** LXC's `idmap=`: `container`, or the path of a user namespace. */
  readonly idmap: string | undefined;
  /** All other words. Only a file system that is mounted for this disk can take them. */
  readonly others: readonly string[];
}

/** The words of a disk in the order in which they count: a later one overrides an earlier one. */
export function mountWordsOf(disk: Readonly<ConfigMap>): string[] {
  const words = [...(disk['raw.mount.options'] ?? '').split(','), disk.propagation ?? ''];
  return words.map((word) => word.trim()).filter((word) => word !== '');
}

export function parseMountOptions(words: readonly string[]): MountOptions {
  const flags = new Set<MountFlag>();
  const others: string[] = [];
  let accessTimes: MountOptions['accessTimes'];
  let propagation: MountOptions['propagation'] = 'private';
  let idmap: string | undefined;
  for (const word of words) {
    const flag = (Object.keys(FLAGS) as MountFlag[]).find((name) => word === name || word === FLAGS[name]);
    const times = ACCESS_TIMES.find((name) => word === name);
    const kind = PROPAGATIONS.find((name) => word === name || word === `r${name}`);
    if (flag === word) flags.add(flag);
    else if (flag !== undefined) flags.delete(flag);
    else if (times !== undefined) accessTimes = times;
    else if (kind !== undefined) propagation = kind;
    else if (/^idmap=(container$|\/)/.test(word)) idmap = word.slice('idmap='.length);
    else if (!IMPLIED.has(word) && word !== 'rbind' && word !== 'optional') others.push(word);
  }
  return { flags, accessTimes, propagation, isRecursive: words.includes('rbind'), isOptional: words.includes('optional'), idmap, others };
}

/** `rw` among the options does not override `readonly`. */
export const isReadonlyDisk = (disk: Readonly<ConfigMap>): boolean =>
  isTrue(disk.readonly) || parseMountOptions(mountWordsOf(disk)).flags.has('ro');

/** What is mounted for a disk: an existing directory or file, a new tmpfs, or the file system of a block device. */
export type MountKind = 'bind' | 'tmpfs' | 'block';

/** The device options `size` and `initial.*` set the rest. */
const FOR_TMPFS = /^(nr_inodes=\w+|huge=\w+|noswap|inode32|inode64)$/;
/** The program `mount` acts on these itself, or LXC loses them. Quotes would change where an option ends. */
const NOT_FOR_FILE_SYSTEMS = /^(x-|verity\.|(loop|offset|sizelimit|u?helper|move|remount|relative|idmap|nosymfollow)(=|$))|"/i;

function takesOption(kind: MountKind, word: string): boolean {
  if (kind === 'block') return !NOT_FOR_FILE_SYSTEMS.test(word);
  return kind === 'tmpfs' && FOR_TMPFS.test(word);
}

/** The options to give the file system. A disk of an older release may have more, which `incus admin verify` reports. */
export const fileSystemOptions = (kind: MountKind, words: readonly string[]): string[] =>
  parseMountOptions(words).others.filter((word) => takesOption(kind, word));

const ADVICE: Readonly<Record<MountKind, string>> = {
  bind: 'A directory, file or volume takes only flags such as ro, noexec, nosuid, nodev and noatime',
  tmpfs: 'A tmpfs takes flags such as noexec, and nr_inodes. Use the options size, initial.uid, initial.gid and initial.mode for the rest',
  block: 'A block device takes flags such as noexec, and the options of its file system',
};

/** Names the first option that a mount of this kind cannot have. */
function mountOptionsError(kind: MountKind, words: readonly string[]): string | undefined {
  const word = parseMountOptions(words).others.find((other) => !takesOption(kind, other));
  return word === undefined ? undefined : `The option ${quote(word)} in raw.mount.options cannot be applied. ${ADVICE[kind]}`;
}

/** @param mayBeBlockDevice Asked for a path of the host, and only if the answer matters. */
export function diskOptionsError(disk: Readonly<ConfigMap>, mayBeBlockDevice: (path: string) => boolean): string | undefined {
  const words = mountWordsOf(disk);
  if (isTmpfsDisk(disk)) return mountOptionsError('tmpfs', words);
  const error = mountOptionsError('bind', words);
  const source = disk.source ?? '';
  if (error === undefined || disk.pool || !source.startsWith('/') || !mayBeBlockDevice(source)) return error;
  return mountOptionsError('block', words);
}
