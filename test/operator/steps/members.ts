/** Evacuation and membership. The first member is never removed, so that it can observe. */
import { isBroken, isInService, localVolumesOf, moveInstance } from '../relations.js';
import { add, get, type Instance, instanceKey, MEMBERS, requireThat, SHARED_POOL, take, type World } from '../world.js';
import { type Choice, type Step, type StepKind, UNINTERRUPTED } from './step.js';

const instancesOn = (world: World, member: string): Instance[] => Object.values(world.instances).filter((one) => one.member === member);

const awayFrom = (world: World, member: string): Instance[] =>
  Object.values(world.instances).filter((one) => one.hints.origin === member && one.member !== member);

const holdsData = (world: World, member: string): boolean =>
  instancesOn(world, member).length > 0 ||
  [...Object.values(world.volumes), ...Object.values(world.buckets)].some((one) => one.member === member && one.pool !== SHARED_POOL);

const evacuate = (member: string): Step => ({
  command: `cluster evacuate ${member} --force`,
  isAlone: true,
  isRepeated: true,
  effect(world, _archive, seen) {
    requireThat(isInService(world, member), 'a member in service');
    world.members[member] = 'Evacuated';
    const targets = MEMBERS.filter((one) => isInService(world, one));
    for (const instance of instancesOn(world, member)) {
      const chosen = targets.find((one) => one === seen.instances[instanceKey(instance)]?.member);
      const mayStay = isBroken(instance) || localVolumesOf(world, instance).length > 0;
      const target = chosen ?? (mayStay ? undefined : targets[0]);
      if (target === undefined) instance.status = 'Stopped';
      else moveInstance(world, instanceKey(instance), { member: target });
    }
  },
});

export function restoreMember(member: string, skip: string): Step {
  return {
    command: `cluster restore ${member} --force ${skip}`,
    isAlone: true,
    isRepeated: true,
    effect(world) {
      get(world.members, member);
      world.members[member] = 'Online';
      if (skip) return;
      for (const instance of awayFrom(world, member)) moveInstance(world, instanceKey(instance), { member });
      // That includes an instance that came back from a member whose own evacuation had to stop it.
      for (const instance of instancesOn(world, member)) if (instance.hints.wasRunning === true) instance.status = 'Running';
    },
    mayFail: (world) => ({ 'it is not evacuated': isInService(world, member) }),
  };
}

export const join = (member: string): Step => ({
  command: 'admin init --preseed',
  input: (cluster) => cluster.preseed(member, MEMBERS[0]),
  ...{ via: member, joins: true, isAlone: true, isUndisturbed: true },
  effect: (world) => add(world.members, member, 'Online'),
});

/** Every instance is back afterwards, in its former state. */
function reboot(choice: Choice): Step {
  const { world } = choice;
  const member = choice.member();
  requireThat(
    MEMBERS.every((one) => isInService(world, one)),
    'all members in service',
  );
  const isSettled = (one: Instance): boolean =>
    !isBroken(one) && one.hints.origin === undefined && one.hints.wasRunning === (one.status === 'Running');
  requireThat(awayFrom(world, member).length === 0 && instancesOn(world, member).every(isSettled), 'no remains of an evacuation');
  return {
    ...UNINTERRUPTED,
    command: `cluster reboot ${member} --force`,
    via: choice.of(MEMBERS.filter((one) => one !== member)),
    reboots: member,
    effect: ({ members }) => get(members, member),
  };
}

/** The model has fixed names, so the member gets its own back. */
function rename(choice: Choice): Step {
  const { member, name, project } = choice.instance();
  return {
    ...UNINTERRUPTED,
    command: `cluster rename ${member} renamed`,
    effect: ({ members }) => get(members, member),
    async followUp(then) {
      try {
        await then.expectFields(`/1.0/instances/${name}?project=${project}`, { location: 'renamed' });
      } finally {
        await then.run(`cluster rename renamed ${member}`);
      }
    },
  };
}

const STATE = 'POST /1.0/cluster/members/{name}/state';

export const MEMBER_STEPS: Record<string, StepKind> = {
  evacuate: { weight: 2, route: STATE, choose: (choice) => evacuate(choice.member()) },
  'restore a member': {
    weight: 12,
    route: STATE,
    choose(choice) {
      const { world } = choice;
      const member = choice.of(Object.keys(world.members).filter((one) => !isInService(world, one)));
      // A restore brings back the instances that it can, and fails for those that their volumes hold back.
      const isHeldBack = awayFrom(world, member).some((one) => isBroken(one) || localVolumesOf(world, one).length > 0);
      return restoreMember(member, isHeldBack ? '--action skip' : '');
    },
  },
  'reboot a member': { weight: 1, route: 'POST /1.0/x-reboot', choose: reboot },
  'rename a member': { weight: 1, route: 'POST /1.0/cluster/members/{name}', choose: rename },
  'remove a member': {
    weight: 1,
    route: 'DELETE /1.0/cluster/members/{name}',
    choose(choice) {
      const member = choice.of(Object.keys(choice.world.members).filter((one) => one !== MEMBERS[0]));
      return {
        command: `cluster remove ${member}`,
        ...{ via: MEMBERS[0], isAlone: true, isUndisturbed: true },
        effect(world) {
          requireThat(!holdsData(world, member), 'a member without instances, volumes and buckets');
          take(world.members, member);
        },
      };
    },
  },
  join: {
    weight: 12,
    route: 'PUT /1.0/cluster',
    choose: (choice) => join(choice.of(MEMBERS.filter((one) => !(one in choice.world.members)))),
  },
};
