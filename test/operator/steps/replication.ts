/** Replicas on other members. A failover between members that answer loses nothing, so it shows what a replica holds. */
import type { InstanceReplication } from '@incus/api/instances/replication.js';
import assert from 'node:assert/strict';
import { canCarryVolumes, isBroken, isInService, localVolumesOf, moveInstance, usersOf } from '../relations.js';
import { get, type Instance, instanceKey, MEMBERS, requireThat, SHARED_POOL, volumeKey, type World } from '../world.js';
import { inProject, type Reasons, type StepKind, UNINTERRUPTED } from './step.js';
import type { FollowUp } from '../follow-up.js';

const isReplicated = ({ hints }: Instance): boolean => hints.replicas !== undefined;
const othersOf = (world: World, { member }: Instance): string[] => Object.keys(world.members).filter((one) => one !== member);

const reasonsAgainstReplicas = (world: World, instance: Instance): Reasons => ({
  'an instance on a shared pool has no replicas': instance.pool === SHARED_POOL,
  'a listed member is removed or evacuated': !MEMBERS.every((member) => isInService(world, member)),
  'a local volume has a second user, or its name is taken there': !othersOf(world, instance).every((member) =>
    canCarryVolumes(world, instance, member),
  ),
});

/** Replicated instances that share a local volume fail over together. */
function failoverGroupOf(world: World, first: Instance): Set<Instance> {
  const group = new Set([first]);
  for (const instance of group)
    for (const volume of localVolumesOf(world, instance))
      for (const user of usersOf(world, volumeKey(volume)).filter(isReplicated)) group.add(user);
  return group;
}

async function statusOfReplicas(then: FollowUp, { name, project }: Instance): Promise<string[]> {
  const { copies } = await then.read<InstanceReplication>(`/1.0/x-replication/${name}?project=${project}`);
  return [...new Set(copies.map(({ status }) => status))];
}

export const REPLICATION_STEPS: Record<string, StepKind> = {
  'turn replication on or off': {
    weight: 3,
    choose(choice) {
      const { key, ...instance } = choice.instance(({ pool }) => pool !== SHARED_POOL);
      const members = isReplicated(instance) ? '' : MEMBERS.join();
      return {
        command: `config set ${instance.name} replication.members=${members} ${inProject(instance)}`,
        effect: (world) => (get(world.instances, key).hints.replicas = members || undefined),
        mayFail: (world) => ({ 'a listed member is removed': members !== '' && !MEMBERS.every((member) => member in world.members) }),
      };
    },
  },
  protect: {
    weight: 1,
    route: 'POST /1.0/x-protection',
    choose(choice) {
      const { key, ...instance } = choice.instance();
      const isHindered = Object.values(reasonsAgainstReplicas(choice.world, instance)).includes(true);
      requireThat(!isHindered && !isBroken(instance), 'an instance that can fail over');
      return {
        ...UNINTERRUPTED,
        command: `protection enable ${instance.name} --members ${MEMBERS.join()} --interval 5m --no-backups ${inProject(instance)}`,
        effect: (world) => get(world.instances, key),
        async followUp(then) {
          // The model does not predict healing.
          await then.run('config set cluster.healing_threshold= cluster.offline_threshold=');
          assert((await statusOfReplicas(then, instance)).includes('current'), 'No replica is current');
        },
      };
    },
  },
  'end the protection': {
    weight: 1,
    choose(choice) {
      const { key, ...instance } = choice.instance(isReplicated);
      return {
        command: `protection disable ${instance.name} ${inProject(instance)}`,
        effect: (world) => get(world.instances, key),
        mayFail: ({ instances }) => ({ 'an instance on a shared pool has no replicas': get(instances, key).pool === SHARED_POOL }),
        followUp: async (then) =>
          assert.equal(await then.run(`config get ${instance.name} replication.members ${inProject(instance)}`), ''),
      };
    },
  },
  'update the replicas': {
    weight: 3,
    route: 'POST /1.0/x-replication/{name}/sync',
    choose(choice) {
      const { key, ...place } = choice.instance(isReplicated);
      return {
        command: `replication sync ${place.name} ${inProject(place)}`,
        effect: (world) => get(world.instances, key),
        mayFail: (world) => ({
          'replication is off': !isReplicated(get(world.instances, key)),
          ...reasonsAgainstReplicas(world, get(world.instances, key)),
        }),
        followUp: async (then) => assert.deepEqual(await statusOfReplicas(then, place), ['current']),
      };
    },
  },
  'fail over': {
    weight: 4,
    route: 'POST /1.0/x-replication/{name}/failover',
    choose(choice) {
      const { key, ...instance } = choice.instance(isReplicated);
      const member = choice.of(othersOf(choice.world, instance));
      return {
        command: `replication failover ${instance.name} --target ${member} ${inProject(instance)}`,
        effect(world) {
          requireThat(isInService(world, member) && get(world.instances, key).member !== member, 'a different member in service');
          for (const one of failoverGroupOf(world, get(world.instances, key))) moveInstance(world, instanceKey(one), { member });
        },
        mayFail(world) {
          const present = get(world.instances, key);
          return {
            'the member has no complete replica': present.hints.completeReplicas?.includes(member) !== true,
            'a local volume has a second user, or its name is taken there': !canCarryVolumes(world, present, member),
            'a device leads nowhere': isBroken(present),
          };
        },
      };
    },
  },
};
