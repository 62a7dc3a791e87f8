/** The daemon's side of the record that `native/confine/confine-record.c` writes at the start of a container. */
import { join } from 'node:path';
import { CAPABILITIES } from '@incus/api/instances/oci-process.js';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { readSmallFile } from '../../host/files/if-present.js';
import type { ProcessIdentity } from '../../host/kernel/detached.js';
import { readFileSync, renameSync, writeFileSync } from '../../host/lanes/blocking.js';
import type { InitSpec } from '../spec/instance-spec.js';

const ALL_CAPABILITIES = 2n ** 64n - 1n;

/** The text of `confinement.limits`: what the init of an application container gives up after LXC has started it. */
export function limitsOfInit({ application }: InitSpec): string {
  const kept = application?.capabilities?.reduce((set, name) => set | (1n << BigInt(CAPABILITIES.indexOf(name))), 0n);
  return `${(kept ?? ALL_CAPABILITIES).toString(16)} ${application?.noNewPrivileges === true ? 1 : 0}\n`;
}

/**
 * `/proc/PID/cgroup` of init before the guest could change it. Undefined for a container that release 0.4.0 or an earlier one has started.
 * @param dir The container's run directory.
 */
export function cgroupsAtStart(dir: string, { pid, startTicks }: ProcessIdentity): string | undefined {
  const [owner, _limits, _label, ...cgroups] = (readSmallFile(join(dir, 'confinement')) ?? '').split('\n');
  return owner === `${pid} ${startTicks}` ? cgroups.join('\n') : undefined;
}

/** The sidecar refuses such a container too, but cannot say what to do. @throws Fault `invalid` */
export function requireConfinementRecord({ isRecorded }: { readonly isRecorded: boolean }, name: string): void {
  if (isRecorded) return;
  throw invalid(
    `Container ${quote(name)} accepts no commands and file transfers, because a release before 0.5.0 started it. ` +
      'Restart it with "incus restart"',
  );
}

/** A restored first process takes the record of its stand-in, which LXC has confined. */
export function passConfinementTo(dir: string, { pid, startTicks }: ProcessIdentity): void {
  const path = join(dir, 'confinement');
  writeFileSync(`${path}.new`, readFileSync(path, 'utf8').replace(/^.*/, `${pid} ${startTicks}`), { mode: 0o600 });
  renameSync(`${path}.new`, path);
}
