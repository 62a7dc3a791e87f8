import type { ApplyObject } from '@incus/api/server/apply.js';
import { expand } from '@incus/db/repositories/instances/instances.repository.js';
import { policyOf } from '@incus/db/repositories/stacks/stack-policy.repository.js';
import { findStack } from '@incus/db/repositories/stacks/stacks.repository.js';
import { idleScheduleWarning } from '../../../storage/snapshots/idle-schedules.js';
import type { Found } from './kind.js';
import { profilesOf } from './object-profiles.js';
import type { Scene } from './scene.js';

/** Notes a backup schedule in the files that cannot run. The plan of a profile has the warning of its service. */
export function noteIdleSchedule(scene: Scene, set: string, wanted: ApplyObject, found: Found | undefined): void {
  const { kind, project, name, pool } = wanted;
  if ((kind !== 'instance' && kind !== 'volume') || !wanted.config['backups.schedule']) return;
  const warning = scene.read((view) => {
    const own = { ...found?.config, ...wanted.config };
    if (kind === 'volume') return idleScheduleWarning(view, { kind, project, name, pool, config: own });
    const ofProfiles = expand(wanted, profilesOf(view, wanted)).config;
    const ofStack = policyOf(view, findStack(view, project, set)?.id ?? 0);
    return idleScheduleWarning(view, { kind, project, name, config: { ...ofProfiles, ...ofStack, ...own } });
  });
  if (warning !== undefined) scene.note(wanted, warning);
}
