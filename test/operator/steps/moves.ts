import { canCarryVolumes, dependentsOf, isBroken, isDependent, isInService, localVolumesOf, moveInstance } from '../relations.js';
import { get, type Instance, isEmpty, POOLS, PROJECTS, requireThat, SHARED_POOL, type World } from '../world.js';
import { isStopped } from './instances.js';
import { type Choice, inProject, type Step, type StepKind } from './step.js';

type Field = 'member' | 'pool' | 'project';

/** Whether its volumes may keep an instance from going there. */
function isHeldBack(world: World, instance: Instance, field: Field, value: string, flags: string): boolean {
  if (flags.includes('--instance-only') && !isEmpty(instance.dependents) && !isEmpty(instance.snapshots)) return true;
  if (field === 'project') return Object.values(instance.disks).some((key) => !isDependent(world, key));
  if (field === 'pool') return value === SHARED_POOL && !isEmpty(instance.dependents);
  if (localVolumesOf(world, instance).length === 0) return false;
  // A running VM gives a point-in-time view of a block volume only if it has the volume once.
  const disks = Object.values(instance.disks);
  if (!isStopped(instance) && new Set(disks).size < disks.length && instance.type === 'virtual-machine') return true;
  const takesVolumes = flags.includes('--refresh') || !isEmpty(instance.dependents);
  return !takesVolumes || flags.includes('--instance-only') || instance.pool === SHARED_POOL || !canCarryVolumes(world, instance, value);
}

function move(choice: Choice, flag: string, field: Field, values: readonly string[]): Step {
  const { key, ...from } = choice.instance((one) => field === 'member' || isStopped(one));
  const value = choice.of(values.filter((one) => one !== from[field]));
  const flags = choice.of(['', '', '--instance-only', field === 'member' ? '--refresh' : '']);
  return {
    command: `move ${from.name} ${from.name} ${flag} ${value} --stateless ${flags} ${inProject(from)}`,
    effect(world) {
      requireThat(field !== 'member' || isInService(world, value), 'a member in service');
      if (get(world.instances, key)[field] === value) return;
      const instance = moveInstance(world, key, { [field]: value });
      if (flags === '--instance-only') for (const one of [instance, ...Object.values(dependentsOf(world, instance))]) one.snapshots = {};
    },
    mayFail(world) {
      const instance = get(world.instances, key);
      if (field !== 'member' && !(isStopped(instance) && isInService(world, instance.member))) return true;
      return instance[field] === value || isBroken(instance) || isHeldBack(world, instance, field, value, flags);
    },
  };
}

const route = 'POST /1.0/instances/{name}';

export const MOVE_STEPS: Record<string, StepKind> = {
  'move to a member': { weight: 7, route, choose: (choice) => move(choice, '--target', 'member', Object.keys(choice.world.members)) },
  'move to a pool': { weight: 4, route, choose: (choice) => move(choice, '--storage', 'pool', POOLS) },
  'move to a project': { weight: 4, route, choose: (choice) => move(choice, '--target-project', 'project', PROJECTS) },
};
