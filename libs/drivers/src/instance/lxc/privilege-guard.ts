/**
 * With `shift=auto`, the root of a container writes to the host as its root. These rules keep it from leaving a set-ID file or a file
 * capability there. `native/intercept/intercept-privilege.c` makes the calls that they intercept.
 */
import { join } from 'node:path';
import { isTrue } from '@incus/api/values/go-text.js';
import { ifPresent } from '../../host/files/if-present.js';
import { readFile, rename, stat, writeFile } from '../../host/lanes/files.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import type { MountSpec } from '../spec/mount.js';
import { CREATES_FILE_SYSTEM, type SyscallRule } from './interception.js';

const [EPERM, ENOSYS] = ['errno 1', 'errno 38'];
const SET_ID_BITS = [0o4000, 0o2000];
/** O_CREAT and O_TMPFILE. */
const CREATING_FLAGS = [0o100, 0o20000000];
/** Of the two versions of a file capability. */
const CAPABILITY_BYTES = [20, 24];

/** By the index of their mode. */
const CHMODS = { chmod: 1, fchmod: 1, fchmodat: 2 };
const CREATIONS = { creat: 1, mknod: 1, mknodat: 2 };
const OPENS = { open: 2, openat: 3 };
/** A filter cannot see their arguments, or the supervisor does not know them. Programs fall back to the calls above. */
const NEWER_CALLS = ['openat2', 'fchmodat2', 'setxattrat', 'io_uring_setup'];

const has = (argument: number, bit: number): string => `[${argument},${bit},SCMP_CMP_MASKED_EQ,${bit}]`;

const withSetId = (calls: Readonly<Record<string, number>>, action: string, and = (_mode: number): string[] => []): SyscallRule[] =>
  Object.entries(calls).flatMap(([call, mode]) => SET_ID_BITS.map((bit) => [call, action, [...and(mode), has(mode, bit)].join(' ')]));

/** A privileged container is root anyway, and the engine in a nesting one unpacks such files into its disks. */
export const needsGuard = ({ privileged, config, mounts }: ContainerSpec): boolean =>
  !privileged && !isTrue(config['security.nesting']) && mounts.some(({ shiftsIfPossible, readonly }) => shiftsIfPossible && !readonly);

/** @param canIntercept False: the calls fail on every disk. */
export function guardRules({ config, init }: ContainerSpec, canIntercept: boolean): SyscallRule[] {
  // CRIU cannot save a filter that has a listener.
  const judged = canIntercept && !isTrue(config['migration.stateful']) ? 'notify' : EPERM;
  const mayMount = init.application?.capabilities?.includes('sys_admin') !== false || isTrue(config['security.syscalls.intercept.mount']);
  // In a user namespace of its own, a process could let overlayfs copy a set-ID file to the host.
  const mounts: SyscallRule[] = [
    ['mount', EPERM, CREATES_FILE_SYSTEM],
    ['fsopen', ENOSYS],
  ];
  return [
    ...withSetId(CHMODS, judged),
    ...withSetId(CREATIONS, EPERM),
    ...CREATING_FLAGS.flatMap((flag) => withSetId(OPENS, EPERM, (mode) => [has(mode - 1, flag)])),
    ...['setxattr', 'lsetxattr', 'fsetxattr'].flatMap((call) =>
      CAPABILITY_BYTES.map((bytes): SyscallRule => [call, judged, `[3,${bytes},SCMP_CMP_EQ]`]),
    ),
    ...NEWER_CALLS.map((call): SyscallRule => [call, ENOSYS]),
    ...(mayMount ? [] : mounts),
  ];
}

/** In the run directory of a guarded container: the disks on which the supervisor changes nothing. */
export const PRIVATE_DISKS = 'intercept.private';

type Disk = Pick<MountSpec, 'source' | 'target' | 'shiftsIfPossible'>;

async function entriesOf(disks: readonly Disk[]): Promise<string> {
  const entries = disks.map(async ({ source, target, shiftsIfPossible }) => {
    const found = shiftsIfPossible ? undefined : await ifPresent(stat(source));
    return found === undefined ? '' : `${found.dev} ${found.ino} ${target}\0`;
  });
  return (await Promise.all(entries)).join('');
}

/** The text of {@link PRIVATE_DISKS} for a start. */
export const privateDisks = ({ rootfsPath, mounts }: ContainerSpec): Promise<string> =>
  entriesOf([{ source: rootfsPath, target: '/' }, ...mounts]);

/** For disks that a running container has just got. The entry of a removed one matches no mount. */
export async function addPrivateDisks(runDir: string, added: readonly Disk[]): Promise<void> {
  const path = join(runDir, PRIVATE_DISKS);
  const known = added.length === 0 ? undefined : await ifPresent(readFile(path, 'utf8'));
  if (known === undefined) return;
  await writeFile(`${path}.new`, known + (await entriesOf(added)), { mode: 0o600 });
  await rename(`${path}.new`, path);
}
