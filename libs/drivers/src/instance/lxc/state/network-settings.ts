/** The sysctls of a guest's network, which its root may have changed. */
import type { ProcessIdentity } from '../../../host/kernel/detached.js';
import { readFile, writeFile } from '../../../host/lanes/files.js';
import { runOk } from '../../../host/programs/process.js';
import type { StateDirectory } from './state-directory.js';

const FILE = 'sysctls';
/** A restored IPv6 address is tentative for a moment, and CRIU could not bind the guest's connections to it. */
const FOR_SOCKETS = 'ipv6/ip_nonlocal_bind 1\n';

export async function saveNetworkSettings(sidecar: string, { pid, startTicks }: ProcessIdentity, state: StateDirectory): Promise<void> {
  await writeFile(state.file(FILE), await runOk([sidecar, 'sysctls', String(pid), startTicks, 'save']));
}

/** Call it both before and after CRIU restores the sockets. */
export async function loadNetworkSettings(
  sidecar: string,
  { pid, startTicks }: ProcessIdentity,
  state: StateDirectory,
  moment: 'before' | 'after',
): Promise<void> {
  const input = `${await readFile(state.file(FILE), 'utf8')}${moment === 'before' ? FOR_SOCKETS : ''}`;
  await runOk([sidecar, 'sysctls', String(pid), startTicks, 'load'], { input });
}
