import { detectCgroups } from '@incus/drivers/host/kernel/cgroup.js';
import { lackOfApparmor } from '@incus/drivers/host/kernel/apparmor.js';
import { findProgram } from '@incus/drivers/host/programs/find-program.js';
import { apparmorOutcome, failure, ok, type Outcome, probePrograms, type Probes, warning } from '@incus/drivers/host/checks/host-check.js';
import { idmappedMountsAdvice, withoutIdmappedMounts } from '@incus/drivers/host/disks/idmapped-mounts.js';
import { readKernelFeatures } from '@incus/drivers/host/kernel/kernel.js';
import { installAdvice } from '@incus/drivers/host/programs/packages.js';
import { sandbox } from '@incus/drivers/host/programs/process.js';
import { containersWithLostProfile } from '@incus/drivers/instance/lxc/apparmor/lost-profiles.js';
import { findLxcfs, lackOfInterception, lxcVersion } from '@incus/drivers/instance/lxc/lxc-host.js';
import type { Paths } from '../../core/config/settings.js';
import { COUNT_MIN, subordinateRange } from '../../instances/id-maps/id-maps.js';
import type { IdSpan } from '../../instances/id-maps/isolated-ids.js';
import { MESSAGES, missingControllers } from '../../core/warnings/host-warnings.js';

export const containerProbes = (paths: Paths): Probes => ({
  lxc: async () => {
    const { version, reason } = await lxcVersion();
    return reason === '' ? ok(`LXC ${version}`) : failure(reason, `${installAdvice('lxc')}, then restart incusd`);
  },
  cgroups: probeCgroups,
  'idmapped-mounts': () => probeIdmappedMounts(paths),
  'sub-ids': async () =>
    judgeSubordinateIds(subordinateRange('/etc/subuid'), subordinateRange('/etc/subgid'), (await findProgram('newuidmap')) !== undefined),
  lxcfs: async () => {
    const lxcfs = await findLxcfs();
    if (lxcfs !== undefined) return ok(lxcfs.mountPoint);
    return warning("Containers see the host's memory and CPUs in /proc", `${installAdvice('lxcfs')}, and start its service`);
  },
  apparmor: () => probeApparmor(paths),
  sandbox: async () => {
    const lack = await sandbox.lack();
    if (lack === undefined) return ok('tar, skopeo, restic, lego and the S3 server run confined');
    return warning(`tar, skopeo, restic, lego and the S3 server are not confined: ${lack.reason}`, lack.advice);
  },
  'oci-tools': () => probePrograms(['skopeo', 'umoci'], 'OCI (Docker) images'),
  interception: probeInterception,
  'image-tools': () => probePrograms(['tar', 'gzip', 'xz', 'zstd', 'unsquashfs'], 'Images and backups', failure),
});

async function probeApparmor({ run }: Paths): Promise<Outcome> {
  const lack = await lackOfApparmor();
  const lost = lack === undefined ? await containersWithLostProfile(run) : [];
  if (lost.length === 0) return apparmorOutcome('Containers', lack);
  return warning(`The profiles of running containers were unloaded: ${lost.join(', ')}`, 'Restart these containers');
}

function probeInterception(): Outcome {
  const lack = lackOfInterception();
  if (lack === undefined) return ok('seccomp notification');
  return warning(
    `security.syscalls.intercept.* has no effect: ${lack}`,
    'Set these keys on the outer container, or run incusd on the host',
  );
}

async function probeCgroups(): Promise<Outcome> {
  const layout = await detectCgroups();
  if (layout.unified === undefined && layout.controllers.size === 0)
    return failure('No cgroups are mounted', 'Run "mount -t cgroup2 cgroup2 /sys/fs/cgroup"');
  const missing = missingControllers(layout);
  if (missing.length === 0) return ok(`${layout.kind}: ${[...layout.controllers.keys()].join(', ')}`);
  const options = [
    ...(layout.kind === 'unified' ? [] : ['systemd.unified_cgroup_hierarchy=1']),
    ...(missing.includes('missingMemory') ? ['cgroup_enable=memory'] : []),
    ...(missing.includes('missingSwap') ? ['swapaccount=1'] : []),
  ];
  const advice = options.length === 0 ? 'Boot a kernel that has these controllers' : `Boot the kernel with "${options.join(' ')}"`;
  return warning(`Controllers are missing: ${missing.map((kind) => MESSAGES[kind]).join(', ')}`, advice);
}

async function probeIdmappedMounts({ sidecar, dir }: Paths): Promise<Outcome> {
  if (readKernelFeatures()['idmapped_mounts'] !== true)
    return failure('Unprivileged containers need idmapped mounts', 'Upgrade to Linux 5.12 or later');
  const fileSystem = await withoutIdmappedMounts(sidecar, dir);
  if (fileSystem === undefined) return ok(dir);
  return warning(`Unprivileged containers cannot use "dir" pools in ${dir}`, `There ${idmappedMountsAdvice(fileSystem)}`);
}

/** Pure. @param hasNewuidmap With that program LXC insists on an entry for root. */
export function judgeSubordinateIds(uids: IdSpan | undefined, gids: IdSpan | undefined, hasNewuidmap: boolean): Outcome {
  const advice = 'Put "root:1000000:1000000000" into /etc/subuid and /etc/subgid, then restart incusd';
  if ([uids, gids].some((range) => range !== undefined && range.count < COUNT_MIN))
    return failure(`Root has fewer than ${COUNT_MIN} subordinate ids: unprivileged containers cannot start`, advice);
  if (uids !== undefined && gids !== undefined) return ok(`${uids.count} uids from ${uids.start}, ${gids.count} gids from ${gids.start}`);
  return hasNewuidmap ? failure('Root has no subordinate ids: unprivileged containers cannot start', advice) : ok('the default range');
}
