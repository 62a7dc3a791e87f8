import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { quote } from '@incus/api/values/go-text.js';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import type { ProfilePut } from '@incus/api/projects/profile.js';
import { findInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { ProfileRecord } from '@incus/db/repositories/projects/profiles.repository.js';
import type { View } from '@incus/db/store/store.js';
import { sees } from '../../core/access/rights.js';
import type { Caller } from '../../core/access/caller.js';
import type { ProfileUsers } from '../core/profile-users.port.js';
import { SLICE, SlicedRead, slicesOf } from '../../core/sliced-read.js';
import { StoreOf } from '../../core/store.port.js';
import { ConfigChecks } from '../admission/config-checks.js';
import { devicesOfType, rootDisk } from '../core/device-selectors.js';
import { ProfileRollout, type ProfileUser, withProfile } from './profile-rollout.service.js';
import { admit } from '../admission/instance-admission.js';
import { getsAddress } from '../devices/nic/nic-checks.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { hasDiskLimit } from '@incus/api/projects/project-limits.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { diskBytesOf } from '@incus/drivers/disk/disk-file.js';
import { DiskSizes } from '../guest/disk-sizes.js';
import type { Tables } from '@incus/db/store/rehearsal.js';
import { isLaneFault } from '@incus/drivers/host/lanes/lane.js';
import { HostPaths } from '../devices/host-paths.js';
import { warnOfRemovedEgress } from '../core/lifted-egress.js';
import { idleScheduleWarning } from '../../storage/snapshots/idle-schedules.js';

/** Whether the root disk would move to a different pool, or disappear. Several root disks are refused elsewhere. */
function isElsewhere(before: DevicesMap, after: DevicesMap): boolean {
  const pools = (devices: DevicesMap): string[] =>
    devicesOfType(devices, 'disk')
      .filter(([, disk]) => disk['path'] === '/' && (disk['source'] ?? '') === '')
      .map(([, disk]) => disk['pool'] ?? '');
  const [from, to] = [pools(before), pools(after)];
  return from.length === 1 && to.length <= 1 && from[0] !== to[0];
}

/**
 * A profile is saved even if a disk cannot shrink. The project's disk limit would then count less than the VM has. @throws Fault `invalid`
 */
function refuseShrinking(view: View, before: InstanceRecord, after: InstanceRecord): void {
  if (INSTANCE_TYPES[after.type].sharesKernel) return;
  const [[, was], [, becomes]] = [rootDisk(before.expandedDevices), rootDisk(after.expandedDevices)];
  if (diskBytesOf(becomes) < diskBytesOf(was) && hasDiskLimit(getProject(view, after.project).config, was['pool'] ?? ''))
    throw invalid('Block volumes cannot be shrunk. Override the root disk of the instance with its present size first');
}

interface UserChange {
  readonly before: InstanceRecord;
  readonly after: InstanceRecord;
}

const idleScheduleOf = (view: View, { before, after: { project, name, expandedConfig } }: UserChange): string | undefined =>
  idleScheduleWarning(view, { kind: 'instance', project, name, config: expandedConfig }, before.expandedConfig);

const getsNewAddress = ({ before, after }: UserChange): boolean =>
  Object.entries(after.expandedDevices).some(([name, nic]) => getsAddress(before.expandedDevices[name], nic));

/** Other projects use the profiles of `default`. An error must not tell the profile's operator about their instances. */
function withoutForeignUsers(caller: Caller, profile: ProfileRecord, error: unknown): unknown {
  if (!(error instanceof Fault)) return error;
  const named = new Set([...error.message.matchAll(/(?:"|Instance: )([\w-]+)/g)].map(([, name]) => name));
  const isForeign = ({ project, instance }: ProfileRecord['usedBy'][number]): boolean =>
    project !== profile.project && named.has(instance) && !sees(caller, 'instance', project, instance);
  if (!profile.usedBy.some(isForeign)) return error;
  return new Fault(
    error.kind,
    `An instance of a different project cannot take this change of profile ${quote(profile.name)}. Ask an administrator`,
  );
}

/** Checks a profile change against the instances that use the profile, and applies it to them. */
@Injectable()
export class InstanceProfileUsers implements ProfileUsers {
  constructor(
    @StoreOf private readonly store: Tables,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(ProfileRollout) private readonly rollout: Pick<ProfileRollout, 'apply'>,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(DiskSizes) private readonly sizes: DiskSizes,
  ) {}

  profileChanging(caller: Caller, profile: ProfileRecord, put: ProfilePut, commit: () => Promise<void>): Promise<void> {
    return this.change(caller, profile, put, commit).catch((error: unknown) => {
      throw withoutForeignUsers(caller, profile, error);
    });
  }

  private async change(caller: Caller, profile: ProfileRecord, put: ProfilePut, commit: () => Promise<void>): Promise<void> {
    const content = { project: profile.project, name: profile.name, config: put.config, devices: put.devices };
    // The slices read what this member has, so it catches up first.
    await this.store.read(() => undefined);
    const read = new SlicedRead(this.store);
    // An instance may have been deleted since. After a rename, the commit finds an unknown user and the change starts again.
    const changesOf = (view: View, names: ProfileRecord['usedBy']): UserChange[] =>
      names
        .flatMap(({ project, instance }) => findInstance(view, project, instance) ?? [])
        .map((before) => ({ before, after: withProfile(before, content) }));
    const mayGetAddresses = isDeepStrictEqual(profile.devices, put.devices) ? [] : profile.usedBy;
    const together = await read.collect(mayGetAddresses, (view, slice) =>
      changesOf(view, slice)
        .filter(getsNewAddress)
        .map(({ after }) => after),
    );
    const users: ProfileUser[] = [];
    const scheduled = { kind: 'profile', project: profile.project, name: profile.name, config: put.config } as const;
    let idleSchedule = this.store.readNow((view) => idleScheduleWarning(view, scheduled, profile.config));
    for (const slice of slicesOf(profile.usedBy, SLICE)) {
      for (const change of await read.collect(slice, changesOf)) {
        await this.check(change, together);
        const { id, nodeId } = change.before;
        users.push({ id, nodeId });
        idleSchedule ??= this.store.readNow((view) => idleScheduleOf(view, change));
      }
    }
    await commit();
    if (idleSchedule !== undefined) caller?.warn?.(idleSchedule);
    warnOfRemovedEgress(caller, `Profile ${quote(profile.name)}`, profile.config, put.config);
    const former = { project: profile.project, name: profile.name, config: profile.config, devices: profile.devices };
    const failures = await this.rollout.apply(caller, former, users);
    // The profile is saved. A change that failed on a running instance takes effect at its next start.
    if (failures.length > 0)
      throw new Fault('internal', `The following instances failed to update (profile change still saved):\n${failures.join('')}`);
  }

  /** @param together The users that get a static address with this change. */
  private async check({ before, after }: UserChange, together: readonly InstanceRecord[]): Promise<void> {
    // Existing root volumes are not moved.
    if (isElsewhere(before.expandedDevices, after.expandedDevices))
      throw new Fault('internal', "At least one instance relies on this profile's root disk device");
    try {
      const origin = { before, together, isElsewhere: before.nodeId !== this.thisMember.id };
      await HostPaths.during((paths) =>
        this.store.readNow((view) => {
          admit(view, this.checks, after, { ...origin, paths });
          refuseShrinking(view, before, after);
        }),
      );
      await this.sizes.requireRootResizable(before, after);
    } catch (error) {
      throw new Fault(
        isLaneFault(error) ? 'unavailable' : 'invalid',
        `Failed to update profile: instance "${after.name}": ${messageOf(error)}`,
        {},
        { cause: error },
      );
    }
  }
}
