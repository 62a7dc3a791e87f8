/** Imports of guests from a different hypervisor. */
import { isInService, putInstance, putVolume } from '../relations.js';
import { instanceKey, MEMBERS, PROXMOX_FILE, SHARED_POOL, type Volume, volumeKey } from '../world.js';
import { newInstance } from './instances.js';
import { inProject, type StepKind } from './step.js';

export const GUEST_STEPS: Record<string, StepKind> = {
  'import from Proxmox': {
    weight: 2,
    choose(choice) {
      const chosen = choice.instancePlace();
      return {
        command: `import ${PROXMOX_FILE} ${chosen.name} --storage ${chosen.pool} ${inProject(chosen)}`,
        via: chosen.member,
        effect(world, _archive, seen) {
          const place = { ...chosen, member: (seen.instances[instanceKey(chosen)] ?? chosen).member };
          const volume: Volume = { ...place, name: `${place.name}-disk2`, type: 'block', marker: 'data', snapshots: {}, hints: {} };
          const dependents: Record<string, true> = place.pool === SHARED_POOL ? {} : { disk2: true };
          putInstance(world, {
            ...newInstance(place, 'virtual-machine'),
            marker: 'system',
            disks: { disk2: volumeKey(volume) },
            dependents,
          });
          putVolume(world, volume);
        },
        mayFail: (world) => ({ 'all members are evacuated': !MEMBERS.some((member) => isInService(world, member)) }),
      };
    },
  },
};
