import { constants } from 'node:os';
import { getSystemErrorName } from 'node:util';
import { Fault } from '@incus/base/fault.js';
import { type Libc, libc } from '../libc.js';

const { EINVAL, ENODEV } = constants.errno;

/**
 * Keeps the threads of a process, also later ones, from running on one core together with those of other processes. It does nothing if the
 * kernel has no core scheduling (EINVAL), or no core has several threads (ENODEV). @throws Fault `internal`
 */
export function giveCoreGroup(pid: number, system: Pick<Libc, 'createCoreGroup'> = libc()): void {
  const error = system.createCoreGroup(pid);
  if (error !== 0 && error !== EINVAL && error !== ENODEV)
    throw new Fault('internal', `Failed to create a core scheduling group for process ${pid}: ${getSystemErrorName(-error)}`);
}
