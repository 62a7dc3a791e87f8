/** Replicas on other members. A failover between members that answer loses nothing, so it shows what a replica holds. */
import { canCarryVolumes, isBroken, isInService, moveInstance } from '../relations.js';
import { get, type Instance, MEMBERS, requireThat, SHARED_POOL, type World } from '../world.js';
import { inProject, type StepKind } from './step.js';

const isReplicated = ({ hints }: Instance): boolean => hints.replicas !== undefined;
const othersOf = (world: World, { member }: Instance): string[] => Object.keys(world.members).filter((one) => one !== member);

function hasAllReplicas(world: World, instance: Instance): boolean {
  const areInService = MEMBERS.every((member) => isInService(world, member));
  const canSend = othersOf(world, instance).every((member) => canCarryVolumes(world, instance, member));
  return isReplicated(instance) && instance.pool !== SHARED_POOL && !isBroken(instance) && areInService && canSend;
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
        mayFail: (world) => !MEMBERS.every((member) => member in world.members) || get(world.instances, key).pool === SHARED_POOL,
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
        mayFail: (world) => !hasAllReplicas(world, get(world.instances, key)),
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
          moveInstance(world, key, { member });
        },
        // Its replica may not be complete yet.
        mayFail: () => true,
      };
    },
  },
};
